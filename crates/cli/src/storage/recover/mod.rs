//! `zooid recover`: creates a new ensemble after a quorum is permanently lost.

mod print;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use zooid_ops::RecoveryChoices;
use zooid_ops::recover::{RecoverOptions, assess, recover};
use zooid_ops::shell::quote;

use crate::shared::executor;
use crate::shared::repair_output::AboveZxidArg;
use crate::terminal::output;
use crate::terminal::progress::during;

/// Create a new ensemble from the most recent surviving member, after a quorum is permanently lost.
///
/// Stop all members first, except other members that are recovering. Without --yes nothing is changed: the command
/// reports which member has the latest data, what may be lost, and what to do. A recovery expires all client sessions.
///
/// Exit codes: 0, done, or possible with --yes; 1, not safe now; 2, invalid arguments.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid recover -c zoo.cfg                       inspect the member on this host
  zooid recover -c zoo.cfg /copy/of/zk2          also inspect a copy of another member's data
  zooid recover -c zoo.cfg --lost 2,3 --yes      give up the data of members 2 and 3, and keep their places
  zooid recover -c zoo.cfg --lost 2,3 --alone --yes    serve from this member alone, and add members later")]
pub(crate) struct RecoverArgs {
    /// Data directories (dataDir) of members, or copies of them, each with its `myid`.
    #[arg(value_name = "DIR", required_unless_present = "config")]
    dirs: Vec<PathBuf>,
    /// zoo.cfg of the member on this host, for its directories and the membership.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Server IDs of the members that are permanently lost.
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    lost: Vec<i64>,
    /// Make the member with the latest data the only one, so that it serves at once. Rebuild with `zooid member add`.
    #[arg(long, requires = "config")]
    alone: bool,
    #[command(flatten)]
    minimum: AboveZxidArg,
    /// Abandon running members whose data is not available here. Isolate them from all clients first, because they may
    /// keep serving as the old ensemble. Also ignore ports that accept connections without an answer, as a proxy does.
    #[arg(long)]
    despite_running: bool,
    /// Perform the recovery.
    #[arg(long)]
    yes: bool,
    /// How long to wait for a member's answer, from 1s to 10m; a bare number is seconds.
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = probe_timeout)]
    timeout: Duration,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
}

/// A very short timeout would make running members look lost.
fn probe_timeout(text: &str) -> Result<Duration, String> {
    let timeout = zooid_model::units::seconds(text).map_err(|error| error.to_string())?;
    match (Duration::from_secs(1)..=Duration::from_secs(600)).contains(&timeout) {
        true => Ok(timeout),
        false => Err("expected 1s to 10m".to_owned()),
    }
}

pub(crate) fn run(args: &RecoverArgs) -> anyhow::Result<ExitCode> {
    let options = RecoverOptions {
        config: args.config.clone(),
        dirs: args.dirs.clone(),
        lost: args.lost.clone(),
        despite_running: args.despite_running,
        timeout: args.timeout,
    };
    let choices = RecoveryChoices {
        is_alone: args.alone,
        above_zxid: args.minimum.above_zxid,
    };
    let assess = || executor::block_on(assess(&options, choices));
    let mut assessment = during("inspecting", assess)??;
    let recovery = match args.yes {
        true => during("recovering", || recover(&mut assessment, &options, choices))?,
        false => None,
    };
    output::print(&match args.json {
        true => print::json(&assessment, recovery.as_ref())?,
        false => print::text(
            &assessment,
            recovery.as_ref(),
            args.config.as_ref().map(|_| args.alone),
            &confirming_command(args, &assessment.absent),
        ),
    })?;
    Ok(ExitCode::from(u8::from(!assessment.blockers.is_empty())))
}

/// Returns the command line that performs the recovery.
fn confirming_command(args: &RecoverArgs, absent: &[i64]) -> String {
    let mut words = vec!["zooid recover".to_owned()];
    words.extend(
        args.config
            .iter()
            .map(|file| format!("-c {}", quote(file.display()))),
    );
    words.extend(args.dirs.iter().map(|dir| quote(dir.display())));
    if !absent.is_empty() {
        let lost: Vec<String> = absent.iter().map(i64::to_string).collect();
        words.push(format!("--lost {}", lost.join(",")));
    }
    if args.despite_running {
        words.push("--despite-running".to_owned());
    }
    words.extend(args.alone.then(|| "--alone".to_owned()));
    let above = args.minimum.above_zxid;
    words.extend(above.map(|zxid| format!("--above-zxid {zxid:#x}")));
    words.join(" ") + " --yes"
}
