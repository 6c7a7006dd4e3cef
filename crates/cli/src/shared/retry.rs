//! Keeps long-running commands waiting through outages and refusals that clear by themselves.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use zooid_client::internal::is_temporary;
use zooid_client::{Error, ErrorCode};
use zooid_ops::addresses::locate::has_alarm;
use zooid_options::Connection;

use crate::terminal::advice;
use crate::terminal::output::print_error;

/// The delay before a retry.
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Repeats `attempt` while it fails with a temporary error, at most until `until`, and prints each new reason.
pub(crate) async fn outlast<T, E: Into<anyhow::Error>>(
    until: Option<Instant>,
    attempt: impl AsyncFnMut() -> Result<T, E>,
) -> anyhow::Result<T> {
    retry_while(until, attempt, async |_| true).await
}

/// Like [`outlast`], for a command that holds nothing yet. Without a time limit, it fails on a hard quota, which may
/// never clear: scheduled jobs would pile up.
pub(crate) async fn outlast_unless_over_quota<T, E: Into<anyhow::Error>>(
    connection: &Connection,
    until: Option<Instant>,
    attempt: impl AsyncFnMut() -> Result<T, E>,
) -> anyhow::Result<T> {
    let mut had_alarm = false;
    let may_clear = async |error: &Error| {
        if until.is_some() || error.code() != Some(ErrorCode::QuotaExceeded) {
            return true;
        }
        // An alarm has the same error code, and may have cleared since the refusal.
        let alarm = has_alarm(&connection.servers, connection.security.tls.as_ref()).await;
        std::mem::replace(&mut had_alarm, alarm) || alarm
    };
    retry_while(until, attempt, may_clear).await
}

async fn retry_while<T, E: Into<anyhow::Error>>(
    until: Option<Instant>,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
    mut may_clear: impl AsyncFnMut(&Error) -> bool,
) -> anyhow::Result<T> {
    let mut reported = None;
    loop {
        let error = match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) => error.into(),
        };
        let cause = advice::client_error(&error).filter(|it| is_temporary(it));
        let Some(cause) = cause.filter(|_| until.is_none_or(|it| Instant::now() < it)) else {
            return Err(error);
        };
        if !may_clear(cause).await {
            return Err(error);
        }
        // The path of a lock's node differs in each attempt.
        let reason = Some(cause.code().ok_or_else(|| cause.to_string()));
        if reason != reported {
            print_error(&format!(
                "zooid: {error:#}: trying again{}",
                advice::for_error(&error)
            ));
            reported = reason;
        }
        sleep(RETRY_DELAY).await;
    }
}
