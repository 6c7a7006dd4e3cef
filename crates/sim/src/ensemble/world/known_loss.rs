//! Acts as the operator of an ensemble that waits, because no voter has a commit that one has recorded.

use zooid_zab::DataState;

use super::Simulation;
use super::condition::Damage;
use super::repair::Succession;
use crate::dice::SimRng;
use crate::ensemble::episode::{Ending, Halt, SECOND_US, Step, StorageFault};
use crate::ensemble::history::EMPTY;

impl Simulation {
    /// Whether all voters run, and one reports a known loss.
    pub(super) fn awaits_operator(&self) -> bool {
        let statuses = (self.voters().into_iter()).map(|s| Some((s, self.data_status(s)?)));
        let statuses: Option<Vec<_>> = statuses.collect();
        !self.servers.iter().any(super::Server::leads)
            && statuses.into_iter().flatten().any(|(s, status)| {
                // A paused process answers no operator, and its status may predate a recovery.
                self.servers[s].paused == 0
                    && matches!(status.state, DataState::Recovering(_))
                    && status.lost_after.is_some()
                    && status.waiting_for.is_empty()
            })
    }

    /// Puts the files back on all members, or else accepts the loss on the most complete one.
    pub(super) fn resolve_known_loss(&mut self) {
        let has_all = |s: usize| {
            self.histories
                .contains(self.servers[s].disk.said.chain, self.order.delivered())
        };
        let floor = match self.succession {
            Some(Succession::BestEffort(floor)) => floor,
            // A peer can show damage that its member had no evidence of.
            Some(Succession::Undetectable) if !self.voters().into_iter().any(has_all) => EMPTY,
            _ => return self.fail("R6: the ensemble waits for writes that a voter has".into()),
        };
        let voters = self.voters().into_iter();
        let best = voters.max_by_key(|&s| self.servers[s].disk.said.zxid);
        let best = best.expect("an ensemble has a voter");
        // The advice is to recover only the latest data, which a former voter may have.
        let chain = self.servers[best].disk.said.chain;
        let is_unfit = chain == EMPTY || !self.histories.contains(chain, floor);
        self.record_ending(Ending::Waited);
        let active = self.active();
        let puts_back = !active.originals.is_empty() && (is_unfit || active.dice.once_in(2));
        let (servers, step): (Vec<usize>, fn(usize) -> Step) = match puts_back {
            true => (
                active.originals.iter().map(|it| it.0).collect(),
                Step::PutFilesBack,
            ),
            false => (vec![best], Step::Recover),
        };
        let each = |step: fn(usize) -> Step| servers.iter().copied().map(step);
        active.steps.extend(each(|s| Step::Halt(s, Halt::Stop)));
        active.steps.extend(each(step));
        active.steps.push_back(Step::Wait(SECOND_US));
        active.steps.extend(each(Step::Start));
    }

    pub(super) fn put_files_back(&mut self, s: usize) {
        self.count_coverage("files that were put back");
        let originals = &mut self.active().originals;
        let at = originals.iter().position(|it| it.0 == s);
        let (_, chain, files) = originals.remove(at.expect("the fault has struck this server"));
        let server = &mut self.servers[s];
        server.disk.volume.put_back(&files);
        server.disk.possible.push(chain);
        (server.condition).record_damage(Damage::Files, server.disk.said);
        if self.is_undisturbed() && self.succession.is_some() {
            self.succession = Some(Succession::BestEffort(self.order.delivered()));
        }
    }

    pub(super) fn recover(&mut self, s: usize) {
        self.count_coverage("a loss that an operator accepted");
        let disk = &self.servers[s].disk;
        let image = (disk.volume.image(), disk.said.chain);
        self.active().image = Some(image);
        self.active().is_loss_accepted = true;
        // A partitioned member can still report the wait, but the old files no longer fit.
        self.active().originals.clear();
        // The fork also supersedes the intact data of the servers that do not vote.
        for server in &mut self.servers {
            server.condition.may_alarm = true;
        }
        let dice = &mut SimRng::new(self.active().dice.any(), 0);
        if let Err(error) = self.restore(s, StorageFault::RestoreQuorum, dice) {
            self.fail(format!("server {} cannot be recovered: {error}", s + 1));
        }
    }
}
