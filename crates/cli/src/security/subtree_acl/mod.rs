//! `zooid subtree-acl`: separates the applications on one ensemble.

mod change;
mod check;
mod clients;

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, ensure};
use clap::{Args, Subcommand};
use serde_json::json;
use zooid_model::terminal::escape;
use zooid_ops::access::subtree_acls;
use zooid_ops::access::subtree_acls::{RuleFile, RuleRequest, describe_denial, mode_name};
use zooid_runtime::{AclEntry, SubtreeAclView};
use zooid_subtree::acl;

use crate::shared::admin_args::{AdminArgs, warn_of_members};
use crate::terminal::output::{print, print_json};
use crate::terminal::text::{ColumnAlignment, counted, table, without_trailing_slash};
use change::ChangeOptions;

/// Far more than the policy can hold.
const MAX_INPUT_BYTES: u64 = 16 << 20;

/// Restrict who may use a subtree, whatever the ACLs of its nodes.
///
/// A request needs permission from its node's ACL, and from the nearest subtree ACL at or above its path. Rules are
/// replicated with the data. Only an administrator can manage them, and none applies to an administrator.
#[derive(Args)]
#[command(
    after_help = "Example:\n  zooid subtree-acl set /kafka sasl:kafka:cdrwa --trial --config zoo.cfg"
)]
pub(crate) struct SubtreeAclArgs {
    #[command(subcommand)]
    command: SubtreeAclCommand,
}

#[derive(Subcommand)]
enum SubtreeAclCommand {
    /// Set or replace the rule for a path. The node need not exist.
    ///
    /// The ACL replaces all entries of the old one. The command first prints both, and names the connected clients that
    /// lose access. On a terminal it then asks, and in a script it warns.
    #[command(after_help = "Examples:
  zooid subtree-acl set /kafka sasl:kafka:cdrwa,sasl:monitor:r --trial -c zoo.cfg
  zooid subtree-acl set /solr sasl:solr:cdrwa -c zoo.cfg")]
    #[command(visible_aliases = ["add", "create"])]
    Set(SetArgs),
    /// List the rules, and the requests that each has denied.
    #[command(
        visible_alias = "ls",
        after_help = "Examples:
  zooid subtree-acl list --context prod
  zooid subtree-acl list --export --context prod > acls.txt"
    )]
    List {
        /// Print one JSON array instead of text.
        #[arg(long)]
        json: bool,
        /// Print the rules as a file for zooid subtree-acl apply.
        #[arg(long, conflicts_with = "json")]
        export: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Add and change the rules of a file, in one transaction.
    ///
    /// Each line has PATH ACL, and optionally the word trial. Other rules stay, unless you add --prune. If connected
    /// clients would lose access, the command asks on a terminal, and otherwise needs --force.
    #[command(after_help = "Examples:
  zooid subtree-acl apply acls.txt --dry-run --context prod
  zooid subtree-acl apply acls.txt --prune --context prod")]
    Apply(ApplyArgs),
    /// Show what a client may do with a node, and which rule or node ACL decides.
    #[command(after_help = "Examples:
  zooid subtree-acl check /solr --as ip:10.0.0.7 --context prod
  zooid subtree-acl check /solr --as sasl:solr --operation write --context prod")]
    Check(check::CheckArgs),
    /// List the clients that the rules have denied on any member, and those that a trial would lock out.
    #[command(after_help = "Example:\n  zooid subtree-acl denials --context prod")]
    Denials {
        /// Print one JSON object instead of text.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Remove the rule for a path, and its trial.
    #[command(
        visible_alias = "rm",
        after_help = "Example:\n  zooid subtree-acl remove /kafka -c zoo.cfg"
    )]
    Remove(RemoveArgs),
}

#[derive(Args)]
struct SetArgs {
    /// Top of the subtree.
    path: String,
    /// Entries of the form SCHEME:ID:PERMISSIONS, separated by commas, as for setAcl.
    acl: String,
    /// Only count and log the requests that the rule would deny.
    #[arg(long, conflicts_with = "force")]
    trial: bool,
    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Args)]
struct ApplyArgs {
    /// The rules, as zooid subtree-acl list --export prints them. - reads standard input.
    file: PathBuf,
    /// Also remove the rules that are not in the file.
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Args)]
struct RemoveArgs {
    /// The path, as zooid subtree-acl list shows it.
    path: String,
    /// Remove only the trial, and keep an enforced rule.
    #[arg(long)]
    trial: bool,
    #[command(flatten)]
    options: ChangeOptions,
}

pub(crate) fn run(args: SubtreeAclArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        SubtreeAclCommand::Set(args) => set(&args)?,
        SubtreeAclCommand::List {
            export: true,
            admin,
            ..
        } => print(&admin.run(subtree_acls::export)?)?,
        SubtreeAclCommand::List { json, admin, .. } => list(&admin, json)?,
        SubtreeAclCommand::Apply(args) => apply(&args)?,
        SubtreeAclCommand::Check(args) => return check::run(&args),
        SubtreeAclCommand::Denials { json, admin } => clients::print_denials(&admin, json)?,
        SubtreeAclCommand::Remove(args) => remove(&args)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn set(args: &SetArgs) -> anyhow::Result<()> {
    let (path, is_trial) = (without_trailing_slash(&args.path), args.trial);
    let acl = &subtree_acls::parse_acl(&args.acl).map_err(|why| anyhow!(escape(&why)))?;
    let verb = if is_trial {
        "Started the trial of"
    } else {
        "Enforcing"
    };
    let done = format!("{verb} the subtree ACL for {path}");
    (args.options).run(
        &RuleRequest::Set {
            path,
            acl,
            is_trial,
        },
        [&done, ""],
    )
}

fn apply(args: &ApplyArgs) -> anyhow::Result<()> {
    let (name, text) = read(&args.file)?;
    let file = &RuleFile::parse(&name, &text).context("nothing was changed")?;
    let prunes = args.prune;
    let done = format!("Applied the rules of {name}");
    let unchanged = format!("Nothing to do: the ensemble has the rules of {name}");
    (args.options).run(&RuleRequest::Apply { file, prunes }, [&done, &unchanged])
}

/// Returns the name of the input, and its text.
fn read(file: &Path) -> anyhow::Result<(String, String)> {
    if file != Path::new("-") {
        return Ok((file.display().to_string(), zooid_options::text::read(file)?));
    }
    let mut text = String::new();
    let input = zooid_options::text::stdin().map(|input| input.take(MAX_INPUT_BYTES));
    let bytes = input.and_then(|mut input| input.read_to_string(&mut text));
    ensure!(
        (bytes.context("cannot read standard input")? as u64) < MAX_INPUT_BYTES,
        "standard input exceeds {MAX_INPUT_BYTES} bytes"
    );
    Ok(("standard input".to_owned(), text))
}

fn remove(args: &RemoveArgs) -> anyhow::Result<()> {
    let (path, is_trial_only) = (without_trailing_slash(&args.path), args.trial);
    let rule = if is_trial_only {
        "trial"
    } else {
        "subtree ACL"
    };
    let done = format!("Removed the {rule} for {path}");
    let unchanged = format!("Nothing to do: {path} has no {rule}");
    (args.options).run(
        &RuleRequest::Remove {
            path,
            is_trial_only,
        },
        [&done, &unchanged],
    )
}

fn list(admin: &AdminArgs, json: bool) -> anyhow::Result<()> {
    let found = admin.run(subtree_acls::list)?;
    warn_of_members(&found.skipped);
    let affected = |rule: &SubtreeAclView| {
        let clients = found.affected.iter();
        clients
            .filter(|(_, it)| rule.is_trial && it.rule == rule.path)
            .count()
    };
    if json {
        let objects = found.rules.iter().map(|rule| {
            json!({
                "path": rule.path,
                "acl": acl_text(&rule.acl),
                "mode": mode_name(rule.is_trial),
                "denials": rule.denials,
                "last_denial": rule.last_denial,
                "affected_clients": affected(rule),
            })
        });
        return Ok(print_json(&Vec::from_iter(objects))?);
    }
    if found.rules.is_empty() {
        return Ok(print("There are no subtree ACLs.\n")?);
    }
    let rows = found.rules.iter().map(|rule| {
        let mut denials = match &rule.last_denial {
            Some(last) => format!("{}, last: {}", rule.denials, describe_denial(last)),
            None => rule.denials.to_string(),
        };
        if let clients @ 1.. = affected(rule) {
            denials += &format!(
                "; {} would lose access",
                counted(clients, "connected client")
            );
        }
        let [path, acl] = [&rule.path, &acl_text(&rule.acl)].map(|text| escape(text));
        [path, acl, mode_name(rule.is_trial).to_owned(), denials]
    });
    let head = ["path", "acl", "mode", "denials"].map(ColumnAlignment::Text);
    let lines = table(head, &Vec::from_iter(rows), usize::MAX);
    Ok(print(&(lines.join("\n") + "\n"))?)
}

fn acl_text(entries: &[AclEntry]) -> String {
    acl::format(&Vec::from_iter(entries.iter().map(AclEntry::to_acl)))
}
