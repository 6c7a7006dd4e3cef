//! Builds a server without sockets for unit tests, here and in the HTTP application.

use crate::Server;
use crate::net::handshakes::TlsHandshakeTracker;
use crate::platform::clock::Clock;
use crate::security::certificates::TlsContexts;
use crate::storage::disk::DiskStats;
use crate::storage::snapshots::Snapshotter;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::mpsc::unbounded_channel;
use zooid_config::Config;
use zooid_node::{ClockReading, ServerState};
use zooid_store::snapshot::Compression;
use zooid_store::{DataDirs, OsFileSystem};
use zooid_tree::{Tree, TreeOptions};

/// A server with an empty tree. `words` is its whitelist, `*` for all.
pub fn server(words: &[&str]) -> Arc<Server> {
    server_in(words, Path::new("missing"))
}

pub fn server_in(words: &[&str], dir: &Path) -> Arc<Server> {
    let mut config = Config::default_standalone();
    config.four_letter_words.all = words.contains(&"*");
    config.four_letter_words.words = words.iter().map(|word| word.to_string()).collect();
    server_with(config, dir)
}

pub fn server_with(config: Config, dir: &Path) -> Arc<Server> {
    let clock = Clock::start();
    let started = ClockReading {
        mono_ms: 0,
        ..clock.now()
    };
    let tree = Tree::new(TreeOptions::default());
    let shared = Arc::new(ServerState::new(config.settings.clone(), tree, started));
    let dirs = DataDirs::new(dir, None);
    let snapshots = Snapshotter::new(
        shared.clone(),
        Arc::new(OsFileSystem),
        dirs.clone(),
        Compression::Plain,
        true,
    );
    Arc::new(Server {
        memory_budget: crate::net::memory_budget::MemoryBudget::new(&config, shared.clone()),
        startup_config: config.into(),
        shared,
        clock,
        started,
        dirs,
        tls_address: Default::default(),
        security: TlsContexts::default(),
        handshakes: TlsHandshakeTracker::default(),
        client_address: parking_lot::RwLock::new("127.0.0.1:2181".parse().ok()),
        core: unbounded_channel().0,
        disk: Arc::new(DiskStats::default()),
        snapshots: Arc::new(snapshots),
        backup: None,
        transferred: crate::state::SnapshotTransferMetrics::default(),
        member: None,
        reloader: Default::default(),
        access: Default::default(),
        events: Default::default(),
        session_history: Default::default(),
        open_streams: Default::default(),
        subtree_sizes: Default::default(),
        memory: Default::default(),
        filter: None,
    })
}
