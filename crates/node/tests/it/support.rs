//! Helpers that the standalone and ensemble tests share.

pub(crate) mod counter_jump;
pub(crate) mod keeper;
pub(crate) mod pipeline_model;
pub(crate) mod writes;

use tracing::Subscriber;
use tracing::subscriber::NoSubscriber;

/// Sends the log events of `action` to `log`.
pub(crate) fn with_log(log: impl Subscriber + Send + Sync, action: impl FnOnce()) {
    // With a single subscriber, `tracing` disables a call site for all threads if a thread without one
    // reaches it first. A global subscriber prevents that.
    let _ = tracing::subscriber::set_global_default(NoSubscriber::new());
    tracing::subscriber::with_default(log, action);
}
