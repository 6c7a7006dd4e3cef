//! Checks the invariants of self-repair against what the simulator did to each disk.
//!
//! - R1: while an intact copy of an acknowledged write exists, no detectable fault loses it.
//! - R2: two histories are never merged, and neither replaces the other without an operator.
//! - R3: a member with wrong data does not serve, vote or lead.
//! - R4: intact transactions leave a disk only by retention or with a preserved copy.
//! - R5: a damaged member repairs itself. The end of each episode checks this.
//! - R6: a correct member raises no alarm.
//! - R7: once all voters are up, a leader serves within seconds.

use std::collections::BTreeSet;
use std::path::Path;

use zooid_proto::txn::{LogEntry, kind};
use zooid_proto::zxid::make;
use zooid_store::kept::{MAX_PRESERVED_DIRS, PRESERVED_DIR_PREFIX};
use zooid_store::layout::zxid_of;
use zooid_store::log::LogBatch;
use zooid_tree::Tree;
use zooid_zab::{DataState, DataStatus, Proposal};

use super::Simulation;
use super::condition::Damage;
use super::serving;
use crate::ensemble::check::disk::check_recovered_state;
use crate::ensemble::check::epochs::EpochChecker;
use crate::ensemble::check::sessions::SessionChecker;
use crate::ensemble::divergence::{self, FILLER};
use crate::ensemble::episode::{Ending, SECOND_US, Situation, StorageFault};
use crate::ensemble::history::{EMPTY, HistoryId};
use crate::ensemble::volume::FileContent;

/// No leader steps down for a learner whose accepted epoch is further ahead.
pub(super) const MAX_EPOCHS_AHEAD: i64 = 1000;

/// The reason why the next leader need not continue the served history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Succession {
    /// The operator has chosen this history.
    Adoption(HistoryId),
    /// All voters are damaged. This is the longest committed history that one of them recovered.
    BestEffort(HistoryId),
    /// A member has lost data, and no evidence of that is left.
    Undetectable,
}

impl Simulation {
    pub(super) fn has_self_repair(&self, s: usize) -> bool {
        self.profile.self_repair >> s & 1 == 1
            && !self.plan.kind(s).is_java()
            && !self.servers[s].is_downgraded
    }

    /// What a running member with self-repair reports about its data.
    pub(super) fn data_status(&self, s: usize) -> Option<DataStatus> {
        let process = self.servers[s].process.as_ref()?;
        self.has_self_repair(s)
            .then(|| process.member.peer().data_status())
    }

    pub(super) fn digest_error(&self, s: usize) -> Option<i64> {
        divergence::digest_error(&self.servers[s].process.as_ref()?.shared.tree.read())
    }

    /// Corrects the digest in a diverged leader's proposal, for the model only.
    pub(super) fn record_proposal(&mut self, s: usize, txn: &Proposal) {
        if let Some(error) = self.digest_error(s)
            && let Ok(LogEntry {
                digest: Some(logged),
                ..
            }) = LogEntry::decode(&txn.bytes)
        {
            self.histories
                .override_digest(txn, logged.tree_digest.wrapping_sub(error));
        }
    }

    /// The history of a tree that was recovered from the disk of server `s`.
    pub(super) fn identify(&self, s: usize, tree: &Tree) -> Option<HistoryId> {
        // Different histories can share a zxid and a digest, so the disk's own come first.
        let own = self.servers[s].disk.possible.iter().rev();
        let own = own.map(|chain| self.histories.upto(*chain, tree.last_processed_zxid()));
        own.filter(|chain| self.reuses_zxids && self.histories.produces(*chain, tree))
            .reduce(
                |first, other| match self.histories.has_sessions_of(first, tree) {
                    false if self.histories.has_sessions_of(other, tree) => other,
                    _ => first,
                },
            )
            .or_else(|| self.histories.of_tree(tree))
    }

    /// R3 and R6: compares what a member reports with what happened to it.
    pub(super) fn check_data_status(&mut self, s: usize) {
        let Some(status) = self.data_status(s) else {
            return;
        };
        let state = status.state;
        if let Some(active) = &mut self.episode {
            // A member that is still to be damaged may show the report of an earlier episode.
            active.is_loss_reported |= status.lost_after.is_some() && active.ending == Ending::Lost;
        }
        // A serving member's record may lag by some steps, as another thread writes it.
        let may_lag = !self.next.is_multiple_of(16);
        let process = self.process(s);
        let lags = may_lag && serving(process.role) && process.data_state == DataState::Intact;
        if !lags && std::mem::replace(&mut process.data_state, state) != state {
            self.log_event(|| format!("data {}: {status:x?}", s + 1));
            self.schedule_record(s);
        }
        let server = &mut self.servers[s];
        server.awaits_first_sync &= !server.role().is_some_and(serving);
        let server = &self.servers[s];
        let fault = self.episode.as_ref().map(|active| active.episode.fault);
        let is_justified = match state {
            DataState::Intact | DataState::Founding => true,
            DataState::Foreign => self.may_have_conflict(s),
            DataState::Disputed => matches!(
                fault,
                Some(StorageFault::DivergedLeader | StorageFault::DivergedFollower)
            ),
            _ => server.condition.may_alarm || server.awaits_first_sync,
        };
        let is_excluded = matches!(state, DataState::Recovering(_) | DataState::Foreign);
        if !is_justified
            || status.lost_after.is_some() && self.incidents.endings.is_empty() && fault.is_none()
        {
            self.fail(format!(
                "R6: the correct server {} reports {status:x?}",
                s + 1
            ));
        } else if is_excluded && server.role().is_some_and(serving) {
            self.fail(format!("R3: server {} serves while it is {state:?}", s + 1));
        } else if is_excluded {
            let is_down = |id: &i64| self.servers[*id as usize - 1].is_held_down;
            self.record_ending(match status.waiting_for.iter().any(is_down) {
                true => Ending::Waited,
                false => Ending::Repaired,
            });
        }
    }

    /// Whether server `s` may have met another history. Without a quorum, neither of two conflicting
    /// members can tell which one is wrong.
    fn may_have_conflict(&self, s: usize) -> bool {
        let may_lose_its_writes = match self.succession {
            Some(Succession::BestEffort(_)) => !self.voters().contains(&s),
            other => other == Some(Succession::Undetectable),
        };
        let had_conflict = self
            .episode
            .as_ref()
            .is_some_and(|active| active.ending >= Ending::Reset);
        may_lose_its_writes
            || had_conflict
            || self
                .servers
                .iter()
                .any(|one| one.condition.is_of_other_history())
    }

    /// Decides whether the ensemble must survive the damage with which a member has just started.
    pub(super) fn assess_damage(&mut self, s: usize) {
        let server = &mut self.servers[s];
        let condition = &mut server.condition;
        let (Some(damage), Some(before), Some(active)) = (
            condition.damage.take(),
            condition.before_fault,
            &mut self.episode,
        ) else {
            return;
        };
        let (settled, situation) = (active.settled, active.episode.situation);
        // `acceptedEpoch` has no checksum, so a higher value must be kept like a real promise.
        if damage == Damage::Files && server.disk.said.accepted > before.accepted {
            active.quiet_since = None;
            condition.has_corrupt_promise = true;
            condition.may_be_foreign =
                server.disk.said.accepted > before.accepted + MAX_EPOCHS_AHEAD;
        }
        self.epochs.forget_promises(s);
        let (found, histories) = (self.servers[s].disk.said, &self.histories);
        if let Some(Succession::BestEffort(floor)) = &mut self.succession {
            let committed = histories.common_prefix(found.chain, self.order.delivered());
            if histories.contains(committed, *floor) {
                *floor = committed;
            }
        }
        let possible = match damage {
            Damage::Files => &self.servers[s].disk.possible[..],
            _ => &[before.chain],
        };
        let is_complete = check_recovered_state(&found, &before, possible, histories).is_ok();
        let state = self.data_status(s).map(|status| status.state);
        if is_complete
            || damage == Damage::Replaced
            || state.is_some_and(|state| state != DataState::Intact)
        {
            return;
        }
        let is_detectable = match damage {
            Damage::Files => {
                self.servers[s].stopped_with.is_some()
                    || self.is_undisturbed() && !histories.contains(found.chain, settled)
            }
            // The other members have run without interruption since the image was taken.
            _ => self.is_undisturbed() && situation != Situation::Lagging,
        };
        let is_replicated = |other: usize| {
            let said = self.servers[other].disk.said;
            other == s
                || said.current > before.accepted
                || said.current == before.accepted && histories.contains(said.chain, before.chain)
        };
        // A server that no longer votes may start with a membership in which it does.
        let may_vote = self.plan.reconfig || s < self.plan.voters;
        let is_harmless = !may_vote || self.voters().into_iter().all(is_replicated);
        if is_detectable && damage == Damage::Files && state.is_some() {
            self.fail(format!(
                "R3: server {} had {before:x?}, and votes with {found:x?}",
                s + 1
            ));
        } else if !is_detectable && !is_harmless {
            // A member that has forgotten a write has the same disk as one that never had it, so any history
            // may follow. The model follows one at a time, and no process may outlive the old one. To R5, the
            // disconnects and the election after these restarts would look like effects of a repair.
            self.active().quiet_since = None;
            for other in (0..self.servers.len()).filter(|other| *other != s) {
                self.crash(other, false);
                self.starts_in(other, SECOND_US);
            }
            self.incidents.undetectable_faults += 1;
            self.begin_succession(Succession::Undetectable);
        }
    }

    /// Forgets the promises and the clients of the served history. No member serves at this point.
    pub(super) fn begin_succession(&mut self, succession: Succession) {
        self.log_event(|| format!("succession {succession:x?}"));
        self.succession = Some(succession);
        self.forget_sessions();
        self.epochs = EpochChecker::default();
        self.order.forget_epochs();
        self.uncommitted.clear();
        self.newest_epoch = 0;
        for server in &mut self.servers {
            server.condition.before_fault.get_or_insert_default();
            server.condition.may_alarm |= matches!(succession, Succession::Adoption(_));
        }
    }

    fn forget_sessions(&mut self) {
        (0..self.clients.len()).for_each(|c| self.restart_client(c));
        self.sessions = SessionChecker::new(false);
        self.answered = 0;
    }

    /// Whether a history has only sessions, and so gives way to one with nodes.
    fn is_unused(&self, chain: HistoryId) -> bool {
        self.histories.txns_after(chain, EMPTY).iter().all(|txn| {
            let kind = LogEntry::decode(&txn.bytes).map(|entry| entry.header.kind);
            matches!(
                kind,
                Ok(kind::CREATE_SESSION | kind::CLOSE_SESSION | kind::ERROR)
            )
        })
    }

    /// R1: checks the history with which server `s` becomes the leader of `epoch`.
    pub(super) fn check_succession(
        &mut self,
        s: usize,
        epoch: i64,
        chain: HistoryId,
    ) -> Result<(), String> {
        if self.episode.is_none() {
            return Ok(());
        }
        let delivered = self.order.delivered();
        let mut adopted = self
            .servers
            .iter()
            .filter_map(|it| it.condition.own_history);
        if self.succession.is_none()
            && adopted.any(|own| self.histories.contains(chain, own))
            && self.is_unused(delivered)
        {
            self.count_coverage("an unused history that gave way");
            self.forget_sessions();
            return self.rebase(s, chain);
        }
        let floor = match self.succession {
            None => self.histories.upto(delivered, make(epoch, 0)),
            // Empty members may found an ensemble before they hear of the data.
            Some(Succession::Adoption(floor)) if chain == EMPTY && floor != EMPTY => {
                self.check_founding()?;
                return self.rebase(s, EMPTY);
            }
            Some(Succession::Adoption(floor) | Succession::BestEffort(floor)) => floor,
            Some(Succession::Undetectable) => EMPTY,
        };
        if !self.histories.contains(chain, floor) {
            return Err(format!(
                "R1: the leader of epoch {epoch} has the history {}, which lacks the acknowledged {}",
                self.histories.tail(chain, 3),
                self.histories.tail(floor, 3)
            ));
        }
        let Some(succession) = self.succession.take() else {
            return Ok(());
        };
        if !matches!(succession, Succession::Adoption(_))
            && !self.histories.contains(chain, delivered)
        {
            self.record_ending(Ending::Lost);
            let config = self.process(s).config.clone();
            self.configurations.forget_after(&config);
            for server in &mut self.servers {
                let is_abandoned = |own: &HistoryId| !self.histories.contains(chain, *own);
                server.condition.may_be_foreign = is_abandoned(&server.disk.said.chain);
                // After a clean stop, an intact member knows which of its writes were committed.
                let is_intact = !server.condition.may_alarm;
                server.condition.own_history = server
                    .stopped_with
                    .filter(|own| is_intact && is_abandoned(own));
            }
        } else if succession == Succession::Undetectable {
            // A forgotten promise lets this leader reuse an epoch. A member with the first leader's
            // proposals then has other transactions under the same zxids.
            for server in &mut self.servers {
                let reused = make(epoch, 1)..make(epoch + 1, 0);
                server.condition.may_be_foreign |= reused.contains(&server.disk.said.zxid);
            }
        }
        self.rebase(s, chain)
    }

    /// R1: a quorum of empty members gives the one with data a tick to start, less the clock drift.
    fn check_founding(&self) -> Result<(), String> {
        let voters = self.servers[..self.plan.voters]
            .iter()
            .filter_map(|server| server.process.as_ref());
        let patient =
            voters.filter(|process| process.started_us + self.plan.tick_ms * 900 <= self.now_us);
        if self.is_undisturbed() && 2 * patient.count() <= self.plan.voters {
            return Err("R1: empty members did not wait for the voter with data".into());
        }
        Ok(())
    }

    /// R1: an empty ensemble must yield to the adopted data, unless a client writes to it first.
    pub(super) fn check_first_proposal(&mut self) -> Result<(), String> {
        let is_scripted = self
            .episode
            .as_ref()
            .is_some_and(|active| active.dismisses_clients);
        if self.succession.take().is_some() && is_scripted && self.is_undisturbed() {
            return Err("R1: the ensemble is empty, although a member with data is present".into());
        }
        Ok(())
    }

    /// Rebuilds the model of the committed state from the history of the new leader `s`.
    fn rebase(&mut self, s: usize, chain: HistoryId) -> Result<(), String> {
        self.order.rebase(chain);
        self.committed.clear();
        // A fork that expires no session leaves the followers at its initial zxid.
        self.committed
            .establish(zooid_proto::zxid::epoch(self.servers[s].disk.said.zxid));
        self.expiry.clear();
        for txn in self.histories.txns_after(chain, EMPTY) {
            let entry = LogEntry::decode(&txn.bytes).map_err(|error| error.to_string())?;
            self.committed.commit(&entry)?;
            self.expiry.commit(&entry);
        }
        let is_filled = self.process(s).shared.tree.read().get(FILLER).is_some();
        self.is_filled = is_filled;
        Ok(())
    }

    /// R2: a member of another history takes no part in a synchronisation that would continue it.
    pub(super) fn check_same_history(&self, s: usize) -> Result<(), String> {
        let (served, histories) = (self.order.delivered(), &self.histories);
        match self.servers[s].condition.own_history {
            Some(own)
                if self.succession.is_none()
                    && !histories.contains(own, served)
                    && !histories.contains(served, own)
                    && !self.is_unused(served) =>
            {
                Err(format!(
                    "R2: the history {} joins the unrelated {}",
                    histories.tail(own, 3),
                    histories.tail(served, 3)
                ))
            }
            _ => Ok(()),
        }
    }

    /// R2 and R4: checks a start, TRUNC or SNAP. Before it, the disk held `old` in `old_files`.
    pub(super) fn check_removal(
        &mut self,
        s: usize,
        old: HistoryId,
        old_files: &[FileContent],
    ) -> Result<(), String> {
        let (server, histories) = (&self.servers[s], &self.histories);
        let new = server.disk.said.chain;
        if let Some(own) = server
            .condition
            .own_history
            .filter(|own| !histories.contains(new, *own))
        {
            let (own, new) = (histories.tail(own, 3), histories.tail(new, 3));
            return Err(format!("R2: the history {own} was replaced by {new}"));
        }
        let mut dropped = histories.txns_after(old, histories.common_prefix(old, new));
        // Separate restores expire the same sessions, and the ensemble keeps only one such list.
        dropped.retain(|txn| !server.disk.volume.is_written_by_restore(txn.zxid));
        if dropped.is_empty()
            || !self.has_self_repair(s) && self.episode.is_none()
            || server.is_downgraded
        {
            return Ok(());
        }
        let files = server.disk.volume.contents(Path::new("/"));
        let (kept, removed): (Vec<_>, Vec<_>) = old_files
            .iter()
            .partition(|(_, old)| files.iter().any(|(_, new)| new == old));
        for txn in dropped {
            let logs = |(_, content): &FileContent| is_logged(&txn, content);
            let covers = |(path, _): &&FileContent| {
                zxid_of(
                    &path.file_name().unwrap_or_default().to_string_lossy(),
                    "snapshot",
                ) >= Some(txn.zxid)
            };
            let was_removed = removed.iter().any(|file| logs(file) || covers(file));
            if was_removed && !kept.iter().any(covers) && !files.iter().any(logs) {
                return Err(format!(
                    "R4: transaction {:x} was removed without a copy",
                    txn.zxid
                ));
            }
        }
        let names = files
            .iter()
            .filter(|(path, _)| path.starts_with("/data"))
            .flat_map(|(path, _)| path.iter());
        let copies: BTreeSet<_> = names
            .filter(|name| name.to_string_lossy().starts_with(PRESERVED_DIR_PREFIX))
            .collect();
        // A crash can precede the removal of the oldest copy.
        if copies.len() > MAX_PRESERVED_DIRS + 1 {
            return Err(format!(
                "R4: the preserved copies are not bounded: {copies:?}"
            ));
        }
        self.count_coverage("removed transactions with a preserved copy");
        Ok(())
    }
}

/// Whether `content` has the intact log entry of a transaction, at any offset.
fn is_logged(txn: &Proposal, content: &[u8]) -> bool {
    let mut batch = LogBatch::new(usize::MAX);
    batch
        .push(&txn.bytes)
        .expect("the transaction was logged before");
    let entry = batch.bytes();
    content
        .windows(entry.len())
        .any(|window| window.last() == entry.last() && window == entry)
}
