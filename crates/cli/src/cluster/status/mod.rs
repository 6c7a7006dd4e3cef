//! `zooid status`: shows the health of an ensemble.

mod print;

use std::process::ExitCode;

use clap::Args;
use serde::Serialize;
use zooid_health::{HealthState, Status, Survey, Verdict};
use zooid_probe::member_named;

use crate::shared::ensemble::args::{EnsembleArgs, finish, state_code};
use crate::shared::executor::block_on;
use crate::terminal::output::{print, print_json};

/// Show the health, roles and replication lag of an ensemble.
///
/// One address is enough to discover the other members. It also works with Apache ZooKeeper 3.5 and later.
///
/// Exit codes: 0, healthy; 1, degraded; 2, unavailable, unknown or invalid arguments.
/// With --may-stop: 0, yes; 1, no; 2, unknown.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid status                                 the current context, or the server on this host
  zooid status zk1:2181                        the ensemble that zk1 belongs to
  zooid status -c zoo.cfg                      the members in a configuration file
  zooid status --may-stop 2 && systemctl stop zooid
  zooid status --json | jq -r '.warnings[].text'")]
pub(crate) struct StatusArgs {
    /// Report whether this member (server ID or address) can stop now without losing quorum.
    #[arg(long, value_name = "MEMBER")]
    may_stop: Option<String>,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    ensemble: EnsembleArgs,
}

#[derive(Serialize)]
struct StopSafetyJson<'a> {
    id: Option<i64>,
    address: &'a str,
    may_stop: &'a str,
    why: &'a str,
}

pub(crate) fn run(args: StatusArgs) -> anyhow::Result<ExitCode> {
    finish("status", status(&args))
}

fn status(args: &StatusArgs) -> anyhow::Result<u8> {
    let (mut prober, member) = args.ensemble.prober()?;
    let survey = block_on(args.ensemble.survey(&mut prober, member.as_ref()))?;
    let verdict = survey.evaluate();
    if let Some(member) = &args.may_stop {
        return may_stop(&survey, &verdict, member, args.json);
    }
    match args.json {
        true => print_json(&Status::of(&survey, &verdict))?,
        false => print(&print::text(&survey, &verdict))?,
    }
    Ok(state_code(verdict.state))
}

fn may_stop(survey: &Survey, verdict: &Verdict, name: &str, json: bool) -> anyhow::Result<u8> {
    let (id, address, name, decision) = match member_named(survey, name) {
        Ok((at, member)) => (
            member.id,
            member.address.as_str(),
            member.name(),
            verdict.members[at],
        ),
        // A removed server is known only by its ID.
        Err(why) => {
            let id = name
                .parse()
                .ok()
                .filter(|id| survey.outsiders().contains_key(id));
            let entry = survey
                .roster(verdict)
                .into_iter()
                .find(|one| id.is_some() && one.id == id);
            (
                id,
                "",
                format!("server.{name}"),
                entry.ok_or(anyhow::Error::msg(why))?.verdict,
            )
        }
    };
    let (code, answer) = match (verdict.state, decision.may_stop) {
        (HealthState::Unavailable, _) => (2, "unknown"),
        (_, true) => (0, "yes"),
        (_, false) => (1, "no"),
    };
    match json {
        true => print_json(&StopSafetyJson {
            id,
            address,
            may_stop: answer,
            why: decision.reason,
        })?,
        false => print(&format!("{answer}: {name}: {}\n", decision.reason))?,
    }
    Ok(code)
}
