//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use crate::switchover::{Plan, Switchover, SwitchoverError, SwitchoverResult};

pub use crate::counters::{CounterGapError, CounterGapPolicy};

pub async fn dry_run_switchover(
    switchover: &Switchover<'_>,
    gaps: CounterGapPolicy,
) -> Result<Plan, SwitchoverError> {
    switchover.dry_run_with(gaps).await
}

pub async fn run_switchover(
    switchover: &Switchover<'_>,
    gaps: CounterGapPolicy,
    stop: impl Future<Output = ()>,
) -> Result<SwitchoverResult, SwitchoverError> {
    switchover.run_with(gaps, stop).await
}
