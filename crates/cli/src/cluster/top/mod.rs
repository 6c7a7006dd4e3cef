//! `zooid top`: shows the activity of an ensemble, refreshed at an interval.

mod print;
mod screen;

use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use clap::Args;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};
use zooid_health::activity::Activity;
use zooid_health::ranking::{Rankings, rankings};
use zooid_health::{HealthState, PolicyWait, Survey, activity};
use zooid_ops::administrator::Administrator;
use zooid_probe::{ProbeDepth, Prober};

use crate::shared::ensemble::args::{EnsembleArgs, finish, positive_seconds, state_code};
use crate::shared::ensemble::print::SCREEN_WIDTH;
use crate::shared::executor::block_on;
use crate::terminal::output::print;
use screen::Screen;

/// The membership is read again after this many samples.
const SAMPLES_PER_DISCOVERY: u64 = 30;
/// The length of each list if the output is not a terminal.
const LIST_ENTRIES: usize = 10;

/// Show request rates, write latency by stage, and the clients and subtrees with the highest cost and growth.
///
/// One address is enough to discover the other members. For Apache ZooKeeper it shows what mntr and cons provide.
/// Press q to quit. Without a terminal, it prints one screen after another.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid top                              refresh until q is pressed
  zooid top --once -c zoo.cfg            show one interval
  zooid top -i 10s --json >> load.jsonl  append a line every ten seconds")]
pub(crate) struct TopArgs {
    /// Time between samples, such as 500ms or 10s.
    #[arg(short, long, value_name = "DURATION", default_value = "2s", value_parser = positive_seconds)]
    interval: Duration,
    /// Show one interval and exit.
    #[arg(long)]
    once: bool,
    /// Print one line of JSON for each interval.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    ensemble: EnsembleArgs,
}

#[derive(Serialize)]
struct JsonLine<'a> {
    /// Unix time in ms.
    time: u64,
    #[serde(flatten)]
    activity: &'a Activity,
    #[serde(flatten)]
    rankings: &'a Rankings,
}

pub(crate) fn run(args: TopArgs) -> anyhow::Result<ExitCode> {
    let result = args.ensemble.prober().and_then(|(prober, member)| {
        let admin = member.as_ref().and_then(|it| it.administrator());
        block_on(async {
            let result = top(&args, prober, admin.as_ref()).await;
            if let Some(admin) = admin {
                admin.close().await;
            }
            result
        })?
    });
    finish("top", result)
}

/// Discovers the members. The local administrator stores a temporary credential only if they withhold their traffic.
async fn discover(prober: &mut Prober, admin: Option<&Administrator>) -> Survey {
    let survey = prober.collect(ProbeDepth::All).await;
    if let Some(admin) = admin
        && print::needs_administrator(&survey)
        && let Ok(elevated) = admin.prober().await
        && elevated.security().administrator().is_some()
    {
        prober.switch_to(elevated);
        return prober.collect(ProbeDepth::All).await;
    }
    survey
}

/// Samples again while a new policy is reaching the members.
async fn settle(prober: &mut Prober, wait: &mut PolicyWait, survey: &mut Survey) {
    while let Some(delay) = wait.delay(survey, Instant::now().into_std()) {
        tokio::time::sleep(delay).await;
        *survey = prober.collect(ProbeDepth::Live).await;
    }
}

async fn top(
    args: &TopArgs,
    mut prober: Prober,
    admin: Option<&Administrator>,
) -> anyhow::Result<u8> {
    let mut survey = discover(&mut prober, admin).await;
    let mut wait = PolicyWait::default();
    settle(&mut prober, &mut wait, &mut survey).await;
    let mut sampled_at = Instant::now();
    let mut screen = Screen::open(!args.json && !args.once)?;
    let idle = activity::between(&survey, &survey, 0.0);
    screen.draw(|columns, lines| print::text(&survey, &idle, columns, lines))?;
    let mut deadline = Instant::now();
    for count in 1.. {
        deadline = (deadline + args.interval).max(Instant::now());
        tokio::select! {
            () = sleep_until(deadline) => {}
            () = screen.quit_requested() => break,
        }
        let mut next = match count % SAMPLES_PER_DISCOVERY {
            0 => discover(&mut prober, admin).await,
            _ => prober.collect(ProbeDepth::Live).await,
        };
        settle(&mut prober, &mut wait, &mut next).await;
        let mut activity = activity::between(&survey, &next, sampled_at.elapsed().as_secs_f64());
        (survey, sampled_at) = (next, Instant::now());
        for (row, member) in activity.members.iter_mut().zip(survey.members()) {
            row.error = survey.trouble(member);
        }
        if args.json {
            let time = SystemTime::UNIX_EPOCH
                .elapsed()
                .map_or(0, |time| time.as_millis() as u64);
            let activity = &activity;
            print(
                &(serde_json::to_string(&JsonLine {
                    time,
                    activity,
                    rankings: &rankings(&survey),
                })? + "\n"),
            )?;
        } else if screen.is_live() {
            screen.draw(|columns, lines| print::text(&survey, &activity, columns, lines))?;
        } else {
            let lines = print::text(
                &survey,
                &activity,
                SCREEN_WIDTH,
                print::height(&activity, LIST_ENTRIES),
            );
            print(&format!("{}\n\n", lines.join("\n")))?;
        }
        if args.once {
            break;
        }
    }
    let is_serving = survey.serving().next().is_some();
    Ok(if is_serving {
        0
    } else {
        state_code(HealthState::Unavailable)
    })
}
