//! The second step of startup: creates the server's components and spawns their tasks and threads.

use crate::Server;
use crate::core::StandaloneEngine;
use crate::ensemble::listeners::{BoundPorts, MemberListeners};
use crate::ensemble::peer_auth::PeerAuthenticator;
use crate::ensemble::peer_network::PeerNetwork;
use crate::ensemble::status::MemberStatus;
use crate::ensemble::{self, EnsembleEngine};
use crate::net::handshakes::TlsHandshakeTracker;
use crate::net::listen::BoundPort;
use crate::net::memory_budget::MemoryBudget;
use crate::security::logins;
use crate::settings::storage_options::{config_files, snapshot_format};
use crate::startup::open::{OpenedStorage, StartupContext};
use crate::state::SnapshotTransferMetrics;
use crate::state::error::StartError;
use crate::storage::disk::{self, ConfigWriterFn, DiskStats, DiskThread};
use crate::storage::reclaim::{SpaceReclaimer, evict_preserved};
use crate::storage::snapshots::Snapshotter;
use crate::storage::{purge, space};
use crate::tasks::inbox::{CoreMessage, MemberInput};
use crate::tasks::priority;
use crate::{backup, clients, platform};
use parking_lot::RwLock;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use zooid_backup::lineage::Lineage;
use zooid_config::{
    ClientAddress, ClientAddresses, EnsembleConfig, MetricsProvider, configured_membership,
};
use zooid_node::capacity::Level;
use zooid_node::disk::{Disk, load_epochs};
use zooid_node::log::{Log, SnapshotPolicy};
use zooid_node::member::Member;
use zooid_node::recover::CommittedLogTail;
use zooid_node::{ServerCore, ServerState};
use zooid_store::layout::DirLocks;
use zooid_store::log::{LogOptions, LogWriter};
use zooid_zab::{DiskOp, Peer};

/// A server that logs fewer batches than this writes no zeros ahead of its log.
const ZERO_FILL_WARMUP_BATCHES: u64 = 32;

/// The core's task, which runs until the server stops.
pub type CoreTask = JoinHandle<Result<(), StartError>>;

/// A server's ports, bound but not yet accepting.
pub struct ReservedPorts {
    /// The client port.
    pub clients: BoundPort,
    /// The TLS-only client port.
    pub secure: BoundPort,
    /// The ports for other members.
    pub members: BoundPorts,
}

/// A server whose components are running but that does not accept clients yet.
pub struct AssembledServer {
    /// The state that the components share.
    pub server: Arc<Server>,
    /// The client listeners.
    pub clients: clients::ClientListeners,
    /// The core.
    pub running: CoreTask,
    /// The locks on the data directories.
    pub locks: DirLocks,
}

/// Starts the components on the recovered data. A member joins no election until the returned guard is dropped.
pub(crate) fn build(
    setup: StartupContext,
    opened: OpenedStorage,
    ports: ReservedPorts,
) -> Result<(AssembledServer, oneshot::Sender<()>), StartError> {
    let (pause, resumed) = oneshot::channel();
    let backlog = setup.config.client_port_listen_backlog;
    let (client, secure) = (
        ports.clients.listen(backlog)?,
        ports.secure.listen(backlog)?,
    );
    let (core, inputs) = unbounded_channel();
    let (moves, moved) = unbounded_channel();
    let (member_inbox, member_inputs) = unbounded_channel();
    let stats = Arc::new(DiskStats::default());
    let OpenedStorage {
        locks,
        shared,
        snapshots,
        last_zxid,
        tail,
        has_lost_data,
    } = opened;
    let backup = backup::participates(&setup.config);
    if backup {
        // Pin all logs before the first purge, because the backup's progress is not known yet.
        shared.feed.retain_log_after(Some(0));
    }
    spawn_maintenance_tasks(&setup, &snapshots, &member_inbox);
    (shared.capacity).set_max_tree_bytes(crate::resources::memory_limit::for_tree(&setup.config));
    shared.leader_priority.set(setup.config.leader_priority);
    logins::start(&setup.config, &shared)?;
    let clock = setup.clock;
    (shared.stats.stages).set_clock(Box::new(move || clock.micros()));
    (shared.stats.hottest).show(setup.config.metrics.hottest as usize);
    if setup.config.metrics.provider == MetricsProvider::Null {
        shared.stats.disable_sampling();
    }
    let parts = CoreDependencies {
        setup: &setup,
        shared: shared.clone(),
        snapshots: snapshots.clone(),
        last_zxid,
        core: core.clone(),
        inputs,
        stats: stats.clone(),
    };
    let (running, member) = match &setup.config.ensemble {
        None => (parts.spawn_standalone()?, None),
        Some(member) => {
            let own = MemberDependencies {
                tail,
                has_lost_data,
                bound: ports.members,
                moves,
                inbox: member_inbox,
                inputs: member_inputs,
                resumed,
            };
            let (running, seen) = parts.member(member, own)?;
            (running, Some(seen))
        }
    };
    let server = Arc::new(Server {
        core,
        member,
        client_address: RwLock::new(client.local_addr()),
        tls_address: RwLock::new(secure.local_addr()),
        security: setup.security,
        handshakes: TlsHandshakeTracker::default(),
        started: setup.clock.now(),
        memory_budget: MemoryBudget::new(&setup.config, shared.clone()),
        startup_config: setup.config.into(),
        shared,
        clock: setup.clock,
        dirs: setup.dirs,
        disk: stats,
        snapshots,
        backup: backup.then(Arc::default),
        transferred: SnapshotTransferMetrics::default(),
        reloader: Default::default(),
        access: Default::default(),
        events: Default::default(),
        session_history: Default::default(),
        open_streams: Default::default(),
        subtree_sizes: Default::default(),
        memory: Default::default(),
        filter: setup.filters.clients,
    });
    watch_certificates(&server);
    tokio::spawn(crate::state::events::sample(Arc::downgrade(&server)));
    let built = AssembledServer {
        server,
        clients: clients::ClientListeners {
            client,
            moved,
            secure,
        },
        running,
        locks,
    };
    Ok((built, pause))
}

fn watch_certificates(server: &Arc<Server>) {
    let weak = Arc::downgrade(server);
    tokio::spawn(server.security.clone().watch_member(move || {
        let server = weak.upgrade()?;
        let id = server.config().ensemble.as_ref()?.sid;
        crate::admin::member::in_force(&server).members.remove(&id)
    }));
}

/// Spawns the background tasks that monitor disk space and purge old files.
fn spawn_maintenance_tasks(
    setup: &StartupContext,
    snapshots: &Arc<Snapshotter>,
    inbox: &UnboundedSender<MemberInput>,
) {
    let (config, dirs, files) = (&setup.config, &setup.dirs, &setup.files);
    space::hold_reserve(dirs);
    let shared = Arc::downgrade(&snapshots.shared);
    let is_low = move || {
        shared
            .upgrade()
            .is_some_and(|it| it.capacity.disk() > Level::Normal)
    };
    tokio::spawn(evict_preserved(dirs.clone(), files.clone(), is_low));
    if config.ensemble.is_some() {
        let (files, dirs, member) = (files.clone(), dirs.clone(), inbox.clone());
        tokio::spawn(purge::watch(files, dirs, member, purge::LOG_CHECK_INTERVAL));
    }
    tokio::spawn(crate::storage::history_start::track(
        dirs.clone(),
        snapshots.shared.clone(),
        snapshots.history.clone(),
    ));
    if let Some(interval) = purge::period(config) {
        let (files, dirs, snapshots) = (files.clone(), dirs.clone(), snapshots.clone());
        let member = config.ensemble.is_some().then(|| inbox.clone());
        let policy = purge::PurgePolicy::of(config);
        tokio::spawn(purge::run(files, dirs, snapshots, policy, interval, member));
    }
}

/// The inputs for building the core of a standalone server or a member.
struct CoreDependencies<'a> {
    setup: &'a StartupContext,
    shared: Arc<ServerState>,
    snapshots: Arc<Snapshotter>,
    last_zxid: i64,
    core: UnboundedSender<CoreMessage>,
    inputs: UnboundedReceiver<CoreMessage>,
    stats: Arc<DiskStats>,
}

/// The additional inputs that a member needs.
struct MemberDependencies {
    tail: CommittedLogTail,
    has_lost_data: bool,
    bound: BoundPorts,
    moves: UnboundedSender<ClientAddresses>,
    inbox: UnboundedSender<MemberInput>,
    inputs: UnboundedReceiver<MemberInput>,
    resumed: oneshot::Receiver<()>,
}

impl CoreDependencies<'_> {
    fn spawn_standalone(self) -> Result<CoreTask, StartError> {
        let disk = self.disk(None, Box::new(|_| Ok(())))?;
        let clock = self.setup.clock;
        let core = ServerCore::new(self.shared, clock.now());
        let alone = StandaloneEngine::new(core, disk, clock.now());
        // Spawn the core, because a future polled outside the worker threads pays more for each
        // wake-up.
        Ok(priority::spawn(crate::core::drive(
            alone,
            self.inputs,
            clock,
        )))
    }

    fn member(
        self,
        member: &EnsembleConfig,
        own: MemberDependencies,
    ) -> Result<(CoreTask, Arc<MemberStatus>), StartError> {
        let StartupContext {
            config,
            dirs,
            files,
            clock,
            filters,
            security,
        } = self.setup;
        let epochs = load_epochs(&**files, dirs, self.last_zxid)?;
        let seed = RandomState::new().hash_one(1);
        let mut boot = ensemble::boot(config, member, epochs, own.tail, self.last_zxid, seed);
        boot.may_have_lost_data |= own.has_lost_data;
        let restore_epoch =
            crate::startup::open::unused_restore_epoch(dirs, self.last_zxid, epochs.current);
        boot.current_epoch = restore_epoch.unwrap_or(epochs.current);
        let net = PeerNetwork {
            core: own.inbox.clone(),
            shared: self.shared.clone(),
            dirs: dirs.clone(),
            files: files.clone(),
            names: Arc::default(),
            entrance: PeerAuthenticator::new(
                member,
                security.members.clone(),
                filters.members.clone(),
            )?,
            keep_alive: member.keep_alive,
            reachability: (member.reachability_ms).map(|ms| Duration::from_millis(u64::from(ms))),
            several: Arc::default(),
        };
        if let Some(own) = config.joins.as_ref().and_then(|it| it.addresses.first()) {
            let _ = net.entrance.hosts.own_pod.set(own.host.clone());
        }
        let client = ClientAddress {
            host: (config.client_port_address.clone()).unwrap_or_else(|| "0.0.0.0".to_owned()),
            port: config.client_port.unwrap_or_default(),
        };
        let members = config.membership.clone().unwrap_or_default();
        let listed = members
            .members
            .get(&member.sid)
            .and_then(|own| own.client.clone());
        let client = listed
            .filter(|listed| listed.secure.is_some())
            .unwrap_or(client.into());
        let configured = (config.file.as_deref())
            .and_then(|file| crate::ensemble::config_files::configured_members(file, &**files));
        if let Some(configured) = configured {
            let hosts = ensemble::listeners::other_hosts(&configured, member.sid);
            net.entrance.hosts.follow(hosts);
        }
        let base = zooid_config::stored_membership_path(config.file.as_deref(), &config.data_dir);
        let stored = zooid_config::stored_members(&base).into_iter();
        let former = stored
            .filter(|it| it.id != member.sid)
            .flat_map(|it| it.addresses);
        let _ = (net.entrance.hosts.former).set(former.map(|it| it.host).collect());
        let ports =
            MemberListeners::open(&members, member, net.clone(), client, own.moves, own.bound);
        if let Some(path) = member.oracle_path.clone() {
            tokio::spawn(ensemble::oracle::watch(path, own.inbox));
        }
        let mut config_files = config_files(config, &**files);
        if let Some(config_files) = &mut config_files {
            config_files.adopt(&**files, config)?;
        }
        if config.settings.reconfig
            && config.dynamic_config_file.is_none()
            && let Some(config_files) = &config_files
        {
            config_files.back_up(&**files)?;
        }
        let stored = config_files.as_ref().and_then(|it| it.newest_stored());
        let config_dir = files.clone();
        let disk = self.disk(
            Some(net.core.clone()),
            Box::new(move |op| match (&config_files, op) {
                (Some(config), DiskOp::NextConfig(text)) => config.propose(&*config_dir, text),
                (Some(config), DiskOp::CommitConfig(text)) => config.commit(&*config_dir, text),
                _ => Ok(()),
            }),
        )?;
        if config.linearizable_reads {
            self.shared.enable_linearizable_reads();
        }
        boot.params.announces_extensions = true;
        boot.params.fast_failover = config.fast_failover;
        boot.params.failure_timeout_ms = Some(config.failure_timeout_ms);
        boot.origin.is_unused_restore = restore_epoch.is_some();
        let line = configured_membership(config).0.members.remove(&member.sid);
        boot.params.configured_line = line;
        boot.origin.has_hidden_data =
            crate::storage::nested_database::explain(config, dirs).is_some();
        boot.params.is_local = Some(crate::net::listen::is_local);
        if let Some(stored) = stored {
            boot.origin.stored_membership = Some(stored.to_string());
        }
        self.shared
            .storage
            .configure(&mut boot.params, &mut boot.origin);
        // Adds the forks in the lineage file. `unused_restore_epoch` has logged a failure.
        if let Some(provenance) = &mut boot.origin.provenance
            && let Ok(lineage) = Lineage::new(dirs, provenance.timeline.clone())
        {
            provenance.timeline = lineage.into_timeline();
        }
        let max_busy = Duration::from_millis(boot.params.tick_ms * boot.params.sync_limit);
        let (membership, now) = (boot.config.clone(), clock.now());
        let mut peer = Peer::new(boot, now.mono_ms as u64);
        let is_offered = config.conditional_commit;
        peer.set_conditional_commit(is_offered);
        let last_counter = config.last_counter;
        peer.set_last_counter(last_counter);
        let member = Member::with_peer(self.shared.clone(), peer, membership, now);
        let runner = EnsembleEngine::new(member, self.shared, net, disk, ports, *clock, own.inputs);
        let seen = runner.status.clone();
        let watchdog = runner.watchdog.clone();
        let core = crate::core::drive(runner, self.inputs, *clock);
        let core = watchdog.supervise(core, max_busy)?;
        let core = async {
            let _ = own.resumed.await;
            core.await
        };
        Ok((priority::spawn(core), seen))
    }

    fn disk(
        &self,
        member: Option<UnboundedSender<MemberInput>>,
        write_config: ConfigWriterFn,
    ) -> io::Result<DiskThread> {
        let StartupContext {
            config,
            dirs,
            files,
            ..
        } = self.setup;
        let (files, dirs, shared) = (files.clone(), dirs.clone(), self.shared.clone());
        let reclaimer =
            SpaceReclaimer::new(config, dirs.clone(), self.snapshots.clone(), member.clone());
        let slow_sync_ms = u64::try_from(config.log.fsync_warning_threshold_ms).unwrap_or(0);
        let parts = disk::DiskThreadContext {
            disk: Disk::new(files, dirs, shared, self.log(), snapshot_format(config)),
            shared: self.shared.clone(),
            snapshots: self.snapshots.clone(),
            slow_sync: Duration::from_millis(slow_sync_ms),
            stats: self.stats.clone(),
            write_config,
        };
        DiskThread::start(parts, self.core.clone(), member, Some(reclaimer))
    }

    fn log(&self) -> Log {
        let config = &self.setup.config;
        let options = LogOptions {
            pre_alloc: config.log.pre_alloc_bytes.unwrap_or(0),
            size_limit: config.log.size_limit_bytes,
            force_sync: config.log.force_sync,
        };
        let (files, dir) = (self.setup.files.clone(), self.setup.dirs.log_dir());
        let mut writer = LogWriter::new(files, &dir, options, Some(self.last_zxid));
        writer.enable_index(&self.setup.dirs);
        if platform::overwrites_in_place(&dir) {
            writer.enable_zero_fill(ZERO_FILL_WARMUP_BATCHES);
            if config.log.direct_writes {
                writer.enable_direct_writes();
            }
        }
        let mut rule = SnapshotPolicy::new(
            u64::from(config.snapshot.snap_count),
            config.snapshot.size_limit_bytes,
            RandomState::new().hash_one(0),
        );
        if !config.snapshot.snap_count_is_set {
            rule = rule.proportional(self.shared.backlog.clone());
        }
        Log::new(writer, rule)
    }
}
