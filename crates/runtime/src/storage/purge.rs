//! Periodically removes old snapshots and logs (`DatadirCleanupManager` in Java).

use crate::storage::history_span::default_floor;
use crate::storage::snapshots::Snapshotter;
use crate::tasks::inbox::MemberInput;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;
use zooid_config::Config;
use zooid_store::inherited::{self, InheritedFiles};
use zooid_store::layout::ZxidFile;
use zooid_store::{DataDirs, FileSystem, purge};

const DEFAULT_INTERVAL: Duration = Duration::from_secs(3600);

/// How often a member checks for externally removed logs.
pub const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Returns the purge interval, or `None` if purging is disabled. Unlike in Java it is enabled by
/// default, because a full disk stops the server.
pub(crate) fn period(config: &Config) -> Option<Duration> {
    let default = (!config.purge.interval_is_set).then_some(DEFAULT_INTERVAL);
    config.purge.interval.or(default)
}

/// What the periodic purge keeps.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PurgePolicy {
    snapshots: usize,
    /// The files that Apache ZooKeeper wrote, which it would have kept too.
    keeps_inherited: bool,
    keeps_history: bool,
}

impl PurgePolicy {
    pub(crate) fn of(config: &Config) -> PurgePolicy {
        PurgePolicy {
            snapshots: (config.purge.retain as usize).max(purge::MIN_RETAIN),
            keeps_inherited: !config.purge.interval_is_set,
            keeps_history: !config.purge.interval_is_set && !config.purge.retain_is_set,
        }
    }
}

/// Runs `open`, and then lists the files that Apache ZooKeeper wrote. Only the record that `open` replaces shows which
/// those are, but a refused start must change nothing.
pub(crate) fn track_inherited<T, E>(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    open: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    let found = InheritedFiles::find(files, dirs);
    let opened = open()?;
    if let Err(error) = found.and_then(|found| found.store(files, dirs)) {
        tracing::warn!(%error, "cannot list the files that Apache ZooKeeper wrote");
    }
    Ok(opened)
}

/// Removes the archived files of Apache ZooKeeper because space is low. Returns whether there were any.
pub(crate) fn remove_archives(files: &dyn FileSystem, dirs: &DataDirs) -> bool {
    let removed = inherited::remove_archives(files, dirs)
        .inspect_err(
            |error| tracing::warn!(%error, "cannot remove the files that Apache ZooKeeper wrote"),
        )
        .unwrap_or(0);
    if removed > 0 {
        tracing::warn!(
            removed,
            "removed the files that Apache ZooKeeper wrote to free disk space"
        );
    }
    removed > 0
}

/// Returns how many snapshots a nearly full disk may be left with, or `None` if purging is disabled.
pub(crate) fn retain_range(config: &Config) -> Option<RangeInclusive<usize>> {
    let max = (config.purge.retain as usize).max(purge::MIN_RETAIN);
    let min = if config.purge.retain_is_set { max } else { 1 };
    period(config).map(|_| min..=max)
}

/// Purges because space is low, and logs the lost history. If anything was removed, returns the
/// zxid of the oldest remaining snapshot.
pub(crate) fn for_space(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    retention: purge::Retention,
    is_good: impl FnMut(&ZxidFile) -> bool,
) -> Option<i64> {
    let purged = retention
        .purge(files, dirs, is_good)
        .inspect_err(|error| tracing::warn!(%error, "cannot purge old snapshots and logs"))
        .ok()?;
    let oldest = purged.oldest_kept.filter(|_| !purged.removed.is_empty())?;
    tracing::warn!(
        removed = purged.removed.len(),
        history_from = format_args!("0x{oldest:x}"),
        "purged old snapshots and logs early to free disk space"
    );
    Some(oldest)
}

/// Returns the command that compacts this server's data, for messages.
pub(crate) fn compact_command(config: &Config) -> String {
    let target = match &config.file {
        Some(file) => format!("--config {}", file.display()),
        None => format!(
            "{} {}",
            config.data_log_dir.display(),
            config.data_dir.display()
        ),
    };
    format!("zooid purge {target} --compact DIR")
}

/// Purges now and at every `interval` until shutdown. After each purge, notifies a member of where
/// its log starts.
pub(crate) async fn run(
    files: Arc<dyn FileSystem>,
    dirs: DataDirs,
    snapshots: Arc<Snapshotter>,
    policy: PurgePolicy,
    interval: Duration,
    member: Option<UnboundedSender<MemberInput>>,
) {
    let mut ticks = tokio::time::interval(interval);
    loop {
        ticks.tick().await;
        once(&files, &dirs, &snapshots, policy).await;
        if let Some(member) = &member
            && let Some(first) = log_start(&dirs, &*files)
        {
            let _ = member.send(MemberInput::LogStartsAt(first));
        }
    }
}

pub(crate) fn log_start(dirs: &DataDirs, files: &dyn FileSystem) -> Option<i64> {
    let logs = dirs.logs(files).ok()?;
    logs.iter().map(|log| log.zxid).min()
}

/// Notifies a member when another program, such as `zkCleanup.sh`, removes old logs. The member
/// would otherwise keep offering them to learners. Runs until shutdown.
pub async fn watch(
    files: Arc<dyn FileSystem>,
    dirs: DataDirs,
    member: UnboundedSender<MemberInput>,
    look_every: Duration,
) {
    let mut known = log_start(&dirs, &*files);
    while !member.is_closed() {
        tokio::time::sleep(look_every).await;
        let first = log_start(&dirs, &*files);
        if let Some(zxid) = first
            && known.replace(zxid).is_some_and(|before| before < zxid)
        {
            let _ = member.send(MemberInput::LogStartsAt(zxid));
        }
    }
}

/// Purges once, retaining the logs that a reader still needs.
pub(crate) async fn once(
    files: &Arc<dyn FileSystem>,
    dirs: &DataDirs,
    snapshots: &Arc<Snapshotter>,
    policy: PurgePolicy,
) {
    let (files, dirs, writer) = (files.clone(), dirs.clone(), snapshots.clone());
    let done = tokio::task::spawn_blocking(move || {
        let inherited = match policy.keeps_inherited {
            true => InheritedFiles::read(&*files, &dirs)?,
            false => InheritedFiles::default(),
        };
        let floor = policy
            .keeps_history
            .then(|| default_floor(&dirs, &inherited))
            .flatten();
        let retention =
            purge::Retention::new(policy.snapshots, writer.shared.feed.log_retained_after());
        retention
            .keeping_from(floor)
            .purge_keeping(&*files, &dirs, &inherited, |file| {
                writer.is_known_good(file) || purge::verify(&*files, file)
            })
    })
    .await;
    snapshots.history.purged.notify_one();
    if let Ok(Ok(purged)) = &done
        && purged.archived > 0
    {
        let (files, to) = (purged.archived, inherited::ARCHIVE_DIR);
        tracing::info!(
            files,
            to,
            "moved the files that Apache ZooKeeper wrote to a subdirectory of version-2"
        );
    }
    match done {
        Ok(Ok(purged)) if purged.removed.is_empty() => {}
        Ok(Ok(purged)) => tracing::info!(
            removed = purged.removed.len(),
            retain = policy.snapshots,
            "purged old snapshots and logs"
        ),
        Ok(Err(error)) => tracing::warn!(%error, "cannot purge old snapshots and logs"),
        Err(error) => {
            tracing::warn!(%error, "the purge of old snapshots and logs ended unexpectedly")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_store::OsFileSystem;

    #[test]
    fn only_explicit_settings_limit_a_purge_for_space() {
        for (line, expected) in [
            ("", Some(1..=3)),
            ("autopurge.purgeInterval=24", Some(1..=3)),
            ("autopurge.purgeInterval=0", None),
            ("autopurge.snapRetainCount=3", Some(3..=3)),
            ("autopurge.snapRetainCount=10", Some(10..=10)),
        ] {
            let sources = zooid_config::ConfigSources {
                text: Some(format!("dataDir=/data\nclientPort=2181\n{line}").into()),
                ..Default::default()
            };
            let config = Config::load(sources).unwrap().config;
            assert_eq!(retain_range(&config), expected, "{line}");
        }
    }

    #[tokio::test]
    async fn a_member_is_notified_of_externally_removed_logs() {
        let dir = tempfile::tempdir().unwrap();
        let dirs = DataDirs::new(dir.path(), None);
        std::fs::create_dir(dirs.log_dir()).unwrap();
        let log = |zxid: i64| dirs.log_dir().join(format!("log.{zxid:x}"));
        for zxid in [1, 0x10] {
            std::fs::write(log(zxid), "").unwrap();
        }
        let (member, mut inbox) = tokio::sync::mpsc::unbounded_channel();
        let files: Arc<dyn FileSystem> = Arc::new(OsFileSystem);
        let every = Duration::from_millis(1);
        let mut watching = Box::pin(watch(files, dirs.clone(), member, every));
        // The first poll records the initial logs.
        let first = std::future::poll_fn(|context| {
            std::task::Poll::Ready(watching.as_mut().poll(context).is_pending())
        });
        assert!(first.await);
        std::fs::remove_file(log(1)).unwrap();
        tokio::select! {
            () = watching => panic!("the watch ended"),
            heard = inbox.recv() => assert!(matches!(heard, Some(MemberInput::LogStartsAt(0x10)))),
        }
    }
}
