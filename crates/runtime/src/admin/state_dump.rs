//! Logs the server's state on `SIGQUIT`, the signal that makes a JVM print a thread dump.

use crate::Server;
use crate::admin::member;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::signal::unix::{SignalKind, signal};

/// Installs the signal handler.
pub fn listen(server: Arc<Server>) -> std::io::Result<()> {
    let mut quit = signal(SignalKind::quit())?;
    tokio::spawn(async move {
        while quit.recv().await.is_some() {
            log(&server);
        }
    });
    Ok(())
}

/// Skips state that another thread has locked, so that the dump works on a hung server.
fn log(server: &Server) {
    let shared = &server.shared;
    let tree = shared.tree.try_read();
    let handles = shared.handles.try_read();
    tracing::info!(
        mode = member::mode(server),
        serving = shared.is_serving(),
        zxid = tree
            .as_ref()
            .map(|tree| format!("0x{:x}", tree.last_processed_zxid())),
        nodes = tree.as_ref().map(|tree| tree.node_count()),
        connections = handles.map(|handles| handles.len()),
        outstanding = shared.outstanding.load(Relaxed),
        "SIGQUIT: state"
    );
}
