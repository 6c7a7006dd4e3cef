//! `zooid status`: shows the health of an ensemble.

mod print;

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::time::{Instant, sleep};
use zooid_health::{HealthState, Status, Survey, Verdict};
use zooid_model::units::seconds;
use zooid_probe::{Prober, member_named};

use crate::shared::ensemble::args::{EnsembleArgs, finish, state_code};
use crate::shared::executor::block_on;
use crate::terminal::output::{print, print_json};

/// The pause between two surveys of `--wait`.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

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
    /// First wait until the ensemble is healthy, or with --may-stop until the answer is yes. After DURATION, report the
    /// state as it is [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    wait: Option<Option<Duration>>,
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

impl StatusArgs {
    /// Returns `false` if the time is up.
    async fn wait_until_ready(&self, prober: &mut Prober, until: Option<Instant>) -> bool {
        while !self.is_ready(&prober.survey().await) {
            if until.is_some_and(|it| Instant::now() >= it) {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }

    /// Whether waiting cannot improve the result. That includes a name that no member of a serving ensemble has.
    fn is_ready(&self, survey: &Survey) -> bool {
        let verdict = survey.evaluate();
        match &self.may_stop {
            None => verdict.state == HealthState::Healthy,
            Some(name) => {
                let member = member_named(survey, name).ok();
                verdict.state != HealthState::Unavailable
                    && member.is_none_or(|(at, _)| verdict.members[at].may_stop)
            }
        }
    }
}

pub(crate) fn run(args: StatusArgs) -> anyhow::Result<ExitCode> {
    finish("status", status(&args))
}

fn status(args: &StatusArgs) -> anyhow::Result<u8> {
    let (mut prober, member) = args.ensemble.prober()?;
    let until = args
        .wait
        .flatten()
        .and_then(|limit| Instant::now().checked_add(limit));
    let survey = block_on(async {
        loop {
            let is_ready = args.wait.is_some() && args.wait_until_ready(&mut prober, until).await;
            let survey = args.ensemble.survey(&mut prober, member.as_ref()).await;
            if !is_ready || args.is_ready(&survey) || until.is_some_and(|it| Instant::now() >= it) {
                break survey;
            }
            sleep(POLL_INTERVAL).await;
        }
    })?;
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
