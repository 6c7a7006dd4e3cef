//! Keeps long-running commands waiting through outages and refusals that clear by themselves.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use zooid_client::internal::is_temporary;

use crate::advice;
use crate::output::print_error;

/// The delay before a retry.
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Repeats `attempt` while it fails with a temporary error, at most until `until`, and prints each new reason.
pub(crate) async fn outlast<T, E: Into<anyhow::Error>>(
    until: Option<Instant>,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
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
