//! Reads the error responses of a source that runs 0.1.4, which have no `cause`.

use zooid_model::api::ProblemCause;

/// Returns the cause that 0.1.4 expresses with this `detail`.
pub(crate) fn problem_cause(detail: &str) -> Option<ProblemCause> {
    if detail.starts_with("an administrator has blocked this address or user") {
        return Some(ProblemCause::Blocked);
    }
    (detail.contains("is not in this server's history")).then_some(ProblemCause::Diverged)
}
