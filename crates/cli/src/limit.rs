//! `zooid limit`: throttles or blocks clients, and enforces quotas, at run time.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use clap::{Args, Subcommand};
use jiff::Timestamp;
use serde::Serialize;
use zooid_client::{Client, Options};
use zooid_config::{Config, examine};
use zooid_model::units::seconds;
use zooid_node::limits::{Action, Rule, Subject};
use zooid_ops::{administrator, limits};
use zooid_options::{ConnectionArgs, SettingOrigin};

use crate::executor::block_on;
use crate::output::{print, print_json};
use crate::server_config::ServeArgs;
use crate::text::{self, ColumnAlignment, table};

/// Throttle or block a client on all members, or enforce hard quotas, without a restart.
///
/// Only an administrator can change rules. On a member's host, that is the server's user or root, with --config or
/// --data-dir; in the server's container, neither is needed. From other hosts, log in as the super user.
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
        target: TargetArgs,
    },
    /// List the active rules.
    #[command(after_help = "Example:\n  zooid limit list --server zk1:2181")]
    List {
        /// Print one JSON array instead of text.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        target: TargetArgs,
    },
    /// Remove the rule for a subject.
    #[command(after_help = "Example:\n  zooid limit rm ip:10.0.0.7 -c zoo.cfg")]
    Rm {
        /// The subject, as zooid limit list shows it.
        subject: Subject,
        #[command(flatten)]
        target: TargetArgs,
    },
}

#[derive(Args)]
struct TargetArgs {
    /// Configuration file of a member that runs on this host.
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["server", "context"])]
    config: Option<PathBuf>,
    /// Data directory of a member that runs on this host.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["server", "context"])]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl TargetArgs {
    /// Runs `work` as the local administrator, unless the user has selected servers or a login.
    fn run<T>(self, work: impl AsyncFnOnce(&Client) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let connection = self.connection.resolve()?;
        let has_login = !connection.auth.is_empty() || connection.security.login.is_some();
        let is_local = self.config.is_some()
            || self.data_dir.is_some()
            || connection.servers_origin == SettingOrigin::Default && !has_login;
        ensure!(
            is_local || connection.chroot().is_none(),
            "rules apply to the whole ensemble: connect without a chroot"
        );
        let local = is_local.then(|| self.local_config()).transpose()?;
        block_on(async {
            let client = match local {
                Some(config) => administrator::connect(&config, connection.security.tls).await?,
                None => connection.connect(Options::default()).await?,
            };
            let result = work(&client).await;
            client.close().await;
            result
        })?
    }

    fn local_config(self) -> anyhow::Result<Config> {
        let server = ServeArgs {
            config: self.config,
            data_dir: self.data_dir,
            ..ServeArgs::default()
        };
        let examined = examine(server.found().0);
        let problems = Vec::from_iter(examined.problems.iter().map(ToString::to_string));
        examined.config.ok_or_else(|| anyhow!(problems.join("; ")))
    }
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
            target.run(async |client| limits::set(client, &subject, action, duration).await)?;
            let expiry = duration.map(|it| format!(" The rule ends in {} s.", it.as_secs_f64()));
            print(&format!("{done}{}\n", expiry.unwrap_or_default()))?;
        }
        LimitCommand::List { json, target } => {
            let mut rules = target.run(limits::list)?;
            rules.retain(|rule| rule.is_active(Timestamp::now().as_millisecond()));
            let rules = Vec::from_iter(rules.into_iter().map(ListedRule::from));
            match json {
                true => print_json(&rules)?,
                false => print(&list_text(rules))?,
            }
        }
        LimitCommand::Rm { subject, target } => {
            let existed = target.run(async |client| limits::remove(client, &subject).await)?;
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
