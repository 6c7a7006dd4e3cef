//! Operator procedures: backup, restore, quorum recovery, migration, leadership transfer, ensemble
//! bootstrap and data directory verification.
//!
//! Nothing here parses command lines or prints. Progress is reported through callbacks.

pub mod access;
pub mod addresses;
pub mod administrator;
pub mod backup;
pub mod bootstrap;
pub mod clients;
pub mod container;
pub mod dev;
pub mod doctor;
pub mod init;
pub mod inspect;
pub mod java_env;
pub mod leadership;
pub mod membership;
pub mod migrate;
pub mod pki;
pub mod progress;
pub mod recover;
pub mod reload;
pub mod restore;
pub mod shell;
pub mod storage;

pub use access::access_details::{add_access_details, known_users};
pub use access::limit_preview::{LimitPreview, canonical_subject, is_mistyped_network};
pub use access::policy_views::UpdateOutcome;
pub use backup::list::{GapBetweenTimelines, ListingWithKeys, gaps_between};
pub use backup::verify::verify_in_slices;
pub use doctor::clone_exposure::check_listen_on_all;
pub use doctor::readable_secrets::check as check_readable_secrets;
pub use recover::choices::RecoveryChoices;
pub use restore::directory::{RestoreChoices, RestoredDirectory};
pub use storage::kept_membership::check_founder;
pub use zooid_runtime::platform;
