//! Checks that an ensemble is healthy enough for a member to be stopped.

use std::time::Duration;

use anyhow::bail;
use tokio::time::{Instant, sleep};
use zooid_health::{
    Finding, Level, MemberSample, ProbeFailure, ServerReport, Survey, rolling_checks,
};
use zooid_probe::{ProbeDepth, Prober, resample};
use zooid_proto::zxid::counter;

/// The interval between two samples while waiting.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long all members may take to reach the leader's zxid.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

/// Opens a session on each member, waits until all have reached the leader's zxid, and compares them.
pub async fn check_health(prober: &mut Prober) -> (Survey, Vec<Finding>) {
    // This also discovers members, so it precedes the samples.
    let rejections = prober.identify().await;
    let min_zxid = {
        let ensemble = resample(prober, ProbeDepth::Quick).await;
        // An epoch starts without a transaction. Followers enter it only with the first one.
        let reachable_zxid =
            |(_, report): (_, &ServerReport)| Some(report.zxid).filter(|zxid| counter(*zxid) > 0);
        let leader = ensemble.leader().and_then(reachable_zxid);
        leader.or_else(|| ensemble.serving().filter_map(reachable_zxid).max())
    };
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    loop {
        let ensemble = resample(prober, ProbeDepth::Digests).await;
        let mut findings = rolling_checks(&ensemble, min_zxid);
        for (address, reason) in &rejections {
            if let Some((member, _)) = ensemble
                .serving()
                .find(|(member, _)| member.address == *address)
            {
                let text = format!("does not accept a session: {reason}");
                findings.push(Finding::new(
                    Level::Blocker,
                    member.name(),
                    text,
                    "see its log",
                ));
            }
        }
        findings.extend(ensemble.unknown().iter().map(|id| unknown_address(*id)));
        // Replication lag is the only blocker that waiting resolves.
        let is_lagging = ensemble.serving().any(|(_, one)| Some(one.zxid) < min_zxid);
        if !is_lagging || Instant::now() > deadline {
            return (ensemble, findings);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the finding for a member whose client address is not known.
pub(super) fn unknown_address(id: i64) -> Finding {
    Finding::new(
        Level::Blocker,
        format!("server.{id}"),
        "is a member, but its client address is not known, so it cannot be checked",
        "add its host:port to the command",
    )
}

/// Fails if no member is serving, because nothing is known about the ensemble then.
pub fn require_serving_member(ensemble: &Survey) -> anyhow::Result<()> {
    if ensemble.serving().next().is_some() {
        return Ok(());
    }
    let failures = ensemble.members().filter_map(|member| {
        let failure = member.report.as_ref().err()?;
        Some(format!("\n  {}: {failure}", member.name()))
    });
    let advice = match ensemble.members().any(refuses_connections) {
        true => {
            "\nIf a step was interrupted, start the member that is down and run the same command again."
        }
        false => "",
    };
    bail!("no member serves:{}{advice}", failures.collect::<String>())
}

/// Returns whether the member's host is up and no server process is listening.
pub(super) fn refuses_connections(member: &MemberSample) -> bool {
    matches!(member.report, Err(ProbeFailure::Refused(_)))
}
