//! Transfers leadership through the client port of any member, and verifies the result.

use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use zooid_client::Client;
use zooid_health::transfer::{POLL_INTERVAL, Transfer, TransferFailure};
use zooid_health::{Leadership, Survey};
use zooid_model::api::elections::LeaderTransfer;
use zooid_probe::{ProbeDepth, Prober, member_named};
use zooid_proto::leadership::TransferAnswer;

/// A session that cannot be closed in this time is left to expire.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long to retry a member that refuses sessions, as it does during an election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes `member` (a server ID, client address or host) the leader, or else any other voter, and
/// waits until the new leader serves. `limit` starts when the members have been discovered.
///
/// # Errors
/// The request could not be sent, or ended in a [`TransferFailure`].
pub async fn transfer(
    prober: &mut Prober,
    member: Option<&str>,
    limit: Duration,
) -> anyhow::Result<LeaderTransfer> {
    let survey = prober.collect(ProbeDepth::All).await;
    let serving = serving_members(prober, &survey);
    let Some(&(contact, from)) = serving.first() else {
        return Err(explain_no_contact(&survey));
    };
    let target = member.map(|name| server_id(&survey, name)).transpose()?;
    let deadline = Instant::now() + limit;
    let client = timeout(limit, connect(prober, contact)).await;
    let client =
        client.map_err(|_| anyhow!("cannot open a session on {contact} within {limit:?}"))?;
    let client = client.with_context(|| format!("cannot open a session on {contact}"))?;
    // The contact itself stops answering if it becomes the leader with `leaderServes=no`.
    let witnesses = serving.iter().filter(|(_, seen)| *seen == from);
    let witnesses: Vec<&str> = witnesses.map(|(address, _)| *address).collect();
    let attempt = request(prober, &client, Transfer { from, target }, &witnesses);
    let result = timeout(deadline.saturating_duration_since(Instant::now()), attempt).await;
    let _ = timeout(CLOSE_TIMEOUT, client.close()).await;
    result.map_err(|_| TransferFailure::TimedOut(limit))?
}

async fn connect(prober: &Prober, address: &str) -> Result<Client, zooid_client::Error> {
    let deadline = Instant::now() + ELECTION_TIMEOUT;
    loop {
        match prober.connect(address).await {
            Err(zooid_client::Error::Connect { .. }) if Instant::now() < deadline => {
                sleep(POLL_INTERVAL).await;
            }
            result => return result,
        }
    }
}

async fn request(
    prober: &Prober,
    client: &Client,
    transfer: Transfer,
    witnesses: &[&str],
) -> anyhow::Result<LeaderTransfer> {
    let started = Instant::now();
    match client.request_transfer(transfer.request()).await {
        Ok(answer) => {
            if let Some(result) = transfer.answered(answer, started.elapsed()) {
                return Ok(result?);
            }
        }
        // The election may have closed the connection before the reply arrived.
        Err(error) if error.may_have_executed() => {}
        Err(error) => return Err(error).context("cannot send the request"),
    }
    // Each member has its own query in flight, so one that hangs does not delay the others.
    let mut queries = JoinSet::new();
    let query = |at: usize, delay: Duration| {
        let report = prober.srvr(witnesses[at]);
        async move {
            sleep(delay).await;
            (at, report.await)
        }
    };
    for at in 0..witnesses.len() {
        queries.spawn(query(at, Duration::ZERO));
    }
    let mut requested = Instant::now();
    loop {
        let (at, report) = queries
            .join_next()
            .await
            .expect("the contact is a witness")?;
        if let Some(current) = report.ok().as_ref().and_then(Leadership::of) {
            if let Some(result) = transfer.observed(current, started.elapsed()) {
                return Ok(result?);
            }
            if transfer.should_repeat(current, requested.elapsed()) {
                let answer = client.request_transfer(transfer.request()).await;
                if let Some(failure) = answer.ok().and_then(|answer| transfer.abandoned(answer)) {
                    return Err(failure.into());
                }
                requested = Instant::now();
            }
        }
        queries.spawn(query(at, POLL_INTERVAL));
    }
}

/// Returns the members that report their leader. Those that the caller named come first, because a
/// discovered address may lead elsewhere from this host.
fn serving_members<'p>(prober: &'p Prober, survey: &Survey) -> Vec<(&'p str, Leadership)> {
    let addresses = prober.addresses().iter();
    let serving = addresses.filter_map(|address| {
        let (_, report) = survey.serving().find(|(one, _)| one.address == *address)?;
        Some((address.as_str(), Leadership::of(report)?))
    });
    serving.collect()
}

fn explain_no_contact(survey: &Survey) -> anyhow::Error {
    let rejected = |answer| {
        TransferFailure::Rejected {
            answer,
            target: None,
        }
        .into()
    };
    if survey.serving().any(|(_, one)| one.mode == "standalone") {
        return rejected(TransferAnswer::Standalone);
    }
    if survey.leader().is_some() {
        return rejected(TransferAnswer::Unsupported);
    }
    let reasons = survey.members().map(|one| match &one.report {
        Ok(report) if report.is_read_only() => format!("{} is read-only", one.name()),
        Ok(report) => format!(
            "{} runs {report}, which cannot transfer leadership",
            one.name()
        ),
        Err(failure) => format!("{}: {failure}", one.name()),
    });
    let reasons: Vec<String> = reasons.collect();
    anyhow!("no member can accept the request: {}", reasons.join("; "))
}

/// A number is passed on unchecked: only the leader knows the membership for certain.
fn server_id(survey: &Survey, name: &str) -> anyhow::Result<i64> {
    if let Ok(id) = name.trim().trim_start_matches("server.").parse() {
        return Ok(id);
    }
    let (_, member) = member_named(survey, name).map_err(anyhow::Error::msg)?;
    match member.id {
        Some(id) => Ok(id),
        None => bail!("the server ID of {name} is unknown: name the member by its server ID"),
    }
}
