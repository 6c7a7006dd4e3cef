//! The state shared by the core and all connections of one server.

pub(crate) mod access_change;
mod passwords;
pub(crate) mod policy;

use crate::Settings;
use crate::access::administrators::{self, Administrators, Credential};
use crate::access::audit::{self, AuditEntry, Auditor, Operation, Outcome};
use crate::access::auth::sasl::SaslAcceptorFactory;
use crate::access::limit_rules::LimitRules;
use crate::access::subtree_acls::SharedSubtreeAcls;
use crate::access::subtree_acls::SubtreeAcls;
use crate::access::subtree_requests::RequestCounts;
use crate::access::subtree_requests::SubtreeRequests;
use crate::clients::account::ActiveLimits;
use crate::clients::handle::{ConnHandle, ConnId, MAX_WAITING_BYTES_IN_ALL};
use crate::clients::scheduler::Scheduler;
use crate::clients::sessions::Sessions;
use crate::clients::sessions::events::SessionEvents;
use crate::clients::throttle::ConnectionThrottle;
use crate::metrics::ensemble_stats::EnsembleStats;
use crate::metrics::ranking::Rankings;
use crate::metrics::stats::{Stats, Summary};
use crate::persistence::backlog::LogBacklog;
use crate::persistence::expected_files::StorageState;
use crate::persistence::feed::CommitFeed;
use crate::persistence::provenance::ProvenanceSlot;
use crate::state::capacity::Capacity;
use crate::state::live_config::LiveConfig;
use crate::state::service::{AtomicServingState, ServingMode, ServingState};
use crate::time::ClockReading;
use hashbrown::HashMap;
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use zooid_proto::admin::AdminSecret;
use zooid_proto::records::Id;
use zooid_proto::reserved::is_guarded;
use zooid_proto::txn::Txn;
use zooid_store::StoreError;
use zooid_tree::{Tree, Watches};
use zooid_zab::LogLimiter;

/// The number of watched paths that a closed connection releases under one lock. Every transaction
/// needs that lock.
const WATCHES_PER_LOCK: usize = 128;

/// The shared state of one server.
///
/// The lock order is tree, watches, links, and finally a mailbox.
pub struct ServerState {
    /// The configuration in force.
    pub live_config: LiveConfig,
    /// The data tree. Only the core applies transactions to it.
    pub tree: RwLock<Tree>,
    /// Watches on the tree.
    pub watches: Mutex<Watches>,
    /// Sessions.
    pub sessions: Sessions,
    /// The queue of observations for the session history.
    pub session_events: SessionEvents,
    /// Connections.
    pub handles: RwLock<HashMap<ConnId, Arc<ConnHandle>, foldhash::fast::FixedState>>,
    /// Packets and latencies.
    pub stats: Stats,
    /// Writes and handshakes in the pipeline.
    pub outstanding: AtomicUsize,
    /// Read permits and the write window.
    pub scheduler: Scheduler,
    /// Bytes of large requests in the pipeline.
    pub large_request_bytes: AtomicI64,
    /// The remaining budget for unsent replies and events, in bytes.
    pub output_budget: Arc<AtomicI64>,
    /// The limits on each client's buffers, watches and identities.
    pub client_limits: Arc<ActiveLimits>,
    /// Transactions after which the tree's digest differed from the log's.
    pub digest_mismatches: AtomicU64,
    /// Digests for the `hash` command.
    pub digest_log: Mutex<DigestLog>,
    /// How long the data took to load, ms: the clock starts with the server.
    pub load_ms: Summary,
    /// Lengths of the transactions that this server proposed.
    pub proposal_sizes: ProposalSizes,
    /// The replication metrics of an ensemble member.
    pub ensemble: EnsembleStats,
    /// Committed transactions, for backups and change streams.
    pub feed: CommitFeed,
    /// How much log a restart would replay.
    pub backlog: Arc<LogBacklog>,
    /// How much memory and disk space is left.
    pub capacity: Capacity,
    /// What the data directories must contain.
    pub storage: StorageState,
    /// The connection rate limiter.
    pub throttle: Mutex<ConnectionThrottle>,
    /// The clients and subtrees with the highest cost and growth.
    pub rankings: Rankings,
    /// The rules of `zooid limit`.
    pub limits: LimitRules,
    /// The replicated users, settings and subtree ACLs.
    pub policy: Arc<policy::PolicyState>,
    /// This member's `leaderPriority`.
    pub leader_priority: crate::state::leader_priority::LeaderPriority,
    /// The rules of `zooid subtree-acl`, which `policy` maintains.
    pub(crate) subtree_acls: SharedSubtreeAcls,
    pub(crate) subtree_requests: SubtreeRequests,
    /// The administrators that are not stored in the tree.
    pub administrators: Administrators,
    /// Starts SASL exchanges. Unset if SASL is not configured.
    pub exchanges: OnceLock<Arc<dyn SaslAcceptorFactory>>,
    /// The audit log. Unset if auditing is disabled.
    pub auditor: OnceLock<Arc<dyn Auditor>>,
    /// The availability zone that Keeper clients can read. Unset if none is configured.
    pub availability_zone: OnceLock<String>,
    /// What is known about the origin and completeness of the data.
    pub provenance: ProvenanceSlot,
    /// See [`ServerState::enable_linearizable_reads`].
    linearizable_reads: AtomicBool,
    /// Incremented when the tree is replaced, so that incremental readers can detect it.
    generation: AtomicU64,
    /// Held for reading while a snapshot gets its final name. Replacing the tree waits for it, so
    /// no snapshot of an old tree appears afterwards.
    finishing: RwLock<()>,
    /// Allows one slow-read warning per second.
    pub(crate) slow_reads: Mutex<LogLimiter<1000>>,
    rejection_log: Mutex<LogLimiter<1000>>,
    service: AtomicServingState,
    /// Whether this process has served in a quorum.
    pub(crate) has_synchronised: AtomicBool,
    next_conn: AtomicU64,
}

impl ServerState {
    /// Returns the current settings. Code that runs for each request has its own cache of them.
    pub fn settings(&self) -> Arc<Settings> {
        self.live_config.settings()
    }

    /// Creates the shared state for a recovered tree.
    pub fn new(settings: Settings, tree: Tree, now: ClockReading) -> ServerState {
        let sessions = Sessions::new(settings.server_id, settings.tick_time_ms, now);
        sessions.skip_ids(tree.last_processed_zxid());
        for (id, timeout_ms) in tree.sessions() {
            sessions.restore(*id, *timeout_ms, now);
        }
        let throttle = ConnectionThrottle::new(
            settings.connection_throttle.clone(),
            now.wall_ms as u64,
            now.mono_ms,
        );
        let limits = LimitRules::default();
        limits.load(&tree);
        let load_ms = Summary::default();
        load_ms.add(now.mono_ms);
        let shared = ServerState {
            feed: CommitFeed::new(tree.last_processed_zxid()),
            backlog: Arc::default(),
            capacity: Capacity::new(tree.memory_bytes()),
            throttle: Mutex::new(throttle),
            storage: StorageState::default(),
            rankings: Rankings::default(),
            limits,
            policy: Arc::default(),
            subtree_acls: SharedSubtreeAcls::default(),
            subtree_requests: SubtreeRequests::default(),
            administrators: Administrators::default(),
            exchanges: OnceLock::new(),
            auditor: OnceLock::new(),
            availability_zone: OnceLock::new(),
            provenance: ProvenanceSlot::default(),
            leader_priority: Default::default(),
            linearizable_reads: AtomicBool::new(false),
            client_limits: Arc::new(ActiveLimits::new(&settings.client_limits)),
            live_config: LiveConfig::new(settings),
            tree: RwLock::new(tree),
            watches: Mutex::new(Watches::new()),
            sessions,
            session_events: SessionEvents::default(),
            handles: RwLock::default(),
            stats: Stats::default(),
            outstanding: AtomicUsize::new(0),
            scheduler: Scheduler::new(),
            large_request_bytes: AtomicI64::new(0),
            output_budget: Arc::new(AtomicI64::new(MAX_WAITING_BYTES_IN_ALL)),
            digest_mismatches: AtomicU64::new(0),
            digest_log: Mutex::default(),
            load_ms,
            proposal_sizes: ProposalSizes::default(),
            ensemble: EnsembleStats::default(),
            generation: AtomicU64::new(0),
            finishing: RwLock::default(),
            slow_reads: Mutex::default(),
            rejection_log: Mutex::default(),
            service: AtomicServingState::new(ServingState::STANDALONE),
            has_synchronised: AtomicBool::new(false),
            next_conn: AtomicU64::new(1),
        };
        shared.policy.load(&shared, &shared.tree.read(), true);
        (shared.subtree_requests).load(&shared.tree.read(), &shared.subtree_acls);
        shared
    }

    /// Whether a rejected request may be logged. This allows one line per second for the whole
    /// server.
    pub(crate) fn may_log_rejection(&self, now: ClockReading) -> bool {
        self.rejection_log.lock().record(&(), now.mono_ms).is_some()
    }

    /// Makes every read on an ensemble member wait for a `sync` that began after the read arrived.
    /// Call it before the first client connects.
    pub fn enable_linearizable_reads(&self) {
        self.linearizable_reads.store(true, Ordering::Relaxed);
    }

    /// Whether both this member and its current or last leader have fast failover.
    #[inline]
    pub fn is_fast_failover_active(&self) -> bool {
        self.service.has_leases()
    }

    /// Whether [`ServerState::enable_linearizable_reads`] was called.
    pub fn has_linearizable_reads(&self) -> bool {
        self.linearizable_reads.load(Ordering::Relaxed)
    }

    /// Returns the administrator with this secret. The local one must connect from this host.
    pub fn authenticate(
        &self,
        secret: &AdminSecret,
        is_local: bool,
        now: ClockReading,
    ) -> Option<Credential> {
        let hash = administrators::hash(secret);
        let is_local = is_local && !self.administrators.is_exposed(&hash);
        self.find_credential(&hash, is_local, None, now)
    }

    /// Whether an authenticated credential is still valid.
    pub fn accepts(&self, credential: &Credential, now: ClockReading) -> bool {
        self.find_credential(&credential.hash, true, None, now)
            .is_some()
    }

    /// A caller that holds the tree's lock must pass `locked`, because the lock is not reentrant.
    pub(crate) fn find_credential(
        &self,
        hash: &str,
        is_local: bool,
        locked: Option<&Tree>,
        now: ClockReading,
    ) -> Option<Credential> {
        let local = self.administrators.find_local(hash).filter(|_| is_local);
        let found = local.or_else(|| match locked {
            Some(tree) => self.administrators.find(tree, hash),
            None => self.administrators.find(&self.tree.read(), hash),
        });
        found.filter(|credential| credential.is_active(now.wall_ms))
    }

    /// Records an administrative action that is not a write, in the audit log or else in the server's log.
    pub fn audit_action(
        &self,
        ids: &[Id<'static>],
        ip: IpAddr,
        name: &'static str,
        detail: &str,
        succeeded: bool,
    ) {
        let outcome = if succeeded {
            Outcome::Success
        } else {
            Outcome::Failure
        };
        let entry = AuditEntry {
            client: Some((&ids.into(), ip)),
            path: Some(detail).filter(|detail| !detail.is_empty()),
            // `name` replaces the operation.
            ..AuditEntry::for_server(Operation::Reconfig, outcome)
        };
        self.auditor_or_log().note_extension(name, &entry);
    }

    pub(crate) fn auditor_or_log(&self) -> &dyn Auditor {
        self.auditor
            .get()
            .map_or(&audit::ServerLog, |auditor| &**auditor)
    }

    /// Allocates a connection ID.
    pub fn next_conn(&self) -> ConnId {
        self.next_conn.fetch_add(1, Ordering::Relaxed)
    }

    /// Removes some watches of a closed connection. Returns whether it has more.
    pub(crate) fn remove_watch_slice(&self, conn: ConnId) -> bool {
        let mut watches = self.watches.lock();
        let has_more = watches.remove_conn_slice(conn, WATCHES_PER_LOCK);
        if has_more {
            MutexGuard::unlock_fair(watches);
        }
        has_more
    }

    /// Replaces the tree, and aborts all snapshots of the old one.
    pub fn replace_tree(&self, tree: Tree) {
        let mut current = self.tree.write();
        *current = tree;
        self.limits.load(&current);
        self.policy.load(self, &current, true);
        self.subtree_requests.load(&current, &self.subtree_acls);
        self.generation.fetch_add(1, Ordering::Relaxed);
        drop(current);
        // Wait for any snapshot that has already passed its last generation check.
        drop(self.finishing.write());
    }

    /// Reads the limit rules and the policy again if `txn`, which was just applied, may have changed them.
    #[inline]
    pub(crate) fn update_access_rules(&self, tree: &Tree, txn: &Txn<'_>) {
        if changes_guarded_nodes(txn) {
            self.limits.load(tree);
            self.policy.load(self, tree, false);
        }
    }

    /// Writes the record if it has changed. With `must_sync`, always writes it durably.
    pub(crate) fn write_record(&self, must_sync: bool) -> Result<(), StoreError> {
        match self.storage.recorder.get() {
            Some(recorder) => recorder.write(&self.storage, &self.provenance, must_sync),
            None => Ok(()),
        }
    }

    /// Aborts all snapshots in progress, because the tree is about to be replaced.
    pub(crate) fn supersede(&self) {
        let _tree = self.tree.write();
        self.generation.fetch_add(1, Ordering::Relaxed);
        drop(self.finishing.write());
    }

    /// Calls `finish` if the tree is still that of `generation`. A concurrent replacement of the
    /// tree does not return until `finish` has.
    pub(crate) fn finish_snapshot<T>(
        &self,
        generation: u64,
        finish: impl FnOnce() -> T,
    ) -> Option<T> {
        let _finishing = self.finishing.read();
        (self.generation() == generation).then(finish)
    }

    /// Changes with [`ServerState::replace_tree`], and is stable while the tree is locked.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    /// The current serving mode.
    pub fn service(&self) -> ServingMode {
        self.service.get().mode
    }

    /// Only the core calls this, once everything that the new role needs is ready.
    pub(crate) fn publish(&self, state: ServingState) {
        self.scheduler.begin_term();
        let is_in_quorum = matches!(state.mode, ServingMode::Leader | ServingMode::Learner);
        self.has_synchronised
            .fetch_or(is_in_quorum, Ordering::Release);
        self.service.set(state);
    }

    /// Whether the server that prepares transactions in this term understands Keeper's write
    /// extensions, and any observer master on the way forwards them.
    pub fn has_write_extensions(&self) -> bool {
        self.service.get().has_write_extensions
    }

    /// Stops accepting requests for shutdown. The core finishes those in flight.
    pub fn stop_serving(&self) {
        self.service.stop();
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.service.is_stopping()
    }

    /// Whether client requests are accepted. A leader may be configured not to (`leaderServes`).
    pub fn is_serving(&self) -> bool {
        let serves = match self.service() {
            ServingMode::Standalone | ServingMode::Learner | ServingMode::ReadOnly => true,
            ServingMode::Leader => self.settings().leader_serves,
            ServingMode::NotServing => false,
        };
        serves && !self.service.is_stopping()
    }

    /// Whether the server is processing transactions, regardless of whether it accepts clients.
    pub fn is_running(&self) -> bool {
        let runs = matches!(
            self.service(),
            ServingMode::Standalone | ServingMode::Leader | ServingMode::Learner
        );
        runs && !self.service.is_stopping()
    }

    /// Whether the server is in read-only mode.
    pub fn is_read_only(&self) -> bool {
        self.service() == ServingMode::ReadOnly
    }

    /// Whether the server is serving as a follower or an observer.
    pub fn is_learning(&self) -> bool {
        self.service() == ServingMode::Learner
    }

    /// How much the process can still allocate, according to the last measurement.
    pub fn free_memory(&self) -> u64 {
        let capacity = &self.capacity;
        let largest_tree = capacity.measured_tree_bytes.load(Ordering::Relaxed);
        largest_tree.saturating_sub(capacity.tree_bytes.load(Ordering::Relaxed))
    }

    /// The rules in force, or `None` if there are none.
    pub fn subtree_acls(&self) -> Option<Arc<SubtreeAcls>> {
        self.subtree_acls.get()
    }

    /// The paths that have usage metrics, each with this server's requests.
    pub fn subtree_requests(&self) -> std::collections::BTreeMap<String, RequestCounts> {
        self.subtree_requests.counts()
    }

    /// Whether this process has served in a quorum.
    pub fn has_synchronised(&self) -> bool {
        self.has_synchronised
            .load(std::sync::atomic::Ordering::Acquire)
    }

    /// Limits the tree, the watches and one reply to what fits in the measured memory. The caller must hold no lock.
    pub fn set_measured_memory(
        &self,
        tree_bytes: u64,
        watch_bytes: u64,
        reply_bytes: u64,
        is_exhausted: bool,
    ) {
        let (capacity, limits) = (&self.capacity, &self.client_limits);
        capacity
            .measured_tree_bytes
            .store(tree_bytes, Ordering::Relaxed);
        limits.measured_watch_bytes.set(watch_bytes);
        limits.measured_reply_bytes.set(reply_bytes);
        limits
            .is_memory_exhausted
            .store(is_exhausted, Ordering::Relaxed);
        crate::clients::account::watches::evict_watchers(
            self,
            capacity.tree_bytes.load(Ordering::Relaxed),
        );
    }
}

fn changes_guarded_nodes(txn: &Txn<'_>) -> bool {
    match txn {
        Txn::Create(txn) | Txn::Create2(txn) => is_guarded(&txn.path),
        Txn::Delete(txn) => is_guarded(&txn.path),
        Txn::SetData(txn) => is_guarded(&txn.path),
        Txn::SetAcl(txn) => is_guarded(&txn.path),
        Txn::Multi(parts) => parts.iter().any(changes_guarded_nodes),
        _ => false,
    }
}

/// The last, minimum and maximum proposal size in bytes, or -1 before the first proposal
/// (`BufferStats` in Java).
pub struct ProposalSizes([AtomicI64; 3]);

impl Default for ProposalSizes {
    fn default() -> ProposalSizes {
        ProposalSizes([const { AtomicI64::new(-1) }; 3])
    }
}

impl ProposalSizes {
    /// Records a proposal. Only the core writes, so updating the minimum needs no compare-and-swap.
    pub(crate) fn record(&self, bytes: usize) {
        let bytes = bytes as i64;
        let [last, min, max] = &self.0;
        last.store(bytes, Ordering::Relaxed);
        let shortest = min.load(Ordering::Relaxed);
        if shortest == -1 || bytes < shortest {
            min.store(bytes, Ordering::Relaxed);
        }
        max.fetch_max(bytes, Ordering::Relaxed);
    }

    /// The last, minimum and maximum size.
    pub fn get(&self) -> [i64; 3] {
        self.0.each_ref().map(|size| size.load(Ordering::Relaxed))
    }

    /// Resets all three values to -1.
    pub fn reset(&self) {
        for size in &self.0 {
            size.store(-1, Ordering::Relaxed);
        }
    }
}

/// The tree's digest after every 128th zxid, limited to the latest 1024 entries.
#[derive(Debug, Default)]
pub struct DigestLog {
    entries: std::collections::VecDeque<(i64, i64)>,
}

impl DigestLog {
    const INTERVAL: i64 = 128;
    const LIMIT: usize = 1024;

    /// Whether the digest after `zxid` is recorded.
    pub fn is_sampled(zxid: i64) -> bool {
        zxid % Self::INTERVAL == 0
    }

    /// Records the digest after `zxid`, if that zxid is sampled.
    pub fn record(&mut self, zxid: i64, digest: i64) {
        if !Self::is_sampled(zxid) {
            return;
        }
        if self.entries.len() == Self::LIMIT {
            self.entries.pop_front();
        }
        self.entries.push_back((zxid, digest));
    }

    /// zxid and digest, oldest first.
    pub fn entries(&self) -> impl Iterator<Item = (i64, i64)> + '_ {
        self.entries.iter().copied()
    }
}
