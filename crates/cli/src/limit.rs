//! `zooid limit`: throttles or blocks clients, and enforces quotas, at run time.

use std::num::NonZeroU32;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::{Args, Subcommand};
use jiff::Timestamp;
use serde::Serialize;
use zooid_model::units::seconds;
use zooid_node::limits::{Action, Rule, Subject};
use zooid_ops::limits;

use crate::admin_args::AdminArgs;
use crate::output::{print, print_json};
use crate::text::{self, ColumnAlignment, table};

/// Throttle or block a client on all members, or enforce hard quotas, without a restart.
///
/// Only an administrator can change rules. On a member's host, that is the server's user or root, with --config or
/// --data-dir; in the server's container, neither is needed. From other hosts, use a context from zooid admin create.
#[derive(Args)]
#[command(
    after_help = "Example:\n  zooid limit set ip:10.0.0.7 --rate 100 --for 1h --config zoo.cfg"
)]
pub(crate) struct LimitArgs {
    #[command(subcommand)]
    command: LimitCommand,
}

#[derive(Subcommand)]
enum LimitCommand {
    /// Set or replace the rule for a subject.
    #[command(after_help = "Examples:
  zooid limit set ip:10.0.0.7 --rate 100 --for 1h -c zoo.cfg
  zooid limit set sasl:billing --block -c zoo.cfg
  zooid limit set quotas -c zoo.cfg")]
    Set {
        /// ip:ADDRESS, ip:NETWORK/BITS, digest:USER, sasl:USER or x509:SUBJECT; or quotas, to enforce hard quotas.
        subject: Subject,
        /// Delay the subject's requests to this cost per second on each member, in the unit of zooid top.
        #[arg(long, value_name = "COST", conflicts_with = "block")]
        rate: Option<NonZeroU32>,
        /// Close the subject's connections. Its sessions then expire.
        #[arg(long)]
        block: bool,
        /// End the rule after this time, such as 30m or 1h [default: never].
        #[arg(long = "for", value_name = "DURATION", value_parser = seconds)]
        duration: Option<Duration>,
        #[command(flatten)]
        target: AdminArgs,
    },
    /// List the active rules.
    #[command(after_help = "Example:\n  zooid limit list --server zk1:2181")]
    List {
        /// Print one JSON array instead of text.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        target: AdminArgs,
    },
    /// Remove the rule for a subject.
    #[command(after_help = "Example:\n  zooid limit rm ip:10.0.0.7 -c zoo.cfg")]
    Rm {
        /// The subject, as zooid limit list shows it.
        subject: Subject,
        #[command(flatten)]
        target: AdminArgs,
    },
}

#[derive(Serialize)]
struct ListedRule {
    subject: String,
    rule: String,
    expires: Option<String>,
}

impl From<Rule> for ListedRule {
    fn from(rule: Rule) -> ListedRule {
        let expires = rule
            .expires_ms
            .and_then(|ms| Timestamp::from_second(ms / 1000).ok());
        ListedRule {
            subject: rule.subject.to_string(),
            rule: rule.action.to_string(),
            expires: expires.map(|time| time.to_string()),
        }
    }
}

pub(crate) fn run(args: LimitArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        LimitCommand::Set {
            subject,
            rate,
            block,
            duration,
            target,
        } => {
            ensure!(
                duration != Some(Duration::ZERO),
                "--for must be more than 0s: omit it for a rule that never ends"
            );
            let (action, done) = match (rate, block) {
                (Some(rate), _) => (
                    Action::Rate(rate),
                    format!("Throttled {subject} to a cost of {rate} per second on each member."),
                ),
                (None, true) => (Action::Block, format!("Blocked {subject}.")),
                (None, false) => (Action::Enforce, "Hard quotas are enforced.".to_owned()),
            };
            target.run(async |admin| {
                limits::set(admin.session().await?, &subject, action, duration).await
            })?;
            let expiry = duration.map(|it| format!(" The rule ends in {} s.", it.as_secs_f64()));
            print(&format!("{done}{}\n", expiry.unwrap_or_default()))?;
        }
        LimitCommand::List { json, target } => {
            let mut rules = target.run(async |admin| limits::list(admin.session().await?).await)?;
            rules.retain(|rule| rule.is_active(Timestamp::now().as_millisecond()));
            let rules = Vec::from_iter(rules.into_iter().map(ListedRule::from));
            match json {
                true => print_json(&rules)?,
                false => print(&list_text(rules))?,
            }
        }
        LimitCommand::Rm { subject, target } => {
            let existed =
                target.run(async |admin| limits::remove(admin.session().await?, &subject).await)?;
            ensure!(existed, "{subject} has no rule: see zooid limit list");
            print(&format!("Removed the rule for {subject}.\n"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn list_text(rules: Vec<ListedRule>) -> String {
    if rules.is_empty() {
        return "No rules.\n".to_owned();
    }
    let rows = rules.into_iter().map(|one| {
        let expires = one.expires.unwrap_or_else(|| "never".to_owned());
        [text::shown(&one.subject), one.rule, expires]
    });
    let head = ["subject", "rule", "expires"].map(ColumnAlignment::Text);
    // A subject is never truncated, because `rm` needs all of it.
    table(head, &Vec::from_iter(rows), usize::MAX).join("\n") + "\n"
}
