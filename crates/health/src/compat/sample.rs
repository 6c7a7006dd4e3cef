//! Derives the released [`EnsembleSample`] on demand, and applies a caller's changes to it.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;

use zooid_proto::members::Membership;

use crate::ensemble::MemberSample;
use crate::observation::Observation;

/// A sample of an ensemble or of a standalone server.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct EnsembleSample {
    /// The members whose client address is known, ordered by server ID and then by address.
    pub members: Vec<MemberSample>,
    /// The IDs of the members whose client address is unknown.
    pub unknown: Vec<i64>,
    /// Addresses that do not map to one member each, with the server IDs that responded there.
    pub shared: Vec<(Vec<String>, Vec<i64>)>,
    /// The membership, or `None` for a standalone server or if no member provided it.
    pub membership: Option<Membership>,
    /// The members that the sampling server knows from its own Zab state to be in the quorum.
    pub in_quorum: BTreeSet<i64>,
    /// Whether the sample is deep enough to compare digests.
    pub has_digests: bool,
}

/// A list of observations, with room for the sample that `Survey::sample` and `Survey::members_mut` lend out.
#[derive(Debug, Clone, Default)]
pub(crate) struct Observations {
    list: Vec<Observation>,
    pub(super) sample: OnceLock<EnsembleSample>,
    /// Set if the caller may have changed `sample`. The next read merges the changes with `list`.
    edited: Option<OnceLock<Vec<Observation>>>,
}

impl Observations {
    pub(super) fn lend(&mut self, sample: EnsembleSample) -> &mut [MemberSample] {
        (self.sample, self.edited) = (sample.into(), Some(OnceLock::new()));
        &mut self.sample.get_mut().expect("it was just set").members
    }

    fn merge(&self, sample: &MemberSample) -> Observation {
        let mut new = Observation::from(sample.clone());
        match self
            .list
            .iter()
            .find(|old| old.address == sample.address)
            .cloned()
        {
            Some(old) if old.report.is_err() && new.report.is_err() => {
                new = Observation {
                    sample: new.sample,
                    ..old
                }
            }
            Some(old) => (new.own, new.membership) = (old.own, old.membership),
            None => {}
        }
        new
    }
}

impl Deref for Observations {
    type Target = Vec<Observation>;

    fn deref(&self) -> &Vec<Observation> {
        let Some((edited, sample)) = self.edited.as_ref().zip(self.sample.get()) else {
            return &self.list;
        };
        edited.get_or_init(|| sample.members.iter().map(|one| self.merge(one)).collect())
    }
}

impl DerefMut for Observations {
    fn deref_mut(&mut self) -> &mut Vec<Observation> {
        if self.edited.is_some() {
            self.list = self.to_vec();
        }
        (self.sample, self.edited) = (OnceLock::new(), None);
        &mut self.list
    }
}
