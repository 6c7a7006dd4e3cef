//! `zooid mode`: reports whether the configured server is running, and its role.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use zooid_config::{Config, examine};

use super::stdout;
use crate::shared::server_config::Properties;
use crate::terminal::output::print_error;
use zooid_ops::addresses::endpoint::ClientEndpoint;
use zooid_ops::addresses::locate;
use zooid_options::SecurityArgs;
use zooid_probe::{DEFAULT_TIMEOUT, four_letter_word};

/// Print the role of a server (zkServer.sh status).
///
/// If the server has only a TLS port, run this as its user, or set certificates in CLIENT_JVMFLAGS. Exit codes: 0 if the
/// server is serving requests; 1 if it is unreachable or not serving.
#[derive(Args)]
pub(crate) struct ModeArgs {
    /// Server configuration file. By default, it is located as by `zooid serve`.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    properties: Properties,
}

pub(super) fn run(args: ModeArgs) -> anyhow::Result<ExitCode> {
    let mut out = stdout();
    let sources = crate::shared::server_config::sources(args.config, args.properties);
    let found = examine(sources);
    let Some(config) = found.config else {
        for problem in &found.problems {
            print_error(&format!("zooid: {problem}"));
        }
        return Ok(ExitCode::FAILURE);
    };
    let Some(port) = ClientEndpoint::of(&config) else {
        writeln!(
            out,
            "Client port not found in the server configs\nUnable to find either secure or unsecure client port in any \
             configs. Terminating."
        )?;
        out.flush()?;
        return Ok(ExitCode::FAILURE);
    };
    let ClientEndpoint {
        host,
        port: number,
        secure,
    } = &port;
    if *secure {
        writeln!(
            out,
            "Client port not found. Looking for secureClientPort in the static config."
        )?;
    }
    writeln!(
        out,
        "Client port found: {number}. Client address: {host}. Client SSL: {secure}."
    )?;
    out.flush()?;
    let why = match srvr(&port, config) {
        Ok(answer) => match zooid_health::srvr_mode(&answer) {
            Some(mode) => {
                writeln!(out, "Mode: {mode}")?;
                out.flush()?;
                return Ok(ExitCode::SUCCESS);
            }
            // A server that is not serving responds with the reason.
            None => answer.trim().to_owned(),
        },
        Err(error) => format!("{error:#}"),
    };
    writeln!(out, "Error contacting service. It is probably not running.")?;
    out.flush()?;
    print_error(&format!("zooid: {host}:{number}: {why}"));
    if *secure {
        print_error(
            "zooid: to use certificates, set CLIENT_JVMFLAGS as for zkCli.sh: -Dzookeeper.ssl.trustStore.location=...",
        );
    }
    Ok(ExitCode::FAILURE)
}

fn srvr(port: &ClientEndpoint, config: Config) -> anyhow::Result<String> {
    let (mut address, mut tls) = (port.address(), None);
    let mut words = zooid_options::client_jvm_flags();
    let has_stores = words.iter().any(|it| it.contains(".ssl."));
    if port.secure
        && !has_stores
        && let Ok((own, security)) = locate::local_member(config, None)
    {
        (address, tls) = (own, security.tls);
    } else if port.secure {
        words.push("-Dzookeeper.client.secure=true".to_owned());
        let access = SecurityArgs::parse(&words).map_err(anyhow::Error::msg)?;
        tls = access.security()?.tls;
    }
    let srvr = four_letter_word(&address, "srvr", tls.as_ref(), DEFAULT_TIMEOUT);
    Ok(crate::shared::executor::block_on(srvr)??)
}
