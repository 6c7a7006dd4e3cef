//! `zooid config render`: keeps a file in sync with a template and the nodes that it reads.

use std::collections::BTreeSet;
use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use tokio::time::sleep;
use zooid_client::Client;
use zooid_client::internal::final_error;
use zooid_store::AtomicFile;
use zooid_template::{RenderOutput, Renderer};

use super::child::{self, ChildCommand, Termination};
use super::connect::{self, CommandLifetime, RecipeConnectionArgs};
use super::exec::{ExecArgs, report_failure};
use super::signals::Signals;
use crate::shared::retry::outlast;
use crate::terminal::output::print_error;
use zooid_model::terminal::escape_json;

/// Related changes usually arrive within this interval, and are rendered together.
const DEBOUNCE_INTERVAL: Duration = Duration::from_millis(100);
/// The mode of a new file, before the umask.
const FILE_MODE: u32 = 0o666;

/// Render configuration files from templates and nodes.
#[derive(Args)]
pub(crate) struct ConfigArgs {
    #[command(subcommand)]
    what: ConfigCommand,
}

#[derive(Subcommand)]
enum ConfigCommand {
    Render(RenderArgs),
}

/// Render a template from nodes, and render it again when they change.
///
/// Without --output and --exec, the result is printed once. With either, zooid keeps running. The file is replaced
/// atomically, only if the text has changed, and then the command runs. Without a file, the command reads each new text
/// from standard input. If a node is missing, the template is invalid or no server is reachable, the last good file
/// stays and no command runs.
///
/// Templates use Jinja syntax with the functions get(PATH), base64(PATH), json(PATH), children(PATH), services(PATH) and env(NAME). A
/// second argument is the default for a missing value, as in {{ get("/app/port", "80") }} or {% for name in
/// children("/hosts", []) %}.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid config render app.conf.j2                print the result
  zooid config render rules.j2 --exec nft -f -   pipe each new result to a command
  zooid config render nginx.conf.j2 -o /etc/nginx/nginx.conf \\
      --check 'nginx -t -c \"$ZOOID_FILE\"' --exec nginx -s reload")]
struct RenderArgs {
    /// The template file.
    template: PathBuf,
    /// The file to keep up to date.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Exit after the first rendering, with the command's exit code if it ran.
    #[arg(long)]
    once: bool,
    /// Shell command that validates the new text, which is in the file $ZOOID_FILE.
    #[arg(long, value_name = "LINE", requires = "output")]
    check: Option<String>,
    #[command(flatten)]
    exec: ExecArgs,
    #[command(flatten)]
    server: RecipeConnectionArgs,
}

/// What one rendering passes on to the next.
#[derive(Default)]
struct RenderState {
    renderer: Renderer,
    /// The warnings that were already printed.
    warnings: BTreeSet<String>,
    /// The text that the command last received, if there is no output file to compare with.
    last_input: Option<String>,
}

pub(super) fn run(args: &ConfigArgs) -> anyhow::Result<Termination> {
    let ConfigCommand::Render(args) = &args.what;
    let command = args.exec.words();
    let follows = (args.output.is_some() || command.is_some()) && !args.once;
    let lifetime = if follows {
        CommandLifetime::Daemon
    } else {
        CommandLifetime::OneShot
    };
    connect::run(&args.server, lifetime, async |client, signals| {
        let mut state = RenderState::default();
        let mut last_message = String::new();
        loop {
            let done = step(args, client, &mut state, follows, signals).await;
            signals.check()?;
            match done {
                Err(error) if follows => {
                    let text = match &args.output {
                        Some(file) => {
                            format!("zooid: {error:#}: {} is unchanged", file.display())
                        }
                        None => format!("zooid: {error:#}: the command does not run"),
                    };
                    // One change can cause several renderings with the same error.
                    if text != last_message {
                        print_error(&text);
                        last_message = text;
                    }
                }
                Ok(ended) if follows => {
                    last_message.clear();
                    if let Some(command) = command {
                        report_failure(command, ended);
                    }
                }
                done => return done,
            }
            tokio::select! {
                biased;
                error = final_error(client) => return Err(error.into()),
                changed = signals.interruptible(state.renderer.changed()) => changed?,
            }
            signals.interruptible(sleep(DEBOUNCE_INTERVAL)).await?;
        }
    })
}

/// Renders the template and delivers the text. A command that did not run counts as successful.
async fn step(
    args: &RenderArgs,
    client: &Client,
    state: &mut RenderState,
    follows: bool,
    signals: &mut Signals,
) -> anyhow::Result<Termination> {
    let source = zooid_options::text::read(&args.template)?;
    let name = args.template.display().to_string();
    let until = (!follows).then(tokio::time::Instant::now);
    let rendering = outlast(until, async || {
        state.renderer.render(client, &name, &source).await
    });
    let RenderOutput { text, warnings } = signals.interruptible(rendering).await??;
    for warning in warnings.difference(&state.warnings) {
        print_error(&format!("zooid: warning: {}", escape_json(warning)));
    }
    state.warnings = warnings;
    let work = match (&args.output, args.exec.words()) {
        (None, None) => {
            super::write_stdout(text.as_bytes())?;
            None
        }
        (None, Some(command)) => {
            let is_new = state.last_input.replace(text.clone()).as_ref() != Some(&text);
            is_new.then(|| ChildCommand {
                command,
                input: Some(text.into_bytes()),
                ..ChildCommand::default()
            })
        }
        (Some(output), command) => {
            let is_new = replace(output, &text, args.check.as_deref(), signals).await?;
            command.filter(|_| is_new).map(|command| ChildCommand {
                command,
                environment: vec![("ZOOID_FILE", output.into())],
                ..ChildCommand::default()
            })
        }
    };
    match work {
        Some(work) => child::run(work, None, signals).await,
        None => Ok(Termination::Exited(0)),
    }
}

/// Replaces the file if the check passes. Returns `false` if the file already has this text.
async fn replace(
    output: &Path,
    text: &str,
    check: Option<&str>,
    signals: &mut Signals,
) -> anyhow::Result<bool> {
    let name = || output.display().to_string();
    match fs::read(output) {
        Ok(old) if old == text.as_bytes() => return Ok(false),
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error).with_context(name),
        _ => {}
    }
    let mut file = AtomicFile::create(output, FILE_MODE).with_context(name)?;
    file.write_all(text.as_bytes()).with_context(name)?;
    if let Some(line) = check {
        let command = ["sh", "-c", line].map(Into::into);
        let work = ChildCommand {
            command: &command,
            environment: vec![("ZOOID_FILE", file.finish().with_context(name)?.into())],
            ..ChildCommand::default()
        };
        let ended = child::run(work, None, signals).await?;
        if !ended.is_success() {
            bail!("the --check command rejected the rendered file: it {ended}");
        }
    }
    file.commit().with_context(name)?;
    Ok(true)
}
