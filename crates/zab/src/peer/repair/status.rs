//! Derives the [`DataStatus`], and logs its changes.

use tracing::{error, info, warn};
use zooid_proto::provenance::RecoveryCause;

use super::Peer;
use crate::io::Sid;
use crate::master::handlers::MAX_EPOCHS_AHEAD;
use crate::repair::{DataReport, DataState, DataStatus, DigestVerdict, Eligibility};

impl Peer {
    /// What this member knows about its own data and that of the others.
    pub fn data_status(&self) -> DataStatus {
        self.data.status.clone()
    }

    /// Whether clients may read this member's data while it has no leader.
    #[inline]
    pub fn has_usable_data(&self) -> bool {
        let state = self.data.status.state;
        !matches!(state, DataState::Recovering(_) | DataState::Foreign)
    }

    pub(super) fn update_data_status(&mut self, verdict: DigestVerdict, is_serving: bool) {
        let core = &self.core;
        // Without a vote or a leader, a removed server would never see the write that settles a dispute.
        let takes_part = is_serving || core.committed.is_voter(core.params.sid);
        let state = match core.recovery() {
            _ if self.is_foreign() => DataState::Foreign,
            Some(cause) => DataState::Recovering(cause),
            None if core.is_blank() => DataState::Founding,
            None if verdict == DigestVerdict::Disputed && takes_part => DataState::Disputed,
            None => DataState::Intact,
        };
        let members = core.elections.reports.reporting().map(|(sid, report)| {
            // From a foreign member's point of view, the serving quorum is not the one at fault.
            let is_foreign =
                self.stays_in_conflict(sid) && (state != DataState::Foreign || !report.is_serving);
            let state = match report.provenance.recovery {
                _ if is_foreign => DataState::Foreign,
                Some(cause) => DataState::Recovering(cause),
                None if report.is_blank() => DataState::Founding,
                None => DataState::Intact,
            };
            (sid, state)
        });
        let status = DataStatus {
            state,
            members: members.collect(),
            waiting_for: match &core.repair.eligibility {
                Eligibility::Waiting(sids) if state != DataState::Foreign => sids.clone(),
                _ => Vec::new(),
            },
            lost_after: match core.repair.eligibility {
                Eligibility::KnownLoss { available, .. } if !self.is_serving() => Some(available),
                _ => self.data.lost_after,
            },
            log_missing_after: match core.repair.eligibility {
                Eligibility::MissingLog { available } if !self.is_serving() => Some(available),
                _ => None,
            },
            ..self.data.status
        };
        self.log_changes(&status);
        let is_withheld = state == DataState::Foreign && !self.is_membership_shared();
        self.core.elections.withhold_config(is_withheld);
        self.data.status = status;
    }

    /// Whether the served history includes this member's last reconfiguration.
    fn is_membership_shared(&self) -> bool {
        let version = self.core.committed.version();
        let mut before = self.core.store.provenance.timeline.clone();
        before.truncate(version - 1);
        let mut reports = self.core.elections.reports.reporting();
        reports.all(|(_, it)| {
            !it.is_serving || !it.lacks(version) && !before.conflicts_with(&it.provenance.timeline)
        })
    }

    /// Whether server `sid` has another history, which is not about to give way to this one.
    fn stays_in_conflict(&self, sid: Sid) -> bool {
        let known = &self.core.elections.reports;
        let pair = known.last_of(sid).zip(known.own());
        self.data.conflicting.contains(&sid)
            && !pair.is_some_and(|(other, own)| other.gives_way_to(own))
    }

    /// Whether another history is being served, or leaves this one without a quorum.
    fn is_foreign(&self) -> bool {
        let core = &self.core;
        let conflicts = |sid| self.stays_in_conflict(sid);
        let mut reports = core.elections.reports.reporting();
        // No leader steps down for such an epoch, which a separate restore or a corrupt file leaves.
        let is_far_behind = |it: &DataReport| {
            !it.is_empty() && it.accepted_epoch < core.store.accepted_epoch() - MAX_EPOCHS_AHEAD
        };
        !self.is_serving()
            && (self.has_withdrawn
                || core.repair.has_refused_leader
                || reports.any(|(sid, report)| {
                    report.is_serving && (conflicts(sid) || is_far_behind(report))
                })
                || !core.elections.is_quorum(|sid| !conflicts(sid)))
    }

    fn log_changes(&mut self, new: &DataStatus) {
        let (core, old) = (&self.core, &self.data.status);
        let (sid, epoch) = (core.params.sid, core.store.current_epoch());
        let zxid = format_args!("0x{:x}", core.store.end());
        match new.state {
            state if state == old.state => {}
            DataState::Recovering(RecoveryCause::Empty) => {
                info!(sid, "this member is empty, and joins an existing history");
            }
            DataState::Recovering(cause) => warn!(
                sid,
                cause = cause.name(),
                zxid,
                "this member is recovering: it serves again once it has synchronised with a leader"
            ),
            DataState::Foreign if !self.has_withdrawn => error!(
                sid,
                epoch,
                zxid,
                "this member stays out of the ensemble: its data is from another history, or has writes that \
                 the other members lost; run `zooid status` for the next step"
            ),
            _ => {}
        }
        for (&member, &state) in &new.members {
            if state == DataState::Foreign && old.members.get(&member) != Some(&state) {
                error!(
                    sid,
                    member,
                    "ignoring the votes of a member with data from another history: run `zooid status` for the \
                     next step"
                );
            }
        }
        if let Eligibility::KnownLoss {
            available,
            committed,
        } = core.repair.eligibility
            && new.lost_after != old.lost_after
        {
            error!(
                sid,
                available = format_args!("0x{available:x}"),
                committed = format_args!("0x{committed:x}"),
                "no voter has all committed writes, so the ensemble does not serve: run `zooid status` for the next step"
            );
        }
    }
}
