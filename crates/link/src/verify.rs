//! Compares the subtrees of a link on both sides while clients keep writing.
//!
//! Both trees are read once. After that, the change stream keeps the source side current, and only
//! the nodes that differ are read from the target again.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde_json::Value;
use tokio::time::{Instant, sleep};
use zooid_client::Client;
use zooid_model::link::{cursor_covers, cursor_text, cursor_zxid};
use zooid_subtree::sequence::MAX_STEPS;

use crate::counters::{LaggingSequenceCounter, find_low};
use crate::difference::Difference;
use crate::fingerprints::{Digests, Fingerprints};
use crate::map::PathMap;
use crate::nodes::SourceNodeClient;
use crate::options::TargetOptions;
use crate::progress::{Progress, Reporter};
use crate::source::{Source, SourceItem};
use crate::status;
use crate::stream::SourceEndpoints;

/// The number of times that a node which keeps changing is compared again.
pub(crate) const MAX_ROUNDS: usize = 6;
/// The time that the source or the link may take to reach a transaction.
pub(crate) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The result of a comparison.
#[derive(Debug, Default)]
pub struct Report {
    /// The digests of each subtree. Nodes that changed during the comparison can make them differ.
    pub digests: Vec<Digests>,
    /// The nodes that differ although they did not change in the source, sorted by target path.
    pub differences: Vec<Difference>,
    /// The source nodes that could not be compared, without their descendants.
    pub unreadable: Vec<String>,
    /// The mapped subtrees that do not exist in the source.
    pub missing_subtrees: Vec<String>,
    /// The number of source nodes that were read.
    pub nodes: usize,
    /// The number of nodes that changed in every round and never matched.
    pub unsettled: usize,
}

impl Report {
    /// Returns whether everything was compared, and nothing differs.
    pub fn is_equal(&self) -> bool {
        self.differences.is_empty()
            && self.unreadable.is_empty()
            && self.missing_subtrees.is_empty()
    }
}

/// Compares the source `members` with the target of the link `name`. Nothing is written.
///
/// # Errors
/// The link does not exist, `members` is not its source, or a side cannot be read.
pub async fn verify(
    members: &SourceEndpoints,
    target: &Client,
    name: &str,
    progress: &dyn Fn(Progress),
) -> anyhow::Result<Report> {
    Ok(compare_trees(members, target, name, progress).await?.0)
}

/// Like [`verify`], and also returns the counters that are too far behind for the link's usual delay to explain.
pub async fn verify_with_counters(
    members: &SourceEndpoints,
    target: &Client,
    name: &str,
    progress: &dyn Fn(Progress),
) -> anyhow::Result<(Report, Vec<LaggingSequenceCounter>)> {
    let (report, mut verifier) = compare_trees(members, target, name, progress).await?;
    let mut low = verifier.low_counters().await?;
    low.retain(|it| it.required - it.current > MAX_STEPS);
    low.sort_by(|one, other| one.path.cmp(&other.path));
    Ok((report, low))
}

async fn compare_trees<'a>(
    members: &SourceEndpoints,
    target: &'a Client,
    name: &str,
    progress: Reporter<'a>,
) -> anyhow::Result<(Report, Verifier<'a>)> {
    let options = TargetOptions::from_state(name, &status::read(target, name).await?.state)?;
    let mut verifier = Verifier::scan(members, target, options, progress).await?;
    let mut report = verifier.compare_all().await?;
    report.digests = verifier.fingerprints.digests();
    Ok((report, verifier))
}

/// A comparison that can be continued as the source changes.
pub(crate) struct Verifier<'a> {
    target: &'a Client,
    name: String,
    map: PathMap,
    progress: Reporter<'a>,
    pub(crate) source: Source,
    pub(crate) fingerprints: Fingerprints,
    nodes: usize,
    /// The source side reflects all changes up to this cursor.
    cursor: Value,
    /// The zxid at which the scan ended. Before it, the source side is not a consistent tree.
    scan_end: i64,
    /// The target can match the source side once the link has applied this transaction.
    required_zxid: i64,
    /// The target paths that have changed in the source since they last matched.
    changed: BTreeSet<String>,
}

impl<'a> Verifier<'a> {
    /// Reads the source side.
    pub(crate) async fn scan(
        members: &SourceEndpoints,
        target: &'a Client,
        options: TargetOptions,
        progress: Reporter<'a>,
    ) -> anyhow::Result<Verifier<'a>> {
        let source = Source::hashed(members, &options.map, None, CATCH_UP_TIMEOUT)?;
        let mut source = source.expect_ensemble(&options.from);
        let (mut fingerprints, mut nodes) = (Fingerprints::new(options.clone()), 0);
        let (cursor, scan_end) = loop {
            match next_item(&mut source, progress).await? {
                SourceItem::ScanNodes(mut scanned) => {
                    scanned.retain(|node| options.map.to(&node.path).is_some());
                    nodes += scanned.len();
                    for node in scanned {
                        fingerprints.apply(node, &mut |_| {})?;
                    }
                    progress(Progress::SourceNodes(nodes));
                }
                SourceItem::ScanRestart => {
                    (fingerprints, nodes) = (Fingerprints::new(options.clone()), 0)
                }
                SourceItem::ScanEnd { cursor, until } => break (cursor, until),
                SourceItem::Batches(_) | SourceItem::Unreachable(_) => {}
            }
        };
        if !source.audit_scan(&SourceNodeClient::new(members)?).await? {
            bail!("the source member failed during the comparison: run the command again");
        }
        Ok(Verifier {
            target,
            name: options.name,
            map: options.map,
            progress,
            source,
            fingerprints,
            nodes,
            required_zxid: cursor_zxid(&cursor),
            cursor,
            scan_end,
            changed: BTreeSet::new(),
        })
    }

    /// Returns the counters, among those received since the last call, that are too low in the target.
    pub(crate) async fn low_counters(&mut self) -> anyhow::Result<Vec<LaggingSequenceCounter>> {
        let wanted = self.source.take_counters().into_target_paths(&self.map);
        let mut low = find_low(self.target, &wanted).await?;
        low.retain(|it| !(it.is_childless && self.fingerprints.containers.contains(&it.path)));
        Ok(low)
    }

    /// Reads the whole target, and compares it with the source side.
    pub(crate) async fn compare_all(&mut self) -> anyhow::Result<Report> {
        let differences = self.fingerprints.read_target(self.target, self.progress);
        let suspects: BTreeSet<String> = differences.await?.into_iter().map(|it| it.path).collect();
        if !suspects.is_empty() {
            self.advance(self.scan_end).await?;
        }
        self.compare(suspects, MAX_ROUNDS).await
    }

    /// Compares the nodes that have changed in the source up to `zxid`, in at most `rounds` rounds.
    pub(crate) async fn compare_changed(
        &mut self,
        zxid: i64,
        rounds: usize,
    ) -> anyhow::Result<Report> {
        self.advance(zxid.max(self.scan_end)).await?;
        let suspects = std::mem::take(&mut self.changed);
        self.compare(suspects, rounds).await
    }

    /// Compares each suspect until it matches once, or differs without having changed in the source.
    async fn compare(
        &mut self,
        mut suspects: BTreeSet<String>,
        rounds: usize,
    ) -> anyhow::Result<Report> {
        let mut report = Report::default();
        // The target's copy of an unreadable node is not known to be extra.
        let coverage = self.source.coverage();
        suspects.retain(|path| {
            !self
                .map
                .from(path)
                .is_some_and(|path| coverage.hides(&path))
        });
        for round in 0..rounds {
            if suspects.is_empty() {
                break;
            }
            let link = wait_for_link(
                self.target,
                &self.name,
                self.required_zxid,
                CATCH_UP_TIMEOUT,
            );
            if !link.await? && round == 0 {
                (self.progress)(Progress::LinkNotRunning);
            }
            let paths = std::mem::take(&mut suspects);
            let differences = self.fingerprints.reread_target(self.target, paths).await?;
            if differences.is_empty() {
                break;
            }
            // The state is read after the nodes, so it bounds the changes that they can reflect.
            let state = status::read(self.target, &self.name).await?.state;
            let changed = self
                .advance(cursor_zxid(&state.cursor).max(state.until))
                .await?;
            for difference in differences {
                match changed.contains(&difference.path) {
                    true => _ = suspects.insert(difference.path),
                    false => report.differences.push(difference),
                }
            }
        }
        report.differences.sort_by(|a, b| a.path.cmp(&b.path));
        let coverage = self.source.coverage();
        report.unreadable = coverage.unreadable().iter().cloned().collect();
        report.missing_subtrees = coverage.problems().missing_subtrees;
        (report.nodes, report.unsettled) = (self.nodes, suspects.len());
        Ok(report)
    }

    /// Applies the source's changes up to at least `zxid`, and returns the affected target paths.
    async fn advance(&mut self, zxid: i64) -> anyhow::Result<BTreeSet<String>> {
        let (mut changed, mut last_progress) = (BTreeSet::new(), Instant::now());
        while !cursor_covers(&self.cursor, zxid) {
            if last_progress.elapsed() > CATCH_UP_TIMEOUT {
                let cursor = cursor_text(&self.cursor);
                bail!(
                    "the source stays at {cursor}, but the link is at {zxid:#x}: see `zooid link status`"
                );
            }
            let SourceItem::Batches(batches) = next_item(&mut self.source, self.progress).await?
            else {
                continue;
            };
            for batch in batches {
                for change in batch.changes {
                    self.required_zxid = self.required_zxid.max(change.zxid);
                    let mut record = |path: &str| _ = changed.insert(path.to_owned());
                    self.fingerprints.apply(change, &mut record)?;
                }
                if batch.cursor != self.cursor {
                    (self.cursor, last_progress) = (batch.cursor, Instant::now());
                }
            }
        }
        self.changed.extend(changed.iter().cloned());
        Ok(changed)
    }
}

async fn next_item(source: &mut Source, progress: Reporter<'_>) -> anyhow::Result<SourceItem> {
    let item = source.next_item().await.context("cannot read the source")?;
    if let SourceItem::Unreachable(reason) = &item {
        progress(Progress::SourceUnreachable(reason.clone()));
    }
    Ok(item)
}

/// Waits until the link has applied the transaction `zxid`. Returns `false` if it is not running.
pub(crate) async fn wait_for_link(
    target: &Client,
    name: &str,
    zxid: i64,
    timeout: Duration,
) -> anyhow::Result<bool> {
    let start = Instant::now();
    loop {
        let link = status::read(target, name).await?;
        if cursor_covers(&link.state.cursor, zxid) {
            return Ok(true);
        }
        if !link.is_running() {
            return Ok(false);
        }
        if start.elapsed() > timeout {
            bail!(
                "the link is at {:?} and has not reached {zxid:#x} within {} s: see `zooid link status` and the link's log",
                cursor_text(&link.state.cursor),
                timeout.as_secs()
            );
        }
        sleep(POLL_INTERVAL).await;
    }
}
