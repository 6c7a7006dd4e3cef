//! Executes the steps of storage episodes, and acts as the operator until the ensemble is whole.

use std::collections::VecDeque;
use std::sync::Arc;

use zooid_node::ServerState;
use zooid_proto::zxid::epoch;
use zooid_store::epochs::Epochs;
use zooid_zab::DataState;

use super::condition::{Condition, Damage};
use super::membership::MIN_EPISODE_VOTERS;
use super::repair::{MAX_EPOCHS_AHEAD, Succession};
use super::serving;
use super::{Event, Simulation};
use crate::dice::SimRng;
use crate::ensemble::divergence;
use crate::ensemble::durable_state::DurableState;
use crate::ensemble::episode::{Ending, Episode, Halt, SECOND_US, Situation, Step, StorageFault};
use crate::ensemble::history::{EMPTY, HistoryId};
use crate::ensemble::plan::{Fault, FaultKind, MemberImplementation, Plan};
use crate::ensemble::profile::Profile;
use crate::ensemble::volume::{FileContent, RESTORE_EPOCHS, Volume};

/// The episode in progress.
pub(super) struct ActiveEpisode {
    pub(super) episode: Episode,
    pub(super) steps: VecDeque<Step>,
    pub(super) dice: SimRng,
    /// The files that the fault has struck, as they were, each with its server and that server's history.
    pub(super) originals: Vec<(usize, HistoryId, Vec<FileContent>)>,
    /// A copy of a disk, and the history on it.
    pub(super) image: Option<(Volume, HistoryId)>,
    /// The history that was committed when the episode began.
    pub(super) settled: HistoryId,
    /// When the last step was executed, µs.
    stepped_us: u64,
    /// When a member was last seen not to serve, µs.
    unhealthy_us: u64,
    /// The epoch whose leader has a diverged tree.
    diverged_epoch: Option<i64>,
    /// When a leader that must step down was last seen to serve, µs.
    deposed_us: u64,
    /// The number of leader changes and of disconnects at the injection, if both must stay.
    pub(super) quiet_since: Option<(u64, usize)>,
    busy_until_us: u64,
    /// The servers that were upgraded from Java, and when, µs.
    java_upgrades: Vec<(usize, u64)>,
    pub(super) dismisses_clients: bool,
    pub(super) ending: Ending,
    pub(super) is_loss_reported: bool,
    pub(super) is_loss_accepted: bool,
}

const POLL_INTERVAL_US: u64 = 100_000;
const TRAFFIC_US: u64 = 3 * SECOND_US;
const BUSY_THINK_US: u64 = 400_000;

/// How long all members must serve before an episode ends, µs.
const STEADY_US: u64 = 3 * SECOND_US;

/// How long a foreign member runs before the operator resets it, µs. It exceeds `initLimit`.
const OPERATOR_DELAY_US: u64 = 25 * SECOND_US;

/// How long the ensemble waits for missing files before the operator acts, µs.
const KNOWN_LOSS_DELAY_US: u64 = 5 * SECOND_US;

/// The time until a leader serves, once all voters are up and connected, µs. It is half of `initLimit`.
const SERVICE_TIMEOUT_US: u64 = 10 * SECOND_US;

/// The time for a repair, from the last step or other fault, µs.
const REPAIR_TIMEOUT_US: u64 = 60 * SECOND_US;

impl Simulation {
    /// Whether the faults of the plan are suspended.
    pub(super) fn is_undisturbed(&self) -> bool {
        self.episode
            .as_ref()
            .is_some_and(|active| active.episode.is_undisturbed)
    }

    /// Whether server `s` may still take an upgraded member for Java, because it has not heard from it.
    pub(super) fn may_know_java_member(&self, s: usize) -> bool {
        let (Some(active), Some(process), Some(status)) =
            (&self.episode, &self.servers[s].process, self.data_status(s))
        else {
            return false;
        };
        active.java_upgrades.iter().any(|&(other, at_us)| {
            other < self.plan.voters
                && process.started_us < at_us
                && !status.members.contains_key(&(other as i64 + 1))
        })
    }

    pub(super) fn are_clients_away(&self) -> bool {
        self.episode
            .as_ref()
            .is_some_and(|active| active.dismisses_clients && !active.steps.is_empty())
    }

    /// The maximum think time of a client, µs.
    pub(super) fn think_us(&self) -> u64 {
        match &self.episode {
            Some(active) if self.now_us < active.busy_until_us => BUSY_THINK_US,
            _ => self.plan.think_us,
        }
    }

    pub(super) fn record_ending(&mut self, ending: Ending) {
        if let Some(active) = &mut self.episode {
            active.ending = active.ending.max(ending);
        }
    }

    pub(super) fn active(&mut self) -> &mut ActiveEpisode {
        self.episode.as_mut().expect("an episode is in progress")
    }

    /// Begins, continues or ends an episode.
    pub(super) fn advance_episode(&mut self) {
        let Some(active) = &mut self.episode else {
            return self.begin_episode();
        };
        let mut wait_us = None;
        if let Some(&step) = active.steps.front() {
            wait_us = self.execute(step);
            if wait_us.is_some() {
                self.log_event(|| format!("step {step:?}"));
                self.active().steps.pop_front();
                self.active().stepped_us = self.now_us;
            }
        } else {
            self.await_repair();
        }
        self.after(wait_us.unwrap_or(POLL_INTERVAL_US), Event::Episode);
    }

    fn begin_episode(&mut self) {
        // Late episodes are dropped, but no run is left without one.
        let is_late = self.calm && !self.incidents.endings.is_empty();
        let Some(&episode) = self.profile.episodes.first().filter(|_| !is_late) else {
            return;
        };
        let voters = self.voters();
        if voters.len() < MIN_EPISODE_VOTERS && self.now_us >= episode.at_us {
            self.add_voter(episode.seed);
        }
        let is_ready = self.now_us >= episode.at_us
            && voters.len() >= MIN_EPISODE_VOTERS
            && self.change.is_none()
            && !(0..self.servers.len()).any(|s| self.has_abandoned_config(s))
            && (!episode.is_undisturbed || self.now_us >= self.disturbed_until_us)
            && self.is_healthy()
            && (self.servers.iter()).all(|server| {
                server.disk.said.chain != EMPTY && server.role().is_some_and(serving)
            });
        let Some(leader) = self
            .servers
            .iter()
            .position(|server| is_ready && server.leads())
        else {
            return self.at(episode.at_us.max(self.now_us + SECOND_US), Event::Episode);
        };
        self.log_event(|| format!("episode {episode:?}"));
        self.profile.episodes.remove(0);
        self.episode = Some(ActiveEpisode {
            episode,
            steps: episode.steps(&voters, self.servers.len(), leader).into(),
            dice: SimRng::new(episode.seed, 1),
            image: None,
            originals: Vec::new(),
            settled: self.order.delivered(),
            stepped_us: 0,
            unhealthy_us: 0,
            diverged_epoch: None,
            deposed_us: 0,
            quiet_since: None,
            busy_until_us: 0,
            java_upgrades: Vec::new(),
            dismisses_clients: false,
            ending: Ending::Unaffected,
            is_loss_reported: false,
            is_loss_accepted: false,
        });
        self.after(0, Event::Episode);
    }

    /// Returns the time until the next step in µs, or `None` if this one is not finished.
    fn execute(&mut self, step: Step) -> Option<u64> {
        self.expiry.interrupt();
        match step {
            Step::Wait(wait_us) => return Some(wait_us),
            Step::Traffic => {
                self.active().busy_until_us = self.now_us + TRAFFIC_US;
                (0..self.clients.len()).for_each(|c| self.schedule_step(c, self.now_us + 1));
                return Some(TRAFFIC_US);
            }
            Step::DismissClients => self.active().dismisses_clients = true,
            Step::Halt(s, how) => {
                self.servers[s].is_held_down = true;
                if self.servers[s].leads() {
                    self.active().quiet_since = None;
                }
                match how {
                    Halt::Stop => self.stop(s),
                    _ => self.crash(s, how == Halt::Power),
                }
                return self.servers[s].process.is_none().then_some(0);
            }
            Step::CrashAfter(s, trigger) => self.servers[s].crash_trigger = Some(trigger),
            Step::Start(s) => {
                self.servers[s].crash_trigger = None;
                self.servers[s].is_held_down = false;
                self.start(s);
            }
            Step::Split(group, begins) => self.split(group, begins),
            Step::TakeImage(s) => {
                let disk = &self.servers[s].disk;
                self.active().image = Some((disk.volume.image(), disk.said.chain));
            }
            Step::Inject(s, StorageFault::DivergedFollower | StorageFault::DivergedLeader) => {
                self.active().diverged_epoch = self.servers[s].leads_in();
                return self.corrupt_tree(s).then_some(0);
            }
            Step::Inject(s, fault) => {
                if let Err(error) = self.inject(s, fault) {
                    self.fail(format!(
                        "R6: server {}: intact data was refused: {error}",
                        s + 1
                    ));
                }
            }
            Step::Upgrade(s) => {
                let upgrade = self.plan.kind(s).is_java().then_some((s, self.now_us));
                self.active().java_upgrades.extend(upgrade);
                self.install_software(s, MemberImplementation::Zooid, false);
            }
            Step::Adopt(s) => {
                let floor = match self.active().image {
                    Some((_, backup)) => backup,
                    None => self.servers[s].disk.said.chain,
                };
                self.begin_succession(Succession::Adoption(floor));
            }
            Step::AddVoter if self.plan.reconfig => {
                let choice = self.active().dice.any();
                self.add_voter(choice);
            }
            Step::AddVoter => {}
            Step::PutFilesBack(s) => self.put_files_back(s),
            Step::Reset(s) => {
                let stored = self.servers[s].disk.volume.memberships.clone();
                self.execute(Step::Inject(s, StorageFault::Wipe));
                self.carry_over_membership(s, stored);
                self.servers[s].disk.volume.was_reset = true;
                self.servers[s].condition.may_be_foreign = false;
            }
            Step::Recover(s) => self.recover(s),
            Step::AcceptLoss => self.begin_succession(Succession::BestEffort(EMPTY)),
            Step::ExpectScrubbed(s) if self.is_undisturbed() && self.has_self_repair(s) => {
                self.servers[s].condition = Condition::default()
            }
            Step::ExpectScrubbed(_) => {}
        }
        Some(0)
    }

    fn inject(&mut self, s: usize, fault: StorageFault) -> Result<(), String> {
        use StorageFault::*;
        let dice = &mut SimRng::new(self.active().dice.any(), 0);
        self.expect_no_disruption(s);
        match fault {
            JavaPeriod => self.install_software(s, MemberImplementation::Java39, true),
            ReleasePeriod => self.install_software(s, MemberImplementation::Zooid, true),
            MovedLogs => self.servers[s]
                .disk
                .volume
                .move_logs(format!("/logs-{}", self.now_us).into()),
            Wipe | FreshStart => {
                self.replace_volume(s, Volume::empty(dice.any(), dice.once_in(2)), EMPTY)
            }
            OldImage | CopiedDirectory => {
                let (image, chain) = self.active().image.take().expect("an image was taken");
                self.replace_volume(s, image, chain);
                match fault {
                    OldImage => self.servers[s].condition.damage = Some(Damage::Reverted),
                    _ => self.servers[s].condition.may_alarm = false,
                }
            }
            ForeignVolume => {
                let (volume, DurableState { chain, .. }) =
                    self.foreign_volume(s, self.newest_epoch, dice);
                self.replace_volume(s, volume, chain);
                self.servers[s].condition.own_history = Some(chain);
            }
            StaleRecord => {
                let (volume, foreign) = self.foreign_volume(s, 0, dice);
                let (state, chain) = self.load(s, &self.servers[s].disk.volume)?;
                let disk = &mut self.servers[s].disk;
                if foreign.accepted < epoch(self.histories.last(chain)) {
                    volume.install(
                        &state,
                        Epochs {
                            current: disk.said.current,
                            accepted: disk.said.accepted,
                        },
                    );
                    disk.volume = volume;
                }
            }
            StandaloneDetour | Growth => {
                let volume = self.servers[s].disk.volume.image();
                let (_, mut chain) = self.load(s, &volume)?;
                for txn in volume.serve_alone(dice.of(&[2, 10, 80]), self.now(s))? {
                    chain = self.histories.extend(chain, &txn);
                    self.order.inherit(&txn);
                }
                self.replace_volume(s, volume.image(), chain);
                self.servers[s].condition.own_history = Some(chain);
            }
            RestoreOne | RestoreEach | RestoreQuorum | StrayRestore => {
                self.restore(s, fault, dice)?
            }
            _ => {
                let foreign = (fault == ForeignLog)
                    .then(|| self.foreign_volume(s, self.newest_epoch, dice).0);
                let server = &mut self.servers[s];
                let mut originals = server.disk.volume.live_contents();
                let paths = match foreign {
                    Some(foreign) => server.disk.volume.mount_logs_of(&foreign),
                    None => server.disk.volume.damage(fault, dice),
                };
                server
                    .condition
                    .record_damage(Damage::Files, server.disk.said);
                server.disk.volume.is_damaged = true;
                originals.retain(|(path, _)| paths.contains(path));
                let chain = server.disk.said.chain;
                self.active().originals.push((s, chain, originals));
                self.log_event(|| format!("damage {}: {paths:?}", s + 1));
            }
        }
        Ok(())
    }

    /// Starts to watch the other members' clients, if the fault of `s` is the only one.
    fn expect_no_disruption(&mut self, s: usize) {
        let is_steady = |(other, server): (usize, &super::Server)| match other == s {
            true => !server.leads(),
            false => server.role().is_some_and(serving),
        };
        if self.is_undisturbed()
            && self.active().episode.situation == Situation::Healthy
            && self.leadership().1
            && self.servers.iter().enumerate().all(is_steady)
        {
            let counts = (self.leadership_changes, self.incidents.disconnects.len());
            self.active().quiet_since.get_or_insert(counts);
            self.servers[s].faulty_until_us = u64::MAX;
        }
    }

    fn install_software(&mut self, s: usize, kind: MemberImplementation, is_old: bool) {
        self.plan
            .kinds
            .resize(self.servers.len(), MemberImplementation::Zooid);
        self.plan.kinds[s] = kind;
        self.servers[s].is_downgraded = is_old;
    }

    /// Gives a stopped server another volume, which holds `chain`.
    pub(super) fn replace_volume(&mut self, s: usize, volume: Volume, chain: HistoryId) {
        let server = &mut self.servers[s];
        server
            .condition
            .record_damage(Damage::Replaced, server.disk.said);
        server.condition.own_history = None;
        server.disk.volume = volume;
        server.disk.said.chain = chain;
        server.disk.possible.push(chain);
    }

    /// Corrupts a tree between two transactions. Returns `false` if it cannot do so yet.
    fn corrupt_tree(&mut self, s: usize) -> bool {
        let server = &mut self.servers[s];
        let is_corrupt = server.process.as_ref().is_some_and(|process| {
            serving(process.role)
                && process.proposed <= process.position
                && divergence::corrupt(&mut process.shared.tree.write())
        });
        if is_corrupt {
            server.condition.may_alarm = true;
            self.expect_no_disruption(s);
        }
        is_corrupt
    }

    /// Simulates another ensemble, and returns the volume of its server `s` with its history.
    fn foreign_volume(
        &mut self,
        s: usize,
        mean_restarts: i64,
        dice: &mut SimRng,
    ) -> (Volume, DurableState) {
        let restarts = dice.below(2 * mean_restarts.min(20) as u64);
        let restart = |n| Fault {
            at_us: n * 4 * SECOND_US,
            kind: FaultKind::PowerAll,
            lasts_us: 0,
        };
        let plan = Plan {
            seed: dice.any(),
            think_us: 2 * SECOND_US,
            storm_us: (restarts + 3) * 4 * SECOND_US,
            faults: (1..=restarts).map(restart).collect(),
            ..self.plan.clone()
        };
        let profile = Profile {
            episodes: Vec::new(),
            transfers: Vec::new(),
            start_wall_ms: self.profile.start_wall_ms - self.now_us as i64,
            ..self.profile.clone()
        };
        let mut other = Simulation::with_profile(plan, profile, false);
        other.histories = std::mem::take(&mut self.histories);
        other.reuses_zxids = true;
        while !(other.calm && other.is_healthy() && other.servers[s].disk.said.chain != EMPTY)
            && other.step()
        {}
        other.servers[s].is_held_down = true;
        other.stop(s);
        while other.servers[s].process.is_some() && other.step() {}
        self.histories = other.histories;
        if let Some(why) = other.failure {
            self.fail(format!("in the foreign ensemble: {why}"));
        }
        let disk = &other.servers[s].disk;
        self.servers[s].disk.possible.extend(&disk.possible);
        (disk.volume.image(), disk.said)
    }

    /// The state on a volume of server `s`, and its history.
    fn load(&self, s: usize, volume: &Volume) -> Result<(Arc<ServerState>, HistoryId), String> {
        let opened =
            volume
                .image()
                .open(&self.settings(s), &self.startup_options(s, 0), self.now(s));
        let state = opened?.0.shared;
        let chain = self
            .identify(s, &state.tree.read())
            .ok_or("no server ever had this tree")?;
        Ok((state, chain))
    }

    pub(super) fn restore(
        &mut self,
        s: usize,
        fault: StorageFault,
        dice: &mut SimRng,
    ) -> Result<(), String> {
        let (backup, chain) = self.active().image.clone().expect("an image was taken");
        self.servers[s].disk.possible.push(chain);
        let (state, mut chain) = self.load(s, &backup)?;
        let delay = if fault == StorageFault::RestoreEach {
            dice.of(&[0, 4, 9, 2_000])
        } else {
            0
        };
        let accepted = self.servers.iter().map(|server| server.disk.said.accepted);
        let used = match self.succession {
            Some(_) => accepted.fold(self.newest_epoch, i64::max),
            None => self.newest_epoch,
        };
        let epoch = used + RESTORE_EPOCHS + 1 + delay;
        let mut volume = Volume::empty(dice.any(), dice.once_in(2));
        volume.memberships = backup.memberships;
        volume.proposed_membership = backup.proposed_membership;
        let txns = volume.restore(&state, epoch, self.now(0).wall_ms);
        for (txn, digest) in txns.map_err(|error| error.to_string())? {
            self.histories.override_digest(&txn, digest);
            self.order.inherit(&txn);
            chain = self.histories.extend(chain, &txn);
        }
        self.replace_volume(s, volume.image(), chain);
        let condition = &mut self.servers[s].condition;
        condition.may_be_foreign = fault != StorageFault::RestoreQuorum;
        condition.own_history = (fault == StorageFault::RestoreOne).then_some(chain);
        Ok(())
    }

    /// R5: all members serve again in time. The operator only resets members of another history.
    fn await_repair(&mut self) {
        let (now, stepped_us) = (self.now_us, self.active().stepped_us);
        let diverged = (0..self.servers.len()).find(|s| self.digest_error(*s).is_some());
        if self.is_healthy() && diverged.is_none() && self.succession.is_none() {
            if self
                .states()
                .iter()
                .any(|chain| self.histories.is_misstated(*chain))
            {
                // Only another write ends the mismatch that the followers have seen.
                self.active().steps.push_back(Step::Traffic);
            } else if now >= self.active().unhealthy_us.max(stepped_us) + STEADY_US {
                // A server that is no member would be foreign when it is added again.
                let is_retired = |server: &super::Server| {
                    server.condition.is_of_other_history() && !server.role().is_some_and(serving)
                };
                match self.servers.iter().position(is_retired) {
                    Some(s) => self.reset(s),
                    None => self.end_episode(),
                }
            }
            return;
        }
        self.active().unhealthy_us = now;
        if self.must_leader_step_down() {
            self.active().deposed_us = now;
        }
        let election_began_us = stepped_us.max(self.active().deposed_us);
        if self.awaits_operator() {
            if now >= stepped_us + KNOWN_LOSS_DELAY_US {
                self.resolve_known_loss();
            }
        } else if self.is_overdue(election_began_us) {
            self.fail("R7: all voters are up, and none leads".into());
        } else if now >= stepped_us + OPERATOR_DELAY_US
            && let Some(s) = self.member_to_reset()
        {
            if !self.leadership().1 {
                self.count_coverage("a reset without a leader");
            }
            self.reset(s);
        } else if now > stepped_us.max(self.disturbed_until_us) + REPAIR_TIMEOUT_US {
            let describe = |s: usize| {
                (
                    self.servers[s].role(),
                    self.data_status(s).map(|status| status.state),
                )
            };
            let members: Vec<_> = (0..self.servers.len()).map(describe).collect();
            self.fail(match diverged {
                Some(s) => format!("R3: server {} keeps its diverged tree: {members:?}", s + 1),
                None => format!("R5: the ensemble did not repair itself: {members:?}"),
            });
        }
    }

    fn reset(&mut self, s: usize) {
        let steps = [
            Step::Halt(s, Halt::Stop),
            Step::Reset(s),
            Step::Wait(SECOND_US),
            Step::Start(s),
        ];
        self.record_ending(Ending::Reset);
        self.active().steps.extend(steps);
    }

    /// Whether the serving leader has a diverged tree, or a voter has promised a later epoch. R7 then times the
    /// election from the end of that leader's term, and R3 and R5 bound the term.
    ///
    /// `acceptedEpoch` has no checksum. A value that a flipped bit or a separate restore has raised is
    /// therefore the same state as a promise made in failed elections, which requires a new epoch.
    fn must_leader_step_down(&self) -> bool {
        let diverged = self.episode.as_ref().and_then(|it| it.diverged_epoch);
        let has_later_promise = |epoch: i64| {
            let later = epoch + 1..=epoch + MAX_EPOCHS_AHEAD;
            (self.voters().into_iter()).any(|s| later.contains(&self.servers[s].disk.said.accepted))
        };
        let mut epochs = self.servers.iter().filter_map(super::Server::leads_in);
        epochs.any(|epoch| Some(epoch) == diverged || has_later_promise(epoch))
    }

    /// R7: whether the ensemble has had the time to elect a leader.
    fn is_overdue(&self, election_began_us: u64) -> bool {
        self.is_undisturbed()
            && self.now_us > election_began_us + SERVICE_TIMEOUT_US
            && !self.servers.iter().any(super::Server::leads)
    }

    /// A corrupt `acceptedEpoch` is the same state as a promise to a candidate that never led, so the observer must
    /// refuse the current epoch. No leader steps down for an observer, and only a reset lets it join.
    fn is_observer_with_corrupt_promise(&self, s: usize) -> bool {
        let server = &self.servers[s];
        server.condition.has_corrupt_promise
            && server.disk.said.accepted > self.newest_epoch
            && !self.voters().contains(&s)
    }

    /// A member that rightly stays out, while all members of the served history are up.
    fn member_to_reset(&self) -> Option<usize> {
        let is_foreign = |s: usize| {
            self.servers[s].condition.is_of_other_history()
                && self
                    .data_status(s)
                    .is_none_or(|status| status.state == DataState::Foreign)
                || self.is_observer_with_corrupt_promise(s)
        };
        let mut absent =
            (0..self.servers.len()).filter(|s| !self.servers[*s].role().is_some_and(serving));
        let is_unproven = |s: usize| {
            let state = self.data_status(s).map(|status| status.state);
            matches!(state, Some(DataState::Recovering(_)))
        };
        let voters = self.voters();
        let excluded = |s: &&usize| is_foreign(**s) || is_unproven(**s);
        // The served history has no quorum of its own, so the operator must choose.
        let awaits_choice = !self.servers.iter().any(super::Server::leads)
            && voters.iter().all(|&s| self.servers[s].process.is_some())
            && 2 * voters.iter().filter(excluded).count() >= voters.len();
        let others_serve =
            self.leadership().1 && absent.clone().all(|s| is_foreign(s) || !self.is_member(s));
        let is_safe = self.succession.is_none() && (others_serve || awaits_choice);
        absent.find(|s| is_safe && is_foreign(*s) && self.servers[*s].process.is_some())
    }

    /// Ends the run, because a diverged tree has spread and may outvote the correct one.
    pub(super) fn concede_divergence(&mut self) {
        let key = (self.active().episode.fault, Ending::Lost);
        *self.incidents.endings.entry(key).or_default() += 1;
        self.stats.time_us += self.now_us;
        self.is_finished = true;
    }

    fn end_episode(&mut self) {
        if let Some((changes, disconnects)) = self.active().quiet_since {
            let mut lost = self.incidents.disconnects[disconnects..].iter();
            if let Some(lost) = lost.find(|lost| !lost.is_faulty && !lost.follows_stale_handshake) {
                return self.fail(format!(
                    "R5: the repair affected another member's client: {lost:?}"
                ));
            }
            if changes != self.leadership_changes {
                return self.fail("R5: the repair of a learner caused an election".into());
            }
        }
        let ActiveEpisode {
            episode,
            ending,
            is_loss_reported,
            is_loss_accepted,
            ..
        } = self.episode.take().expect("an episode is in progress");
        if (ending, episode.situation) == (Ending::Lost, Situation::AllVoters) && !is_loss_accepted
        {
            // After a clean stop, the members know what they have committed.
            if episode.is_undisturbed {
                return self.fail("R1: writes were lost, and no operator has accepted that".into());
            }
            // The evidence is only in memory, so a restart can erase it before the member serves.
            self.incidents.unreported_losses += u64::from(!is_loss_reported);
        }
        self.log_event(|| format!("episode ends: {ending:?}"));
        *self
            .incidents
            .endings
            .entry((episode.fault, ending))
            .or_default() += 1;
        for server in &mut self.servers {
            server.faulty_until_us = Default::default();
            // A server that is no member may not have met the ensemble since the fault.
            if server.role().is_some_and(serving) {
                server.condition = Condition::default();
            }
        }
    }
}
