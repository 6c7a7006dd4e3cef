//! Adapts the released check, which takes an [`EnsembleSample`].

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use zooid_client::Security;
use zooid_health::{EnsembleSample, Finding, Survey};

use crate::administrator::Administrator;

/// Has one serving member scan its tree. That needs the `local` administrator, or a secret in `security`.
/// It writes no node, so a local administrator asks only its own member.
pub async fn check(
    sample: &EnsembleSample,
    local: Option<Administrator>,
    security: &Security,
) -> Option<Finding> {
    super::scan(&Survey::new(sample.clone()), local, security).await
}
