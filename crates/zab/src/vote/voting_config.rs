//! The configurations that an election runs under: who votes, and which votes form a quorum.

use std::collections::BTreeSet;
use std::sync::Arc;

use zooid_proto::vote::{MAX_FRAME, Notification, PeerState};

use super::Vote;
use crate::io::Sid;
use crate::membership::quorum::{QuorumTracker, QuorumVerifier};
use crate::mutations::{PeerSafeguard, without};

/// The longest configuration that fits in a notification. Receivers reject a longer frame.
const MAX_CONFIG_BYTES: usize = MAX_FRAME - 44;

/// The committed configuration and, during a reconfiguration, the proposed one.
#[derive(Debug)]
pub(super) struct VotingConfig {
    committed: Arc<QuorumVerifier>,
    proposed: Option<Arc<QuorumVerifier>>,
    /// The voters of both configurations.
    voters: BTreeSet<Sid>,
    /// The committed configuration as notifications carry it.
    config_text: String,
    /// Set on a foreign member. An empty one would adopt its configuration, and no leader would accept that.
    pub(super) is_withheld: bool,
    /// This server's ID while the oracle allows it to decide alone.
    pub(super) oracle_grantee: Option<Sid>,
}

impl VotingConfig {
    pub(super) fn new(
        committed: Arc<QuorumVerifier>,
        proposed: Option<Arc<QuorumVerifier>>,
    ) -> VotingConfig {
        let mut voters = committed.voters().clone();
        if let Some(seen) = &proposed {
            voters.extend(seen.voters());
        }
        let mut config_text = committed.text();
        if config_text.len() > MAX_CONFIG_BYTES {
            tracing::error!(
                bytes = config_text.len(),
                "the membership is too large for election notifications; sending votes without it"
            );
            config_text = String::new();
        }
        VotingConfig {
            committed,
            proposed,
            voters,
            config_text,
            is_withheld: false,
            oracle_grantee: None,
        }
    }

    pub(super) fn reconfigure(
        &mut self,
        committed: Arc<QuorumVerifier>,
        seen: Option<Arc<QuorumVerifier>>,
    ) {
        *self = VotingConfig {
            oracle_grantee: self.oracle_grantee,
            ..VotingConfig::new(committed, seen)
        };
    }

    pub(super) fn committed(&self) -> &QuorumVerifier {
        &self.committed
    }

    pub(super) fn voters(&self) -> &BTreeSet<Sid> {
        &self.voters
    }

    pub(super) fn contains(&self, sid: Sid) -> bool {
        self.voters.contains(&sid)
    }

    /// Whether `sids` form a quorum in both configurations.
    pub(super) fn is_quorum(&self, sids: &BTreeSet<Sid>) -> bool {
        let mut tracker = QuorumTracker::new(&self.committed, self.proposed.as_ref());
        for &sid in sids {
            tracker.add(sid);
        }
        tracker.is_decided(self.oracle_grantee)
    }

    /// Orders votes by epoch, then zxid, then server ID. A vote for a server with weight 0 never
    /// wins.
    pub(super) fn is_better(&self, new: &Vote, than: &Vote) -> bool {
        if without(PeerSafeguard::BestVoteWins) {
            return new.leader > than.leader;
        }
        self.committed.weight(new.leader) != 0
            && (new.epoch, new.zxid, new.leader) > (than.epoch, than.zxid, than.leader)
    }

    /// Parses another server's configuration, and returns it if it is newer than the committed one.
    pub(super) fn parse_if_newer(&self, text: &str) -> Option<QuorumVerifier> {
        if text == self.config_text {
            return None;
        }
        match QuorumVerifier::parse(text) {
            Ok(config) => (config.version() > self.committed.version()).then_some(config),
            Err(error) => {
                tracing::debug!(%error, "a vote came with a configuration that cannot be read");
                None
            }
        }
    }

    /// Whether the configuration `text` of the voter `from` has omitted a quorum with `own`, after the epoch of that
    /// server's leader. `from` must have kept its line: a host that another ensemble has taken over proves nothing.
    pub(super) fn is_left_behind(&self, own: Sid, epoch: i64, from: Sid, text: &str) -> bool {
        self.parse_if_newer(text).is_some_and(|config| {
            let omitted = self.committed.voters() - config.voters();
            let lines = self.committed.member(from).zip(config.member(from));
            zooid_proto::zxid::epoch(config.version()) > epoch
                && config.is_voter(from)
                && lines.is_some_and(|(old, new)| new.has_addresses_of(old))
                && omitted.contains(&own)
                && self.committed.decides(&omitted, None)
        })
    }

    /// Encodes a notification, which carries the committed configuration.
    pub(super) fn frame(&self, vote: Vote, state: PeerState) -> Vec<u8> {
        let mut frame = Vec::with_capacity(48 + self.config_text.len());
        Notification {
            state: Some(state),
            leader: vote.leader,
            zxid: vote.zxid,
            election_epoch: vote.round,
            peer_epoch: vote.epoch,
            version: 2,
            config: Some(
                if self.is_withheld {
                    ""
                } else {
                    &self.config_text
                }
                .into(),
            ),
        }
        .encode_frame(&mut frame);
        frame
    }
}
