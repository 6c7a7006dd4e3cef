//! Inherits the [session deadlines](crate::core::deadlines) during discovery, and replicates their changes.

use zooid_proto::quorum::Touch;

use super::Leader;
use crate::core::PeerContext;
use crate::core::deadlines::encode_copy;
use crate::io::ConnId;

impl Leader {
    /// Adopts the newest table of a quorum. If too few voters have one, it might lack a lease, so the
    /// epoch starts with an empty table.
    pub(super) fn inherit_deadlines(&mut self, core: &mut PeerContext) {
        let mut known = core.tracker();
        let own = (core.params.sid, core.deadlines.take());
        let others = self.handlers.iter_mut();
        let others = others.map(|(_, it)| (it.sid, it.deadlines.take()));
        let newest = (others.chain([own]))
            .filter_map(|(sid, table)| table.inspect(|_| _ = known.add(sid)))
            .reduce(|a, b| if b.is_newer_than(&a) { b } else { a });
        let mut table = newest
            .filter(|_| known.is_decided(None))
            .unwrap_or_default();
        table.begin_epoch(self.epoch());
        core.deadlines = core.fast_failover.then_some(table);
    }

    /// Sends the table to a follower that is about to be synchronised, if it keeps one.
    pub(super) fn send_deadlines(&mut self, conn: ConnId, core: &mut PeerContext) {
        let handler = self.handlers.handler_mut(conn);
        handler.deadlines = None;
        if handler.deadline_receiver.is_some() {
            core.out.send(conn, encode_copy(core.deadlines.as_ref()));
        }
    }

    /// Applies changes to the table and sends them to the followers.
    pub(crate) fn change_deadlines(&self, changes: Vec<Touch>, core: &mut PeerContext) {
        let Some(table) = &mut core.deadlines else {
            return;
        };
        if !self.is_established() || changes.is_empty() && table.is_empty() {
            return;
        }
        let bytes = table.change(changes, core.now);
        for (conn, handler) in self.handlers.iter() {
            if handler.is_forwarding() && handler.deadline_receiver.is_some() {
                core.out.send_coalesced(conn, bytes.as_slice().into());
            }
        }
    }
}
