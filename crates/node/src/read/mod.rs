//! Answers reads and watch requests from the local state. Everything here runs under the tree's
//! read lock, so reading a value and setting a watch on it are atomic.

mod batch;
mod keeper;
mod page;
mod reply_memory;

pub(crate) use reply_memory::ReplyMemory;

use crate::Settings;
use crate::access::subtree_acls::{CachedSubtreeAcls, RequestDenials, SubtreeCheck};
use crate::access::{acl, auth};
use crate::clients::account::ExceededLimit;
use crate::clients::handle::ConnHandle;
use crate::metrics::cost::Cost;
use crate::protocol::{multi, reply};
use parking_lot::Mutex;
use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use zooid_proto::client::{
    AddWatchRequest, CheckWatchesRequest, ClientInfo, ErrorResponse, ExistsRequest, GetAclRequest,
    GetAclResponse, GetAllChildrenNumberRequest, GetChildren2Request, GetChildrenRequest,
    GetDataRequest, GetEphemeralsRequest, MultiHeader, MultiOp, RemoveWatchesRequest, SetWatches,
    SetWatches2, SyncRequest, SyncResponse, WhoAmIResponse, create_mode, event,
};
use zooid_proto::jute::{List, Str};
use zooid_proto::records::{Acl, Id, perms};
use zooid_proto::{ErrorCode, Jute, OpCode, Reader, Writer};
use zooid_tree::{EphemeralType, Mode, NodeRef, Tree, WatchType, Watches};

/// The context of a read request.
pub(crate) struct ReadContext<'r> {
    pub settings: &'r Settings,
    pub tree: &'r Tree,
    pub watches: &'r Mutex<Watches>,
    pub handle: &'r ConnHandle,
    pub ids: &'r [Id<'static>],
    pub subtree_acls: &'r CachedSubtreeAcls,
    pub denials: RequestDenials,
    pub session: i64,
    /// Set to the exceeded limit when a watch is rejected.
    pub exceeded_limit: Cell<Option<ExceededLimit>>,
    /// The work that the sizes of the request and the reply do not show.
    pub extra_cost: Cell<Cost>,
    /// Set if the reply may be discarded.
    pub added_watches: Option<&'r AddedWatches>,
    pub memory: ReplyMemory,
}

/// The watches that one read has added to its connection.
#[derive(Default)]
pub(crate) struct AddedWatches(RefCell<Vec<(Box<str>, WatchType)>>);

impl AddedWatches {
    #[cold]
    fn record_if_new(&self, watches: &Watches, handle: &ConnHandle, path: &str, mode: Mode) {
        let kind = match mode {
            Mode::StdData => WatchType::Data,
            Mode::StdChild => WatchType::Children,
            Mode::Persistent => WatchType::Persistent,
            Mode::Recursive => WatchType::PersistentRecursive,
        };
        if !watches.contains(handle.id, path, kind) {
            self.0.borrow_mut().push((path.into(), kind));
        }
    }

    /// Removes the watches. The caller still holds the tree's lock, so none has fired.
    pub(crate) fn revert(&self, watches: &mut Watches, handle: &ConnHandle) {
        for (path, kind) in self.0.take() {
            watches.remove(handle.id, &path, kind);
        }
    }
}

/// The key for a watch on a null path. It is not a valid path, so no node matches it.
const NULL_PATH: &str = "\0no path\u{1}";

/// The data size, in bytes, above which the reply buffer usually has to grow.
const LARGE_DATA_BYTES: usize = 4096;

/// The encoded size of a `Stat` plus the length prefix of the data.
const STAT_AND_LENGTH: usize = 68 + 4;

/// Bytes of the header of one result in the reply to a multi.
const MULTI_HEADER_BYTES: usize = 9;

/// Bytes of the length that precedes a string on the wire.
const LENGTH_BYTES: usize = 4;

impl ReadContext<'_> {
    /// Answers a request. The events that setWatches catches up on precede its reply.
    pub(crate) fn answer(&self, op: OpCode, xid: i32, body: &[u8], out: &mut Vec<u8>) -> ErrorCode {
        let zxid = self.tree.last_processed_zxid();
        if op == OpCode::MultiRead {
            return self.multi_read(body, xid, zxid, out);
        }
        // Each operation decodes its own request type, to avoid copying the large `Request` enum.
        let from = &mut Reader::of_request(body);
        match op {
            OpCode::SetWatches => match SetWatches::read(from) {
                Ok(r) => {
                    let all = SetWatches2 {
                        relative_zxid: r.relative_zxid,
                        data: r.data,
                        exist: r.exist,
                        child: r.child,
                        persistent: Some(vec![]),
                        recursive: Some(vec![]),
                    };
                    self.set_watches(all, xid, zxid, out)
                }
                Err(_) => unreadable(xid, zxid, out),
            },
            OpCode::SetWatches2 => match SetWatches2::read(from) {
                Ok(r) => self.set_watches(r, xid, zxid, out),
                Err(_) => unreadable(xid, zxid, out),
            },
            _ => reply::reply(out, xid, zxid, |out| self.body(op, from, out)),
        }
    }

    fn body(&self, op: OpCode, from: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), ErrorCode> {
        match op {
            OpCode::Ping => Ok(()),
            OpCode::Exists => {
                let r: ExistsRequest<'_> = read(from)?;
                self.exists(r.path, r.watch, out)
            }
            OpCode::GetData => {
                let r: GetDataRequest<'_> = read(from)?;
                self.get_data(r.path, r.watch, out)
            }
            OpCode::GetChildren => {
                let r: GetChildrenRequest<'_> = read(from)?;
                self.get_children(r.path, r.watch, out).map(drop)
            }
            OpCode::GetChildren2 => {
                let r: GetChildren2Request<'_> = read(from)?;
                let node = self.get_children(r.path, r.watch, out)?;
                node.write_stat(out);
                Ok(())
            }
            OpCode::GetAcl => {
                let r: GetAclRequest<'_> = read(from)?;
                self.get_acl(r.path, out).map(drop)
            }
            OpCode::GetAllChildrenNumber => {
                let r: GetAllChildrenNumberRequest<'_> = read(from)?;
                let path = r.path.ok_or(ErrorCode::MarshallingError)?;
                self.readable(&path)?;
                // Java counts the paths that start with this one plus a slash, so "" also matches
                // the root.
                let total = self.tree.all_descendants(&path) + usize::from(path.is_empty());
                Writer::for_network(out).i32(i32::try_from(total).unwrap_or(i32::MAX));
                Ok(())
            }
            OpCode::GetEphemerals => {
                let r: GetEphemeralsRequest<'_> = read(from)?;
                self.get_ephemerals(r.prefix, out)
            }
            OpCode::Sync => {
                let r: SyncRequest<'_> = read(from)?;
                SyncResponse { path: r.path }.write(&mut Writer::for_network(out));
                Ok(())
            }
            OpCode::WhoAmI => {
                let infos = self.ids.iter().map(|id| ClientInfo {
                    scheme: id.scheme.clone(),
                    user: Some(auth::display_user(self.settings, id).into()),
                });
                WhoAmIResponse {
                    infos: Some(infos.collect()),
                }
                .write(&mut Writer::for_network(out));
                Ok(())
            }
            OpCode::AddWatch => {
                let r: AddWatchRequest<'_> = read(from)?;
                let mode = match r.mode {
                    0 => Mode::Persistent,
                    1 => Mode::Recursive,
                    _ => return Err(ErrorCode::MarshallingError),
                };
                let path = r.path.as_deref().unwrap_or(NULL_PATH);
                self.check_subtree(path)?;
                self.watch(path, mode)?;
                ErrorResponse { err: 0 }.write(&mut Writer::for_network(out));
                Ok(())
            }
            OpCode::CheckWatches => {
                let r: CheckWatchesRequest<'_> = read(from)?;
                let kind = WatchType::from_i32(r.kind).ok_or(ErrorCode::MarshallingError)?;
                let path = r.path.as_deref().unwrap_or(NULL_PATH);
                found(self.watches.lock().contains(self.handle.id, path, kind))
            }
            OpCode::RemoveWatches => {
                let r: RemoveWatchesRequest<'_> = read(from)?;
                let kind = WatchType::from_i32(r.kind).ok_or(ErrorCode::MarshallingError)?;
                let path = r.path.as_deref().unwrap_or(NULL_PATH);
                found(self.watches.lock().remove(self.handle.id, path, kind))
            }
            other => unreachable!("{other:?} is not answered here"),
        }
    }

    fn charge(&self, cost: Cost) {
        self.extra_cost.set(self.extra_cost.get() + cost);
    }

    fn watch(&self, path: &str, mode: Mode) -> Result<(), ErrorCode> {
        self.register(path, mode, false)
    }

    /// Registers a watch, which is either new or restored by a reconnecting client.
    fn register(&self, path: &str, mode: Mode, is_reconnect: bool) -> Result<(), ErrorCode> {
        let (conn, account) = (self.handle.id, self.handle.account());
        let mut watches = self.watches.lock();
        if let Some(added) = self.added_watches {
            added.record_if_new(&watches, self.handle, path, mode);
        }
        let before = watches.bytes();
        let own = watches.add_counted(conn, path, mode, account.watches());
        if watches.bytes() == before {
            return Ok(());
        }
        let reached =
            account.too_many_watches((self.tree, &watches), conn, own, path.len(), is_reconnect);
        if reached.is_none() {
            return Ok(());
        }
        // Only a newly watched path can exceed a limit, so this removes no earlier watch.
        watches.remove(conn, path, WatchType::Any);
        self.exceeded_limit.set(reached);
        Err(ErrorCode::QuotaExceeded)
    }

    fn allows(&self, node: &NodeRef<'_>, wanted: i32) -> bool {
        acl::allows(self.settings, self.tree.acl(node.acl()), wanted, self.ids)
    }

    #[inline]
    fn subtree_check(&self) -> Option<SubtreeCheck<'_>> {
        Some(SubtreeCheck {
            acls: self.subtree_acls.get()?,
            settings: self.settings,
            readable_region: &self.handle.readable_region,
            ids: self.ids,
            denials: &self.denials,
        })
    }

    /// Requires READ from the subtree ACLs. It precedes the lookup, so a denial does not show whether the node exists.
    #[inline]
    fn check_subtree(&self, path: &str) -> Result<(), ErrorCode> {
        match self.subtree_check() {
            Some(check) if !check.may_read(path) => Err(ErrorCode::NoAuth),
            _ => Ok(()),
        }
    }

    /// Whether a listing may show more than the name of a node.
    fn may_read_child(&self, child: &NodeRef<'_>) -> bool {
        self.subtree_check()
            .is_none_or(|check| check.may_read(&child.path()))
            && self.allows(child, perms::READ)
    }

    fn readable(&self, path: &str) -> Result<NodeRef<'_>, ErrorCode> {
        self.check_subtree(path)?;
        let node = self.tree.get(path).ok_or(ErrorCode::NoNode)?;
        if self.allows(&node, perms::READ) {
            Ok(node)
        } else {
            Err(ErrorCode::NoAuth)
        }
    }

    /// The watch is registered even if the node does not exist, so that its creation fires it.
    fn exists(&self, path: Str<'_>, watch: bool, out: &mut Vec<u8>) -> Result<(), ErrorCode> {
        let path = path.ok_or(ErrorCode::MarshallingError)?;
        if path.contains('\0') {
            return Err(ErrorCode::BadArguments);
        }
        let node = match self.readable(&path) {
            Err(ErrorCode::NoNode) => None,
            other => Some(other?),
        };
        if watch {
            self.watch(&path, Mode::StdData)?;
        }
        node.ok_or(ErrorCode::NoNode)?.write_stat(out);
        Ok(())
    }

    fn get_data(&self, path: Str<'_>, watch: bool, out: &mut Vec<u8>) -> Result<(), ErrorCode> {
        let path = path.ok_or(ErrorCode::MarshallingError)?;
        let node = self.readable(&path)?;
        if watch {
            self.watch(&path, Mode::StdData)?;
        }
        let data = node.data();
        if let Some(long) = data.filter(|data| data.len() > LARGE_DATA_BYTES) {
            // Reserve exactly: growing again for the trailing `Stat` would double the buffer.
            out.reserve(long.len() + STAT_AND_LENGTH);
        }
        Writer::for_network(out).buf(data);
        node.write_stat(out);
        Ok(())
    }

    fn get_children(
        &self,
        path: Str<'_>,
        watch: bool,
        out: &mut Vec<u8>,
    ) -> Result<NodeRef<'_>, ErrorCode> {
        let path = path.ok_or(ErrorCode::MarshallingError)?;
        let node = self.readable(&path)?;
        // No listing is larger than the tree.
        if self.tree.memory_bytes() > self.memory.available_bytes as u64 {
            let bytes = node.listing_bytes();
            self.memory.claim(bytes)?;
            out.reserve(bytes + STAT_AND_LENGTH);
        }
        if watch {
            self.watch(&path, Mode::StdChild)?;
        }
        node.write_children(&mut Writer::for_network(out));
        Ok(node)
    }

    fn get_acl_and_type(
        &self,
        request: GetAclRequest<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), ErrorCode> {
        let (flags, ttl_ms) = create_flags(&self.get_acl(request.path, out)?);
        let mut to = Writer::for_network(out);
        to.i32(flags);
        to.i64(ttl_ms);
        Ok(())
    }

    fn get_acl(&self, path: Str<'_>, out: &mut Vec<u8>) -> Result<NodeRef<'_>, ErrorCode> {
        let path = path.ok_or(ErrorCode::MarshallingError)?;
        let (check, wanted) = (self.subtree_check(), perms::READ | perms::ADMIN);
        if check.is_some_and(|check| !check.requires(&path, wanted)) {
            return Err(ErrorCode::NoAuth);
        }
        let node = self.tree.get(&path).ok_or(ErrorCode::NoNode)?;
        if !self.allows(&node, wanted) {
            return Err(ErrorCode::NoAuth);
        }
        GetAclResponse {
            acl: Some(self.shown_acl(&node, self.sees_hashes(&node, &path))),
            stat: node.stat(),
        }
        .write(&mut Writer::for_network(out));
        Ok(node)
    }

    /// Whether the caller sees the password hashes in a node's ACL.
    fn sees_hashes(&self, node: &NodeRef<'_>, path: &str) -> bool {
        self.allows(node, perms::ADMIN)
            && self
                .subtree_check()
                .is_none_or(|check| check.permits(path, perms::ADMIN))
    }

    fn shown_acl(&self, node: &NodeRef<'_>, sees_hashes: bool) -> Vec<Acl<'_>> {
        match self.tree.acl(node.acl()) {
            [] => acl::open(),
            list if sees_hashes => list.to_vec(),
            list => acl::masked(list),
        }
    }

    fn get_ephemerals(&self, prefix: Str<'_>, out: &mut Vec<u8>) -> Result<(), ErrorCode> {
        let prefix = prefix.as_deref().unwrap_or("");
        // Java's `trim` removes all characters up to and including U+0020.
        let all = matches!(prefix.trim_matches(|c| c <= ' '), "" | "/");
        // The tree stores a parent's path once, so the full paths can be far larger than the tree.
        let mut budget = self.reply_budget();
        let mut paths: Vec<Str<'_>> = Vec::new();
        for path in self.tree.ephemerals(self.session) {
            self.charge(Cost::NODE + Cost::of_bytes(path.len()));
            if all || path.starts_with(prefix) {
                self.spend_recorded(&mut budget, LENGTH_BYTES + path.len())?;
                // The paths are copied into a buffer that grows by doubling.
                self.memory
                    .claim(3 * self.reply_budget().saturating_sub(budget))?;
                paths.push(Some(Cow::Owned(path)));
            }
        }
        Some(paths).write(&mut Writer::for_network(out));
        Ok(())
    }

    /// Operations fail independently, but exceeding a limit fails the whole request.
    fn multi_read(&self, body: &[u8], xid: i32, zxid: i64, out: &mut Vec<u8>) -> ErrorCode {
        let Ok(ops) = multi::decode(body) else {
            return unreadable(xid, zxid, out);
        };
        self.charge(Cost::NODE.times(ops.len()));
        // Java stops at a null path or a write, and replies with the results so far.
        let reads = ops.iter().map_while(|op| match op {
            MultiOp::GetData(r) => Some((OpCode::GetData, r.path.as_deref()?)),
            MultiOp::GetChildren(r) => Some((OpCode::GetChildren, r.path.as_deref()?)),
            _ => None,
        });
        match self.measure_multi_read(ops.len(), reads.clone()) {
            // Growing by doubling would take up to three times the reply.
            Ok(bytes) => {
                out.reserve(bytes + (ops.len() + 1) * (MULTI_HEADER_BYTES + STAT_AND_LENGTH))
            }
            Err(code) => {
                reply::header(out, xid, zxid, code);
                return code;
            }
        }
        let err = match reads.clone().count() == ops.len() {
            true => ErrorCode::Ok,
            false => ErrorCode::MarshallingError,
        };
        reply::reply_with_error(out, xid, zxid, err, |to| {
            let header = |op, done, err| MultiHeader { op, done, err };
            for (op, path) in reads {
                match self.readable(path) {
                    Ok(node) => {
                        header(op.code(), false, 0).write(to);
                        if op == OpCode::GetData {
                            to.buf(node.data());
                            to.raw(&node.stat().bytes());
                        } else {
                            node.write_children(to);
                        }
                    }
                    Err(code) => {
                        header(-1, false, code.code()).write(to);
                        to.i32(code.code());
                    }
                }
            }
            header(-1, true, -1).write(to);
        });
        err
    }

    /// Returns the bytes of data and child names that the reply will contain. It applies the limits
    /// of ZooKeeper 3.9.7 before any data is copied, so a rejected request allocates nothing.
    fn measure_multi_read<'p>(
        &self,
        count: usize,
        reads: impl Iterator<Item = (OpCode, &'p str)>,
    ) -> Result<usize, ErrorCode> {
        if count > self.settings.multi_read_max_ops {
            return Err(ErrorCode::BadArguments);
        }
        let mut budget = self.reply_budget();
        for (op, path) in reads {
            match self.readable(path) {
                Ok(node) if op == OpCode::GetData => {
                    self.spend_recorded(&mut budget, node.data_len())?
                }
                Ok(node) => (node.children_bytes()).try_for_each(|name| {
                    self.charge(Cost::of_bytes(LENGTH_BYTES + name.len()));
                    self.spend_recorded(&mut budget, LENGTH_BYTES + name.len())
                })?,
                Err(_) => {}
            }
        }
        let bytes = self.reply_budget().saturating_sub(budget);
        self.memory.claim(bytes).map(|()| bytes)
    }

    /// Deducts `bytes` from what remains of the [`ReadContext::reply_budget`], and records the size
    /// of the reply so far.
    fn spend_recorded(&self, budget: &mut usize, bytes: usize) -> Result<(), ErrorCode> {
        let spent = self.reply_budget().saturating_sub(*budget);
        self.handle.account().limits().record_reply(spent + bytes);
        spend(budget, bytes)
    }

    /// The size limit of a reply that covers many nodes. In a small container, the memory budget
    /// for all replies is the tighter limit.
    pub(crate) fn reply_budget(&self) -> usize {
        (self.settings.multi_read_max_bytes).min(self.memory_budget())
    }

    fn memory_budget(&self) -> usize {
        usize::try_from(self.handle.account().limits().all_bytes.get()).unwrap_or(usize::MAX)
    }

    /// Restores a reconnecting client's watches. A watch that missed a change fires immediately,
    /// with zxid -1. No event is sent for a node that the client may not read, just as if it had
    /// stayed connected. A null list or path stops processing with an error, and earlier watches
    /// remain.
    fn set_watches(
        &self,
        request: SetWatches2<'_>,
        xid: i32,
        zxid: i64,
        out: &mut Vec<u8>,
    ) -> ErrorCode {
        let since = request.relative_zxid;
        let done = self.catch_up(request.data, out, Mode::StdData, |node| match node {
            None => Some(event::DELETED),
            Some(node) if node.mzxid() > since => Some(event::DATA_CHANGED),
            Some(_) => None,
        });
        let done = done
            .and_then(|()| {
                self.catch_up(request.exist, out, Mode::StdData, |node| {
                    node.map(|_| event::CREATED)
                })
            })
            .and_then(|()| {
                self.catch_up(request.child, out, Mode::StdChild, |node| match node {
                    None => Some(event::DELETED),
                    Some(node) if node.pzxid() > since => Some(event::CHILDREN_CHANGED),
                    Some(_) => None,
                })
            })
            .and_then(|()| self.watch_all(request.persistent, Mode::Persistent))
            .and_then(|()| self.watch_all(request.recursive, Mode::Recursive));
        let err = done.err().unwrap_or(ErrorCode::Ok);
        reply::header(out, xid, zxid, err);
        err
    }

    /// Restores persistent watches, for which missed events are not replayed. A null path is
    /// accepted.
    fn watch_all(&self, paths: List<Str<'_>>, mode: Mode) -> Result<(), ErrorCode> {
        for path in paths.ok_or(ErrorCode::MarshallingError)? {
            self.charge(Cost::NODE);
            self.register(path.as_deref().unwrap_or(NULL_PATH), mode, true)?;
        }
        Ok(())
    }

    fn catch_up(
        &self,
        paths: List<Str<'_>>,
        out: &mut Vec<u8>,
        mode: Mode,
        missed: impl Fn(Option<NodeRef<'_>>) -> Option<i32>,
    ) -> Result<(), ErrorCode> {
        for path in paths.ok_or(ErrorCode::MarshallingError)? {
            self.charge(Cost::NODE);
            let path = path.ok_or(ErrorCode::MarshallingError)?;
            let node = self.tree.get(&path);
            let is_hidden = self.check_subtree(&path).is_err()
                || (node.as_ref()).is_some_and(|node| !self.allows(node, perms::READ));
            match missed(node) {
                Some(kind) if !is_hidden => reply::notification(out, -1, kind, &path),
                _ => self.register(&path, mode, true)?,
            }
        }
        Ok(())
    }
}

/// Returns the flags and the TTL that create such a node.
fn create_flags(node: &NodeRef<'_>) -> (i32, i64) {
    match node.owner_class() {
        EphemeralType::Void | EphemeralType::Illegal => (create_mode::PERSISTENT, 0),
        EphemeralType::Ephemeral(_) => (create_mode::EPHEMERAL, 0),
        EphemeralType::Container => (create_mode::CONTAINER, 0),
        EphemeralType::Ttl(ms) => (create_mode::PERSISTENT_WITH_TTL, ms),
    }
}

/// Deducts `bytes` from the remaining size budget of a reply.
fn spend(budget: &mut usize, bytes: usize) -> Result<(), ErrorCode> {
    *budget = budget.checked_sub(bytes).ok_or(ErrorCode::BadArguments)?;
    Ok(())
}

/// Decodes a request. As in Java, trailing bytes are ignored.
fn read<'a, R: Jute<'a>>(from: &mut Reader<'a>) -> Result<R, ErrorCode> {
    R::read(from).map_err(|_| ErrorCode::MarshallingError)
}

fn unreadable(xid: i32, zxid: i64, out: &mut Vec<u8>) -> ErrorCode {
    reply::header(out, xid, zxid, ErrorCode::MarshallingError);
    ErrorCode::MarshallingError
}

fn found(found: bool) -> Result<(), ErrorCode> {
    if found {
        Ok(())
    } else {
        Err(ErrorCode::NoWatcher)
    }
}
