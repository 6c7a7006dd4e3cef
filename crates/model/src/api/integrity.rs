//! The state of the members' data, as `GET /v1/members` and `zooid status --json` report it.

use crate::id::HexId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Whether the members hold complete copies of one history.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Integrity {
    /// The members whose data state is known. Apache ZooKeeper reports none.
    pub members: Vec<MemberData>,
    /// The server IDs of the absent voters without which no leader is elected.
    pub waiting_for: Vec<i64>,
    /// In a split brain, the client addresses of each ensemble. Otherwise empty.
    pub groups: Vec<Vec<String>>,
}

impl Integrity {
    /// Returns a member's state if it is a fault.
    pub fn fault_of(&self, id: Option<i64>, address: Option<&str>) -> Option<MemberDataState> {
        let mut members = self.members.iter();
        let data = members.find(|data| data.id == id && data.address.as_deref() == address)?;
        data.state.is_fault().then_some(data.state)
    }
}

/// The data of one member. If only its peers report on it, just `id`, `address` and `state` are known.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct MemberData {
    /// The server ID; null for a standalone server.
    #[schema(required)]
    pub id: Option<i64>,
    /// The client address; null if it is unknown.
    #[schema(required)]
    pub address: Option<String>,
    /// The state of its data.
    pub state: MemberDataState,
    /// Why it is recovering: `empty`, `damaged`, `missing_log`, `outdated` or `diverged`.
    #[schema(required)]
    pub cause: Option<String>,
    /// The server IDs of the voters that it waits for.
    pub waiting_for: Vec<i64>,
    /// Acknowledged writes after this zxid may have been lost.
    #[schema(required)]
    pub lost_after: Option<HexId>,
    /// Recoveries completed since it started.
    pub repairs: u64,
    /// Times that it has rewritten missing or damaged files from memory since it started.
    pub scrub_repairs: u64,
    /// Whether it has found such files and not yet rewritten them.
    pub needs_scrub_repair: bool,
    /// The copies that it has kept of replaced data.
    pub preserved: Vec<PreservedData>,
}

/// The state of a member's data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum MemberDataState {
    /// No fault is known.
    Intact,
    /// It has no data, and knows no member that has.
    Founding,
    /// Its data is incomplete or wrong, and it must synchronise with a leader.
    Recovering,
    /// Its data belongs to another history.
    Foreign,
    /// Its digest differs from another member's, and no majority decides.
    Disputed,
    /// A state of a newer release.
    #[default]
    #[serde(other)]
    Unknown,
}

impl MemberDataState {
    /// The states that a server of this release reports.
    pub const ALL: &[MemberDataState] = &[
        Self::Intact,
        Self::Founding,
        Self::Recovering,
        Self::Foreign,
        Self::Disputed,
    ];

    /// Returns the name in JSON and in metric labels.
    pub fn name(self) -> &'static str {
        match self {
            Self::Intact => "intact",
            Self::Founding => "founding",
            Self::Recovering => "recovering",
            Self::Foreign => "foreign",
            Self::Disputed => "disputed",
            Self::Unknown => "unknown",
        }
    }

    /// Whether the ensemble cannot rely on the member's data.
    pub fn is_fault(self) -> bool {
        !matches!(self, Self::Intact | Self::Founding)
    }
}

/// A copy of data that a member has replaced or truncated.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct PreservedData {
    /// Its name in `dataDir` or `dataLogDir`.
    pub name: String,
    /// Why it was kept: `replaced`, `damaged`, or `uncommitted` after a routine truncation.
    pub reason: String,
    /// Its size.
    pub bytes: u64,
}
