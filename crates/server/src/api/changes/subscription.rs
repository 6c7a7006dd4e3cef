//! Filters the changes of a page by a reader's prefixes and permissions.

use super::acl_index::{AclIndex, Change, parent, path_hashes};
use super::cursor::{Cursor, StampedCursor};
use super::page::{ChangePage, ChangeVisibility, DataMode};
use super::restrictions::{ReadRestrictions, may_read};
use crate::api::visibility::ReadPermissions;
use bytes::Bytes;
use parking_lot::RwLock;
use zooid_model::api::changes::ChangeKind;
use zooid_proto::records::Id;
use zooid_tree::visit::is_below;

/// A reader's request and identities.
#[derive(Clone)]
pub(super) struct Subscription {
    /// The roots of the requested subtrees, which do not overlap.
    pub(super) prefixes: Vec<String>,
    pub(super) data: DataMode,
    pub(super) ids: Vec<Id<'static>>,
    /// Whether the reader is exempt from the ACLs of nodes.
    pub(super) bypasses_acls: bool,
    /// Whether its cursors have the time of their transaction.
    pub(super) has_stamps: bool,
}

impl Subscription {
    /// The prefix that a path is at or below.
    pub(super) fn prefix_of(&self, path: &str) -> Option<&str> {
        let mut prefixes = self.prefixes.iter().map(String::as_str);
        prefixes.find(|prefix| is_below(path, prefix))
    }

    /// A reader sees what it could read at the time of the change, unless a later ACL restricts it. Whenever
    /// it loses access to a node, it receives that node's name, so that it never mistakes silence for an unchanged node.
    fn disclosure(
        visibility: &ReadPermissions<'_>,
        prefix: &str,
        change: &Change,
        now: &AclIndex,
        ahead: Option<&ReadRestrictions>,
    ) -> Option<ChangeVisibility> {
        let (path, zxid) = (&*change.path, change.cursor.zxid);
        // The reader knows the name of its prefix, so it needs no permission further up.
        let first = prefix.len().min(parent(path).len());
        let was_readable = may_read(visibility, &change.previous_acl);
        // No event reports the ACL of the prefix's parent, so the changes that it hides are named instead. The client
        // port shows them to this reader too.
        let below_unlisted = (path == prefix && was_readable).then_some(ChangeVisibility::Name);
        let mut above = change
            .ancestors
            .iter()
            .filter(|(length, _)| *length >= first);
        if !above.all(|(_, acl)| may_read(visibility, acl)) {
            return below_unlisted;
        }
        let is_denied = |&(length, hash): &(usize, u64)| {
            let allows = || {
                now.still_allows(hash, zxid, visibility)
                    && ahead.is_none_or(|ahead| ahead.allow(hash, zxid, visibility))
            };
            length >= first && !allows()
        };
        let denied = path_hashes(path).find(is_denied);
        if denied.is_some_and(|(length, _)| length < path.len()) {
            return below_unlisted;
        }
        let is_readable = may_read(visibility, &change.node);
        match denied.is_none() && is_readable {
            true => Some(ChangeVisibility::Node),
            false if was_readable && !is_readable => Some(ChangeVisibility::Name),
            // Listing the parent reveals creations and deletions, and nothing else.
            false => matches!(change.kind, ChangeKind::Create | ChangeKind::Delete)
                .then_some(ChangeVisibility::Name),
        }
    }

    /// The events of a page after a cursor. `head` is this member's last transaction. `ahead` has the restrictions that
    /// came after an old page and that `now` no longer remembers.
    pub(super) fn show(
        &self,
        visibility: &ReadPermissions<'_>,
        page: &ChangePage,
        cursor: Cursor,
        now: &RwLock<AclIndex>,
        ahead: Option<&ReadRestrictions>,
        head: i64,
    ) -> Bytes {
        let now = now.read();
        let seen = page
            .changes
            .partition_point(|change| change.cursor <= cursor);
        let disclosure = match self.bypasses_acls {
            true => Some(ChangeVisibility::All),
            false => {
                (page.is_open && now.is_open() && ahead.is_none_or(ReadRestrictions::is_empty))
                    .then_some(ChangeVisibility::Node)
            }
        };
        if let Some(disclosure) = disclosure
            && seen == 0
            && !visibility.has_subtree_acls()
            && self.prefixes == ["/"]
        {
            return page
                .text(self.data, disclosure, self.has_stamps)
                .bytes
                .clone();
        }
        let mut events = Vec::new();
        // A heartbeat completes a transaction whose last changes are filtered out.
        let is_open = |cursor: &Cursor| !cursor.is_end();
        let mut open = Some(cursor).filter(is_open);
        let end = |events: &mut Vec<u8>, open: Cursor| {
            let cursor = StampedCursor(
                Cursor::end_of(open.zxid),
                page.time_of(open.zxid).filter(|_| self.has_stamps),
            );
            events.extend_from_slice(heartbeat(cursor, head).as_bytes());
        };
        for (index, change) in page.changes.iter().enumerate().skip(seen) {
            if let Some(prefix) = self.prefix_of(&change.path)
                && let Some(disclosure) = disclosure
                    .or_else(|| Subscription::disclosure(visibility, prefix, change, &now, ahead))
                && let Some(disclosure) = under_subtree_acls(visibility, prefix, change, disclosure)
            {
                if let Some(open) = open.filter(|open| open.zxid != change.cursor.zxid) {
                    end(&mut events, open);
                }
                events.extend_from_slice(
                    page.text(self.data, disclosure, self.has_stamps)
                        .event(index),
                );
                open = Some(change.cursor).filter(is_open);
            }
        }
        if let Some(open) = open {
            end(&mut events, open);
        }
        events.into()
    }
}

/// Reduces a disclosure to what the current subtree ACLs permit.
fn under_subtree_acls(
    visibility: &ReadPermissions<'_>,
    prefix: &str,
    change: &Change,
    disclosure: ChangeVisibility,
) -> Option<ChangeVisibility> {
    if visibility.may_reach(prefix, &change.path) {
        return Some(disclosure);
    }
    // Listing the parent reveals creations and deletions, and nothing else.
    let is_listed = matches!(change.kind, ChangeKind::Create | ChangeKind::Delete)
        && visibility.may_reach(prefix, parent(&change.path));
    is_listed.then_some(ChangeVisibility::Name)
}

/// Encodes a heartbeat: the reader's cursor and the member's last transaction.
pub(super) fn heartbeat(cursor: StampedCursor, head: i64) -> String {
    format!("event: heartbeat\nid: {cursor}\ndata: {{\"zxid\":\"0x{head:x}\"}}\n\n")
}
