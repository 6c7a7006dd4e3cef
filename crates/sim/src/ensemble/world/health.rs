//! Compares the verdict that operators get with the simulated world (V1 to V4).
//!
//! The truth comes from the injected faults, never from a member. A fault counts once the members have had time to
//! notice it. Younger ones are treated as absent, so the checks can run at any moment.

use zooid_health::{HealthState, Presence, RosterEntry};
use zooid_proto::members::{Membership, Role as MemberRole};
use zooid_zab::Role;

use super::surveys::Vantage;
use super::{Event, Simulation, serving};
use crate::dice::hash;
use crate::ensemble::check::quorum::is_quorum;
use crate::ensemble::plan::{Fault, FaultKind};

const HEALTH: u64 = 0x4EA1;

/// The time for an election after a permitted stop, and for clients to find the new leader.
const PERMITTED_STOP_TICKS: u64 = 60;

/// Since when a server has been in its present state, µs.
#[derive(Debug, Default)]
pub(super) struct ServerHistory {
    /// Set while it is down or paused.
    pub(super) halted_us: Option<u64>,
    pub(super) role_us: u64,
    /// Until when its disk completes nothing.
    pub(super) hung_until_us: u64,
    /// When the oldest proposal that waits for the hung disk arrived, and when it will complete.
    pub(super) hung_append: Option<(u64, u64)>,
}

impl ServerHistory {
    /// Records that a proposal reaches the disk.
    pub(super) fn on_append(&mut self, now_us: u64) {
        if self.hung_until_us > now_us && self.hung_since_us(now_us).is_none() {
            self.hung_append = Some((now_us, self.hung_until_us));
        }
    }

    fn hung_since_us(&self, now_us: u64) -> Option<u64> {
        let (since_us, until_us) = self.hung_append?;
        (now_us < until_us).then_some(since_us)
    }
}

impl Simulation {
    /// The age at which a fault must show: `syncLimit`, one tick for the timers that enforce it, and the slowest
    /// delivery. The clocks drift by up to 5%.
    fn detection_us(&self) -> u64 {
        let ticks_us = (self.plan.sync_limit + 1) * self.plan.tick_ms * 1000;
        ticks_us * 21 / 20 + self.plan.latency_us.1
    }

    /// Checks the verdict as soon as a fault must show, and again just before it ends.
    pub(super) fn schedule_health_checks(&mut self, fault: Fault) {
        let is_lasting = !matches!(
            fault.kind,
            FaultKind::Reset(_)
                | FaultKind::Cut(..)
                | FaultKind::Snapshot(_)
                | FaultKind::Stranger(_)
        );
        if is_lasting && fault.lasts_us > self.detection_us() + 1 {
            self.after(self.detection_us() + 1, Event::Health);
            self.after(fault.lasts_us - 1, Event::Health);
            // A hung disk shows only after the next write.
            if self.profile.follows_verdict {
                self.after(3 * self.detection_us(), Event::Health);
            }
        }
    }

    /// Turns most slow disks that outlast `syncLimit` into hung ones.
    pub(super) fn hang_disk(&mut self, s: usize, fault: Fault) {
        if fault.lasts_us > self.detection_us()
            && self.profile.slow_disk_us.is_none()
            && (self.profile.follows_verdict
                || !hash(self.plan.seed, HEALTH, fault.at_us).is_multiple_of(4))
        {
            self.count_coverage("a hung disk");
            let (now, history) = (self.now_us, &mut self.servers[s].history);
            let until_us = (now + fault.lasts_us).min(self.plan.storm_us);
            history.hung_until_us = history.hung_until_us.max(until_us);
        }
    }

    /// Checks the verdicts from all sides.
    pub(super) fn check_health(&mut self) {
        let Some(membership) = self.settled_membership() else {
            return;
        };
        let choice = hash(self.plan.seed, HEALTH, self.now_us) as usize;
        let tunnel = Vantage::Tunnel(choice % self.servers.len());
        let mut permitted = Vec::new();
        for vantage in [Vantage::Direct, Vantage::Proxies, tunnel] {
            match self.check_verdict(vantage, &membership) {
                Ok(voters) => permitted.extend(voters),
                Err(why) => return self.fail(format!("{why}, seen from {vantage:?}")),
            }
        }
        if self.profile.follows_verdict && !permitted.is_empty() && self.has_only_old_faults() {
            self.stop_as_permitted(permitted[(choice >> 8) % permitted.len()]);
        }
    }

    /// The membership, unless a reconfiguration or an operator's mistake makes the members disagree on it.
    fn settled_membership(&self) -> Option<Membership> {
        let processes = self.servers.iter().filter_map(|it| it.process.as_ref());
        let mut memberships =
            processes.map(|it| Membership::parse(&it.member.peer().config(), true).ok());
        let first = memberships.next()??;
        let is_shared = memberships.all(|it| it.is_some_and(|it| it.members == first.members));
        (is_shared && self.episode.is_none()).then_some(first)
    }

    /// Returns the running voters that may stop.
    fn check_verdict(
        &mut self,
        vantage: Vantage,
        membership: &Membership,
    ) -> Result<Vec<usize>, String> {
        let Some(survey) = self.survey(vantage) else {
            return Ok(Vec::new());
        };
        let verdict = survey.evaluate();
        self.log_event(|| format!("status from {vantage:?}: {verdict:?}"));
        let mut permitted = Vec::new();
        for entry in survey.roster(&verdict) {
            let Some(config) = entry.id.and_then(|id| membership.members.get(&id)) else {
                continue;
            };
            let s = config.id as usize - 1;
            self.check_presence(s, &entry, vantage, membership)?;
            if config.role == MemberRole::Observer {
                continue;
            }
            match (
                entry.verdict.may_stop,
                self.can_commit_without(s, membership),
            ) {
                (true, false) => {
                    return Err(format!(
                        "V1: server {} may stop, which would end all writes",
                        s + 1
                    ));
                }
                (false, _) if verdict.state == HealthState::Healthy => {
                    return Err(format!(
                        "V2: the ensemble is healthy, but server {} may not stop",
                        s + 1
                    ));
                }
                (true, true) if self.servers[s].process.is_some() => permitted.push(s),
                (false, false) => self.count_coverage("a stop that the verdict rightly refuses"),
                _ => {}
            }
        }
        let reached = (0..self.servers.len()).filter(|s| self.responds(*s, vantage));
        let mut leaders = Vec::from_iter(reached.filter_map(|s| Some(self.leader_of_voter(s)?.0)));
        leaders.dedup();
        if verdict.state == HealthState::Healthy && leaders.len() > 1 && !self.plan.has_java() {
            return Err(format!(
                "V2: the ensemble is healthy under the leaders {leaders:?}"
            ));
        }
        self.count_coverage(match verdict.state {
            HealthState::Healthy => "a healthy verdict",
            HealthState::Degraded => "a degraded verdict",
            HealthState::Unavailable => "an unavailable verdict",
        });
        Ok(permitted)
    }

    /// V3: a voter that has long been in the quorum is not down.
    fn check_presence(
        &self,
        s: usize,
        entry: &RosterEntry<'_>,
        vantage: Vantage,
        membership: &Membership,
    ) -> Result<(), String> {
        let is_steady = |s: usize| {
            let server = &self.servers[s];
            server.history.halted_us.is_none()
                && server.process.as_ref().is_some_and(|it| !it.stopping)
                && self.is_old(server.history.role_us.max(server.resumed_us))
        };
        let is_in_quorum = self.leader_of_voter(s).is_some_and(|(leader, epoch)| {
            let learners = || {
                self.servers[leader]
                    .process
                    .as_ref()
                    .map(|it| it.member.peer().status().learners)
            };
            let is_connected =
                || learners().is_some_and(|all| all.iter().any(|it| it.sid == s as i64 + 1));
            self.servers[leader].leads_in() == Some(epoch)
                && epoch == self.newest_epoch
                && is_steady(leader)
                && is_quorum(membership, |id| {
                    self.leader_of_voter(id as usize - 1) == Some((leader, epoch))
                })
                && (leader == s || is_connected())
        });
        // A member that has just been resumed still believes in its old role.
        let has_fresh_witness = match vantage {
            Vantage::Tunnel(only) => self.is_old(self.servers[only].resumed_us),
            Vantage::Direct | Vantage::Proxies => true,
        };
        match is_in_quorum
            && is_steady(s)
            && has_fresh_witness
            && entry.verdict.presence == Presence::Down
        {
            true => Err(format!(
                "V3: server {} is in the quorum, but shown as {}",
                s + 1,
                entry.role
            )),
            false => Ok(()),
        }
    }

    /// V4: once the faults have ended, an ensemble that tolerates a failure is healthy.
    pub(super) fn check_final_health(&mut self) {
        self.check_health();
        let Some(membership) = self.settled_membership().filter(|_| self.failure.is_none()) else {
            return;
        };
        let servers = || (0..self.servers.len()).filter(|s| self.is_member(*s));
        if !servers().all(|s| !self.may_stay_out(s) && self.can_commit_without(s, &membership)) {
            return;
        }
        // Without heartbeats, a member cannot vouch for the others.
        let has_heartbeats = self.profile.has_fast_failover_everywhere(&self.plan);
        let tunnels = servers().filter(|_| has_heartbeats).map(Vantage::Tunnel);
        let mut verdicts = tunnels
            .chain([Vantage::Direct])
            .filter_map(|it| Some((it, self.survey(it)?.evaluate())));
        match verdicts.find(|(_, it)| it.state != HealthState::Healthy) {
            Some((vantage, verdict)) => {
                let warnings = Vec::from_iter(verdict.warnings());
                self.fail(format!(
                    "V4: an ensemble without a fault is not healthy from {vantage:?}: {warnings:?}"
                ));
            }
            None => self.count_coverage("an ensemble without a fault that is healthy"),
        }
    }

    /// Whether a quorum without `stopped` is running, can write to its disks, and is connected to one of its members.
    fn can_commit_without(&self, stopped: usize, membership: &Membership) -> bool {
        let is_usable = |s: usize| {
            let history = &self.servers[s].history;
            // Apache ZooKeeper does not report that a leader's own disk hangs.
            let is_reported = !(self.plan.kind(s).is_java() && self.servers[s].leads());
            let hung_us = history.hung_since_us(self.now_us).filter(|_| is_reported);
            let mut others = 0..self.servers.len();
            let halted_us = (history.halted_us).filter(|_| others.all(|to| self.is_silent(s, to)));
            s != stopped
                && ![halted_us, hung_us]
                    .into_iter()
                    .flatten()
                    .any(|at| self.is_old(at))
        };
        let is_cut = |one: usize, other: usize| {
            // Nothing uses the connection between two followers that send no heartbeats.
            let pair = [one, other];
            let is_used = pair.iter().all(|s| self.sends_heartbeats(*s));
            let since = [
                self.net.blocked_since(one, other),
                self.net.blocked_since(other, one),
            ];
            is_used && since.into_iter().flatten().any(|at| self.is_old(at))
        };
        let voters = membership
            .members
            .values()
            .filter(|it| it.role == MemberRole::Participant);
        let mut candidates = voters
            .map(|it| it.id as usize - 1)
            .filter(|s| is_usable(*s));
        candidates.any(|leader| {
            is_quorum(membership, |id| {
                is_usable(id as usize - 1) && !is_cut(leader, id as usize - 1)
            })
        })
    }

    /// Whether `to` has had the time to miss the messages of `from`. A message that a network fault or a frozen
    /// receiver has held back looks like one from a running server, so a halt can show only after the last has arrived.
    fn is_silent(&self, from: usize, to: usize) -> bool {
        // `is_old` already allows for an ordinary delivery.
        self.is_old((self.net.delivered_us(from, to)).saturating_sub(self.plan.latency_us.1))
    }

    fn sends_heartbeats(&self, s: usize) -> bool {
        self.profile.has_fast_failover(&self.plan, s)
    }

    /// The leader and the epoch under which a voter serves.
    fn leader_of_voter(&self, s: usize) -> Option<(usize, i64)> {
        match self.servers[s].role().filter(|role| serving(*role))? {
            Role::Leading { epoch, .. } => Some((s, epoch)),
            Role::Following { leader, epoch, .. } => Some((leader as usize - 1, epoch)),
            _ => None,
        }
    }

    fn is_old(&self, since_us: u64) -> bool {
        since_us + self.detection_us() < self.now_us
    }

    fn has_only_old_faults(&self) -> bool {
        let appends = self
            .servers
            .iter()
            .filter(|it| it.history.hung_until_us > self.now_us);
        let mut appends = appends.map(|it| it.history.hung_since_us(self.now_us));
        self.plan.faults.iter().all(|it| self.is_old(it.at_us))
            && appends.all(|at| at.is_some_and(|at| self.is_old(at)))
    }

    /// Stops a voter with the verdict's permission, if the faults last long enough to see the result.
    fn stop_as_permitted(&mut self, s: usize) {
        let wait_us = PERMITTED_STOP_TICKS * self.plan.tick_ms * 1000;
        if self.now_us + wait_us >= self.plan.storm_us {
            return;
        }
        self.count_coverage("a stop that the verdict permits");
        self.log_event(|| format!("stop {} as permitted", s + 1));
        // The next verdict holds only once this stop has been noticed.
        self.profile.follows_verdict = false;
        let processes = self.servers.iter().filter_map(|it| it.process.as_ref());
        let proposed = processes.map(|it| it.proposed).max().unwrap_or(0);
        self.crash(s, false);
        self.expiry.interrupt();
        self.after(wait_us, Event::PermittedStop(s, proposed));
    }

    /// V1: a client has had the reply to a write that was proposed after the stop.
    pub(super) fn check_permitted_stop(&mut self, s: usize, proposed: i64) {
        if self.answered <= proposed {
            self.fail(format!(
                "V1: no write was answered after the permitted stop of server {}",
                s + 1
            ));
        }
    }
}
