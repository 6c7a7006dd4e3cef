//! `zooid cli`: a shell that is compatible with zkCli.sh.
//!
//! - `settings` and `args` parse the options of the shell and of its commands.
//! - `commands` holds the command table and the commands, which call `zooid_subtree` for subtrees.
//! - `state` is the session that commands share. `output`, `reply`, `render` and `failure` present
//!   their results.
//! - `prompt`, `complete` and `screen` implement the interactive mode.

mod args;
mod commands;
mod complete;
mod failure;
mod output;
mod prompt;
mod render;
mod reply;
mod screen;
mod settings;
mod state;

use std::ffi::OsString;
use std::io::{self, BufRead as _, IsTerminal};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use tokio::runtime::Runtime;

use crate::terminal::output::{print, print_error};
use settings::Settings;
use state::{InputMode, Shell};

/// How long the shell waits for the server to confirm the end of the session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The arguments of `zooid cli`, in the syntax of zkCli.sh.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Options, before the command:
  -server HOST:PORT[,HOST:PORT...][/CHROOT]  servers [env: ZOOID_SERVER] [default: localhost:2181]
  -c FILE, --config FILE                     find the ensemble in a member's zoo.cfg
  --context NAME                             use the servers and credentials of a context
  -timeout DURATION                          session timeout, in ms without a unit [default: 30s]
  -r                                         accept a read-only server
  -waitforconnection                         wait for a server, up to the session timeout
  --json                                     print one JSON object per line instead of text
  --auth SCHEME:ID, --auth-file FILE         authenticate as addauth does [env: ZOOID_AUTH]
  --admin-file FILE                          authenticate with an administrator's secret
  --tls-ca FILE                              use TLS and trust the CAs in FILE
  --tls                                      use TLS and trust the system's CAs
  --cert FILE, --key FILE                    client certificate, and its key if that is separate
  --store-password-file FILE                 read the password of these files instead of prompting
  --sasl USER                                authenticate with SASL; prompts for the password
                                             without --password-file FILE or ZOOID_PASSWORD
  --sasl-mechanism NAME                      digest-md5 (default) or scram-sha-256
  --kerberos                                 authenticate with the ticket from kinit
  -client-configuration FILE                 properties file of a Java client
  -DNAME=VALUE                               system property of a Java client

Key stores and trust stores are PEM, PKCS12 or JKS.

Without a command, the shell reads one command per line from the terminal or a pipe. `help` lists
the commands. The exit code is 0 on success, 1 on failure and 127 for an unknown command.

Examples:
  zooid cli ls /
  zooid cli -server zk1:2181 get /app/config
  zooid cli watch /app
  zooid cli -server zk1:2281 --tls-ca ca.pem --cert me.pem --sasl bob ls /")]
pub(crate) struct ShellArgs {
    /// Options as for zkCli.sh, then a command with its arguments
    #[arg(
        value_name = "-OPTIONS... COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    words: Vec<String>,
}

/// Returns whether `name` is a shell command that sends requests.
pub(crate) fn is_server_command(name: &OsString) -> bool {
    let command = name.to_str().and_then(commands::find);
    command.is_some_and(|command| command.needs_session)
}

/// Runs one command, or the commands on standard input.
///
/// # Errors
/// The connection options or the terminal cannot be used. Command failures are printed instead.
pub(crate) fn run(args: ShellArgs) -> anyhow::Result<ExitCode> {
    let settings = match Settings::parse(args.words) {
        Ok(settings) => settings,
        Err(message) => {
            print_error(&format!("{message}\n`zooid cli --help` shows the options"));
            return Ok(ExitCode::from(2));
        }
    };
    let mode = match (settings.command.is_empty(), io::stdin().is_terminal()) {
        (false, _) => InputMode::OneCommand,
        (true, true) => InputMode::Terminal,
        (true, false) => InputMode::Script,
    };
    match commands::offline(&settings.command, settings.json) {
        Some(Ok(text)) => return Ok(print(&text).map(|()| ExitCode::SUCCESS)?),
        Some(Err(failure)) => return Ok(failure.report().into()),
        None => {}
    }
    let (connection, installer, options) = settings.resolve()?;
    // The worker thread keeps the session alive while this thread waits for input.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    if mode == InputMode::Terminal {
        print(&format!("Connecting to {}\n", connection.servers))?;
    }
    let mut shell = match runtime.block_on(Shell::new(
        connection,
        installer,
        options,
        mode,
        settings.json,
    )) {
        Ok(shell) => shell,
        Err(failure) => return Ok(failure.report().into()),
    };
    let code = match mode {
        InputMode::OneCommand => runtime.block_on(commands::run(&mut shell, &settings.command)),
        InputMode::Script => {
            run_script(&mut shell, &runtime).context("cannot read the commands")?
        }
        InputMode::Terminal => prompt::run(&mut shell, &runtime)?,
    };
    runtime.block_on(async {
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, shell.client.close()).await;
    });
    Ok(code.into())
}

/// Runs the commands on standard input. As in zkCli.sh, the exit code is that of the last command
/// before `quit`.
fn run_script(shell: &mut Shell, runtime: &Runtime) -> anyhow::Result<u8> {
    let input = zooid_options::text::stdin()?;
    let mut code = 0;
    for (line, number) in input.split(b'\n').zip(1..) {
        let Ok(line) = String::from_utf8(line?) else {
            print_error(&format!(
                "Line {number} is not UTF-8 and was skipped. Save the commands as UTF-8."
            ));
            code = 1;
            continue;
        };
        let line = line.trim_start_matches('\u{feff}').trim_end_matches('\r');
        let words = args::split(line);
        if words.is_empty() {
            continue;
        }
        shell.history.push(line.to_owned());
        let result = runtime.block_on(commands::run(shell, &words));
        if shell.quit {
            break;
        }
        code = result;
    }
    Ok(code)
}
