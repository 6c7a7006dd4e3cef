//! Presents each observer behind an observer master to the state machine as a learner of its own.
//!
//! Such an observer owns its sessions, so a write that a client left at another server of the same
//! master is rejected. Only its latest route delivers writes, so it can keep its clients when it
//! reconnects, as a follower does.

use std::collections::BTreeMap;

use crate::core::PeerContext;
use crate::io::Effect;
use crate::io::{ConnId, Sid};
use crate::packets::relay::{self, OBSERVER_REVOKED};

#[derive(Debug, Default)]
pub(super) struct ObserverRoutes {
    routes: BTreeMap<Sid, Route>,
    /// The masters, each with the observer whose requests it is forwarding, or `None` for its own.
    origins: BTreeMap<ConnId, Option<Sid>>,
}

#[derive(Debug)]
struct Route {
    /// Identifies the observer in a [`ConnId`].
    number: usize,
    master: Option<ConnId>,
}

impl ObserverRoutes {
    /// Makes `master` the only route of an observer.
    ///
    /// The master lets the observer serve only after this has happened. A delayed packet of an earlier
    /// master can therefore cost a reconnection, but no write follows it.
    pub(super) fn join(&mut self, master: ConnId, sid: Sid, core: &mut PeerContext) {
        self.origins.entry(master).or_default();
        let number = self.routes.len() + 1;
        if number >= ConnId::MAX_RELAYED && !self.routes.contains_key(&sid) {
            return revoke(master, sid, core);
        }
        let route = self.routes.entry(sid).or_insert(Route {
            number,
            master: None,
        });
        if let Some(previous) = route.master.replace(master).filter(|it| *it != master) {
            revoke(previous, sid, core);
        }
        let conn = master.relayed(route.number);
        core.out.push(Effect::LearnerJoined { conn, sid });
    }

    /// Records the observer, if any, from which the next requests on `master` come.
    pub(super) fn set_origin(&mut self, master: ConnId, observer: Option<Sid>) {
        self.origins.insert(master, observer);
    }

    /// The learner from which a request on `conn` comes, or `None` if its route is revoked.
    pub(super) fn origin(&self, conn: ConnId) -> Option<ConnId> {
        self.resolve(conn, self.origins.get(&conn).copied().flatten())
    }

    /// Like [`ObserverRoutes::origin`], for a packet that names its origin. Only a master that has
    /// registered an observer is known to do so.
    pub(super) fn resolve(&self, conn: ConnId, observer: Option<Sid>) -> Option<ConnId> {
        let Some(sid) = observer.filter(|_| self.origins.contains_key(&conn)) else {
            return Some(conn);
        };
        let route = self.routes.get(&sid)?;
        (route.master == Some(conn)).then(|| conn.relayed(route.number))
    }

    /// Stands for the revoked routes through `master`. No write has this origin.
    pub(super) fn revoked(master: ConnId) -> ConnId {
        master.relayed(ConnId::MAX_RELAYED)
    }

    /// Removes a connection that has closed.
    pub(super) fn forget(&mut self, conn: ConnId) {
        self.origins.remove(&conn);
        for route in self.routes.values_mut() {
            route.master.take_if(|master| *master == conn);
        }
    }
}

/// The packet precedes the answers to all later requests on that route, so none reaches the observer.
fn revoke(master: ConnId, sid: Sid, core: &mut PeerContext) {
    let bytes = relay::encode(OBSERVER_REVOKED, sid);
    core.out.send_coalesced(master, bytes.into());
}
