//! Holds what an ensemble member publishes to the rest of the server.

use super::barrier::BarrierRequest;
use super::peer_auth::PeerHosts;
use crate::ensemble::leadership_request::LeadershipRequest;
use crate::ensemble::roles::RoleHistory;
use crate::tasks::inbox::DialError;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::mpsc::Sender;
use zooid_health::Wait;
use zooid_proto::members::Membership;
use zooid_zab::ConnId;
use zooid_zab::{DataStatus, Port, QuorumView, Sid};

/// The status of a member. The engine updates `data`, `membership` and `view` no later than `state`, so a reader
/// that takes `state` first never pairs a role with older facts. That is also the lock order.
pub(crate) struct MemberStatus {
    /// Its role and its learners.
    pub state: Arc<Mutex<MemberState>>,
    /// The state of its data, once the engine has published it.
    pub data: Mutex<Option<DataStatus>>,
    pub membership: Mutex<MembershipHistory>,
    /// What it has observed of the other members.
    pub view: Mutex<Arc<QuorumView>>,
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

    /// Publishes the view of member `own`, and logs the voters that have stalled or recovered.
    pub(crate) fn record_view(&self, own: Sid, view: QuorumView, wall_ms: i64) {
        {
            let contacts = &mut self.membership.lock().contacts;
            for (id, end) in contacts.iter_mut() {
                if !view.contacts.contains(id) {
                    end.get_or_insert(wall_ms);
                }
            }
            contacts.extend(view.contacts.iter().map(|id| (*id, None)));
        }
        let view = Arc::new(view);
        let old = std::mem::replace(&mut *self.view.lock(), view.clone());
        let Some((old, new)) = old.members.get(&own).zip(view.members.get(&own)) else {
            return;
        };
        for voter in new.stalled.difference(&old.stalled) {
            tracing::warn!(
                voter,
                "a voter has left a proposal unacknowledged for syncLimit: check its disk"
            );
        }
        let recovered = old.stalled.difference(&new.stalled);
        for voter in recovered.filter(|id| new.following.contains(id)) {
            tracing::info!(voter, "a stalled voter acknowledges proposals again");
        }
    }
}

/// A member of an ensemble, as operators see it.
#[derive(Debug, Clone)]
pub struct MemberState {
    /// The consensus status.
    pub status: zooid_zab::Status,
    /// When this member began serving as leader, in monotonic milliseconds.
    pub leading_since_ms: Option<i64>,
    /// The number of elections that it has entered.
    pub elections: u64,
    /// Its role history.
    pub roles: RoleHistory,
    /// Connections to its observers.
    pub observers: Vec<ObserverConnection>,
    /// The observers' counters at the last reset.
    pub counted_before: BTreeMap<ConnId, PacketCounts>,
}

/// The connection to an observer.
#[derive(Debug, Clone, Copy)]
pub struct ObserverConnection {
    /// The connection.
    pub conn: ConnId,
    /// The observer's server ID.
    pub sid: i64,
    /// Whether it is up to date.
    pub synced: bool,
    /// Its address.
    pub peer: Option<SocketAddr>,
    /// When it connected, in Unix milliseconds.
    pub since_ms: i64,
    /// Proposals that it has not acknowledged.
    pub lag: u64,
    /// Bytes queued for it.
    pub queued_bytes: usize,
    /// The last zxid sent to it.
    pub last_zxid: i64,
    /// Packets.
    pub counts: PacketCounts,
}

/// Packets from and to a member.
#[derive(Debug, Clone, Copy, Default)]
pub struct PacketCounts {
    /// Packets received.
    pub received: u64,
    /// Packets sent.
    pub sent: u64,
    /// Client requests among the packets received.
    pub requests: u64,
}

impl ObserverConnection {
    /// Returns the counters relative to `before`, their values at the last reset.
    pub fn since(mut self, before: PacketCounts) -> ObserverConnection {
        let counts = &mut self.counts;
        counts.received = counts.received.saturating_sub(before.received);
        counts.sent = counts.sent.saturating_sub(before.sent);
        counts.requests = counts.requests.saturating_sub(before.requests);
        if counts.sent == 0 {
            self.last_zxid = -1;
        }
        self
    }
}
