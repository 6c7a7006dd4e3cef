//! Replaces members one at a time. Progress is read from the ensemble before each step, so a
//! migration can be interrupted and resumed at any point.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use zooid_health::{
    Finding, Level, MemberSample, ProbeFailure, ServerReport, Survey, rolling_checks,
    unexplained_failure, worst,
};
use zooid_probe::{ProbeDepth, Prober, hosts, resample};

use super::Target;
use super::comparison::check_max_buffer;
use super::health::{POLL_INTERVAL, check_health, refuses_connections};
use super::plan::{Step, steps};

/// The minimum interval between failed health checks, each of which opens a session on every member.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a member must refuse connections before it is started. It may be loading its data, and
/// a second start command could kill that process.
const RESTART_DELAY: Duration = Duration::from_secs(30);

/// The options of [`follow`].
#[derive(Debug, Clone)]
pub struct MigrationOptions {
    /// The implementation to migrate to.
    pub to: Target,
    /// Server IDs of followers to replace first.
    pub first: Vec<i64>,
    /// The commands that replace a member. Without them, an operator does.
    pub commands: Option<CommandTemplates>,
    /// How long to wait for a member or the ensemble. `None` waits indefinitely.
    pub timeout: Option<Duration>,
    /// The maximum number of members to replace.
    pub max_steps: Option<usize>,
}

/// Command templates with the placeholders `{id}`, `{host}`, `{port}`, `{from}` and `{to}`.
#[derive(Debug, Clone)]
pub struct CommandTemplates {
    /// Stops the old server. Without it, `start` must do that.
    pub stop: Option<String>,
    /// Starts the new server.
    pub start: String,
    /// Runs an expanded command to completion. Called on a thread that may block.
    pub execute: fn(&str) -> Result<(), String>,
}

impl CommandTemplates {
    /// Returns the stop and start command for one member. Addresses were validated when they were
    /// parsed, so they contain no shell syntax.
    pub fn expand(&self, member: &MemberSample, to: Target) -> (Option<String>, String) {
        let id = member.id.map_or(String::new(), |id| id.to_string());
        let expand = |template: &String| {
            template
                .replace("{id}", &id)
                .replace("{host}", hosts::host_of(&member.address))
                .replace("{port}", hosts::port_of(&member.address))
                .replace("{from}", &to.other().name().to_lowercase())
                .replace("{to}", &to.name().to_lowercase())
        };
        (self.stop.as_ref().map(&expand), expand(&self.start))
    }
}

/// Which of the [`CommandTemplates`] is run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceAction {
    /// The stop command.
    Stop,
    /// The start command.
    Start,
}

/// The progress of a migration.
#[derive(Debug)]
pub enum MigrationEvent<'a> {
    /// The ensemble passed the health check, with these findings.
    Healthy(&'a [Finding]),
    /// The ensemble is not healthy. Reported again only when the blockers change.
    Waiting {
        /// What the migration is waiting for.
        blockers: &'a [Finding],
        /// The only member that is not serving, if the others have a leader and its data has no known fault.
        sole_absentee: Option<&'a MemberSample>,
    },
    /// The next member is to be replaced.
    Step {
        /// The step.
        step: &'a Step<'a>,
        /// Number of steps left, including this one.
        remaining: usize,
        /// The member's full report, with its settings, if an operator replaces it.
        details: Option<&'a ServerReport>,
    },
    /// A command is about to run.
    Command {
        /// The member that it applies to.
        member: &'a MemberSample,
        /// Which command it is.
        action: ServiceAction,
        /// The expanded command.
        command: &'a str,
    },
    /// These members are down in addition to the one being replaced.
    OthersDown(&'a [String]),
}

/// Why [`follow`] stopped before every member was migrated.
#[derive(Debug)]
pub enum MigrationStopReason {
    /// `max_steps` was reached, with this many members left.
    StepLimit(usize),
    /// A wait timed out, for this reason.
    TimedOut(String),
    /// A command failed.
    CommandFailed {
        /// The member that it applied to.
        member: Box<MemberSample>,
        /// Which command it was.
        action: ServiceAction,
        /// The error.
        reason: String,
    },
}

/// Replaces members until all run the target, and waits for a healthy ensemble before each step.
pub async fn follow(
    prober: &mut Prober,
    options: &MigrationOptions,
    on_event: &mut dyn FnMut(MigrationEvent<'_>),
) -> Result<(), MigrationStopReason> {
    let mut migration = Migration {
        prober,
        options,
        on_event,
        completed: 0,
    };
    loop {
        let ensemble = migration.wait_until_healthy().await?;
        let remaining = steps(&ensemble, options.to, &options.first);
        let Some(step) = remaining.first() else {
            return Ok(());
        };
        if options
            .max_steps
            .is_some_and(|max| migration.completed >= max)
        {
            return Err(MigrationStopReason::StepLimit(remaining.len()));
        }
        migration.replace(step, remaining.len()).await?;
        migration.completed += 1;
    }
}

struct Migration<'a> {
    prober: &'a mut Prober,
    options: &'a MigrationOptions,
    on_event: &'a mut dyn FnMut(MigrationEvent<'_>),
    /// Number of members replaced or started in this run.
    completed: usize,
}

impl Migration<'_> {
    async fn wait_until_healthy(&mut self) -> Result<Survey, MigrationStopReason> {
        let started = Instant::now();
        let mut next_check = started;
        let mut reported = Vec::new();
        let mut restarts = RestartTimer::default();
        loop {
            let mut ensemble = resample(self.prober, ProbeDepth::Quick).await;
            let mut findings = rolling_checks(&ensemble, None);
            if worst(&findings) < Level::Blocker && Instant::now() >= next_check {
                next_check = Instant::now() + RECHECK_INTERVAL;
                (ensemble, findings) = check_health(self.prober).await;
                if self.options.to == Target::Zooid {
                    findings.extend(check_max_buffer(self.prober, &ensemble).await);
                }
                if worst(&findings) < Level::Blocker {
                    (self.on_event)(MigrationEvent::Healthy(&findings));
                    return Ok(ensemble);
                }
            }
            findings.retain(|finding| finding.level == Level::Blocker);
            let absentee = only_down_member(&ensemble);
            if !findings.is_empty() && findings != reported {
                (self.on_event)(MigrationEvent::Waiting {
                    blockers: &findings,
                    sole_absentee: absentee,
                });
                reported = findings;
            }
            // A single stopped member may be an interrupted step, and starting it cannot cost the
            // quorum. A member that answers in any way may already be starting.
            let stopped = absentee.filter(|member| refuses_connections(member));
            if restarts.is_due(stopped, Instant::now())
                && let (Some(member), Some(commands)) = (stopped, &self.options.commands)
            {
                let (_, start) = commands.expand(member, self.options.to);
                self.run(commands, member, ServiceAction::Start, start)
                    .await?;
                self.completed += 1;
            }
            self.pause(started, || "the ensemble did not become healthy".to_owned())
                .await?;
        }
    }

    async fn replace(
        &mut self,
        step: &Step<'_>,
        remaining: usize,
    ) -> Result<(), MigrationStopReason> {
        let member = step.member;
        let Some(commands) = &self.options.commands else {
            // The operator's instructions name the member's directories, which need a full sample.
            let ensemble = resample(self.prober, ProbeDepth::All).await;
            let details = report_of(&ensemble, member);
            (self.on_event)(MigrationEvent::Step {
                step,
                remaining,
                details,
            });
            return self.wait_until_replaced(member, remaining).await;
        };
        (self.on_event)(MigrationEvent::Step {
            step,
            remaining,
            details: None,
        });
        let (stop, start) = commands.expand(member, self.options.to);
        if let Some(stop) = stop {
            self.run(commands, member, ServiceAction::Stop, stop)
                .await?;
            let started = Instant::now();
            while !has_stopped(&resample(self.prober, ProbeDepth::Quick).await, member) {
                self.pause(started, || {
                    format!("{} still answers after its stop command", member.name())
                })
                .await?;
            }
        }
        self.run(commands, member, ServiceAction::Start, start)
            .await?;
        self.wait_until_replaced(member, remaining).await
    }

    /// Waits until `member` serves as the target, or another of the `remaining` members does.
    async fn wait_until_replaced(
        &mut self,
        member: &MemberSample,
        remaining: usize,
    ) -> Result<(), MigrationStopReason> {
        let MigrationOptions { to, first, .. } = self.options;
        let started = Instant::now();
        let mut reported = Vec::new();
        loop {
            let ensemble = resample(self.prober, ProbeDepth::Quick).await;
            if report_of(&ensemble, member)
                .is_some_and(|report| to.is(&report.kind) && report.mode != "read-only")
            {
                return Ok(());
            }
            // If the operator replaced a different member, the order must be recomputed.
            let all_serve = ensemble.members().all(|other| other.report.is_ok());
            if all_serve
                && ensemble.leader().is_some()
                && steps(&ensemble, *to, first).len() < remaining
            {
                return Ok(());
            }
            // "Not serving" does not count as down: no member serves during an election.
            let down: Vec<String> = (ensemble.members())
                .filter(|other| {
                    matches!(
                        other.report,
                        Err(ProbeFailure::Unreachable(_) | ProbeFailure::Refused(_))
                    )
                })
                .filter(|other| other.address != member.address)
                .map(MemberSample::name)
                .collect();
            if !down.is_empty() && down != reported {
                (self.on_event)(MigrationEvent::OthersDown(&down));
            }
            reported = down;
            self.pause(started, || {
                format!("{} did not start as {}", member.name(), to.name())
            })
            .await?;
        }
    }

    async fn run(
        &mut self,
        commands: &CommandTemplates,
        member: &MemberSample,
        action: ServiceAction,
        command: String,
    ) -> Result<(), MigrationStopReason> {
        (self.on_event)(MigrationEvent::Command {
            member,
            action,
            command: &command,
        });
        let execute = commands.execute;
        let result = tokio::task::spawn_blocking(move || execute(&command)).await;
        let result = result.unwrap_or_else(|error| Err(error.to_string()));
        result.map_err(|reason| MigrationStopReason::CommandFailed {
            member: Box::new(member.clone()),
            action,
            reason,
        })
    }

    /// Sleeps for one poll interval, or fails with `reason` if the wait has timed out.
    async fn pause(
        &self,
        started: Instant,
        reason: impl FnOnce() -> String,
    ) -> Result<(), MigrationStopReason> {
        if self
            .options
            .timeout
            .is_some_and(|timeout| started.elapsed() > timeout)
        {
            return Err(MigrationStopReason::TimedOut(reason()));
        }
        sleep(POLL_INTERVAL).await;
        Ok(())
    }
}

/// Decides when to start a member that has been down continuously. Each is started at most once.
#[derive(Default)]
struct RestartTimer {
    down_since: Option<(String, Instant)>,
    started: Vec<String>,
}

impl RestartTimer {
    fn is_due(&mut self, down: Option<&MemberSample>, now: Instant) -> bool {
        let previous = self.down_since.take();
        let Some(MemberSample { address, .. }) = down else {
            return false;
        };
        let since = previous
            .filter(|(last, _)| last == address)
            .map_or(now, |(_, since)| since);
        self.down_since = Some((address.clone(), since));
        let is_due = now - since >= RESTART_DELAY && !self.started.contains(address);
        if is_due {
            self.started.push(address.clone());
        }
        is_due
    }
}

fn report_of<'e>(ensemble: &'e Survey, member: &MemberSample) -> Option<&'e ServerReport> {
    let mut serving = ensemble.serving();
    serving.find_map(|(other, report)| (other.address == member.address).then_some(report))
}

fn has_stopped(ensemble: &Survey, member: &MemberSample) -> bool {
    let mut members = ensemble.members();
    members.any(|other| other.address == member.address && other.report.is_err())
}

/// Returns the only member that is not serving, provided that the others have a leader.
fn only_down_member(ensemble: &Survey) -> Option<&MemberSample> {
    let mut absent = ensemble.members().filter(|member| member.report.is_err());
    let only = absent.next().filter(|_| absent.next().is_none())?;
    // Replacing a member with faulty data does not repair it, and Java could overwrite that data.
    unexplained_failure(&ensemble.integrity(), only)?;
    ensemble.leader().map(|_| only)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A second server must not be started while the first one is starting.
    #[test]
    fn a_member_is_started_once_and_only_after_the_delay() {
        let ensemble = zooid_health::testing::ensemble();
        let [one, other] = [0, 1].map(|index| Some(&ensemble.members[index].sample));
        let (mut timer, start) = (RestartTimer::default(), Instant::now());
        let mut is_due = |member, delays: u32| timer.is_due(member, start + RESTART_DELAY * delays);
        assert!(!is_due(one, 0));
        assert!(!is_due(other, 1));
        assert!(!is_due(None, 2), "it has answered");
        assert!(!is_due(other, 2));
        assert!(is_due(other, 3));
        assert!(!is_due(other, 4), "only once");
    }
}
