//! Prints the progress of `zooid migrate follow` as text or JSON lines.

use std::path::Path;

use serde::Serialize;
use zooid_health::{Finding, Level, MemberSample};
use zooid_ops::migrate::{
    CommandTemplates, MigrationEvent, MigrationStopReason, ServiceAction, Target,
};
use zooid_subtree::display::json_line;

use super::print::instructions;
use crate::shared::ensemble::print::findings;

#[derive(Serialize)]
#[serde(tag = "event", rename_all = "lowercase")]
enum EventJson<'a> {
    #[serde(rename = "whole")]
    Healthy {
        findings: &'a [Finding],
    },
    Waiting {
        findings: &'a [Finding],
    },
    Step {
        id: Option<i64>,
        address: &'a str,
        role: &'a str,
        kind: &'a str,
        why: &'a str,
        left: usize,
    },
    #[serde(rename = "would")]
    DryRun {
        id: Option<i64>,
        address: &'a str,
        stop: Option<&'a str>,
        start: &'a str,
    },
    Stop {
        id: Option<i64>,
        address: &'a str,
        command: &'a str,
    },
    Start {
        id: Option<i64>,
        address: &'a str,
        command: &'a str,
    },
    #[serde(rename = "careful")]
    OthersDown {
        down: &'a [String],
    },
    Done,
    Stopped {
        left: usize,
    },
    #[serde(rename = "gave up")]
    TimedOut {
        why: &'a str,
    },
    Failed {
        id: Option<i64>,
        what: &'a str,
        why: &'a str,
    },
}

pub(super) struct EventPrinter<'a> {
    pub(super) to: Target,
    pub(super) json: bool,
    /// Set if an operator replaces the members and needs instructions.
    pub(super) is_manual: bool,
    /// The configuration file that the instructions name.
    pub(super) config: Option<&'a Path>,
}

impl EventPrinter<'_> {
    pub(super) fn event(&self, event: MigrationEvent<'_>) {
        match event {
            MigrationEvent::Healthy(findings) => {
                let good = findings
                    .iter()
                    .filter(|finding| finding.level <= Level::Note);
                let good: Vec<String> = good
                    .map(|finding| format!("{}: {}", finding.about, finding.text))
                    .collect();
                self.print(
                    &format!("healthy: {}", good.join("; ")),
                    &EventJson::Healthy { findings },
                );
            }
            MigrationEvent::Waiting {
                blockers,
                sole_absentee,
            } => {
                let mut text = format!(
                    "waiting: the ensemble is not healthy\n{}",
                    findings(blockers)
                );
                if let Some(member) = sole_absentee.filter(|_| self.is_manual) {
                    text += "  If you are replacing it:\n";
                    text += &instructions(member, None, self.to, self.config);
                }
                self.print(&text, &EventJson::Waiting { findings: blockers });
            }
            MigrationEvent::Step {
                step,
                remaining: left,
                details,
            } => {
                let (member, report, why) = (step.member, step.report, step.reason);
                let (role, kind) = (&report.mode, report.kind.name());
                let mut text = format!(
                    "next member ({left} left): {}, {role}, {report}: {why}\n",
                    member.name()
                );
                if self.is_manual {
                    text += &instructions(member, details, self.to, self.config);
                }
                let (id, address) = (member.id, &member.address);
                self.print(
                    &text,
                    &EventJson::Step {
                        id,
                        address,
                        role,
                        kind,
                        why,
                        left,
                    },
                );
            }
            MigrationEvent::Command {
                member,
                action,
                command,
            } => {
                let (id, address) = (member.id, &member.address);
                let json = match action {
                    ServiceAction::Stop => EventJson::Stop {
                        id,
                        address,
                        command,
                    },
                    ServiceAction::Start => EventJson::Start {
                        id,
                        address,
                        command,
                    },
                };
                self.print(
                    &format!("{}: {}: {command}", member.name(), verb(action)),
                    &json,
                );
            }
            MigrationEvent::OthersDown(down) => {
                let text = format!(
                    "WARNING: {} is also down; do not stop another member",
                    down.join(", ")
                );
                self.print(&text, &EventJson::OthersDown { down });
            }
        }
    }

    pub(super) fn result(&self, result: &Result<(), MigrationStopReason>) {
        match result {
            Ok(()) => self.print(
                &format!("done: every member is {}", self.to.name()),
                &EventJson::Done,
            ),
            &Err(MigrationStopReason::StepLimit(left)) => {
                self.print(
                    &format!("stopping because of --steps; members left: {left}"),
                    &EventJson::Stopped { left },
                );
            }
            Err(MigrationStopReason::TimedOut(why)) => {
                self.print(
                    &format!("gave up: {why}. Run the same command to continue"),
                    &EventJson::TimedOut { why },
                );
            }
            Err(MigrationStopReason::CommandFailed {
                member,
                action,
                reason: why,
            }) => {
                let (id, what) = (member.id, verb(*action));
                let text = format!("{}: the {what} command failed: {why}", member.name());
                self.print(&text, &EventJson::Failed { id, what, why });
            }
        }
    }

    pub(super) fn dry_run(&self, member: &MemberSample, commands: &CommandTemplates) {
        let (stop, start) = commands.expand(member, self.to);
        let (stop, start) = (stop.as_deref(), start.as_str());
        let text = format!(
            "{}:\n  would run: {}\n  would run: {start}\n  would wait until it is {} and the ensemble is healthy",
            member.name(),
            stop.unwrap_or("(no stop command)"),
            self.to.name()
        );
        let (id, address) = (member.id, &member.address);
        self.print(
            &text,
            &EventJson::DryRun {
                id,
                address,
                stop,
                start,
            },
        );
    }

    fn print(&self, text: &str, json: &EventJson<'_>) {
        let line = match self.json {
            true => json_line(json),
            false => text.trim_end().to_owned(),
        };
        // A migration must not stop midway because its output cannot be written.
        let _ = crate::terminal::output::print(&(line + "\n"));
    }
}

fn verb(action: ServiceAction) -> &'static str {
    match action {
        ServiceAction::Stop => "stop",
        ServiceAction::Start => "start",
    }
}
