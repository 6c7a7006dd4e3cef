//! Tracks client sessions: IDs, passwords and expiry (`SessionTrackerImpl` in Java).

pub(crate) mod events;
mod failover;
pub(crate) mod passwords;

use crate::clients::handle::close_cause::CloseCause;
use crate::clients::handle::lease::Lease;
use crate::clients::handle::session::SessionAttachment;
pub use crate::clients::handle::session::{Session, SessionOwner};
use crate::clients::handle::{CloseMode, ConnHandle};
use crate::time::ClockReading;
use hashbrown::HashMap;
use parking_lot::{Mutex, RwLock};
use passwords::SessionPasswords;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

/// This `ephemeralOwner` value marks container nodes, so it is never used as a session ID.
const CONTAINER_OWNER: i64 = i64::MIN;

/// All sessions of a server.
pub struct Sessions {
    tick_ms: i64,
    table: RwLock<SessionTable>,
    /// Sessions created or attached since [`SessionExpiryQueue`] last ran, which may need an earlier bucket.
    fresh: Mutex<Vec<Arc<Session>>>,
    /// Whether session activity is reported, to a remote leader or for lease renewals.
    reporting: AtomicBool,
    /// See [`Sessions::are_leases_waived`].
    are_leases_waived: AtomicBool,
    /// Sessions that were active since the last report.
    active: Mutex<Vec<Arc<Session>>>,
    /// The number of local sessions.
    locals: AtomicUsize,
    pub(crate) passwords: SessionPasswords,
}

struct SessionTable {
    sessions: HashMap<i64, Arc<Session>, foldhash::fast::FixedState>,
    next_id: i64,
}

/// The initial state of a session.
#[derive(Default)]
struct NewSessionParams {
    handle: Weak<ConnHandle>,
    owner: SessionOwner,
    local: bool,
}

/// The session is unknown or has ended, or the password is wrong. Clients cannot tell which.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionRejected;

impl Sessions {
    /// Creates an empty table. IDs are seeded from the wall clock, which does not restart after a
    /// reboot as the clock that Java uses does.
    pub fn new(server_id: u8, tick_ms: i32, now: ClockReading) -> Sessions {
        let time = ((now.wall_ms as u64) << 24 >> 8) as i64;
        let next_id = time | i64::from(server_id) << 56;
        Sessions {
            tick_ms: i64::from(tick_ms.max(1)),
            table: RwLock::new(SessionTable {
                sessions: HashMap::default(),
                next_id,
            }),
            fresh: Mutex::default(),
            reporting: AtomicBool::new(false),
            are_leases_waived: AtomicBool::new(false),
            active: Mutex::default(),
            locals: AtomicUsize::new(0),
            passwords: SessionPasswords::default(),
        }
    }

    /// Advances the next ID by the last zxid. Each earlier global session consumed a zxid, so no ID
    /// or password is reused even if a machine without a hardware clock boots at the same time
    /// again. Local sessions consume no zxid and an empty disk has none, so in those cases
    /// uniqueness depends on the clock alone.
    pub(crate) fn skip_ids(&self, last_zxid: i64) {
        const SERVER: i64 = 0xff << 56;
        let next = &mut self.table.write().next_id;
        *next = *next & SERVER | next.wrapping_add(last_zxid) & !SERVER;
    }

    /// Creates a global session for a connection.
    pub fn create(
        &self,
        timeout_ms: i32,
        handle: &Arc<ConnHandle>,
        now: ClockReading,
    ) -> Arc<Session> {
        self.create_for(timeout_ms, handle, false, now)
    }

    /// Creates a local session for a connection.
    pub(crate) fn create_local(
        &self,
        timeout_ms: i32,
        handle: &Arc<ConnHandle>,
        now: ClockReading,
    ) -> Arc<Session> {
        self.create_for(timeout_ms, handle, true, now)
    }

    fn create_for(
        &self,
        timeout_ms: i32,
        handle: &Arc<ConnHandle>,
        local: bool,
        now: ClockReading,
    ) -> Arc<Session> {
        let mut table = self.table.write();
        // The table can hold IDs from an earlier run, for example after the clock was set back.
        let id = loop {
            let id = self.passwords.new_id(table.next_id);
            table.next_id += 1;
            if id != CONTAINER_OWNER && !table.sessions.contains_key(&id) {
                break id;
            }
        };
        let session = NewSessionParams {
            handle: Arc::downgrade(handle),
            owner: SessionOwner::Here,
            local,
        };
        self.insert(&mut table, id, timeout_ms, session, now)
    }

    /// Starts a new term. Only the sessions in `stored` remain, each with its full timeout and no
    /// owner. As in Java, local sessions end with their term. `reporting` enables
    /// [`Sessions::take_active`].
    pub fn begin_term(
        &self,
        stored: impl Iterator<Item = (i64, i32)>,
        reporting: bool,
        now: ClockReading,
    ) {
        self.begin_term_with(&[], stored, reporting, now);
    }

    /// Like [`Sessions::begin_term`], but the sessions in `kept` remain too, with their connections.
    /// The local ones among them also keep their expiry times.
    pub(crate) fn begin_term_with(
        &self,
        kept: &[Arc<Session>],
        stored: impl Iterator<Item = (i64, i32)>,
        reporting: bool,
        now: ClockReading,
    ) {
        self.reporting.store(reporting, Ordering::Relaxed);
        self.take_active();
        self.fresh.lock().clear();
        let mut table = self.table.write();
        let client_of = |it: &Arc<Session>| Some((it.id, it.state.lock().last_client.take()?));
        let last_clients = Vec::from_iter(table.sessions.values().filter_map(client_of));
        // A connection may still hold a local session from the previous term. The core rejects its
        // writes, because that session is no longer in the table.
        table.sessions.clear();
        let locals = kept.iter().filter(|session| session.is_local());
        self.locals.store(locals.count(), Ordering::Relaxed);
        for session in kept {
            session.state.lock().owner = SessionOwner::Nobody;
            session.bucket_ms.store(i64::MAX, Ordering::Relaxed);
            session.proposed(0);
            if !session.is_local() {
                self.extend(session, session.timeout_ms(), now);
            }
            table.sessions.insert(session.id, session.clone());
            self.fresh.lock().push(session.clone());
        }
        for (id, timeout_ms) in stored {
            if !table.sessions.contains_key(&id) {
                self.insert(&mut table, id, timeout_ms, NewSessionParams::default(), now);
            }
        }
        for (id, client) in last_clients {
            if let Some(session) = table.sessions.get(&id) {
                session.state.lock().last_client = Some(client);
            }
        }
    }

    /// Registers a session recovered from disk, with its full timeout.
    pub fn restore(&self, id: i64, timeout_ms: i32, now: ClockReading) {
        let mut table = self.table.write();
        self.insert(&mut table, id, timeout_ms, NewSessionParams::default(), now);
    }

    /// Registers a session whose ID a learner has assigned.
    pub(crate) fn open_for_learner(
        &self,
        id: i64,
        timeout_ms: i32,
        learner: u64,
        now: ClockReading,
    ) -> Arc<Session> {
        let mut table = self.table.write();
        let session = NewSessionParams {
            owner: SessionOwner::Learner(learner),
            ..NewSessionParams::default()
        };
        self.insert(&mut table, id, timeout_ms, session, now)
    }

    /// Upgrades a local session to a global one (`upgradeSession` in Java). Returns `false` if it
    /// was not local.
    pub(crate) fn make_global(&self, session: &Arc<Session>, now: ClockReading) -> bool {
        // The swap lets only one caller upgrade, so the session gets a single creation transaction.
        let was_local = session.local.swap(false, Ordering::Relaxed);
        if was_local {
            self.locals.fetch_sub(1, Ordering::Relaxed);
            session.lease.grant(now.mono_ms, session.timeout_ms());
            self.touch(session, session.timeout_ms(), now);
        }
        was_local
    }

    /// Whether this exact session object is in the table, as opposed to one from an earlier term.
    pub(crate) fn holds(&self, session: &Arc<Session>) -> bool {
        let table = self.table.read();
        let known = table.sessions.get(&session.id);
        known.is_some_and(|known| Arc::ptr_eq(known, session))
    }

    /// Moves a session to the learner on which its client reconnected, and returns `false` if it
    /// has ended. A previous connection on this server is closed and added to `woken`.
    pub(crate) fn revalidate(
        &self,
        id: i64,
        timeout_ms: i32,
        learner: u64,
        now: ClockReading,
        woken: &mut Vec<Arc<ConnHandle>>,
    ) -> bool {
        let Some(session) = self.get(id).filter(|session| !session.is_local()) else {
            return false;
        };
        // Expiry takes the same lock, so the session is either extended or already closing. The
        // leader never confirms a session that it has decided to expire.
        let before = {
            let mut state = session.state.lock();
            if session.is_closing() {
                return false;
            }
            self.extend(&session, timeout_ms, now);
            state.owner = SessionOwner::Learner(learner);
            state.last_client = None;
            std::mem::take(&mut state.handle)
        };
        self.fresh.lock().push(session);
        if let Some(before) = before.upgrade() {
            // The old connection may have submitted writes that the core has not seen yet. Closing
            // alone would let them execute after the session has moved.
            before.fence();
            before.set_close_cause(CloseCause::Moved);
            before.close(CloseMode::Now);
            woken.push(before);
        }
        true
    }

    /// Takes the sessions that were active since the last call.
    pub(crate) fn take_active(&self) -> Vec<Arc<Session>> {
        let active = std::mem::take(&mut *self.active.lock());
        for session in &active {
            // Activity between the take and this store is covered by the current report. Later
            // activity queues the session for the next one.
            session.active.store(false, Ordering::Relaxed);
        }
        active
    }

    fn insert(
        &self,
        table: &mut SessionTable,
        id: i64,
        timeout_ms: i32,
        new: NewSessionParams,
        now: ClockReading,
    ) -> Arc<Session> {
        let NewSessionParams {
            handle,
            owner,
            local,
        } = new;
        let is_here = owner == SessionOwner::Here;
        if local {
            self.locals.fetch_add(1, Ordering::Relaxed);
        }
        let session = Arc::new(Session {
            id,
            timeout_ms: AtomicI32::new(timeout_ms),
            expires_at_ms: AtomicI64::new(self.expiry(timeout_ms, now)),
            bucket_ms: AtomicI64::new(i64::MAX),
            waiting: AtomicU32::new(0),
            last_proposed: AtomicI64::new(0),
            closing: AtomicBool::new(false),
            state: Mutex::new(SessionAttachment {
                owner,
                handle,
                last_client: None,
            }),
            local: AtomicBool::new(local),
            active: AtomicBool::new(false),
            lease: Lease::default(),
        });
        if local {
            session.lease.grant_forever();
        } else if is_here {
            // The client gets its first frame after the commit that creates the session, which
            // confirms this lease.
            session.lease.grant(now.mono_ms, timeout_ms);
        }
        // Only this server's own clients count as active. Reporting other sessions to the leader
        // would extend ones that are silent, or that have a shorter timeout elsewhere.
        if is_here {
            self.touch(&session, timeout_ms, now);
        }
        table.sessions.insert(id, session.clone());
        self.fresh.lock().push(session.clone());
        session
    }

    /// Attaches a reconnecting client to its session. The previous connection is closed and added
    /// to `woken`. A wrong password changes nothing.
    pub fn attach(
        &self,
        id: i64,
        password_given: &[u8],
        timeout_ms: i32,
        handle: &Arc<ConnHandle>,
        now: ClockReading,
        woken: &mut Vec<Arc<ConnHandle>>,
    ) -> Result<Arc<Session>, SessionRejected> {
        if !self.passwords.verify(id, password_given) {
            return Err(SessionRejected);
        }
        self.attach_known(id, timeout_ms, handle, now, woken)
    }

    /// Like [`Sessions::attach`], when the password is already verified.
    pub(crate) fn attach_known(
        &self,
        id: i64,
        timeout_ms: i32,
        handle: &Arc<ConnHandle>,
        now: ClockReading,
        woken: &mut Vec<Arc<ConnHandle>>,
    ) -> Result<Arc<Session>, SessionRejected> {
        let session = self.get(id).ok_or(SessionRejected)?;
        self.move_to(&session, timeout_ms, handle, now, woken)?;
        Ok(session)
    }

    /// Attaches a connection to a session that the leader has revalidated.
    pub(crate) fn attach_valid(
        &self,
        id: i64,
        timeout_ms: i32,
        handle: &Arc<ConnHandle>,
        now: ClockReading,
        woken: &mut Vec<Arc<ConnHandle>>,
    ) -> Result<Arc<Session>, SessionRejected> {
        let session = self.get(id).unwrap_or_else(|| {
            let mut table = self.table.write();
            self.insert(&mut table, id, timeout_ms, NewSessionParams::default(), now)
        });
        self.move_to(&session, timeout_ms, handle, now, woken)?;
        Ok(session)
    }

    fn move_to(
        &self,
        session: &Arc<Session>,
        timeout_ms: i32,
        handle: &Arc<ConnHandle>,
        now: ClockReading,
        woken: &mut Vec<Arc<ConnHandle>>,
    ) -> Result<(), SessionRejected> {
        let before = {
            let mut state = session.state.lock();
            if session.is_closing() {
                return Err(SessionRejected);
            }
            state.owner = SessionOwner::Here;
            // Touch under the lock, so that `SessionExpiryQueue::due` sees the new deadline or has already
            // closed the session.
            self.touch(session, timeout_ms, now);
            session.timeout_ms.store(timeout_ms, Ordering::Relaxed);
            state.last_client = None;
            std::mem::replace(&mut state.handle, Arc::downgrade(handle))
        };
        // With a shorter timeout, the session may expire before its current bucket is due.
        self.fresh.lock().push(session.clone());
        if let Some(before) = before.upgrade().filter(|before| before.id != handle.id) {
            // Fence before closing: writes that the old connection has already submitted must not
            // execute after those of the new one.
            before.fence();
            before.set_close_cause(CloseCause::Moved);
            before.close(CloseMode::Now);
            woken.push(before);
        }
        Ok(())
    }

    /// Extends a session's expiry by its full timeout, because its client is active on this server.
    pub fn touch(&self, session: &Arc<Session>, timeout_ms: i32, now: ClockReading) {
        self.extend(session, timeout_ms, now);
        session.lease.record_activity(now.mono_ms);
        // The plain load keeps the common, already reported case free of locked instructions.
        if self.reporting.load(Ordering::Relaxed)
            && !session.is_local()
            && !session.active.load(Ordering::Relaxed)
            && !session.active.swap(true, Ordering::Relaxed)
        {
            self.active.lock().push(session.clone());
        }
    }

    /// Extends a session's expiry by its full timeout, without reporting it as active.
    pub(crate) fn extend(&self, session: &Session, timeout_ms: i32, now: ClockReading) {
        let expires = self.expiry(timeout_ms, now);
        session.expires_at_ms.store(expires, Ordering::Relaxed);
    }

    /// The expiry time of a session touched now, rounded up to the next tick, monotonic ms.
    fn expiry(&self, timeout_ms: i32, now: ClockReading) -> i64 {
        ((now.mono_ms + i64::from(timeout_ms)) / self.tick_ms + 1) * self.tick_ms
    }

    /// Looks up a session by ID.
    pub fn get(&self, id: i64) -> Option<Arc<Session>> {
        self.table.read().sessions.get(&id).cloned()
    }

    /// Number of sessions.
    pub fn len(&self) -> usize {
        self.table.read().sessions.len()
    }

    /// The number of local sessions.
    pub fn local_len(&self) -> usize {
        self.locals.load(Ordering::Relaxed)
    }

    /// The IDs of the local sessions, in arbitrary order.
    pub fn locals(&self) -> Vec<i64> {
        let table = self.table.read();
        let locals = table.sessions.values().filter(|session| session.is_local());
        locals.map(|session| session.id).collect()
    }

    /// Whether there are no sessions.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// All sessions, in arbitrary order.
    pub fn all(&self) -> Vec<Arc<Session>> {
        self.table.read().sessions.values().cloned().collect()
    }

    /// Marks a session as closing; `false` if it was already.
    pub fn begin_close(&self, session: &Session) -> bool {
        session.end(&mut session.state.lock())
    }

    /// Removes a session that has ended.
    pub fn remove(&self, id: i64) -> Option<Arc<Session>> {
        let session = self.table.write().sessions.remove(&id)?;
        // A concurrent attach may have looked the session up before the removal. Marking it as
        // closing under its lock makes a later attach fail.
        session.end(&mut session.state.lock());
        if session.is_local() {
            self.locals.fetch_sub(1, Ordering::Relaxed);
        }
        Some(session)
    }
}

/// Sessions bucketed by expiry time. Touching a session does not move it: when a bucket is due, the
/// sessions touched in the meantime move to a later one.
#[derive(Default)]
pub struct SessionExpiryQueue {
    buckets: BTreeMap<i64, Vec<Arc<Session>>>,
    only_local: bool,
}

impl SessionExpiryQueue {
    /// Tracks only local sessions, which are the only ones that a non-leader may expire.
    pub fn of_local() -> SessionExpiryQueue {
        SessionExpiryQueue {
            only_local: true,
            ..SessionExpiryQueue::default()
        }
    }

    /// Time of the first bucket, monotonic, ms.
    pub fn next(&self) -> Option<i64> {
        self.buckets.keys().next().copied()
    }

    /// Marks the expired sessions as closing and returns them.
    pub fn due(&mut self, sessions: &Sessions, now: ClockReading) -> Vec<Arc<Session>> {
        self.due_slice(sessions, now, usize::MAX)
    }

    /// Like [`SessionExpiryQueue::due`], for up to `max` sessions. The others remain due.
    pub(crate) fn due_slice(
        &mut self,
        sessions: &Sessions,
        now: ClockReading,
        max: usize,
    ) -> Vec<Arc<Session>> {
        let only_local = self.only_local;
        let concerns = |session: &Session| !only_local || session.is_local();
        for session in std::mem::take(&mut *sessions.fresh.lock()) {
            if !concerns(&session) {
                continue;
            }
            let expires = session.expires_at_ms();
            // If the session is in an earlier bucket, it moves when that is due. Adding an entry on
            // every reconnect would let one client fill all the buckets.
            if expires < session.bucket_ms.load(Ordering::Relaxed) {
                self.put(session, expires);
            }
        }
        let mut due = Vec::new();
        while let Some(bucket) = self
            .buckets
            .first_entry()
            .filter(|b| *b.key() <= now.mono_ms && due.len() < max)
        {
            let (at, mut slice) = bucket.remove_entry();
            if slice.len() > max - due.len() {
                let last = slice.split_off(slice.len() - (max - due.len()));
                self.buckets.insert(at, std::mem::replace(&mut slice, last));
            }
            for session in slice {
                // Entries are never removed from a bucket early. This one is stale if the session
                // has since moved to another bucket or been upgraded to a global one.
                if session.bucket_ms.load(Ordering::Relaxed) != at || !concerns(&session) {
                    continue;
                }
                // The deadline is read and the session ended under one lock, so a reconnect either
                // extends the session in time or is refused.
                let mut state = session.state.lock();
                let expires = session.expires_at_ms();
                if session.is_closing() {
                    continue;
                }
                if expires > now.mono_ms {
                    drop(state);
                    self.put(session, expires);
                    continue;
                }
                // The client may be silent only because it is waiting for this server.
                if session.waiting.load(Ordering::Relaxed) > 0 {
                    drop(state);
                    sessions.extend(&session, session.timeout_ms(), now);
                    let expires = session.expires_at_ms();
                    self.put(session, expires);
                    continue;
                }
                session.end(&mut state);
                drop(state);
                due.push(session);
            }
        }
        due
    }

    fn put(&mut self, session: Arc<Session>, at_ms: i64) {
        session.bucket_ms.store(at_ms, Ordering::Relaxed);
        self.buckets.entry(at_ms).or_default().push(session);
    }
}

/// Derives a session's public password: 16 bytes from `java.util.Random`, seeded with the ID and a
/// constant. Every server of an ensemble derives the same password.
pub fn password(id: i64) -> [u8; 16] {
    const SUPER_SECRET: i64 = 0xB341_5C00;
    const MULTIPLIER: i64 = 0x5_DEEC_E66D;
    const MASK: i64 = (1 << 48) - 1;
    let mut state = (id ^ SUPER_SECRET ^ MULTIPLIER) & MASK;
    let mut bytes = [0; 16];
    for chunk in bytes.as_chunks_mut::<4>().0 {
        state = state.wrapping_mul(MULTIPLIER).wrapping_add(0xB) & MASK;
        chunk.copy_from_slice(&((state >> 16) as u32).to_le_bytes());
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    struct NoopWake;
    impl crate::clients::handle::ConnWaker for NoopWake {
        fn wake(&self) {}
    }

    fn handle(id: u64) -> Arc<ConnHandle> {
        Arc::new(ConnHandle::new(
            id,
            ([127, 0, 0, 1], 1000).into(),
            0,
            Box::new(NoopWake),
        ))
    }

    fn attach(
        sessions: &Sessions,
        id: i64,
        timeout_ms: i32,
        handle: &Arc<ConnHandle>,
        now: ClockReading,
    ) -> Result<Arc<Session>, SessionRejected> {
        sessions.attach(id, &password(id), timeout_ms, handle, now, &mut Vec::new())
    }

    fn at(mono_ms: i64) -> ClockReading {
        ClockReading {
            mono_ms,
            wall_ms: 1_795_236_000_000 + mono_ms,
        }
    }

    #[test]
    fn the_golden_password() {
        let golden = 0x7db9_c8cb_c679_ee4c_2389_7aa1_7f1e_4834_u128.to_be_bytes();
        assert_eq!(password(0x0100_0014_9629_0000), golden);
    }

    #[test]
    fn ids_carry_the_server_in_their_highest_byte() {
        let sessions = Sessions::new(5, 1000, at(0));
        let (a, b) = (
            sessions.create(1, &handle(1), at(0)),
            sessions.create(1, &handle(2), at(0)),
        );
        assert_eq!((a.id >> 56, b.id), (5, a.id + 1));
    }

    #[test]
    fn a_restart_with_the_same_clock_gives_new_ids() {
        let first_id = |last_zxid| {
            let mut tree = zooid_tree::Tree::new(zooid_tree::TreeOptions::default());
            tree.set_last_processed_zxid(last_zxid);
            let shared = crate::ServerState::new(Default::default(), tree, at(0));
            shared.sessions.create(1, &handle(1), at(0)).id
        };
        // The first run made three sessions, with a transaction each.
        assert!(first_id(3) > first_id(0) + 2);
        assert_eq!(first_id(i64::MAX) >> 56, first_id(0) >> 56);
    }

    #[test]
    fn a_session_expires_within_a_tick_after_its_timeout() {
        let sessions = Sessions::new(1, 1000, at(0));
        let mut expiry = SessionExpiryQueue::default();
        let session = sessions.create(4000, &handle(1), at(500));
        assert!(expiry.due(&sessions, at(4999)).is_empty());
        sessions.touch(&session, 4000, at(4999));
        assert!(expiry.due(&sessions, at(8999)).is_empty());
        let due = expiry.due(&sessions, at(9000));
        assert_eq!(due.len(), 1);
        assert!(session.is_closing());
        let again = attach(&sessions, session.id, 4000, &handle(2), at(9000));
        assert!(again.is_err());
    }

    #[test]
    fn a_session_does_not_expire_while_its_write_waits() {
        let sessions = Sessions::new(1, 1000, at(0));
        let mut expiry = SessionExpiryQueue::default();
        let session = sessions.create(4000, &handle(1), at(500));
        session.begin_write();
        assert!(expiry.due(&sessions, at(9000)).is_empty());
        session.end_write();
        assert!(expiry.due(&sessions, at(12_999)).is_empty());
        assert_eq!(expiry.due(&sessions, at(14_000)).len(), 1);
    }

    #[test]
    fn a_shorter_timeout_takes_effect_when_attaching() {
        let sessions = Sessions::new(1, 100, at(0));
        let mut expiry = SessionExpiryQueue::default();
        let session = sessions.create(60_000, &handle(1), at(0));
        expiry.due(&sessions, at(0));
        assert!(attach(&sessions, session.id, 400, &handle(2), at(0)).is_ok());
        assert_eq!(expiry.due(&sessions, at(600)).len(), 1);
    }

    #[test]
    fn only_sessions_attached_here_are_reported_to_the_leader() {
        let sessions = Sessions::new(1, 100, at(0));
        sessions.begin_term([(7, 60_000)].into_iter(), true, at(0));
        sessions.restore(8, 60_000, at(0));
        assert!(sessions.take_active().is_empty());
        let attached = sessions.attach_valid(8, 400, &handle(1), at(100), &mut vec![]);
        assert!(attached.is_ok());
        let reported = || {
            let active = sessions.take_active().into_iter();
            Vec::from_iter(active.map(|session| (session.id, session.timeout_ms())))
        };
        assert_eq!(reported(), [(8, 400)]);
        let own = sessions.create(4000, &handle(2), at(100));
        assert_eq!(reported(), [(own.id, 4000)]);
    }

    #[test]
    fn frequent_reconnects_do_not_leak_bucket_entries() {
        let sessions = Sessions::new(1, 100, at(0));
        let mut expiry = SessionExpiryQueue::default();
        let session = sessions.create(5000, &handle(1), at(0));
        for round in 0..1000 {
            let timeout_ms = if round % 2 == 0 { 5000 } else { 4000 };
            let now = at(round * 50);
            assert!(attach(&sessions, session.id, timeout_ms, &handle(2), now).is_ok());
            assert!(expiry.due(&sessions, now).is_empty());
            let entries: usize = expiry.buckets.values().map(Vec::len).sum();
            assert!(entries <= 3, "{entries} in round {round}");
        }
        assert_eq!(expiry.due(&sessions, at(60_000)).len(), 1);
        assert!(expiry.buckets.is_empty());
    }

    #[test]
    fn a_wrong_password_changes_nothing() {
        let sessions = Sessions::new(1, 100, at(0));
        let rightful = handle(1);
        let session = sessions.create(400, &rightful, at(0));
        let mut woken = Vec::new();
        let (id, now) = (session.id, at(0));
        let refused = sessions.attach(id, &[0; 16], 400, &handle(2), now, &mut woken);
        assert!(refused.is_err() && rightful.collect().is_none() && woken.is_empty());
        let attached = sessions.attach(id, &password(id), 400, &handle(3), now, &mut woken);
        assert!(attached.is_ok());
        assert_eq!(rightful.collect().unwrap().close, Some(CloseMode::Now));
        assert!(woken.len() == 1 && Arc::ptr_eq(&woken[0], &rightful));
    }
}
