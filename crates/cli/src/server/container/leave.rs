//! `zooid leave`: removes this member from the ensemble before it is shut down permanently.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use serde_json::json;
use zooid_config::examine;
use zooid_model::units::seconds;
use zooid_ops::bootstrap::{leave, leave_for};

use crate::shared::server_config::ServeArgs;
use crate::terminal::outcome::OutputFormat;

/// Pass the options that the server was started with, if any.
#[derive(Args)]
#[command(after_help = "Example:\n  zooid leave --data-dir /data --timeout 1m")]
pub(crate) struct LeaveArgs {
    /// How long to wait for the removal, such as 90s or 2m; a bare number is seconds.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = seconds)]
    timeout: Duration,
    /// Remove the stopped member with this server ID instead, if it is in the membership. This is for hooks, which have
    /// only a member's volume: otherwise use `zooid member remove`.
    #[arg(long, value_name = "ID")]
    id: Option<i64>,
    #[command(flatten)]
    format: OutputFormat,
    #[command(flatten)]
    server: ServeArgs,
}

pub(crate) fn run(args: LeaveArgs) -> anyhow::Result<ExitCode> {
    let config = examine(args.server.found().0).config;
    let config = config.context("the configuration cannot be read")?;
    match args.id {
        Some(id) => leave_for(&config.data_dir, id, args.timeout)?,
        None => leave(&config.data_dir, args.timeout)?,
    }
    let id = args.id.or(config.my_id);
    let was_member = config
        .membership
        .zip(id)
        .is_none_or(|(all, id)| all.members.contains_key(&id));
    args.format.print(was_member, json!({"id": id}), "")?;
    Ok(ExitCode::SUCCESS)
}
