//! `zooid limit`: throttles or blocks clients, and enforces quotas, at run time.

use std::num::NonZeroU32;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::{Args, Subcommand};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::json;
use zooid_model::units::seconds;
use zooid_node::limit_rules::{Action, Rule, Subject};
use zooid_ops::access::limits;
use zooid_ops::{LimitPreview, canonical_subject, is_mistyped_network};

use crate::shared::admin_args::{AdminArgs, warn_of_members};
use crate::terminal::outcome::OutputFormat;
use crate::terminal::output::{print, print_error, print_json};
use crate::terminal::prompt;
use crate::terminal::text::{self, ColumnAlignment, counted, table};

/// Throttle or block a client on all members, or enforce hard quotas, without a restart.
///
/// Only an administrator can change rules. On a member's host, that is the server's user or root, with --config or
/// --data-dir; in the server's container, neither is needed. From other hosts, use a context from zooid admin add.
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
    #[command(visible_aliases = ["add", "create"])]
    Set(SetArgs),
    /// List the active rules.
    #[command(after_help = "Example:\n  zooid limit list --context prod")]
    #[command(visible_alias = "ls")]
    List {
        /// Print one JSON array instead of text.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        target: AdminArgs,
    },
    /// Remove the rule for a subject.
    #[command(after_help = "Example:\n  zooid limit remove ip:10.0.0.7 -c zoo.cfg")]
    #[command(visible_alias = "rm")]
    Remove(RemoveArgs),
}

#[derive(Args)]
struct SetArgs {
    /// ip:ADDRESS, ip:NETWORK/BITS, digest:USER, sasl:USER or x509:SUBJECT; or quotas, to enforce hard quotas.
    #[arg(value_parser = typed_subject)]
    subject: TypedSubject,
    /// Delay the subject's requests to this cost per second on each member, in the unit of zooid top; at least 1.
    #[arg(long, value_name = "COST", conflicts_with = "block", value_parser = rate)]
    rate: Option<NonZeroU32>,
    /// Close the subject's connections. Its sessions then expire.
    #[arg(long)]
    block: bool,
    /// End the rule after this time, such as 30m or 1h [default: never].
    #[arg(long = "for", value_name = "DURATION", value_parser = seconds)]
    duration: Option<Duration>,
    /// Block a network without asking, even if its prefix length looks mistyped.
    #[arg(long)]
    force: bool,
    /// Show the sessions that the rule matches, without setting it.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: OutputFormat,
    #[command(flatten)]
    target: AdminArgs,
}

#[derive(Args)]
struct RemoveArgs {
    /// The subject, as zooid limit list shows it.
    subject: Subject,
    #[command(flatten)]
    format: OutputFormat,
    #[command(flatten)]
    target: AdminArgs,
}

/// A subject, with the spelling on the command line.
#[derive(Clone)]
struct TypedSubject {
    text: String,
    parsed: Subject,
}

fn typed_subject(text: &str) -> Result<TypedSubject, &'static str> {
    Ok(TypedSubject {
        text: text.to_owned(),
        parsed: text.parse()?,
    })
}

fn rate(text: &str) -> Result<NonZeroU32, &'static str> {
    text.parse()
        .map_err(|_| "expected a whole number of at least 1; --block admits no requests")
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
        LimitCommand::Set(args) => set(&args)?,
        LimitCommand::List { json, target } => {
            let mut rules = target.run(async |admin| limits::list(admin.session().await?).await)?;
            rules.retain(|rule| rule.is_active(Timestamp::now().as_millisecond()));
            let rules = Vec::from_iter(rules.into_iter().map(ListedRule::from));
            match json {
                true => print_json(&rules)?,
                false => print(&list_text(rules))?,
            }
        }
        LimitCommand::Remove(args) => remove(&args)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn set(args: &SetArgs) -> anyhow::Result<()> {
    ensure!(
        args.duration != Some(Duration::ZERO),
        "--for must be more than 0s: omit it for a rule that never ends"
    );
    let action = match (args.rate, args.block) {
        (Some(rate), _) => Action::Rate(rate),
        (None, true) => Action::Block,
        (None, false) => Action::Enforce,
    };
    let subject = &args.subject.parsed;
    Rule::encode(subject, action, None).map_err(anyhow::Error::msg)?;
    args.target.run(async |admin| {
        let (subject, sessions) = match action {
            Action::Enforce => (subject.clone(), json!([])),
            _ => review(LimitPreview::new(admin, subject, action).await?, args)?,
        };
        let details = json!({"subject": subject.to_string(), "rule": action.to_string(), "sessions": sessions});
        if args.dry_run {
            return Ok(args.format.print(false, details, "Dry run: nothing was changed.\n")?);
        }
        if !limits::set(admin.session().await?, &subject, action, args.duration).await? {
            return Ok(args.format.print(false, details, &format!("Nothing to do: {subject} has this rule.\n"))?);
        }
        let done = match action {
            Action::Rate(rate) => {
                format!("Throttled {subject} to a cost of {rate} per second on each member.")
            }
            Action::Block => format!("Blocked {subject}."),
            _ => "Hard quotas are enforced.".to_owned(),
        };
        let expiry = args
            .duration
            .map(|it| format!(" The rule ends in {} s.", it.as_secs_f64()));
        Ok(args.format.print(true, details, &format!("{done}{}\n", expiry.unwrap_or_default()))?)
    })
}

/// Prints whom a rule matches, and returns its subject and those sessions, unless the operator has made a mistake.
fn review(preview: LimitPreview, args: &SetArgs) -> anyhow::Result<(Subject, serde_json::Value)> {
    let LimitPreview {
        subject,
        sessions,
        failures,
        objection,
    } = preview;
    warn_of_members(&failures);
    if sessions.is_empty() {
        print_error(&format!(
            "zooid: warning: {subject} matches no session in `zooid session list`"
        ));
    } else if !args.format.json {
        print(&format!(
            "{subject} matches {}.\n",
            counted(sessions.len(), "connected session")
        ))?;
        if args.block || args.dry_run {
            print(&crate::shared::ensemble::sessions::list_text(&sessions))?;
        }
    }
    if let Some(why) = objection.filter(|_| !args.force) {
        confirm_block(&subject, why, args)?;
    }
    Ok((subject, json!(sessions)))
}

/// A script only gets a warning, because documented scripts block any network.
fn confirm_block(subject: &Subject, why: &str, args: &SetArgs) -> anyhow::Result<()> {
    let typed = &args.subject.text;
    ensure!(
        !is_mistyped_network(typed, subject),
        "nothing was changed: {typed} means the network {subject}. Check its prefix length, or add --force"
    );
    print_error(&format!("zooid: warning: the network {subject} {why}"));
    let is_confirmed = args.dry_run || prompt::ask("Block it?").unwrap_or(true);
    ensure!(is_confirmed, "nothing was changed");
    Ok(())
}

fn remove(args: &RemoveArgs) -> anyhow::Result<()> {
    args.target.run(async |admin| {
        let session = admin.session().await?;
        let mut subject = args.subject.clone();
        let mut existed = limits::remove(session, &subject).await?;
        if !existed {
            let rules = limits::list(session).await?;
            subject = canonical_subject(&subject, rules.iter().map(|it| it.subject.to_string()));
            existed = limits::remove(session, &subject).await?;
        }
        let text = match existed {
            true => format!("Removed the rule for {subject}.\n"),
            false => format!("Nothing to do: {subject} has no rule.\n"),
        };
        Ok(args
            .format
            .print(existed, json!({"subject": subject.to_string()}), &text)?)
    })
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
