//! Validates write requests and prepares their transactions. The checks run in the same order as in
//! Apache ZooKeeper (`PrepRequestProcessor` in Java).

mod counter_jump;
mod guarded;
mod keeper;
mod leadership;

use crate::Settings;
use crate::access::subtree_acls::SharedSubtreeAcls;
use crate::access::{acl, limit_rules, write_fences};
use crate::persistence::append::LogAppend;
use crate::protocol::keeper_multi::Form;
use crate::protocol::multi::{self, MultiDecodeFailure};
use crate::protocol::refusal::Refusal;
use crate::time::ClockReading;
use crate::writes::alarms::{Alarms, Author};
use crate::writes::outstanding_changes::{OutstandingChanges, PendingNodeState};
use counter_jump::is_jump;
use guarded::Removal;
use std::borrow::Cow;
use zooid_proto::client::{
    CreateRequest, CreateTtlRequest, MultiOp, MultiRequest, ReconfigRequest, create_mode,
};
use zooid_proto::jute::{Buf, List, Str};
use zooid_proto::leadership::TransferRequest;
use zooid_proto::ops::{CzxidGuardedWrite, Request};
use zooid_proto::path::{self, CONFIG, QUOTA};
use zooid_proto::records::{Acl, Id, StatPersisted, perms};
use zooid_proto::reserved::{CLOSED, is_guarded};
use zooid_proto::txn::{
    CheckVersionTxn, CreateContainerTxn, CreateTtlTxn, CreateTxn, DeleteTxn, LogEntry, SetAclTxn,
    SetDataTxn, Txn, TxnDigest, TxnHeader,
};
use zooid_proto::{ErrorCode, OpCode};
use zooid_tree::{DIGEST_VERSION, EphemeralType, QuotaStats, Tree, quota_subtree};
use zooid_zab::Peer;

/// The origin of a write request.
pub(crate) struct Requester<'r> {
    /// The session ID, or `None` for the server itself.
    pub session: Option<i64>,
    /// Whether the session may write: an error if it has expired or moved to another server.
    pub session_check: Result<(), ErrorCode>,
    /// Whether the session may own an ephemeral node, which also requires it to be global.
    pub ephemeral_check: Result<(), ErrorCode>,
    /// xid of the request.
    pub xid: i32,
    /// The connection's identities when the request was read.
    pub ids: &'r [Id<'static>],
    /// The ZAB peer, which validates reconfig requests. `None` on a standalone server.
    pub peer: Option<&'r Peer>,
    /// The capacity alarms, if one is raised and applies to this requester.
    pub alarms: Option<&'r Alarms>,
    /// The rules that decide who may change a fence or raise a counter. `None` for the server itself.
    pub subtree_acls: Option<&'r SharedSubtreeAcls>,
}

impl Requester<'_> {
    /// The server itself, on behalf of a session if there is one.
    pub(crate) fn internal(session: Option<i64>) -> Requester<'static> {
        Requester {
            session,
            session_check: Ok(()),
            ephemeral_check: Ok(()),
            xid: 0,
            ids: &[],
            peer: None,
            alarms: None,
            subtree_acls: None,
        }
    }
}

/// Prepares transactions and assigns their zxids.
pub(crate) struct PrepProcessor {
    view: OutstandingChanges,
    last_zxid: i64,
    /// A reusable buffer that holds the last encoded transaction.
    encoded: Vec<u8>,
    /// A leadership transfer that has been answered, and that the member has yet to start.
    pub(crate) accepted_transfer: Option<TransferRequest>,
}

/// The maximum capacity, in bytes, at which the encoding buffer is reused.
const MAX_REUSED_BUFFER_BYTES: usize = 64 << 10;

/// Nodes that cannot be deleted.
const UNDELETABLE_PATHS: [&str; 4] = ["/", "/zookeeper", QUOTA, CONFIG];

impl PrepProcessor {
    /// Starts preparing after the tree's last transaction.
    pub(crate) fn new(tree: &Tree) -> PrepProcessor {
        PrepProcessor {
            view: OutstandingChanges::of(tree),
            last_zxid: tree.last_processed_zxid(),
            encoded: Vec::new(),
            accepted_transfer: None,
        }
    }

    /// The zxid of the last prepared transaction.
    pub(crate) fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Whether a node that is due in the tree is still due at `wall_ms` after the pending
    /// changes, which may refresh it, replace it, give it a child or close its subtree.
    pub(crate) fn may_sweep(
        &self,
        settings: &Settings,
        tree: &Tree,
        path: &str,
        wall_ms: i64,
    ) -> bool {
        let node = self.view.get(tree, path).filter(|node| node.children == 0);
        let Some(stat) = node.and_then(|node| node.stat) else {
            return false;
        };
        let is_idle_for = |ms| ms != 0 && wall_ms.saturating_sub(stat.mtime) > ms;
        let (extended, emulate353) = (settings.extended_types, settings.emulate353);
        let is_due = match EphemeralType::of(stat.ephemeral_owner, extended, emulate353) {
            EphemeralType::Container => {
                stat.cversion > 0 || is_idle_for(settings.container_max_never_used_ms)
            }
            EphemeralType::Ttl(ttl_ms) => is_idle_for(ttl_ms),
            _ => false,
        };
        is_due && self.view.check_open(path, None).is_ok()
    }

    /// Drops the pending changes up to `zxid`, which are now in the tree.
    pub(crate) fn applied(&mut self, zxid: i64) {
        self.view.applied(zxid);
    }

    /// Prepares the transaction for a write request. A rejected request produces an error
    /// transaction, which keeps its position in the order. Only a malformed body produces none,
    /// because an ensemble would hang on the transaction that Java creates for it. A malformed
    /// multi usually does produce one, as in Java.
    ///
    /// Java logs and acknowledges a transaction of any size, and then cannot restart from it
    /// (ZOOKEEPER-4306). Here a transaction too large to read back never reaches the log: it is
    /// rejected with -5 (`MarshallingError`), and a closeSession is logged without its path list.
    pub(crate) fn request(
        &mut self,
        settings: &Settings,
        tree: &Tree,
        requester: &Requester<'_>,
        op: OpCode,
        body: &[u8],
        now: ClockReading,
    ) -> Result<LogAppend, ErrorCode> {
        let keeper_form = Form::of(op, body);
        let decoded = match op {
            OpCode::Multi if keeper_form.is_some() => None,
            OpCode::Multi => decode_multi(body)?,
            _ => Some(Request::decode(op, body).map_err(|_| ErrorCode::MarshallingError)?),
        };
        self.view.begin(tree);
        // From here on every path must return a transaction, or the log would have a gap in its
        // zxids.
        self.last_zxid += 1;
        let work = &mut PrepContext {
            settings,
            tree,
            requester,
            view: &mut self.view,
            zxid: self.last_zxid,
            now,
            acl_budget: settings.max_txn_bytes(),
            accepted_transfer: &mut self.accepted_transfer,
        };
        let before = work.view.digest();
        // Evaluated before the request changes the view, which may delete or replace the node.
        let is_other_node =
            CzxidGuardedWrite::decode(op, body).is_some_and(|it| work.is_other_node(&it));
        // In Java, the error for a multi of reads carries a digest, but other errors do not.
        let made = match (decoded, keeper_form) {
            (Some(request), _) => work.build_txn(request),
            (None, Some(form)) => work.keeper_multi(form, body),
            (None, None) => Err(ErrorCode::MarshallingError),
        };
        // After the other checks, so that NoNode and NoAuth take precedence.
        let refusal = |code| Refusal::of(Some(op), body, code);
        let made = match made {
            Ok(txn) if is_other_node && !is_failed_multi(&txn) => {
                Err(Refusal::without_results(ErrorCode::BadVersion))
            }
            Ok(_) if work.exceeds_capacity(op) => Err(refusal(ErrorCode::QuotaExceeded)),
            Err(code) if work.acl_budget == 0 => Err(refusal(code)),
            made => made.map_err(Refusal::without_results),
        };
        let refused = made.is_err();
        let txn = made.unwrap_or_else(|refusal| {
            // The view may already hold part of the request. Later requests must not be validated
            // against changes that will never be applied.
            work.view.roll_back(work.zxid, before);
            refusal.txn()
        });
        let entry = self.entry(requester, txn, settings.digest && !refused, now);
        self.encode(&entry);
        if self.encoded.len() <= settings.max_txn_bytes() {
            return Ok(self.append());
        }
        let txn = match entry.txn {
            // A session must always be closable, and its ID is enough to find its nodes. The digest
            // is omitted too, because a reader would parse it as the path list (`SerializeUtils` in
            // Java).
            Txn::CloseSession { .. } => Txn::CloseSession { paths: None },
            _ => {
                self.view.roll_back(self.last_zxid, before);
                refusal(ErrorCode::MarshallingError).txn()
            }
        };
        self.encode(&self.entry(requester, txn, false, now));
        Ok(self.append())
    }

    fn encode(&mut self, entry: &LogEntry<'_>) {
        self.encoded.clear();
        entry.encode(&mut self.encoded);
    }

    fn append(&mut self) -> LogAppend {
        let payload = self.encoded.as_slice().into();
        if self.encoded.capacity() > MAX_REUSED_BUFFER_BYTES {
            self.encoded = Vec::new();
        }
        LogAppend {
            zxid: self.last_zxid,
            payload,
        }
    }

    /// Prepares a createSession transaction.
    pub(crate) fn open_session(
        &mut self,
        settings: &Settings,
        tree: &Tree,
        session: i64,
        timeout_ms: i32,
        now: ClockReading,
    ) -> LogAppend {
        self.view.begin(tree);
        self.last_zxid += 1;
        let requester = Requester::internal(Some(session));
        let txn = Txn::CreateSession { timeout_ms };
        self.encode(&self.entry(&requester, txn, settings.digest, now));
        self.append()
    }

    /// Prepares the transaction that refuses a request which a learner forwarded. The learner waits
    /// for it.
    pub(crate) fn refuse(
        &mut self,
        tree: &Tree,
        requester: &Requester<'_>,
        refusal: Refusal,
        now: ClockReading,
    ) -> LogAppend {
        self.view.begin(tree);
        self.last_zxid += 1;
        self.encode(&self.entry(requester, refusal.txn(), false, now));
        self.append()
    }

    fn entry<'b>(
        &self,
        requester: &Requester<'_>,
        txn: Txn<'b>,
        with_digest: bool,
        now: ClockReading,
    ) -> LogEntry<'b> {
        LogEntry {
            header: TxnHeader {
                client_id: requester.session.unwrap_or(0),
                cxid: requester.xid,
                zxid: self.last_zxid,
                time_ms: now.wall_ms,
                kind: txn.kind(),
            },
            txn,
            digest: with_digest.then(|| TxnDigest {
                version: DIGEST_VERSION,
                tree_digest: self.view.digest(),
            }),
        }
    }
}

fn is_failed_multi(txn: &Txn<'_>) -> bool {
    matches!(txn, Txn::Multi(parts) if matches!(parts.last(), Some(Txn::Error { .. })))
}

/// The context for preparing one transaction.
struct PrepContext<'w> {
    settings: &'w Settings,
    tree: &'w Tree,
    requester: &'w Requester<'w>,
    view: &'w mut OutstandingChanges,
    zxid: i64,
    now: ClockReading,
    /// See [`acl::accept_within`].
    acl_budget: usize,
    accepted_transfer: &'w mut Option<TransferRequest>,
}

/// The TTL value of a create that has none.
const NO_TTL: i64 = -1;

/// The fields common to all create requests.
struct CreateParams<'b> {
    path: Str<'b>,
    data: Buf<'b>,
    acl: List<Acl<'b>>,
    flags: i32,
    ttl_ms: i64,
}

impl<'w> PrepContext<'w> {
    fn build_txn<'b>(&mut self, request: Request<'b>) -> Result<Txn<'b>, ErrorCode> {
        match request {
            Request::Multi(multi) => self.multi(multi.ops),
            Request::Create(r) => self.create(OpCode::Create, r.into()),
            Request::Create2(r) => self.create(OpCode::Create2, r.into()),
            Request::CreateContainer(r) => self.create(OpCode::CreateContainer, r.into()),
            Request::CreateTtl(r) => self.create(OpCode::CreateTtl, r.into()),
            Request::Delete(r) if r.version == -1 => self.delete(r.path, -1, Removal::Single),
            Request::Delete(r) => self.delete(r.path, r.version, Removal::Other),
            Request::DeleteContainer(r) => self.delete_container(r.path),
            Request::SetData(r) => self.set_data(r.path, r.data, r.version),
            Request::SetAcl(r) => self.set_acl(r.path, r.acl, r.version),
            Request::Reconfig(r) => match TransferRequest::from_reconfig(&r) {
                Some(transfer) => Err(self.transfer_leadership(transfer)),
                None => self.reconfig(r),
            },
            Request::CloseSession(_) => self.close_session(),
            other => unreachable!("{:?} is not a write", other.op()),
        }
    }

    /// Whether a capacity alarm refuses the changes that this transaction has made to the view.
    #[inline]
    fn exceeds_capacity(&self, op: OpCode) -> bool {
        let (Some(alarms), Some(session)) = (self.requester.alarms, self.requester.session) else {
            return false;
        };
        let author = Author::new(session, self.requester.ids);
        !matches!(op, OpCode::CloseSession | OpCode::Reconfig)
            && alarms.refuses_growth(self.tree, self.view, self.zxid, author)
    }

    fn session(&self) -> Result<(), ErrorCode> {
        self.requester.session_check
    }

    fn allowed(&self, record: &PendingNodeState, wanted: i32) -> Result<(), ErrorCode> {
        let list = OutstandingChanges::acl(self.tree, record);
        if acl::allows(self.settings, list, wanted, self.requester.ids) {
            Ok(())
        } else {
            Err(ErrorCode::NoAuth)
        }
    }

    fn accept_acl<'b>(&mut self, list: List<Acl<'b>>) -> Result<Vec<Acl<'b>>, ErrorCode> {
        acl::accept_within(
            self.settings,
            list,
            self.requester.ids,
            &mut self.acl_budget,
        )
    }

    fn open(&self, path: &str) -> Result<(), ErrorCode> {
        if is_guarded(path) && !self.may_write_guarded(path) {
            return Err(ErrorCode::NoAuth);
        }
        self.view.check_open(path, self.requester.session)
    }

    /// Like `open`, but also checks the permission to change the list of closed subtrees. `data` is what the node
    /// will hold.
    fn may_change(&self, op: OpCode, path: &str, data: Option<&[u8]>) -> Result<(), ErrorCode> {
        self.open(path)?;
        if path == CLOSED {
            self.check_fence_rules(op, data)?;
            (self.view).check_may_close(self.tree, self.settings, self.requester.ids)?;
        }
        Ok(())
    }

    /// Checks the subtree ACLs of the fences that would change if the list became `data`.
    #[cold]
    fn check_fence_rules(&self, op: OpCode, data: Option<&[u8]>) -> Result<(), ErrorCode> {
        let Some(acls) = self.requester.subtree_acls.and_then(SharedSubtreeAcls::get) else {
            return Ok(());
        };
        let tops = write_fences::changed_subtrees(self.view.fences(), data.unwrap_or_default());
        let request = (op, self.requester.ids);
        let is_permitted = acls.may_change_fences(self.settings, &tops, request, self.now);
        is_permitted.then_some(()).ok_or(ErrorCode::NoAuth)
    }

    fn existing(&self, path: &str) -> Result<PendingNodeState, ErrorCode> {
        self.view.get(self.tree, path).ok_or(ErrorCode::NoNode)
    }

    /// Whether the path of a conditional write holds another node than the expected one.
    fn is_other_node(&self, condition: &CzxidGuardedWrite<Request<'_>>) -> bool {
        let stat = condition
            .path()
            .and_then(|path| self.existing(path).ok()?.stat);
        stat.is_some_and(|stat| stat.czxid != condition.czxid)
    }

    fn is_ephemeral(&self, record: &PendingNodeState) -> bool {
        let owner = record.stat.as_ref().map_or(0, |stat| stat.ephemeral_owner);
        let class = EphemeralType::of(
            owner,
            self.settings.extended_types,
            self.settings.emulate353,
        );
        matches!(class, EphemeralType::Ephemeral(_))
    }

    fn create<'b>(&mut self, op: OpCode, create: CreateParams<'b>) -> Result<Txn<'b>, ErrorCode> {
        let CreateParams {
            path,
            data,
            acl: list,
            flags,
            ttl_ms,
        } = create;
        if !(create_mode::PERSISTENT..=create_mode::PERSISTENT_SEQUENTIAL_WITH_TTL).contains(&flags)
        {
            return Err(ErrorCode::BadArguments);
        }
        let with_ttl = create_mode::is_ttl(flags);
        if with_ttl && !self.settings.extended_types {
            return Err(ErrorCode::Unimplemented);
        }
        let ttl_fits = if with_ttl {
            (1..=zooid_tree::owner::MAX_TTL_MS).contains(&ttl_ms)
        } else {
            // Java accepts createTTL without a TTL mode if the TTL is negative, and then crashes on
            // the resulting transaction.
            ttl_ms < 0 && op != OpCode::CreateTtl
        };
        if !ttl_fits {
            return Err(ErrorCode::BadArguments);
        }
        if create_mode::is_ephemeral(flags) {
            self.requester.ephemeral_check?;
        } else {
            self.session()?;
        }
        let path = path.ok_or(ErrorCode::MarshallingError)?;
        // A valid path has no NUL and stays valid with a sequence number. An invalid one is
        // rejected only after the checks of its parent.
        let is_valid = path::validate(&path).is_ok();
        let slash = path::last_slash(&path).filter(|_| is_valid || !path.contains('\0'));
        let slash = slash.ok_or(ErrorCode::BadArguments)?;
        let is_rule = is_guarded(&path)
            && flags == create_mode::PERSISTENT
            && op != OpCode::CreateContainer
            && list
                .as_ref()
                .is_some_and(|list| guarded::is_own_acl(&path, list));
        let list = match list {
            // `may_change` below requires an administrator.
            Some(list) if is_rule => list,
            list => self.accept_acl(list)?,
        };
        // Keep the requested path, because a sequential create appends a suffix to `path`.
        let asked = path.clone();
        let parent_path = &asked[..slash];
        let parent = self.existing(parent_path)?;
        self.allowed(&parent, perms::CREATE)?;
        let parent_stat = parent.stat.expect("an existing node has a state");
        let path: Cow<'b, str> = if create_mode::is_sequential(flags) {
            // The counter comes from the view, so sequential creates in flight get distinct names.
            Cow::Owned(format!("{path}{:010}", parent_stat.cversion))
        } else {
            path
        };
        if !is_valid {
            path::validate(&path).map_err(|_| ErrorCode::BadArguments)?;
        }
        // A list of fences that the server can delete would take any later fence with it, so it counts as one on `/`.
        let is_persistent = flags == create_mode::PERSISTENT && op != OpCode::CreateContainer;
        let fences = if is_persistent {
            data.as_deref()
        } else {
            Some(&b"/"[..])
        };
        self.may_change(op, &path, fences)?;
        if !is_rule {
            guarded::check_unguarded(&path)?;
        }
        let hash = self.tree.hash(&path);
        // The counter cannot pass its last value, so that number would be issued again and again.
        let is_exhausted = create_mode::is_sequential(flags) && parent_stat.cversion == i32::MAX;
        if is_exhausted || self.view.get_hashed(self.tree, &path, hash).is_some() {
            return Err(ErrorCode::NodeExists);
        }
        if self.is_ephemeral(&parent) {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let bytes = data.as_deref().map_or(0, <[u8]>::len);
        check_quota_node(&path, data.as_deref())?;
        self.quota(&path, bytes as i64, 1)?;

        let ephemeral = create_mode::is_ephemeral(flags) && op != OpCode::CreateContainer;
        let owner = match op {
            OpCode::CreateContainer => zooid_tree::owner::CONTAINER_OWNER,
            OpCode::CreateTtl => zooid_tree::owner::ttl_owner(ttl_ms),
            _ if ephemeral => self.requester.session.unwrap_or(0),
            _ => 0,
        };
        let cversion = parent_stat.cversion.wrapping_add(1);
        // The transaction carries the wrapped counter, as Java's does, but a tree never lowers one and
        // leaves the parent as it is. The view must do the same, or the logged digest would be wrong.
        let stat = if cversion > parent_stat.cversion {
            StatPersisted {
                cversion,
                pzxid: self.zxid,
                ..parent_stat
            }
        } else {
            parent_stat
        };
        let parent = PendingNodeState {
            children: parent.children + 1,
            ..parent
        };
        self.view
            .set_stat(self.zxid, parent_path, Some(stat), parent);
        let node = PendingNodeState {
            stat: Some(StatPersisted {
                czxid: self.zxid,
                mzxid: self.zxid,
                pzxid: self.zxid,
                ctime: self.now.wall_ms,
                mtime: self.now.wall_ms,
                ephemeral_owner: owner,
                ..StatPersisted::default()
            }),
            children: 0,
            expired_children: 0,
            acl: self.view.copy_acl(&list),
            data_len: None,
            hash,
            digest: 0,
        };
        self.view.set_data(self.zxid, &path, data.as_deref(), node);

        let acl = Some(list);
        Ok(match op {
            OpCode::CreateContainer => Txn::CreateContainer(CreateContainerTxn {
                path,
                data,
                acl,
                parent_cversion: cversion,
            }),
            OpCode::CreateTtl => Txn::CreateTtl(CreateTtlTxn {
                path,
                data,
                acl,
                parent_cversion: cversion,
                ttl_ms,
            }),
            _ => {
                let txn = CreateTxn {
                    path,
                    data,
                    acl,
                    ephemeral,
                    parent_cversion: cversion,
                };
                // Java keeps the kind of create2 in the log.
                if op == OpCode::Create2 {
                    Txn::Create2(txn)
                } else {
                    Txn::Create(txn)
                }
            }
        })
    }

    /// Validates the path of a delete. Returns it with the index of the slash that ends the
    /// parent's path.
    fn deletable<'b>(path: Str<'b>) -> Result<(Cow<'b, str>, usize), ErrorCode> {
        let path = path.ok_or(ErrorCode::MarshallingError)?;
        let slash = path::last_slash(&path).filter(|_| !path.contains('\0'));
        let slash = slash.ok_or(ErrorCode::BadArguments)?;
        if UNDELETABLE_PATHS.contains(&&*path) {
            return Err(ErrorCode::BadArguments);
        }
        Ok((path, slash))
    }

    fn delete<'b>(
        &mut self,
        path: Str<'b>,
        version: i32,
        removal: Removal,
    ) -> Result<Txn<'b>, ErrorCode> {
        self.session()?;
        let (path, slash) = Self::deletable(path)?;
        let parent_path = &path[..slash];
        let parent = self.existing(parent_path)?;
        self.allowed(&parent, perms::DELETE)?;
        self.may_change(OpCode::Delete, &path, None)?;
        let node = self.existing(&path)?;
        self.check_removable(&path, &node, removal)?;
        next_version(node.stat.map_or(0, |stat| stat.version), version)?;
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        self.push_delete(&path, parent_path, node, parent);
        Ok(Txn::Delete(DeleteTxn { path }))
    }

    /// Only the container sweep may use this, directly after [`PrepProcessor::may_sweep`]. Java also
    /// accepts it from clients, without an ACL check.
    fn delete_container<'b>(&mut self, path: Buf<'b>) -> Result<Txn<'b>, ErrorCode> {
        if self.requester.session.is_some() {
            return Err(ErrorCode::Unimplemented);
        }
        let path = path.ok_or(ErrorCode::MarshallingError)?;
        let path = match path {
            Cow::Borrowed(bytes) => String::from_utf8_lossy(bytes),
            Cow::Owned(bytes) => Cow::Owned(String::from_utf8_lossy(&bytes).into_owned()),
        };
        let (path, slash) = Self::deletable(Some(path))?;
        let parent_path = &path[..slash];
        let node = self.existing(&path)?;
        let parent = self.existing(parent_path)?;
        self.push_delete(&path, parent_path, node, parent);
        Ok(Txn::DeleteContainer(DeleteTxn { path }))
    }

    fn push_delete(
        &mut self,
        path: &str,
        parent_path: &str,
        node: PendingNodeState,
        parent: PendingNodeState,
    ) {
        let stat = StatPersisted {
            pzxid: self.zxid,
            ..parent.stat.expect("an existing node has a state")
        };
        let parent = PendingNodeState {
            children: parent.children - 1,
            ..parent
        };
        self.view
            .set_stat(self.zxid, parent_path, Some(stat), parent);
        self.view.set_stat(self.zxid, path, None, node);
    }

    fn set_data<'b>(
        &mut self,
        path: Str<'b>,
        data: Buf<'b>,
        version: i32,
    ) -> Result<Txn<'b>, ErrorCode> {
        self.session()?;
        let path = validated(path)?;
        let node = self.existing(&path)?;
        self.allowed(&node, perms::WRITE)?;
        guarded::check_unguarded(&path)?;
        self.may_change(OpCode::SetData, &path, data.as_deref())?;
        check_quota_node(&path, data.as_deref())?;
        if limit_rules::checks_quotas(self.settings, self.tree) {
            let old = OutstandingChanges::data_len(self.tree, &path, &node) as i64;
            let new = data.as_deref().map_or(0, <[u8]>::len) as i64;
            self.quota(&path, new - old, 0)?;
        }
        let stat = node.stat.expect("an existing node has a state");
        let version = next_version(stat.version, version)?;
        let node = PendingNodeState {
            stat: Some(StatPersisted {
                version,
                mtime: self.now.wall_ms,
                mzxid: self.zxid,
                ..stat
            }),
            ..node
        };
        self.view.set_data(self.zxid, &path, data.as_deref(), node);
        Ok(Txn::SetData(SetDataTxn {
            path,
            data,
            version,
        }))
    }

    fn set_acl<'b>(
        &mut self,
        path: Str<'b>,
        list: List<Acl<'b>>,
        version: i32,
    ) -> Result<Txn<'b>, ErrorCode> {
        self.session()?;
        let path = validated(path)?;
        let list = self.accept_acl(list)?;
        let node = self.existing(&path)?;
        self.allowed(&node, perms::ADMIN)?;
        guarded::check_unguarded(&path)?;
        self.open(&path)?;
        if path == CLOSED {
            // The ACL decides who can lift the present fences.
            self.check_fence_rules(OpCode::SetAcl, None)?;
        }
        let stat = node.stat.expect("an existing node has a state");
        let version = next_version(stat.aversion, version)?;
        let stat = StatPersisted {
            aversion: version,
            ..stat
        };
        let node = PendingNodeState {
            acl: self.view.copy_acl(&list),
            ..node
        };
        self.view.set_stat(self.zxid, &path, Some(stat), node);
        Ok(Txn::SetAcl(SetAclTxn {
            path,
            acl: Some(list),
            version,
        }))
    }

    fn check<'b>(&mut self, path: Str<'b>, version: i32) -> Result<Txn<'b>, ErrorCode> {
        self.session()?;
        let path = validated(path)?;
        let node = self.existing(&path)?;
        self.allowed(&node, perms::READ)?;
        let version = next_version(node.stat.map_or(0, |stat| stat.version), version)?;
        Ok(Txn::Check(CheckVersionTxn { path, version }))
    }

    /// A standalone server has no membership to change. As in Java, the ACL is checked last, so an
    /// unauthorized client still learns whether the change would be valid.
    fn reconfig<'b>(&mut self, request: ReconfigRequest<'b>) -> Result<Txn<'b>, ErrorCode> {
        if !self.settings.reconfig {
            return Err(ErrorCode::ReconfigDisabled);
        }
        self.session()?;
        let peer = self.requester.peer.ok_or(ErrorCode::Unimplemented)?;
        let wanted = zooid_zab::ReconfigRequest {
            joining: request.joining.as_deref(),
            leaving: request.leaving.as_deref(),
            members: request.members.as_deref(),
            version: request.config_id,
        };
        let made = peer.reconfigure(&wanted, self.zxid);
        let several = [wanted.joining, wanted.members];
        let several = several.iter().flatten().any(|text| text.contains('|'));
        // Java members cannot parse multiple addresses unless `multiAddress` is enabled.
        if several
            && !self.settings.multi_address
            && matches!(made, Ok(_) | Err(ErrorCode::NewConfigNoQuorum))
        {
            return Err(ErrorCode::BadArguments);
        }
        let text = made?;
        let node = self.existing(CONFIG)?;
        self.allowed(&node, perms::WRITE)?;
        let stat = node.stat.expect("an existing node has a state");
        let node = PendingNodeState {
            stat: Some(StatPersisted {
                version: -1,
                mtime: self.now.wall_ms,
                mzxid: self.zxid,
                ..stat
            }),
            ..node
        };
        let data = Some(text.as_bytes());
        self.view.set_data(self.zxid, CONFIG, data, node);
        Ok(Txn::Reconfig(SetDataTxn {
            path: CONFIG.into(),
            data: Some(text.into_bytes().into()),
            version: -1,
        }))
    }

    /// The session is not checked, because an expired session gets here already marked as closing.
    ///
    /// It is one transaction, however large. If it were split, an election could revive a session without some of its locks.
    fn close_session<'b>(&mut self) -> Result<Txn<'b>, ErrorCode> {
        let session = self.requester.session.unwrap_or(0);
        let (mut paths, mut bytes, max_bytes) = (Vec::new(), 0, self.settings.max_txn_bytes());
        self.view
            .close_session(self.tree, self.zxid, session, |path| {
                // A longer list is not logged.
                if bytes <= max_bytes {
                    bytes += path.len();
                    paths.push(Some(Cow::Owned(path)));
                }
            });
        Ok(Txn::CloseSession {
            paths: self.settings.close_session_txn.then_some(paths),
        })
    }

    /// The first operation that fails rolls back the earlier ones and fails the whole multi.
    fn multi<'b>(&mut self, ops: Vec<MultiOp<'b>>) -> Result<Txn<'b>, ErrorCode> {
        let before = self.view.digest();
        let mut txns = Vec::with_capacity(ops.len());
        let mut failed = false;
        let replaced = guarded::replaced_paths(&ops);
        let mut ops = ops.into_iter();
        while let Some(op) = ops.next() {
            self.tree
                .prefetch_multi(txns.len(), ops.as_slice().iter().map(path_of));
            if failed {
                txns.push(Txn::Error {
                    err: ErrorCode::RuntimeInconsistency.code(),
                });
                continue;
            }
            let made = match op {
                MultiOp::Delete(r) if r.path.as_deref().is_some_and(|it| replaced.contains(it)) => {
                    self.delete(r.path, r.version, Removal::Replacement)
                }
                MultiOp::Create(r) if is_jump(&r) => self.jump_counter(OpCode::Create, r, &txns),
                MultiOp::Create2(r) if is_jump(&r) => self.jump_counter(OpCode::Create2, r, &txns),
                op => self.part(op),
            };
            match made {
                Ok(txn) => txns.push(txn),
                Err(ErrorCode::MarshallingError) => return Err(ErrorCode::MarshallingError),
                Err(code) => {
                    failed = true;
                    self.view.roll_back(self.zxid, before);
                    txns.push(Txn::Error { err: code.code() });
                }
            }
        }
        Ok(Txn::Multi(txns))
    }

    fn part<'b>(&mut self, op: MultiOp<'b>) -> Result<Txn<'b>, ErrorCode> {
        match op {
            MultiOp::Create(r) | MultiOp::Create2(r) | MultiOp::CreateContainer(r)
                if r.flags == create_mode::CONTAINER =>
            {
                self.create(OpCode::CreateContainer, r.into())
            }
            MultiOp::Create(r) => self.create(OpCode::Create, r.into()),
            MultiOp::Create2(r) => self.create(OpCode::Create2, r.into()),
            MultiOp::CreateContainer(r) => self.create(OpCode::CreateContainer, r.into()),
            // The create mode takes precedence over the opcode: without a TTL mode, the TTL is
            // ignored.
            MultiOp::CreateTtl(r) if !create_mode::is_ttl(r.flags) => {
                let op = match r.flags {
                    create_mode::CONTAINER => OpCode::CreateContainer,
                    _ => OpCode::Create,
                };
                self.create(op, CreateParams::from(r).without_ttl())
            }
            MultiOp::CreateTtl(r) => self.create(OpCode::CreateTtl, r.into()),
            MultiOp::Delete(r) => self.delete(r.path, r.version, Removal::Other),
            MultiOp::SetData(r) => self.set_data(r.path, r.data, r.version),
            MultiOp::Check(r) => self.check(r.path, r.version),
            MultiOp::GetData(_) | MultiOp::GetChildren(_) => Err(ErrorCode::MarshallingError),
        }
    }

    /// As in Java, hard limits are checked against applied usage, not against writes in flight.
    fn quota(&self, path: &str, bytes: i64, count: i64) -> Result<(), ErrorCode> {
        // A quota on `/zookeeper` must not prevent new rules.
        if !limit_rules::checks_quotas(self.settings, self.tree) || is_guarded(path) {
            return Ok(());
        }
        let Some(quota) = self.tree.quota_for(path) else {
            return Ok(());
        };
        let (Some(limits), Some(usage)) = (quota.limits, quota.usage) else {
            return Ok(());
        };
        let exceeded = |limit: i64, used: i64, more: i64| {
            more != 0 && limit > -1 && used.saturating_add(more) > limit
        };
        if exceeded(limits.count_hard_limit(), usage.count(), count)
            || exceeded(limits.byte_hard_limit(), usage.bytes(), bytes)
        {
            return Err(ErrorCode::QuotaExceeded);
        }
        Ok(())
    }
}

impl<'b> From<CreateRequest<'b>> for CreateParams<'b> {
    fn from(request: CreateRequest<'b>) -> CreateParams<'b> {
        CreateParams {
            path: request.path,
            data: request.data,
            acl: request.acl,
            flags: request.flags,
            ttl_ms: NO_TTL,
        }
    }
}

impl<'b> From<CreateTtlRequest<'b>> for CreateParams<'b> {
    fn from(request: CreateTtlRequest<'b>) -> CreateParams<'b> {
        CreateParams {
            path: request.path,
            data: request.data,
            acl: request.acl,
            flags: request.flags,
            ttl_ms: request.ttl_ms,
        }
    }
}

impl<'b> CreateParams<'b> {
    fn without_ttl(self) -> CreateParams<'b> {
        CreateParams {
            ttl_ms: NO_TTL,
            ..self
        }
    }
}

/// Returns `Ok(None)` for a multi that is rejected as a whole but still consumes a zxid.
fn decode_multi(body: &[u8]) -> Result<Option<Request<'_>>, ErrorCode> {
    match multi::decode(body) {
        Ok(ops) if ops.iter().all(|op| !op.is_read() && path_of(op).is_some()) => {
            Ok(Some(Request::Multi(MultiRequest { ops })))
        }
        Ok(_) | Err(MultiDecodeFailure::Numbered) => Ok(None),
        Err(MultiDecodeFailure::Unnumbered) => Err(ErrorCode::MarshallingError),
    }
}

fn path_of<'o>(op: &'o MultiOp<'_>) -> Option<&'o str> {
    match op {
        MultiOp::Create(r) | MultiOp::Create2(r) | MultiOp::CreateContainer(r) => r.path.as_deref(),
        MultiOp::CreateTtl(r) => r.path.as_deref(),
        MultiOp::Delete(r) => r.path.as_deref(),
        MultiOp::SetData(r) => r.path.as_deref(),
        MultiOp::Check(r) => r.path.as_deref(),
        MultiOp::GetData(r) => r.path.as_deref(),
        MultiOp::GetChildren(r) => r.path.as_deref(),
    }
}

/// Rejects quota nodes for the root and malformed quota data, as ZooKeeper 3.9.7 does. Older Java
/// members of the ensemble would crash on them at every start.
#[inline]
fn check_quota_node(path: &str, data: Option<&[u8]>) -> Result<(), ErrorCode> {
    match quota_subtree(path) {
        Some(subtree) if subtree.is_empty() || !QuotaStats::is_valid(data) => {
            Err(ErrorCode::BadArguments)
        }
        _ => Ok(()),
    }
}

fn validated(path: Str<'_>) -> Result<Cow<'_, str>, ErrorCode> {
    let path = path.ok_or(ErrorCode::BadArguments)?;
    path::validate(&path).map_err(|_| ErrorCode::BadArguments)?;
    Ok(path)
}

/// Returns the next version, if `expected` is -1 or equals `current`.
fn next_version(current: i32, expected: i32) -> Result<i32, ErrorCode> {
    if expected != -1 && expected != current {
        return Err(ErrorCode::BadVersion);
    }
    Ok(zooid_proto::version::next(current))
}
