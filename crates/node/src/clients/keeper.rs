//! Decides which of ClickHouse Keeper's extensions a server offers, and which a connection uses.
//!
//! Reads need only this server (`read/keeper`). A write extension is prepared by the leader
//! (`prep/keeper`), so it is offered only while every server on the way there understands it.

use crate::clients::handle::ConnHandle;
use crate::state::shared::ServerState;
use std::borrow::Cow;
use zooid_proto::keeper::{
    API_VERSION, AVAILABILITY_ZONE, CURRENT_API_VERSION, FEATURE_FLAGS, Feature, Features,
    MAX_REQUEST_SIZE,
};
use zooid_proto::paging;
use zooid_proto::reserved::ENFORCE_QUOTA;

/// Divides `waitingBytes.all` to give the request limit of a Keeper connection. The result is half
/// of the budget for requests, so one request never excludes all others.
const REQUEST_LIMIT_DIVISOR: u64 = 8;

/// The variant of the client protocol that a connection speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// No extensions.
    ZooKeeper,
    /// The session has sent nothing but authentication requests.
    Undecided,
    /// The client has read the feature flags, but not as its first request. It may use the
    /// extensions, and keeps ZooKeeper's form of multiRead.
    Extended,
    /// The client read the feature flags first, as ClickHouse does. It also gets Keeper's form of
    /// multiRead, whose request is indistinguishable from ZooKeeper's.
    Keeper,
}

/// Returns the features that the server offers in its current term.
pub fn features(shared: &ServerState) -> Features {
    let writes = shared.has_write_extensions();
    let is_offered = |feature: &Feature| match feature {
        Feature::FilteredList
        | Feature::MultiRead
        | Feature::MultiWatches
        | Feature::PersistentWatches
        | Feature::CreateWithStats
        | Feature::ListWithStatAndData
        | Feature::GetChildrenRecursive
        | Feature::CreateContainer
        | Feature::MaxRequestSize => true,
        Feature::CheckNotExists
        | Feature::CreateIfNotExists
        | Feature::RemoveRecursive
        | Feature::CheckStat
        | Feature::TryRemove => writes,
        Feature::CreateTtl => shared.settings().extended_types,
        _ => false,
    };
    Feature::ALL.iter().copied().filter(is_offered).collect()
}

/// Returns the size limit of a frame in [`Dialect::Keeper`]. ClickHouse's multiReads grow with its
/// data and never reach the log, so memory bounds them, and `jute.maxbuffer` only other requests.
pub(crate) fn max_request_bytes(max_frame_bytes: i32, handle: &ConnHandle) -> i32 {
    let bytes = handle.account().limits().all_bytes.get() / REQUEST_LIMIT_DIVISOR;
    (i32::try_from(bytes).unwrap_or(i32::MAX)).max(max_frame_bytes)
}

/// Whether reading `path` enables the extensions for a connection.
pub(crate) fn is_discovery(path: &str) -> bool {
    matches!(path, FEATURE_FLAGS | API_VERSION)
}

/// Returns the data of a virtual node. These nodes are not in the tree, because Java members would
/// serve stored ones too, without implementing what they announce.
pub(crate) fn virtual_node<'s>(
    shared: &'s ServerState,
    max_frame_bytes: i32,
    path: &str,
) -> Option<Cow<'s, [u8]>> {
    let decimal = |number: i32| number.to_string().into_bytes().into();
    match path {
        FEATURE_FLAGS => Some(features(shared).to_bytes().to_vec().into()),
        paging::FEATURES => {
            let lines = [
                paging::LIST_PAGE_FEATURE,
                zooid_proto::node_type::NODE_TYPE_FEATURE,
                zooid_proto::node_batch::READ_NODES_FEATURE,
            ];
            Some(lines.join("\n").into_bytes().into())
        }
        API_VERSION => Some(decimal(CURRENT_API_VERSION)),
        MAX_REQUEST_SIZE => Some(decimal(max_frame_bytes)),
        ENFORCE_QUOTA => {
            let is_enforced = shared.settings().enforce_quota || shared.limits.has_quota_rule();
            Some(is_enforced.to_string().into_bytes().into())
        }
        AVAILABILITY_ZONE => Some(shared.availability_zone.get()?.as_bytes().into()),
        _ => None,
    }
}
