//! `zooid member`: lists, adds, removes and replaces the members of an ensemble.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::{Args, Subcommand};
use jiff::SignedDuration;
use serde_json::json;
use zooid_ops::membership::{Change, MAX_INVITATION_TTL, PreparedChange, Roster};

use crate::shared::admin_args::AdminArgs;
use crate::shared::context_update;
use crate::shared::ensemble::args::seconds_up_to;
use crate::terminal::output::{print, print_json};
use crate::terminal::text::{ColumnAlignment, table};

/// List, add, remove and replace the members of a running ensemble.
///
/// A change that would lose the quorum, duplicate an address or name an unknown server ID is refused. An interrupted
/// or finished command can be run again.
#[derive(Args)]
#[command(after_help = "Example:\n  zooid member add zk4")]
pub(crate) struct MemberArgs {
    #[command(subcommand)]
    command: MemberCommand,
}

#[derive(Subcommand)]
enum MemberCommand {
    /// List the members and the invited servers.
    #[command(after_help = "Example:\n  zooid member list --context prod")]
    #[command(visible_alias = "ls")]
    List {
        /// Print one JSON array instead of text.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Print the command that starts a new member. It votes once it has caught up.
    #[command(after_help = "Examples:
  zooid member add zk4
  zooid member add 'zk4:2889:3889;2182' --observer")]
    #[command(visible_alias = "create")]
    Add {
        /// The new host, which gets the other members' ports, or HOST:QUORUM_PORT:ELECTION_PORT;CLIENT_PORT.
        address: String,
        /// Server ID [default: the next unused one].
        #[arg(long, value_name = "N")]
        id: Option<i64>,
        /// Add a member that does not vote.
        #[arg(long)]
        observer: bool,
        /// The member's group in a hierarchical quorum.
        #[arg(long, value_name = "N")]
        group: Option<i64>,
        #[command(flatten)]
        invitation: InvitationArgs,
        #[command(flatten)]
        common: ChangeArgs,
    },
    /// Remove a member, or withdraw an invitation.
    #[command(after_help = "Example:\n  zooid member remove 3 --dry-run")]
    #[command(visible_alias = "rm")]
    Remove {
        /// Server ID, as 3 or server.3.
        #[arg(value_parser = server_id)]
        id: i64,
        #[command(flatten)]
        common: ChangeArgs,
    },
    /// Replace a member's disk, host or address, and print the command that starts it.
    #[command(after_help = "Examples:
  zooid member replace 2                     a new disk, or a reinstalled host
  zooid member replace 2 zk4                 a new host
  zooid member replace 2 zk4 --keep-data     a new address")]
    Replace {
        /// Server ID, as 3 or server.3.
        #[arg(value_parser = server_id)]
        id: i64,
        /// The new host, or HOST:QUORUM_PORT:ELECTION_PORT;CLIENT_PORT [default: the current address].
        address: Option<String>,
        /// Change only the address of a stopped member. It keeps its server ID and its data.
        #[arg(long, requires = "address")]
        keep_data: bool,
        #[command(flatten)]
        invitation: InvitationArgs,
        #[command(flatten)]
        common: ChangeArgs,
    },
}

#[derive(Args, Default)]
struct InvitationArgs {
    /// Directory of the CA that issues the member's certificate [default: that of --tls-ca, if it has ca.key].
    #[arg(long, value_name = "DIR")]
    ca_dir: Option<PathBuf>,
    /// How long the printed command is valid, at most 24h.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = |text: &str| seconds_up_to(text, MAX_INVITATION_TTL))]
    ttl: Duration,
}

#[derive(Args)]
struct ChangeArgs {
    /// Check the change and print it, without making it.
    #[arg(long)]
    dry_run: bool,
    /// If necessary, set reconfigEnabled=true on all members without asking.
    #[arg(long)]
    enable_reconfig: bool,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    admin: AdminArgs,
}

fn server_id(text: &str) -> Result<i64, &'static str> {
    let id = text.trim_start_matches("server.").parse();
    id.map_err(|_| "expected a server ID from `zooid member list`, such as 3")
}

pub(crate) fn run(args: MemberArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        MemberCommand::List { json, admin } => list(admin, json),
        MemberCommand::Add {
            address,
            id,
            observer,
            group,
            invitation,
            common,
        } => apply(
            &Change::add(address, id, observer, group),
            invitation,
            common,
        ),
        MemberCommand::Remove { id, common } => {
            apply(&Change::remove(id), InvitationArgs::default(), common)
        }
        MemberCommand::Replace {
            id,
            address,
            keep_data,
            invitation,
            common,
        } => apply(&Change::replace(id, address, keep_data), invitation, common),
    }?;
    Ok(ExitCode::SUCCESS)
}

fn list(admin: AdminArgs, json: bool) -> anyhow::Result<()> {
    let roster = admin.run(Roster::read)?;
    admin.update_context(&roster.addresses);
    let members = roster.list();
    if json {
        return Ok(print_json(&members)?);
    }
    let rows = members.into_iter().map(|it| {
        [
            it.id.to_string(),
            it.role.into(),
            it.state.into(),
            it.address,
        ]
    });
    let head = ["ID", "ROLE", "STATE", "ADDRESS"].map(ColumnAlignment::Text);
    Ok(print(
        &(table(head, &Vec::from_iter(rows), usize::MAX).join("\n") + "\n"),
    )?)
}

fn apply(change: &Change, invitation: InvitationArgs, args: ChangeArgs) -> anyhow::Result<()> {
    let ttl = invitation.ttl;
    let ca_dir = invitation.ca_dir.or_else(|| args.admin.ca_dir());
    let finish = |plan: &[String], changed: bool, command: Option<&str>, text: &str| match args.json
    {
        true => print_json(&json!({"plan": plan, "changed": changed, "command": command})),
        false => print(text),
    };
    args.admin.run(async |admin| {
        let roster = Roster::read(admin).await?;
        if !args.dry_run {
            args.admin.update_context(&roster.addresses);
        }
        if let Some(state) = roster.already_done(change) {
            return Ok(finish(&[], false, None, &format!("Nothing to do: {state}.\n"))?);
        }
        let mut prepared = PreparedChange::with_roster(admin, roster, change, ca_dir.as_deref()).await?;
        if prepared.enables_reconfig() && !args.enable_reconfig && !args.dry_run {
            ensure!(
                tokio::task::spawn_blocking(confirm_reconfig).await?,
                "reconfiguration is disabled: pass --enable-reconfig to set reconfigEnabled=true on all members, \
                 without a restart"
            );
            // A member may have failed while the question was open.
            prepared = PreparedChange::with_roster(admin, Roster::read(admin).await?, change, ca_dir.as_deref()).await?;
        }
        let plan = prepared.describe();
        if !args.json {
            print(&(plan.join("\n") + "\n"))?;
        }
        if args.dry_run {
            return Ok(finish(&plan, false, None, "Dry run: nothing was changed.\n")?);
        }
        let (host, valid) = (prepared.host().to_owned(), SignedDuration::try_from(ttl)?);
        let outdated = context_update::outdated_by(&prepared);
        let command = prepared.apply(admin, ttl).await?;
        for (context, vacated) in &outdated {
            context_update::retire(context, vacated);
        }
        let text = match &command {
            Some(command) => format!("Run this on {host} within {valid:#}, as the server's user.\n\
                 For a service, run it as root with --no-start, and restart the service:\n\n  {command}\n"),
            None => format!("Done. If the server on {host} is running, stop it.\n"),
        };
        Ok(finish(&plan, true, command.as_deref(), &text)?)
    })
}

fn confirm_reconfig() -> bool {
    let question = "Reconfiguration is disabled. Enable it on all members, without a restart?";
    crate::terminal::prompt::ask(question).unwrap_or(false)
}
