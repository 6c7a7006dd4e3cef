//! Migrates a live ensemble between Apache ZooKeeper and Zooid, one member at a time.
//!
//! [`Inspection`] collects the facts, [`assess`] and [`steps`] evaluate them without I/O, and
//! [`follow()`] carries out the steps. [`SettingsComparison`] adds the findings about the running Java servers' settings.

mod access;
mod acls;
pub(crate) mod assess;
pub(crate) mod comparison;
mod follow;
pub(crate) mod health;
pub(crate) mod inspection;
mod java_server;
mod limits;
mod links;
pub(crate) mod plan;
mod releases;
mod settings;

use zooid_health::ServerImplementation;

pub use acls::{AclScanOptions, AclScanReport};
pub use assess::assess;
pub use assess::obstacles;
pub use comparison::check_max_buffer;
pub use comparison::compare_settings;
pub use comparison::{ConfigAddition, SettingsComparison};
pub use follow::{
    CommandTemplates, MigrationEvent, MigrationOptions, MigrationStopReason, ServiceAction, follow,
};
pub use health::check_health;
pub use health::require_serving_member;
pub use inspection::Inspection;
pub use plan::Step;
pub use plan::steps;
pub use settings::{SettingIssue, Severity, check_settings};

/// The implementation to migrate to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// Every member becomes Zooid.
    Zooid,
    /// Every member becomes Apache ZooKeeper (again).
    Java,
}

impl Target {
    /// Returns whether a server runs this implementation.
    fn is(self, kind: &ServerImplementation) -> bool {
        matches!(
            (self, kind),
            (Target::Zooid, ServerImplementation::Zooid(_))
                | (Target::Java, ServerImplementation::Java)
        )
    }

    /// Returns the name for messages.
    pub fn name(self) -> &'static str {
        match self {
            Target::Zooid => "Zooid",
            Target::Java => "Java",
        }
    }

    /// Returns the implementation to migrate from.
    pub fn other(self) -> Target {
        match self {
            Target::Zooid => Target::Java,
            Target::Java => Target::Zooid,
        }
    }
}
