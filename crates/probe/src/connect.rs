//! Opens sessions across elections, and asks a server why it refuses a session or a write.

use std::time::Duration;

use zooid_client::FailureKind;
use zooid_client::{Client, Error, FailedAttempt, Options, Security, Tls};
use zooid_health::{ProbeFailure, ServerReport, parse_srvr};

use crate::transport::{USE_TLS, four_letter_word, observe, speaks_tls};

/// How long an explanation may delay an error message, for each server.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(2);

/// How long to retry a server that may be electing a leader, if the caller has set no timeout.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// Opens a session. Even without [`Options::patience`], it outlasts an ordinary election.
///
/// # Errors
/// As for [`Client::connect_secure`], with the reasons that [`diagnose_port`] finds.
pub async fn connect(
    servers: &str,
    options: Options,
    security: &Security,
) -> Result<Client, Error> {
    let mut result = Client::connect_secure(servers, options.clone(), security).await;
    if let Err(Error::Connect { attempts }) = &result
        && options.patience.is_zero()
        && may_be_electing(attempts, security.tls.as_ref()).await
    {
        let patience = ELECTION_TIMEOUT;
        result = Client::connect_secure(
            servers,
            Options {
                patience,
                ..options
            },
            security,
        )
        .await;
    }
    if let Err(Error::Connect { attempts }) = &mut result {
        for attempt in attempts.iter_mut().filter(|attempt| !attempt.refused) {
            if let Some((kind, reason)) =
                diagnose_port(address_of(attempt), security.tls.as_ref()).await
            {
                (attempt.kind, attempt.reason) = (kind, reason.to_owned());
            }
        }
    }
    result
}

/// An attempt is called `host:port (IP)` if the addresses of one name failed differently.
fn address_of(attempt: &FailedAttempt) -> &str {
    attempt.address.split(' ').next().unwrap_or_default()
}

/// Whether one of the servers has no leader, or is a member whose election may have just ended.
async fn may_be_electing(attempts: &[FailedAttempt], tls: Option<&Tls>) -> bool {
    for attempt in attempts.iter().filter(|attempt| !attempt.refused) {
        let text = four_letter_word(address_of(attempt), "srvr", tls, DIAGNOSIS_TIMEOUT).await;
        match text.map(|text| parse_srvr(&text)) {
            Ok(Err(ProbeFailure::NotServing)) => return true,
            Ok(Ok(report)) if report.mode != "standalone" => return true,
            _ => {}
        }
    }
    false
}

/// Returns why a port that accepts connections grants no session, if the server reveals that.
pub async fn diagnose_port(
    address: &str,
    tls: Option<&Tls>,
) -> Option<(FailureKind, &'static str)> {
    let (needs_tls, text) = tokio::join!(
        async { tls.is_none() && speaks_tls(address).await },
        four_letter_word(address, "srvr", tls, DIAGNOSIS_TIMEOUT),
    );
    match text.map(|text| parse_srvr(&text)) {
        Ok(Err(ProbeFailure::NotServing)) => Some((
            FailureKind::NotServing,
            "the server is not serving: it has no leader, is starting, or has leaderServes=no",
        )),
        Ok(Ok(report)) => (report.mode == "read-only").then_some((
            FailureKind::NotServing,
            "the server is read-only: it has no leader",
        )),
        _ => needs_tls.then_some((FailureKind::Tls, USE_TLS)),
    }
}

/// Returns the resources, `disk` or `memory`, whose capacity alarm is raised. Every member follows the
/// alarms, so the first one that answers decides.
pub async fn capacity_alarms(servers: &str, tls: Option<&Tls>) -> Vec<&'static str> {
    let is_raised = |report: &ServerReport, resource| {
        report.metric(&format!("capacity_alarm{{resource=\"{resource}\"}}")) > Some(0)
    };
    for address in zooid_client::servers(servers).unwrap_or_default() {
        if let Ok(report) = &observe(&address, tls, DIAGNOSIS_TIMEOUT).await.report {
            let resources = ["disk", "memory"].into_iter();
            return resources
                .filter(|resource| is_raised(report, *resource))
                .collect();
        }
    }
    Vec::new()
}
