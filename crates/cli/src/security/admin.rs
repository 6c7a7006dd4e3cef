//! `zooid admin`: creates, lists and revokes the credentials of remote administrators.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::json;
use zooid_ops::access::accounts::{self, ListedCredential};
use zooid_ops::access::credentials;
use zooid_ops::shell;

use crate::shared::admin_args::{AdminArgs, warn_of_members};
use crate::terminal::outcome::OutputFormat;
use crate::terminal::output::{print, print_json};
use crate::terminal::text::{self, ColumnAlignment, table};

/// Create, list and revoke the credentials of remote administrators.
///
/// On a member's host, the server's user and root are already administrators, with --config or --data-dir. Create the
/// first credential there.
/// How far the clock of an ensemble may be ahead.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);

#[derive(Args)]
#[command(after_help = "Example:\n  zooid admin add alice --config zoo.cfg")]
pub(crate) struct AdminCommandArgs {
    #[command(subcommand)]
    command: AdminCommand,
}

#[derive(Subcommand)]
enum AdminCommand {
    /// Create an administrator, and write its secret to a file.
    #[command(name = "add", visible_alias = "create")]
    #[command(after_help = "Examples:
  zooid admin add alice -c zoo.cfg
  zooid admin add oncall --for 12h --context prod")]
    Create {
        /// Name of the administrator, as the audit log will show it.
        name: String,
        /// New file for the secret, or - for standard output [default: NAME.token].
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Let the credential expire after this time, such as 12h [default: never].
        #[arg(long = "for", value_name = "DURATION", value_parser = lifetime)]
        duration: Option<Duration>,
        #[command(flatten)]
        format: OutputFormat,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// List the administrators.
    #[command(after_help = "Example:\n  zooid admin list --context prod")]
    #[command(visible_alias = "ls")]
    List {
        /// Print one JSON array instead of text.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Revoke an administrator, also in its open sessions.
    #[command(after_help = "Example:\n  zooid admin remove alice -c zoo.cfg")]
    #[command(visible_alias = "rm")]
    Remove(RemoveArgs),
}

#[derive(Args)]
struct RemoveArgs {
    /// Name of the administrator.
    name: String,
    #[command(flatten)]
    format: OutputFormat,
    #[command(flatten)]
    admin: AdminArgs,
}

fn lifetime(text: &str) -> Result<Duration, String> {
    match zooid_model::units::seconds(text).map_err(|error| error.to_string())? {
        Duration::ZERO => Err("expected more than 0s".to_owned()),
        duration => Ok(duration),
    }
}

#[derive(Serialize)]
struct ListedAdministrator {
    name: String,
    source: &'static str,
    expires: Option<String>,
}

impl From<ListedCredential> for ListedAdministrator {
    fn from(one: ListedCredential) -> ListedAdministrator {
        let expires = one
            .expires_ms
            .and_then(|ms| Timestamp::from_second(ms / 1000).ok());
        ListedAdministrator {
            name: one.name,
            source: if one.is_stored { "ensemble" } else { "zoo.cfg" },
            expires: expires.map(|time| time.to_string()),
        }
    }
}

pub(crate) fn run(args: AdminCommandArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        AdminCommand::Create {
            name,
            output,
            duration,
            format,
            admin,
        } => {
            let file = output.unwrap_or_else(|| format!("{name}.token").into());
            create(&admin, &name, &file, duration, format)?;
        }
        AdminCommand::List { json, admin } => {
            let (all, failures) = admin.run(accounts::list)?;
            warn_of_members(&failures);
            let all = Vec::from_iter(all.into_iter().map(ListedAdministrator::from));
            match json {
                true => print_json(&all)?,
                false => print(&list_text(all))?,
            }
        }
        AdminCommand::Remove(args) => remove(&args)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn remove(
    RemoveArgs {
        name,
        format,
        admin,
    }: &RemoveArgs,
) -> anyhow::Result<()> {
    admin.run(async |admin| {
        let exists = accounts::list(admin)
            .await?
            .0
            .iter()
            .any(|one| one.name == *name);
        let text = if exists {
            warn_of_members(&accounts::revoke(admin, name).await?);
            format!("Revoked administrator {name}.\n")
        } else {
            // Without a quorum, the list may be outdated.
            admin.session().await?;
            format!("Nothing to do: there is no administrator {name}.\n")
        };
        Ok(format.print(exists, json!({"name": name}), &text)?)
    })
}

fn create(
    admin: &AdminArgs,
    name: &str,
    path: &Path,
    duration: Option<Duration>,
    format: OutputFormat,
) -> anyhow::Result<()> {
    accounts::check_name(name)?;
    let details =
        |servers: &str| json!({"name": name, "file": path.to_string_lossy(), "server": servers});
    if let Some(secret) = fs::read_to_string(path)
        .ok()
        .and_then(|text| text.trim().parse().ok())
        && let Some(existing) =
            admin.run(async |admin| accounts::find(admin, name, &secret).await)?
    {
        // A repetition comes later, so it may ask for a later end.
        let latest = duration
            .map(|it| Timestamp::now().saturating_add(it + CLOCK_TOLERANCE))
            .transpose()?;
        let is_as_asked = match (existing.expires_ms, latest) {
            (Some(end), Some(latest)) => end <= latest.as_millisecond(),
            (end, latest) => end.is_none() && latest.is_none(),
        };
        anyhow::ensure!(
            is_as_asked,
            "the administrator {name} exists with another expiry: revoke it first with `zooid admin remove {name}`"
        );
        let (servers, _) = admin.run(accounts::connect_string)?;
        let text = format!(
            "Nothing to do: {} has the secret of the administrator {name}.\n",
            path.display()
        );
        return Ok(format.print(false, details(&servers), &text)?);
    }
    let secret = credentials::generate()?;
    let line = secret.reveal() + "\n";
    let store = || {
        admin.run(async |admin| {
            accounts::create(admin, name, &secret, duration).await?;
            accounts::connect_string(admin).await
        })
    };
    if path == Path::new("-") {
        let (servers, _) = store()?;
        return Ok(format.print(
            true,
            json!({"name": name, "secret": secret.reveal(), "server": servers}),
            &line,
        )?);
    }
    // The file comes first, so that no credential is stored whose secret is lost.
    let context = || {
        format!(
            "cannot create {} (--output names another file)",
            path.display()
        )
    };
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
    let written = file
        .with_context(context)?
        .write_all(line.as_bytes())
        .with_context(context);
    let (servers, uses_tls) = written
        .and_then(|()| store())
        .inspect_err(|_| _ = fs::remove_file(path))?;
    let details = details(&servers);
    let (file, servers) = (shell::quote(path.display()), shell::quote(&servers));
    let tls = if uses_tls {
        "Add --tls-ca FILE, and --cert FILE if clients need a certificate.\n"
    } else {
        ""
    };
    Ok(format.print(true, details, &format!(
        "Created administrator {name}. Copy {file} to the administrator's host, and run there:\n  \
         zooid context add {name} --server {servers} --admin-file {file}\n{tls}"
    ))?)
}

fn list_text(all: Vec<ListedAdministrator>) -> String {
    if all.is_empty() {
        return "No remote administrators.\n".to_owned();
    }
    let rows = all.into_iter().map(|one| {
        let expires = one.expires.unwrap_or_else(|| "never".to_owned());
        [text::shown(&one.name), one.source.to_owned(), expires]
    });
    let head = ["name", "source", "expires"].map(ColumnAlignment::Text);
    table(head, &Vec::from_iter(rows), usize::MAX).join("\n") + "\n"
}
