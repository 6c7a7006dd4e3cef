//! Holds what an ensemble member publishes to the rest of the server.

use super::barrier::BarrierRequest;
use super::peer_auth::PeerHosts;
use crate::ensemble::leadership_request::LeadershipRequest;
use crate::state::MemberState;
use crate::tasks::inbox::DialError;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::mpsc::Sender;
use zooid_health::internal::Wait;
use zooid_proto::members::Membership;
use zooid_zab::{DataStatus, Port, Sid};

/// The status of a member. The engine updates `data` and `membership` no later than `state`, so a reader
/// that takes `state` first never pairs a role with older facts. That is also the lock order.
pub(crate) struct MemberStatus {
    /// Its role and its learners.
    pub state: Arc<Mutex<MemberState>>,
    /// The state of its data, once the engine has published it.
    pub data: Mutex<Option<DataStatus>>,
    pub membership: Mutex<MembershipHistory>,
    /// The last attempt to connect to each port of the other members.
    pub dials: Mutex<BTreeMap<(Sid, Port), DialResult>>,
    /// Why the member does not serve.
    pub wait: Mutex<Option<Wait>>,
    pub barriers: Sender<BarrierRequest>,
    /// The hosts of the other members, also of those that the membership lists with a wildcard.
    pub hosts: Arc<PeerHosts>,
    /// Passes an operator's request to the engine.
    pub leadership: Sender<LeadershipRequest>,
}

#[derive(Clone)]
pub(crate) struct DialResult {
    /// When the attempt ended, in Unix milliseconds.
    pub wall_ms: i64,
    pub error: Option<DialError>,
}

#[derive(Default)]
pub(crate) struct MembershipHistory {
    /// The committed membership, once the engine has published it.
    pub committed: Option<Membership>,
    /// The servers that have left the membership since startup.
    pub removed: BTreeSet<i64>,
    /// For each member that has been in contact: when that ended in Unix milliseconds, or `None` while it lasts.
    pub contacts: BTreeMap<i64, Option<i64>>,
}

impl MemberStatus {
    /// Waits until the tree has every transaction that was committed before this call. Returns `false` if the role
    /// changes first.
    pub(crate) async fn sync(&self) -> bool {
        let (request, completed) = tokio::sync::oneshot::channel();
        self.barriers.send(request).await.is_ok() && completed.await.is_ok()
    }

    /// Records the text of the committed membership.
    pub(crate) fn record_membership(&self, text: &str) {
        let new = Membership::parse(text, true).unwrap_or_default();
        let MembershipHistory {
            committed,
            removed,
            contacts,
        } = &mut *self.membership.lock();
        // A joining server starts with a provisional membership of version 0, which lists itself.
        let old = committed.iter().filter(|old| old.version > 0);
        removed.extend(old.flat_map(|old| old.members.keys()));
        removed.retain(|id| !new.members.contains_key(id));
        contacts.retain(|id, _| new.members.contains_key(id));
        *committed = Some(new);
    }

    pub(crate) fn record_dial(&self, sid: Sid, port: Port, error: Option<DialError>, wall_ms: i64) {
        self.dials
            .lock()
            .insert((sid, port), DialResult { wall_ms, error });
    }

    pub(crate) fn record_contacts(&self, wall_ms: i64, is_in_contact: impl Fn(i64) -> bool) {
        let history = &mut *self.membership.lock();
        for &id in history.committed.iter().flat_map(|it| it.members.keys()) {
            if is_in_contact(id) {
                history.contacts.insert(id, None);
            } else if let Some(end) = history.contacts.get_mut(&id) {
                end.get_or_insert(wall_ms);
            }
        }
    }
}
