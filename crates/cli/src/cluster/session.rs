//! `zooid session`: lists, explains and closes client sessions across the ensemble.

use std::process::ExitCode;

use anyhow::ensure;
use clap::{Args, Subcommand};
use serde_json::json;
use zooid_health::MAX_SESSIONS;
use zooid_ops::administrator::Administrator;
use zooid_ops::clients::session_history;
use zooid_ops::clients::sessions::{self, Selector};

use crate::shared::admin_args::{AdminArgs, warn_of_members};
use crate::shared::ensemble::sessions::{ended_text, history_text, list_text};
use crate::terminal::outcome::OutputFormat;
use crate::terminal::output::{print, print_json};

/// List, explain and close client sessions on all members. This requires an administrator.
#[derive(Args)]
#[command(after_help = "Example:\n  zooid session list --context prod")]
pub(crate) struct SessionArgs {
    #[command(subcommand)]
    command: SessionCommand,
}

#[derive(Subcommand)]
enum SessionCommand {
    /// List sessions with their request rates, the busiest first.
    #[command(after_help = "Examples:
  zooid session list ip:10.0.0.7 -c zoo.cfg
  zooid session list --expired sasl:billing --context prod")]
    #[command(visible_alias = "ls")]
    List {
        /// A session ID, ip:ADDRESS, digest:USER, sasl:USER, x509:SUBJECT or admin:NAME [default: all].
        sessions: Option<Selector>,
        #[command(flatten)]
        past: EndedArgs,
        /// Print one JSON array instead of text.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Show who holds or held a session, and why it ended.
    ///
    /// All members are asked what they have observed. The exit code is 1 if none knows the session.
    #[command(after_help = "Examples:
  zooid session show 0x200004c1a2b0003 --context prod
  zooid session show 144115514932396035 -c zoo.cfg")]
    Show {
        /// The session ID, in hexadecimal as Java logs it, or in decimal as Go and kazoo do.
        #[arg(value_parser = session_id, allow_negative_numbers = true)]
        id: i64,
        /// Print one JSON object instead of text.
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
        format: OutputFormat,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

#[derive(Args)]
#[command(about = None, long_about = None)]
struct EndedArgs {
    /// List the sessions that have ended instead, the latest first.
    #[arg(long, group = "past")]
    ended: bool,
    /// Like --ended, but only those that have expired.
    #[arg(long, group = "past")]
    expired: bool,
    /// The number of ended sessions, up to 1000.
    #[arg(
        short = 'n',
        long,
        value_name = "COUNT",
        default_value_t = 50,
        requires = "past"
    )]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=MAX_SESSIONS as i64))]
    limit: u16,
}

fn session_id(text: &str) -> Result<i64, &'static str> {
    match text.parse() {
        Ok(Selector::Id(id)) => Ok(id),
        _ => Err(
            "expected a session ID such as 0x200004c1a2b0003: find one with `zooid session list --ended`",
        ),
    }
}

pub(crate) fn run(args: SessionArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        SessionCommand::Show { id, json, admin } => {
            let history = admin.run(async |admin| session_history::show(admin, id).await)?;
            match json {
                true => print_json(&history)?,
                false => print(&history_text(&history))?,
            }
            if history.state == "unknown" && history.events.is_empty() {
                return Ok(ExitCode::FAILURE);
            }
        }
        SessionCommand::List {
            sessions,
            past,
            json,
            admin,
        } if past.ended || past.expired => {
            let (selector, limit) = (sessions.as_ref(), usize::from(past.limit));
            let (all, failures) = admin.run(async |admin| {
                session_history::list_ended(admin, selector, past.expired, limit).await
            })?;
            warn_of_members(&failures);
            match json {
                true => print_json(&all)?,
                false => print(&ended_text(&all, limit))?,
            }
        }
        SessionCommand::List {
            sessions,
            json,
            admin,
            ..
        } => {
            let sessions::SessionList {
                sessions: all,
                failures,
                has_quorum,
            } = admin.run(async |admin| sessions::list(admin, sessions.as_ref()).await)?;
            warn_of_members(&failures);
            match json {
                _ if all.is_empty() && !has_quorum => {}
                true => print_json(&all)?,
                false => print(&list_text(&all))?,
            }
            ensure!(
                has_quorum,
                "the sessions are unknown, because the ensemble has no quorum: see `zooid status`"
            );
        }
        SessionCommand::Close {
            sessions,
            format,
            admin,
        } => admin.run(async |admin| close(admin, &sessions, format).await)?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn close(
    admin: &Administrator,
    selector: &Selector,
    format: OutputFormat,
) -> anyhow::Result<()> {
    let sessions::SessionList {
        sessions: selected,
        failures,
        has_quorum,
    } = sessions::list(admin, Some(selector)).await?;
    warn_of_members(&failures);
    ensure!(
        !selected.is_empty() || has_quorum && failures.is_empty(),
        "no session matches, but some members did not report theirs: see `zooid status`"
    );
    for session in &selected {
        sessions::close(admin, session).await?;
        if !format.json {
            print(&format!("Closed session {}.\n", session.details.session))?;
        }
    }
    let closed = Vec::from_iter(selected.iter().map(|it| it.details.session));
    let text = if closed.is_empty() {
        "Nothing to do: no session matches.\n"
    } else {
        ""
    };
    Ok(format.print(!closed.is_empty(), json!({"closed": closed}), text)?)
}
