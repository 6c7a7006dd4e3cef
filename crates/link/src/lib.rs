//! Replicates subtrees from one ensemble to another.
//!
//! | layer | modules |
//! |---|---|
//! | read the source | [`stream`] (failover), [`source`] (batches), [`nodes`] (lookups), [`coverage`] (unreadable nodes), [`location`] (clones) |
//! | write the target | [`mirror`], configured by [`map`] and [`acls`]; [`trust`] checks who can modify its state |
//! | run a link | [`supervisor`] (active instance, retries), [`direct`] (the replication loop), [`metrics`] |
//! | operate a link | [`status`], [`verify`], [`switchover`], [`promote`]; `subtree_acls` reads and compares the rules |

pub mod acls;
pub mod change;
mod clock;
mod counters;
pub mod coverage;
mod difference;
pub mod direct;
mod earlier_formats;
mod events;
mod fence;
mod fingerprints;
mod handover;
mod http;
pub mod location;
pub mod map;
pub mod metrics;
pub mod mirror;
mod node;
pub mod nodes;
mod oldest;
mod options;
mod outage;
mod past_values;
mod path_map;
mod progress;
pub mod promote;
mod request;
mod session;
pub mod source;
pub mod status;
pub mod stream;
mod subtree_acls;
pub mod supervisor;
pub mod switchover;
pub mod trust;
pub mod verify;

pub use acls::AclPolicy;
pub use change::{Change, Kind, NodeLifetime};
pub use clock::now_ms;
pub use counters::SourceCounters;
pub use counters::{CounterGapError, CounterGapPolicy, LaggingSequenceCounter};
pub use events::Event;
pub use handover::CleanupReport;
pub use map::PathMap;
pub use mirror::{SupersededError, Target};
pub use nodes::SourceNodeClient;
pub use options::{ConflictPolicy, EphemeralPolicy, TargetOptions};
pub use progress::Progress;
pub use request::{get_json, get_json_from_others};
pub use session::{create_link_node, ensemble_id};
pub use source::{Source, SourceUpdate};
pub use stream::{SourceEndpoints, Stream, StreamEndReason, StreamOptions, StreamUpdate};
pub use subtree_acls::{RuleCopy, RuleWarning, SourceRules, check_rules};
pub use trust::TrustedIdentities;
pub use zooid_subtree::protection::{RuleInstaller, Rules};
