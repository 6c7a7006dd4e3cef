//! The interactive loop, with its prompt and history.

use std::path::PathBuf;
use std::sync::Arc;
use std::{env, io};

use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use rustyline::{Config, Editor};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use unicode_width::UnicodeWidthStr as _;
use zooid_store::{FileSystem as _, OsFileSystem};

use super::complete::Completion;
use super::screen::SharedEditLine;
use super::state::Shell;
use super::{args, commands, render};
use crate::terminal::output::{self, print_error};
use crate::terminal::progress::columns;
use crate::terminal::text;

const MAX_HISTORY_LINES: usize = 1000;
/// Names the history file. An empty value disables the history.
const HISTORY_VARIABLE: &str = "ZOOID_HISTORY";
/// The connect string in the prompt is not shortened below this width.
const MIN_SERVERS_WIDTH: usize = 8;

/// Runs commands until the user exits, and returns the exit code of the last one.
pub(super) fn run(shell: &mut Shell, runtime: &Runtime) -> anyhow::Result<u8> {
    let config = Config::builder()
        .completion_type(rustyline::CompletionType::List)
        .max_history_size(MAX_HISTORY_LINES)?
        .history_ignore_space(true)
        .build();
    let mut editor = Editor::<Completion, DefaultHistory>::with_config(config)?;
    let history = history_file();
    if let Some(file) = &history
        && let Err(error) = editor.load_history(file)
        && !matches!(&error, ReadlineError::Io(error) if error.kind() == io::ErrorKind::NotFound)
    {
        print_error(&format!(
            "cannot read the history {}: {error}",
            file.display()
        ));
    }
    let screen = SharedEditLine::default();
    let printer = screen.clone();
    shell.events.print = Arc::new(move |text| printer.print(text));
    output::print("Welcome to Zooid! `help` lists the commands, Tab completes, Ctrl-D exits.\n")?;
    {
        let _context = runtime.enter();
        shell.interrupts = Some(signal(SignalKind::interrupt())?);
        shell.print_session_events();
    }
    let mut code = 0;
    loop {
        editor.set_helper(Some(Completion {
            client: shell.client.clone(),
            cwd: shell.cwd.clone(),
            runtime: runtime.handle().clone(),
            screen: screen.clone(),
        }));
        let state = render::prompt_state(shell.client.state());
        let cwd = shell.cwd.as_deref().map(|cwd| text::shown(cwd) + " ");
        let suffix = format!(
            "({state}) {}{}",
            cwd.unwrap_or_default(),
            shell.history.len()
        );
        let prompt = format_prompt(&shell.connection.servers, &suffix, columns());
        screen.set_prompt(Some(&prompt));
        let input = editor.readline(&prompt);
        screen.set_prompt(None);
        let line = match input {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(code),
            Err(error) => return Err(error.into()),
        };
        let words = args::split(&line);
        let Some(name) = words.first() else { continue };
        // Passwords must not reach the history file.
        if name != "addauth" {
            editor.add_history_entry(&line)?;
            if let Some(file) = &history {
                // Other shells append to the same file. A full disk must not block the command.
                let _ = editor.append_history(file);
            }
        }
        shell.history.push(line);
        let result = runtime.block_on(commands::run(shell, &words));
        if shell.quit {
            return Ok(code);
        }
        code = result;
    }
}

/// Formats the prompt of zkCli.sh, but shortens the connect string to leave a third of the line free.
fn format_prompt(servers: &str, suffix: &str, columns: usize) -> String {
    let prompt = |servers: &str| format!("[zk: {servers}{suffix}] ");
    let excess = prompt(servers).width().saturating_sub(columns * 2 / 3);
    let width = servers
        .width()
        .saturating_sub(excess)
        .max(MIN_SERVERS_WIDTH);
    prompt(&text::fit(servers, width.min(servers.width())))
}

/// Returns the path of the history file, after creating its default directory.
fn history_file() -> Option<PathBuf> {
    if let Some(file) = env::var_os(HISTORY_VARIABLE) {
        return (!file.is_empty()).then(|| file.into());
    }
    let state = env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let state = state.filter(|directory| directory.is_absolute());
    let default = || Some(PathBuf::from(env::var_os("HOME")?).join(".local/state"));
    let directory = state.or_else(default)?.join("zooid");
    OsFileSystem.create_dirs(&directory).ok()?;
    Some(directory.join("history"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_connect_string_is_shortened() {
        let prompt = |servers, columns| format_prompt(servers, "(CONNECTED) 7", columns);
        assert_eq!(prompt("h:1", 80), "[zk: h:1(CONNECTED) 7] ");
        let servers = "zk1.example:2181,zk2.example:2181,zk3.example:2181/app";
        assert_eq!(
            prompt(servers, 80),
            "[zk: zk1.example:2181…example:2181/app(CONNECTED) 7] "
        );
        assert!(prompt(servers, 20).width() <= 30);
    }
}
