//! Names the releases that can run beside this one. A rolling upgrade and a rollback span one release.

/// The releases before the previous one.
pub const OUTDATED_RELEASES: [&str; 4] = ["0.1.0", "0.1.1", "0.1.2", "0.1.3"];

/// What to do about a member that runs one of those.
pub const UPGRADE_ADVICE: &str =
    "roll all members to Zooid 0.1.4 first, or stop all members and then upgrade them";
