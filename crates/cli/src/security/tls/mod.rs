//! `zooid tls`: creates certificates and diagnoses TLS connections.

mod check;
mod init;

use std::process::ExitCode;

use clap::{Args, Subcommand};

/// Create certificates and diagnose TLS connections.
#[derive(Args)]
pub(crate) struct TlsArgs {
    #[command(subcommand)]
    command: TlsCommand,
}

#[derive(Subcommand)]
enum TlsCommand {
    Init(init::InitArgs),
    Check(check::CheckArgs),
}

pub(crate) fn run(args: TlsArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        TlsCommand::Init(args) => init::run(&args),
        TlsCommand::Check(args) => check::run(&args),
    }
}
