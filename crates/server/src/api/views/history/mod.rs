//! `GET /v1/history/a/b`: the changes of a node, the newest first, from the log of this server and from the backup.
//!
//! A caller who may read the node sees the changes of its current life. A caller who may list the parent, under an ACL that
//! has never changed, also sees earlier nodes of that name, as does a super user if the node is missing.
//! Data follow the rule for past values in
//! [`visibility`](crate::api::visibility).
//!
//! [`replay`] serves the history commands, which need whole nodes and subtrees; [`past_access`] applies the same rule there.

mod acl_history;
mod changes;
pub(super) mod clients;
mod past_access;
pub(super) mod replay;

use crate::api::problem::Problem;
use crate::api::visibility::ReadPermissions;
use acl_history::{AclHistoryEvent, NodeIncarnation};
use changes::{Change, Changes, MAX_DATA_BYTES, Operation};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};
use zooid_history::{NodeTracker, ReadError, Segment, Storage};
use zooid_http::axum::http::StatusCode;
use zooid_model::api::changes::ChangeKind;
use zooid_model::api::history::History;
use zooid_model::api::history::HistoryChange;
use zooid_model::api::{AclEntry, Encoding};
use zooid_model::id::HexId;
use zooid_node::auth::{SUPER, user_of};
use zooid_node::feed;
use zooid_proto::ErrorCode;
use zooid_proto::records::Acl;
use zooid_runtime::Server;

/// The maximum number of changes in a page.
pub(super) const MAX_CHANGES: usize = 200;

/// No further segment is started after this time.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Searches whose position is remembered.
const MAX_CHECKPOINTS: usize = 1_000;

/// Where searches stopped, so that the next page need not read the newer transactions again.
#[derive(Default)]
pub(super) struct SearchCheckpoints {
    hasher: RandomState,
    /// By the hash of path, identities and [`VisibleRange`].
    saved: Mutex<HashMap<u64, Checkpoint>>,
}

#[derive(Clone, Copy)]
struct Checkpoint {
    /// Everything after this transaction has been read.
    position: i64,
    incarnation: NodeIncarnation,
}

impl SearchCheckpoints {
    fn key(&self, path: &str, visibility: &ReadPermissions<'_>, scope: &VisibleRange) -> u64 {
        let ids = visibility.ids().iter().map(|id| (id.scheme(), id.name()));
        let ids: Vec<_> = ids.collect();
        (self.hasher).hash_one((path, ids, scope.generation, scope.now))
    }

    fn save(&self, key: u64, checkpoint: Checkpoint) {
        let mut saved = self.saved.lock();
        if saved.len() >= MAX_CHECKPOINTS {
            saved.clear();
        }
        saved.insert(key, checkpoint);
    }
}

/// The range of changes that a caller may see.
struct VisibleRange {
    /// The `czxid` and `aversion` of the node, if it exists.
    now: Option<(i64, i32)>,
    /// The parent's `czxid`, if its ACL has never changed and lets the caller list it. It is 0 if a super user
    /// asks for a missing node.
    parent: Option<i64>,
    /// Whether neither the node nor its parent gives access, so that only a super user sees anything.
    is_orphan: bool,
    /// The last transaction and the generation of the tree that these were read from.
    zxid: i64,
    generation: u64,
}

impl VisibleRange {
    fn of(
        server: &Server,
        visibility: &ReadPermissions<'_>,
        path: &str,
    ) -> Result<VisibleRange, Problem> {
        server.count_denied_read("history", path, visibility.ids());
        if !visibility.may_reach(path, path) {
            return Err(ErrorCode::NoAuth.into());
        }
        let tree = server.shared.tree.read();
        let above = path.rsplit_once('/').map_or("", |(above, _)| above);
        let parent = tree
            .get(above)
            .filter(|node| path != "/" && visibility.may_read(&tree, *node));
        let parent = parent.map(|node| node.stat());
        let parent = parent
            .filter(|stat| stat.aversion == 0)
            .map(|stat| stat.czxid);
        let now = match tree.get(path) {
            Some(node) if visibility.may_read(&tree, node) => {
                let stat = node.stat();
                Some((stat.czxid, stat.aversion))
            }
            Some(_) => return Err(ErrorCode::NoAuth.into()),
            None => None,
        };
        let is_orphan = now.is_none() && parent.is_none();
        // The live tree cannot show the past ACLs of a deleted parent, but a super user needs none.
        let is_super = visibility.ids().iter().any(|id| id.scheme() == SUPER);
        let parent = (is_super && now.is_none()).then_some(0).or(parent);
        if now.is_none() && parent.is_none() {
            return Err(ErrorCode::NoNode.into());
        }
        Ok(VisibleRange {
            now,
            parent,
            is_orphan,
            zxid: tree.last_processed_zxid(),
            generation: server.shared.generation(),
        })
    }

    /// The earliest position, not before `upto`, at which the tree alone tells the state of the node's ACL.
    fn start(&self, upto: i64) -> Checkpoint {
        let (position, incarnation) = match self.now {
            Some((czxid, _)) if upto < czxid => (czxid - 1, NodeIncarnation::JUST_ENDED),
            Some((_, 0)) => (upto, NodeIncarnation::PRESENT),
            Some(_) => (self.zxid, NodeIncarnation::PRESENT),
            None => (self.zxid, NodeIncarnation::JUST_ENDED),
        };
        Checkpoint {
            position,
            incarnation,
        }
    }

    fn has(&self, found: &SearchMatch) -> bool {
        // Listing the parent reveals creations and deletions, and nothing between them.
        let is_name = matches!(
            found.change.operation,
            Operation::Create(_) | Operation::Delete
        );
        let was_listed = self.parent.is_some_and(|since| found.change.zxid > since);
        found.incarnation.is_current() || was_listed && (is_name || found.is_readable())
    }

    /// Whether visible changes can precede a transaction.
    fn extends_before(&self, zxid: i64) -> bool {
        let begins = [self.now.map(|(czxid, _)| czxid), self.parent];
        begins.into_iter().flatten().any(|begin| begin < zxid)
    }
}

/// A change, and what is known of the node's later ACLs.
struct SearchMatch {
    change: Change,
    incarnation: NodeIncarnation,
}

impl SearchMatch {
    fn is_readable(&self) -> bool {
        self.change.may_read == Some(true) && self.incarnation.last_acl_allows()
    }
}

/// The changes of a node before a transaction, or up to now.
pub(super) fn page(
    server: &Server,
    visibility: &ReadPermissions<'_>,
    checkpoints: &SearchCheckpoints,
    path: &str,
    before: Option<i64>,
    limit: usize,
) -> Result<History, Problem> {
    let scope = VisibleRange::of(server, visibility, path)?;
    let committed = feed::committed(&server.shared).unwrap_or(0).min(scope.zxid);
    let upto = before.map_or(committed, |before| committed.min(before.saturating_sub(1)));
    let (key, start) = (checkpoints.key(path, visibility, &scope), scope.start(upto));
    let saved = checkpoints.saved.lock().get(&key).copied();
    let saved = saved.filter(|saved| (upto..start.position).contains(&saved.position));
    let storage = Storage::of_server(&server.dirs, server.config().backup.as_ref());
    let mut search = Search {
        storage: &storage,
        path,
        visibility,
        scope,
        limit,
        upto,
        started: Instant::now(),
        found: Vec::new(),
        unresolved: Vec::new(),
        cursor: saved.unwrap_or(start),
        next_page: None,
        missing: None,
    };
    search
        .read_all(storage.local_segments())
        .map_err(unreadable)?;
    let backup_error = match search.is_unfinished() {
        true => search.read_all(storage.backup_segments()).err(),
        false => None,
    };
    let gap = search.missing.map(|(last, next)| {
        format!(
            "the log has a gap between {last:#x} and {next:#x}: changes may be missing, and values whose ACL is \
             unknown are hidden"
        )
    });
    if let Some(cut) = search.next_page {
        checkpoints.save(key, cut);
    }
    let known_from = search.next_page.unwrap_or(search.cursor).position.min(upto) + 1;
    let has_next = search.next_page.is_some() && search.scope.extends_before(known_from);
    let visible = search.found.iter().filter(|found| search.scope.has(found));
    let changes = Vec::from_iter(visible.map(|found| show(server, found)));
    if search.scope.is_orphan && changes.is_empty() && !has_next && before.is_none() {
        return Err(ErrorCode::NoNode.into());
    }
    Ok(History {
        path: path.to_owned(),
        changes,
        next: has_next.then_some(HexId(known_from)),
        known_from: HexId(known_from),
        trouble: backup_error.map(|error| error.to_string()).or(gap),
    })
}

/// A search backwards through the log segments.
struct Search<'a> {
    storage: &'a Storage,
    path: &'a str,
    visibility: &'a ReadPermissions<'a>,
    scope: VisibleRange,
    limit: usize,
    /// The last transaction that is wanted. The cursor may start later, to find the node's later ACLs.
    upto: i64,
    started: Instant,
    /// The newest change first.
    found: Vec<SearchMatch>,
    /// The indexes in `found` of the changes whose ACL was set in an older segment.
    unresolved: Vec<usize>,
    cursor: Checkpoint,
    /// Where the next page starts, once this one is full. Older segments are then read only to resolve ACLs.
    next_page: Option<Checkpoint>,
    /// The newest gap that was passed.
    missing: Option<(i64, i64)>,
}

impl Search<'_> {
    fn is_unfinished(&self) -> bool {
        match self.next_page {
            None => (self.scope).extends_before(self.cursor.position.min(self.upto) + 1),
            Some(_) => !self.unresolved.is_empty(),
        }
    }

    fn read_all(&mut self, newest_first: Result<Vec<Segment>, ReadError>) -> Result<(), ReadError> {
        newest_first?
            .iter()
            .try_for_each(|segment| self.read(segment))
    }

    /// Searches a segment, unless it is not needed or the time is up.
    fn read(&mut self, segment: &Segment) -> Result<(), ReadError> {
        let after = segment.after();
        if after >= self.cursor.position || !self.is_unfinished() {
            return Ok(());
        }
        let is_late = self.started.elapsed() > SEARCH_TIMEOUT;
        let bytes: usize = self.found.iter().map(|found| found.change.bytes()).sum();
        if is_late || self.found.len() >= self.limit || bytes >= MAX_DATA_BYTES {
            self.next_page.get_or_insert(self.cursor);
        }
        if is_late {
            self.unresolved.clear();
        }
        if !self.is_unfinished() {
            return Ok(());
        }
        let limit = self.limit.saturating_sub(self.found.len());
        let tracker = NodeTracker::new(
            self.storage,
            self.path,
            self.scope.now.map(|(czxid, _)| czxid),
        );
        let mut changes = Changes::new(tracker, self.visibility, (after, self.upto), limit);
        segment.read(self.cursor.position, &mut |item| changes.take(item))?;
        if changes.may_read.is_some() || changes.gaps > 0 {
            for index in self.unresolved.drain(..) {
                self.found[index].change.may_read = changes.may_read;
            }
        }
        if self.next_page.is_none() {
            self.collect(changes);
        }
        self.cursor.position = after;
        Ok(())
    }

    /// Walks backwards through the changes of a segment.
    fn collect(&mut self, changes: Changes<'_>) {
        // The log of a follower can end shortly before its tree does.
        let is_inside = |&(_, next): &(i64, i64)| next <= self.scope.zxid;
        self.missing = self.missing.or(changes.missing.filter(is_inside));
        changes.later().for_each(|event| self.pass(event));
        let mut gaps = changes.gaps;
        for mut change in changes.found.into_iter().rev() {
            if std::mem::replace(&mut gaps, change.gaps) != change.gaps {
                self.pass(AclHistoryEvent::Gap);
            }
            // The creation of the current node was in a gap.
            let is_older = self.scope.now.is_some_and(|(czxid, _)| change.zxid < czxid);
            if is_older && self.cursor.incarnation.is_current() {
                self.cursor.incarnation = NodeIncarnation::UNKNOWN;
            }
            let incarnation = match change.operation {
                Operation::Delete => NodeIncarnation::JUST_ENDED,
                _ => self.cursor.incarnation,
            };
            self.cursor.incarnation = incarnation;
            match change.operation {
                Operation::Create(_) => self.pass(AclHistoryEvent::Boundary),
                Operation::Acl(..) => {
                    self.pass(AclHistoryEvent::Acl(change.may_read == Some(true)))
                }
                Operation::Set(..) | Operation::Delete => {}
            }
            if incarnation == NodeIncarnation::PRESENT {
                change.may_read.get_or_insert(true);
            }
            if change.may_read.is_none() && change.gaps == 0 && incarnation.last_acl_allows() {
                self.unresolved.push(self.found.len());
            }
            self.cursor.position = change.zxid - 1;
            self.found.push(SearchMatch {
                change,
                incarnation,
            });
        }
        if changes.is_truncated {
            self.next_page = Some(self.cursor);
        } else if gaps > 0 {
            self.pass(AclHistoryEvent::Gap);
        }
    }

    fn pass(&mut self, event: AclHistoryEvent) {
        let was_acl_set = self.scope.now.is_some_and(|(_, aversion)| aversion != 0);
        self.cursor.incarnation = self.cursor.incarnation.before(event, was_acl_set);
    }
}

fn unreadable(error: ReadError) -> Problem {
    tracing::warn!(%error, "cannot read the history of a node");
    let why = "cannot read this server's transaction log: its log output has the cause";
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, why)
}

fn show(server: &Server, found: &SearchMatch) -> HistoryChange {
    let (change, is_readable) = (&found.change, found.is_readable());
    // The author of a change is as confidential as its data.
    let session = if is_readable { change.session } else { 0 };
    let link = (server.shared.sessions.get(session)).and_then(|one| one.handle());
    let (kind, value, acl) = match &change.operation {
        Operation::Create(data) => (ChangeKind::Create, Some((data, 0)), None),
        Operation::Set(data, version) => (ChangeKind::Set, Some((data, *version)), None),
        Operation::Acl(acl, version) => (ChangeKind::Acl, None, Some((acl, *version))),
        Operation::Delete => (ChangeKind::Delete, None, None),
    };
    let readable = value
        .filter(|_| is_readable)
        .map(|(data, _)| data.as_deref());
    let (data, encoding) = readable.flatten().map(Encoding::encode).unzip();
    let data = data.map(String::from);
    let without_hash = |entry: &Acl<'_>| AclEntry {
        id: user_of(&entry.id).to_owned(),
        ..entry.into()
    };
    HistoryChange {
        session_ended: change.session_ended && found.is_readable(),
        session_client: None,
        zxid: HexId(change.zxid),
        time_ms: change.time_ms,
        session: HexId(session),
        client: link.map(|link| link.peer.to_string()),
        kind,
        version: value.map(|(_, version)| version),
        data,
        encoding,
        data_length: readable.map(|data| data.map_or(0, <[u8]>::len)),
        hidden: value.is_some() && !is_readable,
        acl: acl
            .filter(|_| is_readable)
            .map(|(acl, _)| acl.iter().map(without_hash).collect()),
        acl_version: acl.map(|(_, version)| version),
    }
}
