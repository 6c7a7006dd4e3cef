//! A model of everything that is committed, against which replies and events are checked.
//!
//! - C1: a write takes effect at most once, and never after it was reported as failed.
//! - C2: the reply to a write equals its transaction.
//! - C3: a read returns the committed state at its zxid.
//! - C4: a read reflects all earlier writes of its session, and none of the later ones.
//! - C5: no reply or event shows a zxid that is not committed.
//! - C7: a read or a write is refused exactly if the ACL at its zxid excludes its user.
//!
//! Clients reuse xids, so a write is identified by a [`RequestId`] at the start of its data.

use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::client::event;
use zooid_proto::txn::{LogEntry, Txn, TxnHeader};
use zooid_proto::zxid::{counter, epoch};

use super::access::{User, parse_acl};
use super::sweep::SweepChecker;

/// Identifies a request within a run. A later request has a greater ID.
pub(crate) type RequestId = u32;

/// The nodes that clients read and watch.
pub(crate) const KEYS: [&str; 6] = ["/k0", "/k1", "/k2", "/k3", "/k4", "/k5"];

/// The key whose ACL clients change.
pub(crate) const ACL_KEY: usize = 3;

/// The key that is usually a TTL node.
pub(crate) const TTL_KEY: usize = 4;

/// The key that is usually a container.
pub(crate) const CONTAINER_KEY: usize = 5;

/// The index of a path in [`KEYS`].
pub(crate) fn key_of(path: &str) -> Option<usize> {
    KEYS.iter().position(|key| *key == path)
}

/// The ID of the write that produced `data`.
pub(crate) fn writer_of(data: Option<&[u8]>) -> Option<RequestId> {
    Some(RequestId::from_be_bytes(*data?.first_chunk()?))
}

/// The content of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NodeState {
    pub(crate) writer: Option<RequestId>,
    pub(crate) version: i32,
    pub(crate) mzxid: i64,
}

/// A committed change of one of the [`KEYS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyChange {
    pub(crate) zxid: i64,
    pub(crate) key: usize,
    /// The type of the watch event.
    pub(crate) event: i32,
    /// The owner of the node, which decides who receives the event.
    pub(crate) owner: User,
}

/// What a write did, according to its transaction or to its reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteResult {
    /// It succeeded. Writes without data, such as closeSession, have no ID.
    Applied(Option<RequestId>),
    /// It failed with this error code.
    Failed(i32),
    /// It was a multi, and one of its operations failed.
    MultiFailed,
}

impl WriteResult {
    /// The result of a failed multi whose first operation has this error code.
    pub(crate) fn of_failed_multi(err: i32) -> WriteResult {
        match err == zooid_proto::ErrorCode::QuotaExceeded.code() {
            true => WriteResult::Failed(err),
            false => WriteResult::MultiFailed,
        }
    }
}

/// The origin and the result of a committed transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CommittedTxn {
    pub(crate) session: i64,
    pub(crate) xid: i32,
    pub(crate) result: WriteResult,
}

/// The committed facts about a session.
#[derive(Debug, Default)]
pub(crate) struct SessionRecord {
    /// The zxid and the timeout of its createSession. A local session has none.
    pub(crate) created: Option<(i64, i32)>,
    /// The zxid of its first closeSession.
    pub(crate) closed: Option<i64>,
    /// Whether that transaction was an expiry.
    pub(crate) is_expired: bool,
    user: User,
    /// The zxid of each write that took effect.
    writes: BTreeMap<RequestId, i64>,
    /// The newest read that must reflect all earlier writes, even those of another epoch.
    last_strict_read: RequestId,
}

/// The committed transactions, and the state that they produce.
#[derive(Debug, Default)]
pub(crate) struct CommittedState {
    txns: BTreeMap<i64, CommittedTxn>,
    epochs: BTreeSet<i64>,
    /// The state of each key after each of its changes, in zxid order.
    versions: [Vec<(i64, Option<NodeState>)>; KEYS.len()],
    changes: Vec<KeyChange>,
    sessions: BTreeMap<i64, SessionRecord>,
    rejected: BTreeSet<RequestId>,
    /// The owner of [`ACL_KEY`] after each change of its ACL, in zxid order.
    owners: Vec<(i64, User)>,
    sweep: SweepChecker,
}

impl CommittedState {
    /// The zxid of the newest committed transaction.
    pub(crate) fn last_zxid(&self) -> i64 {
        self.txns.last_key_value().map_or(0, |(zxid, _)| *zxid)
    }

    /// All changes of the [`KEYS`], in commit order.
    pub(crate) fn changes(&self) -> &[KeyChange] {
        &self.changes
    }

    pub(crate) fn session(&self, id: i64) -> Option<&SessionRecord> {
        self.sessions.get(&id)
    }

    /// Records the user of a session's client.
    pub(crate) fn authenticate(&mut self, session: i64, user: User) {
        self.sessions.entry(session).or_default().user = user;
    }

    /// Forgets all transactions. The users of sessions remain, for a replay.
    pub(crate) fn clear(&mut self) {
        for (session, record) in std::mem::take(self).sessions {
            self.authenticate(session, record.user);
        }
    }

    /// The owner of a key at `zxid`. For a deleted node, that is its last owner.
    pub(crate) fn owner(&self, key: usize, zxid: i64) -> User {
        match key {
            ACL_KEY => value_at(&self.owners, zxid),
            _ => User::Anonymous,
        }
    }

    /// The content of a key at `zxid`.
    pub(crate) fn node(&self, key: usize, zxid: i64) -> Option<NodeState> {
        value_at(&self.versions[key], zxid)
    }

    /// Checks whether a session's request for a key was rightly refused or admitted.
    pub(crate) fn check_access(
        &self,
        session: i64,
        key: usize,
        zxid: i64,
        is_refused: bool,
    ) -> Result<(), String> {
        let user = self
            .session(session)
            .map(|one| one.user)
            .unwrap_or_default();
        let owner = self.node(key, zxid).map(|_| self.owner(key, zxid));
        if owner.is_some_and(|owner| !user.may_access(owner)) == is_refused {
            return Ok(());
        }
        let outcome = if is_refused { "refused" } else { "granted" };
        Err(format!(
            "C7: {user:?} was {outcome} access to {} at {zxid:x}, when its owner was {owner:?}",
            KEYS[key]
        ))
    }

    /// Records that an epoch is established, which makes its initial zxid visible to clients.
    pub(crate) fn establish(&mut self, epoch: i64) {
        self.epochs.insert(epoch);
    }

    /// Records the next committed transaction.
    pub(crate) fn commit(&mut self, entry: &LogEntry<'_>) -> Result<WriteResult, String> {
        let (zxid, session) = (entry.header.zxid, entry.header.client_id);
        let is_error = |txn: &Txn<'_>| matches!(txn, Txn::Error { .. });
        let result = match &entry.txn {
            Txn::Error { err } => WriteResult::Failed(*err),
            Txn::Multi(txns) if txns.iter().any(is_error) => match txns[0] {
                Txn::Error { err } => WriteResult::of_failed_multi(err),
                _ => WriteResult::MultiFailed,
            },
            Txn::Multi(txns) => {
                let mut writer = None;
                for txn in txns {
                    writer = writer.or(self.apply(&entry.header, txn)?);
                }
                WriteResult::Applied(writer)
            }
            txn => WriteResult::Applied(self.apply(&entry.header, txn)?),
        };
        let xid = entry.header.cxid;
        let txn = CommittedTxn {
            session,
            xid,
            result,
        };
        self.txns.insert(zxid, txn);
        let record = self.sessions.entry(session).or_default();
        match entry.txn {
            Txn::CreateSession { timeout_ms } => {
                if let Some((first, _)) = record.created.replace((zxid, timeout_ms)) {
                    return Err(format!(
                        "C1: session {session:x} was created twice, at {first:x} and {zxid:x}"
                    ));
                }
            }
            Txn::CloseSession { .. } if record.closed.is_none() => {
                (record.closed, record.is_expired) = (Some(zxid), xid == 0);
            }
            _ => {}
        }
        let WriteResult::Applied(Some(id)) = result else {
            return Ok(result);
        };
        if let Some(first) = record.writes.insert(id, zxid) {
            return Err(format!(
                "C1: write {id} took effect twice, at {first:x} and {zxid:x}"
            ));
        }
        if self.rejected.contains(&id) {
            return Err(format!(
                "C1: write {id} took effect at {zxid:x} after it was reported as failed"
            ));
        }
        if id < record.last_strict_read {
            return Err(format!(
                "C4: write {id} of session {session:x} took effect at {zxid:x}, after its later read {} was answered",
                record.last_strict_read
            ));
        }
        Ok(result)
    }

    /// Applies one operation to the model, and returns the ID in its data.
    fn apply(&mut self, header: &TxnHeader, txn: &Txn<'_>) -> Result<Option<RequestId>, String> {
        let zxid = header.zxid;
        self.sweep.apply(txn, header.time_ms)?;
        let (event, data, version) = match txn {
            Txn::Create(create) => (event::CREATED, create.data.as_deref(), 0),
            Txn::SetData(set) => (event::DATA_CHANGED, set.data.as_deref(), set.version),
            Txn::CreateTtl(create) => (event::CREATED, create.data.as_deref(), 0),
            Txn::CreateContainer(create) => (event::CREATED, create.data.as_deref(), 0),
            Txn::Delete(_) | Txn::DeleteContainer(_) => (event::DELETED, None, 0),
            Txn::SetAcl(set) => {
                let (owner, writer) = parse_acl(set.acl.as_deref().unwrap_or_default());
                self.owners.push((zxid, owner));
                return Ok(writer);
            }
            _ => return Ok(None),
        };
        let writer = writer_of(data);
        if let Some(key) = txn.path().and_then(key_of) {
            match (key, event) {
                (ACL_KEY, event::CREATED) => self.owners.push((zxid, User::Anonymous)),
                (ACL_KEY, event::DATA_CHANGED) => {
                    self.check_access(header.client_id, key, zxid, false)?
                }
                _ => {}
            }
            let state = NodeState {
                writer,
                version,
                mzxid: zxid,
            };
            self.versions[key].push((zxid, (event != event::DELETED).then_some(state)));
            let owner = self.owner(key, zxid);
            self.changes.push(KeyChange {
                zxid,
                key,
                event,
                owner,
            });
        }
        let parent = txn.path().and_then(|path| key_of(path.rsplit_once('/')?.0));
        if let Some(key) = parent.filter(|_| event != event::DATA_CHANGED) {
            let (event, owner) = (event::CHILDREN_CHANGED, self.owner(key, zxid));
            self.changes.push(KeyChange {
                zxid,
                key,
                event,
                owner,
            });
        }
        Ok(writer)
    }

    /// Checks the zxid of any frame that a client receives.
    pub(crate) fn check_visible(&self, zxid: i64) -> Result<(), String> {
        let is_initial = counter(zxid) == 0 && self.epochs.contains(&epoch(zxid));
        if zxid == 0 || is_initial || self.txns.contains_key(&zxid) {
            return Ok(());
        }
        Err(format!(
            "C5: a frame shows zxid {zxid:x}, which is not committed"
        ))
    }

    pub(crate) fn txn(&self, zxid: i64) -> Option<CommittedTxn> {
        self.txns.get(&zxid).copied()
    }

    /// Checks the reply to write `id`, which reports the transaction `reply` at `zxid`.
    pub(crate) fn check_write(
        &mut self,
        id: RequestId,
        zxid: i64,
        reply: CommittedTxn,
    ) -> Result<(), String> {
        let txn = self.txns.get(&zxid);
        if txn != Some(&reply) {
            return Err(format!(
                "C2: write {id} was answered as {reply:x?} at {zxid:x}, but that transaction is {txn:x?}"
            ));
        }
        match reply.result {
            WriteResult::Applied(_) => Ok(()),
            _ => self.reject(reply.session, id),
        }
    }

    /// Records that a client was told that write `id` failed.
    pub(crate) fn reject(&mut self, session: i64, id: RequestId) -> Result<(), String> {
        self.rejected.insert(id);
        match self.session(session).and_then(|one| one.writes.get(&id)) {
            Some(zxid) => Err(format!(
                "C1: write {id} was reported as failed, but took effect at {zxid:x}"
            )),
            None => Ok(()),
        }
    }

    /// Checks the node in a reply at `zxid`.
    pub(crate) fn check_node(
        &self,
        key: usize,
        zxid: i64,
        found: Option<NodeState>,
    ) -> Result<(), String> {
        let expected = self.node(key, zxid);
        if found == expected {
            return Ok(());
        }
        Err(format!(
            "C3: {} was returned as {found:x?} at {zxid:x}, but is {expected:x?}",
            KEYS[key]
        ))
    }

    /// Checks the position of read `id`, answered at `zxid`, among its session's writes. Unless
    /// `is_strict`, earlier writes are left to the weaker rule S2.
    pub(crate) fn check_read_position(
        &mut self,
        session: i64,
        id: RequestId,
        zxid: i64,
        is_strict: bool,
    ) -> Result<(), String> {
        let record = self.sessions.entry(session).or_default();
        if let Some((later, at)) = record.writes.range(id..).find(|(_, at)| **at <= zxid) {
            return Err(format!(
                "C4: read {id} at {zxid:x} reflects the later write {later} of its session, at {at:x}"
            ));
        }
        if !is_strict {
            return Ok(());
        }
        record.last_strict_read = id;
        match record.writes.range(..id).next_back() {
            Some((earlier, at)) if *at > zxid => Err(format!(
                "C4: read {id} at {zxid:x} misses the earlier write {earlier} of its session, at {at:x}"
            )),
            _ => Ok(()),
        }
    }
}

/// The last value up to `zxid` in a list that is in zxid order.
fn value_at<T: Copy + Default>(values: &[(i64, T)], zxid: i64) -> T {
    let visible = &values[..values.partition_point(|(at, _)| *at <= zxid)];
    visible.last().map(|(_, value)| *value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_proto::txn::{SetDataTxn, kind};

    const SESSION: i64 = 7;

    fn set(state: &mut CommittedState, zxid: i64, id: RequestId) -> Result<WriteResult, String> {
        state.commit(&LogEntry {
            header: TxnHeader {
                client_id: SESSION,
                cxid: 1,
                zxid,
                time_ms: 0,
                kind: kind::SET_DATA,
            },
            txn: Txn::SetData(SetDataTxn {
                path: KEYS[0].into(),
                data: Some(id.to_be_bytes().to_vec().into()),
                version: 1,
            }),
            digest: None,
        })
    }

    #[test]
    fn a_repeated_or_rejected_write_is_detected() {
        let mut state = CommittedState::default();
        assert_eq!(set(&mut state, 1, 10), Ok(WriteResult::Applied(Some(10))));
        assert!(set(&mut state, 2, 10).unwrap_err().contains("twice"));
        assert!(state.reject(SESSION, 10).is_err());
        assert_eq!(state.reject(SESSION, 11), Ok(()));
        assert!(set(&mut state, 3, 11).unwrap_err().contains("failed"));
    }

    #[test]
    fn the_reply_of_another_write_with_the_same_xid_is_detected() {
        let mut state = CommittedState::default();
        set(&mut state, 1, 10).unwrap();
        let reply = |id| CommittedTxn {
            session: SESSION,
            xid: 1,
            result: WriteResult::Applied(Some(id)),
        };
        assert_eq!(state.check_write(10, 1, reply(10)), Ok(()));
        assert!(state.check_write(11, 1, reply(11)).is_err());
        assert!(state.check_visible(2).is_err());
    }

    #[test]
    fn access_must_match_the_acl_at_its_zxid() {
        let mut state = CommittedState::default();
        let node = NodeState {
            writer: None,
            version: 0,
            mzxid: 1,
        };
        state.versions[ACL_KEY].push((1, Some(node)));
        state.owners.push((2, parse_acl(&User::Alice.acl(9)).0));
        state.authenticate(SESSION, User::Bob);
        assert!(state.check_access(SESSION, ACL_KEY, 1, true).is_err());
        assert!(state.check_access(SESSION, ACL_KEY, 2, false).is_err());
        assert_eq!(state.check_access(SESSION, ACL_KEY, 2, true), Ok(()));
    }

    #[test]
    fn a_read_must_lie_between_the_neighbouring_writes_of_its_session() {
        let mut state = CommittedState::default();
        set(&mut state, 1, 10).unwrap();
        set(&mut state, 2, 12).unwrap();
        assert!(state.check_read_position(SESSION, 11, 0, true).is_err());
        assert_eq!(state.check_read_position(SESSION, 11, 1, true), Ok(()));
        assert!(state.check_read_position(SESSION, 11, 2, false).is_err());
        assert!(state.check_node(0, 1, None).is_err());
        assert_eq!(state.check_read_position(SESSION, 14, 2, true), Ok(()));
        assert!(set(&mut state, 3, 13).is_err());
    }
}
