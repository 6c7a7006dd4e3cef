//! Mounts the file system, runs it, and unmounts it.

use std::os::fd::{AsFd as _, OwnedFd};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use fuser::{Config, MountOption, Session, SessionACL};
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use zooid_client::{Client, ErrorCode};

use super::filesystem::{Ending, FileSystem};
use super::fuse::{FuseHandler, invalidate};
use super::remote::Remote;
use super::{mount_point, watcher};
use crate::settings::Settings;

/// How long open files remain usable after the unmount.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the backups of editors that have exited are stored.
const BACKUP_INTERVAL: Duration = Duration::from_millis(250);
/// The time limit for closing the session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves a mount until `stop` completes or the directory is unmounted.
///
/// # Errors
/// The subtree cannot be mounted, the servers reject the credentials, or an open or temporary file
/// had unsaved contents at the end.
pub async fn serve(
    settings: Settings,
    connect: impl Future<Output = anyhow::Result<Client>>,
    on_mounted: impl FnOnce(),
    stop: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let root = settings.path.clone();
    zooid_proto::path::validate(&root).with_context(|| format!("invalid node path {root:?}"))?;
    let directory = mount_point::prepare(&settings.directory)?;
    let mut stop = pin!(stop);
    let client = tokio::select! {
        client = async { require_node(connect.await?, &settings).await } => client?,
        () = &mut stop => return Ok(()),
    };

    let (publisher, current) = watch::channel(None);
    let remote = Remote::new(current, settings.io_timeout);
    let (config, writable) = (config(&settings), settings.writable);
    let filesystem = Arc::new(Mutex::new(FileSystem::new(settings, remote)));
    let shared_notifier = Arc::new(OnceLock::new());
    let handler = FuseHandler {
        filesystem: filesystem.clone(),
        notifier: shared_notifier.clone(),
        writable,
    };
    let mut session = Session::new(handler, &directory, &config).with_context(|| {
        format!(
            "cannot mount on {} (this needs /dev/fuse, and either root or fusermount3)",
            directory.display()
        )
    })?;
    let (notifier, mut unmounter) = (session.notifier(), session.unmount_callable());
    shared_notifier.get_or_init(|| session.notifier());
    let device = session
        .as_fd()
        .try_clone_to_owned()
        .context("cannot duplicate the descriptor of /dev/fuse")?;

    let (sender, queue) = watcher::invalidation_queue();
    let mut watcher = tokio::spawn(watcher::watch(
        client.clone(),
        root.clone(),
        publisher,
        sender,
    ));
    let shared = filesystem.clone();
    let invalidator = spawn_blocking(move || invalidate(&shared, &notifier, queue));
    let mut requests = spawn_blocking(move || session.run());
    tracing::info!(path = root, directory = %directory.display(), writable, "mounted");
    on_mounted();

    let (mut result, mut ended) = (Ok(()), None);
    tokio::select! {
        () = stop => {}
        () = store_backups(&filesystem) => {}
        error = &mut watcher => result = Err(anyhow!(error?).context("cannot watch for changes")),
        exit = &mut requests => ended = Some(exit),
    }
    // A signal can arrive before the request loop notices that another program ended the connection.
    let was_connected = is_connected(device);
    let mut ending = Ending::External;
    if ended.is_none() {
        // The unmount is lazy: it frees the directory at once, and open files keep working.
        let unmounted = spawn_blocking(move || unmounter.unmount()).await?;
        let is_unmounted = unmounted.is_ok();
        result = result
            .and(unmounted.with_context(|| format!("cannot unmount {}", directory.display())));
        ended = timeout(DRAIN_TIMEOUT, requests).await.ok();
        ending = match &ended {
            None => Ending::Busy,
            Some(Ok(Ok(()))) if was_connected && is_unmounted => Ending::Drained,
            Some(_) => Ending::External,
        };
    }
    if ended.is_none() {
        tracing::warn!("the mount is still in use, disconnecting it");
        // This fails a request that waits for a server while it holds the lock.
        watcher.abort();
    }
    let unsaved = spawn_blocking(move || filesystem.lock().shut_down(ending)).await?;
    watcher.abort();
    // The invalidator may be waiting in the kernel for a request. If the process exited now, that
    // request would never be answered and neither of them could be killed.
    invalidator.await?;
    let _ = timeout(CLOSE_TIMEOUT, client.close()).await;
    tracing::info!(directory = %directory.display(), "unmounted");
    if let Some(exit) = ended {
        exit?.context("the FUSE connection failed")?;
    }
    ensure!(
        unsaved.is_empty(),
        "discarded the unsaved contents of open or temporary files: {}",
        unsaved.join(", ")
    );
    result
}

/// Returns `true` if the FUSE connection is known to be up. Closes `device`, which would keep it up.
fn is_connected(device: OwnedFd) -> bool {
    // The only event that needs no flag is the error that the kernel reports after the end.
    let mut polled = [PollFd::new(&device, PollFlags::empty())];
    poll(&mut polled, Some(&Timespec::default())) == Ok(0)
}

/// Runs until it is dropped.
async fn store_backups(filesystem: &Arc<Mutex<FileSystem>>) {
    loop {
        sleep(BACKUP_INTERVAL).await;
        let filesystem = filesystem.clone();
        let _ = spawn_blocking(move || filesystem.lock().store_backups(false)).await;
    }
}

async fn require_node(client: Client, settings: &Settings) -> anyhow::Result<Client> {
    let path = settings.path.as_str();
    // The node may have just been created through another server.
    client.sync(path).await?;
    match client.exists(path).await {
        Ok(stat) => ensure!(
            stat.is_some(),
            "node {path} does not exist: create it with `zooid create -p '{}' --server '{}'` and the same credentials",
            path.replace('\'', r"'\''"),
            settings.servers.replace('\'', r"'\''")
        ),
        // Its descendants may be readable.
        Err(error) if error.code() == Some(ErrorCode::NoAuth) => {
            tracing::warn!(path, "no permission to read the mounted node");
        }
        Err(error) => return Err(error.into()),
    }
    Ok(client)
}

fn config(settings: &Settings) -> Config {
    let mut config = Config::default();
    config.mount_options = vec![
        MountOption::FSName(mount_point::SOURCE.to_owned()),
        MountOption::NoAtime,
        if settings.writable {
            MountOption::RW
        } else {
            MountOption::RO
        },
    ];
    if settings.allow_other {
        config.acl = SessionACL::All;
        // The kernel then enforces the modes, so other users cannot write with our credentials.
        config.mount_options.push(MountOption::DefaultPermissions);
    }
    config
}
