//! Adapts the released items that take or return an [`EnsembleSample`].

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use zooid_health::{AnonymousAccess, EnsembleSample, Survey};

use crate::member::ProbeDepth;
use crate::prober::{Prober, check_exposure, member_named, resample};

impl Prober {
    /// Discovers and samples all members. It opens sessions only if a member reveals its membership in no other way.
    pub async fn discover(&mut self) -> EnsembleSample {
        self.collect(ProbeDepth::All).await.sample().clone()
    }

    /// Like [`discover`](Prober::discover), but if a member has counted digest mismatches, it writes transactions
    /// and samples again to find out whether the member's data still differs.
    pub async fn inspect(&mut self) -> EnsembleSample {
        self.survey_once().await.sample().clone()
    }

    /// Samples the members whose addresses are known.
    pub async fn sample(&self, depth: ProbeDepth) -> EnsembleSample {
        resample(self, depth).await.sample().clone()
    }

    /// Connects without TLS or credentials to each known plaintext port of the serving members.
    pub async fn check_exposure(&self, sample: &EnsembleSample) -> Vec<(String, AnonymousAccess)> {
        check_exposure(self, &Survey::new(sample.clone())).await
    }
}

/// Returns the index in `sample.members` of the member with this server ID, client address or host.
///
/// # Errors
/// No member or more than one has that name.
pub fn find_member(sample: &EnsembleSample, name: &str) -> Result<usize, String> {
    Ok(member_named(&Survey::new(sample.clone()), name)?.0)
}
