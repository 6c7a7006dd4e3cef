//! Operator procedures: backup, restore, quorum recovery, migration, leadership transfer, ensemble
//! bootstrap and data directory verification.
//!
//! Nothing here parses command lines or prints. Progress is reported through callbacks.

mod access_details;
pub mod accounts;
pub mod administrator;
pub mod backup;
pub mod bootstrap;
mod clone_exposure;
pub mod compact;
pub mod container;
pub mod credentials;
pub mod data_dir;
pub mod dev;
pub mod endpoint;
mod files;
mod fork;
mod guarded;
pub mod init;
pub mod inspect;
pub mod java_env;
mod kept_membership;
pub mod leadership;
mod limit_preview;
pub mod limits;
pub mod locate;
pub mod members;
pub mod membership;
pub mod migrate;
pub mod open_subtrees;
pub mod password_rotation;
pub mod pki;
mod policy_views;
pub mod progress;
mod readable_secrets;
pub mod rebalance;
pub mod recover;
pub mod reload;
pub mod reset;
pub mod restore;
pub mod session_history;
pub mod sessions;
pub mod shell;
pub mod subtree_acls;
pub mod truncate;
pub mod verify;

pub use access_details::{add_access_details, known_users};
pub use backup::list::{GapBetweenTimelines, ListingWithKeys, gaps_between};
pub use backup::verify::verify_in_slices;
pub use clone_exposure::check_listen_on_all;
pub use kept_membership::check_founder;
pub use limit_preview::{LimitPreview, canonical_subject, is_mistyped_network};
pub use policy_views::UpdateOutcome;
pub use readable_secrets::check as check_readable_secrets;
pub use recover::choices::RecoveryChoices;
pub use restore::directory::to_directory_with as restore_with;
pub use restore::directory::{RestoreChoices, RestoredDirectory};
pub use zooid_runtime::platform;
