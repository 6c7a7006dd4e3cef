//! `zooid subtree-acl`: separates the applications on one ensemble.

use anyhow::anyhow;
use clap::{Args, Subcommand};
use serde_json::json;
use zooid_model::terminal::escape;
use zooid_ops::internal::subtree_acls::{self, RuleMode, describe_denial};
use zooid_runtime::internal::{AclEntry, SubtreeAclView};
use zooid_subtree::acl;

use crate::admin_args::{AdminArgs, warn_of_members};
use crate::output::{print, print_error, print_json};
use crate::reload_args::print_update;
use crate::text::{ColumnAlignment, table, without_trailing_slash};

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
    #[command(after_help = "Examples:
  zooid subtree-acl set /kafka sasl:kafka:cdrwa,sasl:monitor:r --trial -c zoo.cfg
  zooid subtree-acl set /solr sasl:solr:cdrwa -c zoo.cfg")]
    #[command(visible_aliases = ["add", "create"])]
    Set(SetArgs),
    /// List the rules, and the requests that each has denied.
    #[command(
        visible_alias = "ls",
        after_help = "Example:\n  zooid subtree-acl list --context prod"
    )]
    List {
        /// Print one JSON array instead of text.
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
    #[arg(long)]
    trial: bool,
    /// Enforce the rule even if its trial would have denied a request in the last hour, or a rule below it is on trial.
    #[arg(long, conflicts_with = "trial")]
    force: bool,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args)]
struct RemoveArgs {
    /// The path, as zooid subtree-acl list shows it.
    path: String,
    /// Remove only the trial, and keep an enforced rule.
    #[arg(long)]
    trial: bool,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) fn run(args: SubtreeAclArgs) -> anyhow::Result<()> {
    match args.command {
        SubtreeAclCommand::Set(args) => set(&args),
        SubtreeAclCommand::List { json, admin } => list(&admin, json),
        SubtreeAclCommand::Remove(args) => remove(&args),
    }
}

fn set(args: &SetArgs) -> anyhow::Result<()> {
    let path = without_trailing_slash(&args.path);
    let acl = acl::parse(&args.acl).map_err(|why| {
        anyhow!(
            "invalid ACL: {why}. Expected entries such as sasl:kafka:cdrwa, separated by commas"
        )
    })?;
    let (mode, verb) = match (args.trial, args.force) {
        (true, _) => (RuleMode::Trial, "Started the trial of"),
        (_, true) => (RuleMode::Forced, "Enforcing"),
        _ => (RuleMode::Enforced, "Enforcing"),
    };
    let (outcome, users) = args.admin.run(async |admin| {
        let outcome = subtree_acls::set(admin, path, &acl, mode).await?;
        Ok((
            outcome,
            zooid_ops::internal::reload::users(admin).await.ok(),
        ))
    })?;
    // A Kerberos principal is not a user, so an unknown name is no error.
    let named = acl.iter().filter(|entry| entry.id.scheme() == "sasl");
    for name in named.map(|entry| entry.id.name()) {
        if (users.as_ref()).is_some_and(|(all, _)| !all.is_empty() && !all.contains_key(name)) {
            print_error(&escape(&format!(
                "zooid: warning: there is no user {name}; unless it logs in with Kerberos, correct the name or run `zooid user add`"
            )));
        }
    }
    let done = format!("{verb} the subtree ACL for {path}");
    print_update(Some(outcome), [&done, ""], args.json)
}

fn remove(args: &RemoveArgs) -> anyhow::Result<()> {
    let path = without_trailing_slash(&args.path);
    let outcome =
        (args.admin).run(async |admin| subtree_acls::remove(admin, path, args.trial).await)?;
    let rule = if args.trial { "trial" } else { "subtree ACL" };
    let done = format!("Removed the {rule} for {path}");
    let unchanged = format!("Nothing to do: {path} has no {rule}");
    print_update(outcome, [&done, &unchanged], args.json)
}

fn list(admin: &AdminArgs, json: bool) -> anyhow::Result<()> {
    let (rules, failures) = admin.run(subtree_acls::list)?;
    warn_of_members(&failures);
    if json {
        let objects = rules.iter().map(|rule| {
            json!({
                "path": rule.path,
                "acl": acl_text(rule),
                "mode": mode(rule),
                "denials": rule.denials,
                "last_denial": rule.last_denial,
            })
        });
        return Ok(print_json(&Vec::from_iter(objects))?);
    }
    if rules.is_empty() {
        return Ok(print("There are no subtree ACLs.\n")?);
    }
    let rows = rules.iter().map(|rule| {
        let denials = match &rule.last_denial {
            Some(last) => format!("{}, last: {}", rule.denials, describe_denial(last)),
            None => rule.denials.to_string(),
        };
        let [path, acl] = [&rule.path, &acl_text(rule)].map(|text| escape(text).to_string());
        [path, acl, mode(rule).to_owned(), denials]
    });
    let head = ["path", "acl", "mode", "denials"].map(ColumnAlignment::Text);
    let lines = table(head, &Vec::from_iter(rows), usize::MAX);
    Ok(print(&(lines.join("\n") + "\n"))?)
}

fn acl_text(rule: &SubtreeAclView) -> String {
    acl::format(&Vec::from_iter(rule.acl.iter().map(AclEntry::to_acl)))
}

fn mode(rule: &SubtreeAclView) -> &'static str {
    if rule.is_trial { "trial" } else { "enforced" }
}
