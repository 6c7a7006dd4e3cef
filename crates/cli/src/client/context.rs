//! `zooid context`: manages the context file.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::json;
use zooid_options::context::{Context, ContextFile};

use crate::terminal::outcome::OutputFormat;
use crate::terminal::output::{print, print_error, print_json};

const INVALID_CURRENT: &str = "invalid current context: select another with `zooid context use`";

/// Manage the addresses and credentials of named ensembles.
///
/// Commands use the current context unless --server, ZOOID_SERVER, --context or ZOOID_CONTEXT selects something else.
/// Contexts are stored in ~/.config/zooid/contexts.json, or in the file that ZOOID_CONTEXT_FILE names. They hold the paths
/// of secrets, never the secrets themselves.
#[derive(Args)]
pub(crate) struct ContextArgs {
    #[command(subcommand)]
    action: ContextCommand,
}

#[derive(Subcommand)]
enum ContextCommand {
    /// Add a context. This does not make it the current one.
    #[command(visible_alias = "create")]
    Add {
        #[command(flatten)]
        context: Box<Context>,
        /// Replace an existing context with the same name.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        format: OutputFormat,
    },
    /// Set the current context.
    Use {
        /// Name of the context.
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Clear the current context, so that commands connect to localhost:2181.
        #[arg(long, conflicts_with = "name")]
        none: bool,
        #[command(flatten)]
        format: OutputFormat,
    },
    /// Print the name of the current context. The exit code is 1 if there is none.
    #[command(alias = "show")]
    Current {
        #[command(flatten)]
        format: OutputFormat,
    },
    /// List the contexts. An asterisk marks the current one.
    #[command(visible_alias = "ls")]
    List {
        /// Print a JSON array instead of a table.
        #[arg(long)]
        json: bool,
    },
    /// Remove a context.
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the context.
        name: String,
        #[command(flatten)]
        format: OutputFormat,
    },
}

#[derive(Serialize)]
struct ContextListEntry<'a> {
    current: bool,
    #[serde(flatten)]
    context: &'a Context,
}

pub(crate) fn run(args: ContextArgs) -> anyhow::Result<ExitCode> {
    let path = zooid_options::context_file_path()?;
    match args.action {
        ContextCommand::Add {
            context,
            force,
            format,
        } => {
            let (name, recipients) = (context.name.clone(), context.plaintext_recipients());
            let changed = ContextFile::update(&path, |file| {
                let mut replaced = file.clone();
                replaced.add(*context.clone(), true)?;
                let is_repeated = replaced == *file;
                file.add(*context, force || is_repeated)
                    .map(|()| !is_repeated)
            })?;
            format.print(
                changed,
                json!({"name": name}),
                &format!(
                    "Added context {name}. To make it the current one: zooid context use {name}\n"
                ),
            )?;
            if !recipients.is_empty() {
                print_error(&format!(
                    "zooid: warning: without TLS, any program that listens at {} receives this context's secret: \
                     use --tls-ca FILE with a TLS port",
                    recipients.join(", ")
                ));
            }
        }
        ContextCommand::Use { name, format, .. } => {
            let changed = ContextFile::update(&path, |file| {
                let changed = file.current() != name.as_deref();
                file.select(name.as_deref()).map(|()| changed)
            })?;
            format.print(
                changed,
                json!({"name": name}),
                &format!("Current context: {}\n", name.as_deref().unwrap_or("none")),
            )?;
            warn_if_overridden();
        }
        ContextCommand::Current { format } => {
            let file = ContextFile::load_or_default(&path)?;
            warn_if_overridden();
            let name = file
                .current()
                .context("no current context: select one with `zooid context use NAME`")?;
            let context = file.get(name).context(INVALID_CURRENT)?;
            match format.json {
                true => print_json(context)?,
                false => print(&format!("{name}\n"))?,
            }
        }
        ContextCommand::Remove { name, format } => {
            let file = ContextFile::load_or_default(&path)?;
            let exists = file.get(&name).is_ok();
            let text = if exists {
                ContextFile::update(&path, |file| file.remove(&name))?;
                format!("Removed context {name}\n")
            } else {
                format!("Nothing to do: there is no context {name}.\n")
            };
            format.print(exists, json!({"name": name}), &text)?;
            if exists && file.current() == Some(&name) {
                print_error(
                    "zooid: warning: it was the current context; commands now connect to localhost:2181",
                );
            }
        }
        ContextCommand::List { json } => {
            let file = ContextFile::load_or_default(&path)?;
            let listed = file.contexts().iter().map(|context| ContextListEntry {
                current: file.current() == Some(&context.name),
                context,
            });
            let listed: Vec<ContextListEntry> = listed.collect();
            match json {
                true => print_json(&listed)?,
                false => print(&table(&listed))?,
            }
            if let Some(current) = file.current() {
                file.get(current).context(INVALID_CURRENT)?;
                warn_if_overridden();
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn warn_if_overridden() {
    for name in ["ZOOID_SERVER", "ZOOID_CONTEXT"] {
        if std::env::var_os(name).is_some_and(|value| !value.is_empty()) {
            print_error(&format!(
                "zooid: warning: {name} is set and overrides the current context"
            ));
        }
    }
}

fn table(contexts: &[ContextListEntry]) -> String {
    let header = [" ", "NAME", "SERVER", "SECURITY"].map(str::to_owned);
    let rows = contexts
        .iter()
        .map(|ContextListEntry { current, context }| {
            let marker = if *current { "*" } else { " " };
            let security = context.security_summary().join(",");
            [
                marker.to_owned(),
                context.name.clone(),
                context.server.clone(),
                security,
            ]
        });
    let rows: Vec<_> = std::iter::once(header).chain(rows).collect();
    let width = |column: usize| {
        rows.iter()
            .map(|row| row[column].chars().count())
            .max()
            .unwrap_or(0)
    };
    let (name_width, server_width) = (width(1), width(2));
    let lines = rows.iter().map(|[marker, name, server, security]| {
        let line = format!("{marker} {name:name_width$}  {server:server_width$}  {security}");
        line.trim_end().to_owned() + "\n"
    });
    lines.collect()
}
