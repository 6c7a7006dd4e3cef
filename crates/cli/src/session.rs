//! `zooid session`: lists and closes client sessions across the ensemble.

use std::process::ExitCode;

use anyhow::ensure;
use clap::{Args, Subcommand};
use zooid_ops::administrator::Administrator;
use zooid_ops::sessions::{self, Selector};

use crate::admin_args::{AdminArgs, warn_of_members};
use crate::ensemble::sessions::list_text;
use crate::output::{print, print_json};

/// List and close client sessions on all members. This requires an administrator.
#[derive(Args)]
#[command(after_help = "Example:\n  zooid session list --context prod")]
pub(crate) struct SessionArgs {
    #[command(subcommand)]
    command: SessionCommand,
}

#[derive(Subcommand)]
enum SessionCommand {
    /// List sessions with their request rates, the busiest first.
    #[command(after_help = "Example:\n  zooid session list ip:10.0.0.7 -c zoo.cfg")]
    #[command(visible_alias = "ls")]
    List {
        /// A session ID, ip:ADDRESS, digest:USER, sasl:USER, x509:SUBJECT or admin:NAME [default: all].
        sessions: Option<Selector>,
        /// Print one JSON array instead of text.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Close sessions, which deletes their ephemeral nodes and releases their locks.
    ///
    /// A client can open a new session. To keep it out, use zooid limit set SUBJECT --block.
    #[command(after_help = "Examples:
  zooid session close 0x200004c1a2b0003 -c zoo.cfg
  zooid session close sasl:billing --context prod")]
    #[command(visible_aliases = ["remove", "rm"])]
    Close {
        /// A session ID, ip:ADDRESS, digest:USER, sasl:USER, x509:SUBJECT or admin:NAME.
        sessions: Selector,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

pub(crate) fn run(args: SessionArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        SessionCommand::List {
            sessions,
            json,
            admin,
        } => {
            let (all, failures) =
                admin.run(async |admin| sessions::list(admin, sessions.as_ref()).await)?;
            warn_of_members(&failures);
            let is_current = !zooid_ops::internal::lacks_quorum(&failures);
            match json {
                _ if all.is_empty() && !is_current => {}
                true => print_json(&all)?,
                false => print(&list_text(&all))?,
            }
            ensure!(
                is_current,
                "the sessions are unknown, because the ensemble has no quorum: see `zooid status`"
            );
        }
        SessionCommand::Close { sessions, admin } => {
            admin.run(async |admin| close(admin, &sessions).await)?
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn close(admin: &Administrator, selector: &Selector) -> anyhow::Result<()> {
    let (selected, failures) = sessions::list(admin, Some(selector)).await?;
    warn_of_members(&failures);
    ensure!(
        !selected.is_empty(),
        "no session matches: see zooid session list"
    );
    for session in &selected {
        sessions::close(admin, session).await?;
        print(&format!("Closed session {}.\n", session.details.session))?;
    }
    Ok(())
}
