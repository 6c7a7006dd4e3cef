//! Rebuilds the tree that a restore into a running ensemble writes.

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use zooid_backup::{Archive, Catalog, PointInTime};
use zooid_history::{ChainError, Depth, HistoryEvent, Selection, Sources, TreeAt, replay_selected};
use zooid_model::id::HexId;
use zooid_proto::path::{CONFIG, QUOTA};
use zooid_proto::reserved;
use zooid_subtree::path::is_within;
use zooid_tree::{EphemeralType, Tree};

use super::scan::{DeletionFinder, SubtreeDeletion, scan};
use super::selection::{BackupSource, RestorePoint, RestoreWarning, SelectedObjects};

/// The root of the server's own nodes.
pub(super) const SYSTEM: &str = "/zookeeper";

/// The number of top-level nodes that are loaded beside a subtree of a large tree.
const TOP_LEVEL_SAMPLE: usize = 100;

/// Where the history is read from.
#[derive(Debug, Clone)]
pub enum Source {
    /// A backup.
    Backup(BackupSource),
    /// The data directory of a server, which may be running.
    DataDir {
        /// Its dataDir.
        data_dir: PathBuf,
        /// Its dataLogDir, if that is separate.
        log_dir: Option<PathBuf>,
    },
}

/// The subtrees that a restore changes.
#[derive(Debug, Clone)]
pub struct Scope {
    path: String,
    /// The subtree below `/zookeeper/quota` that belongs to `path`.
    quotas: String,
}

impl Scope {
    /// Returns the scope for a node, its descendants and their quotas.
    pub fn new(path: &str) -> anyhow::Result<Scope> {
        zooid_proto::path::validate(path).with_context(|| format!("--path {path:?}"))?;
        let quotas = match path {
            CONFIG => bail!("{CONFIG} holds the membership: change it with `zooid cli reconfig`"),
            "/" | SYSTEM => QUOTA.to_owned(),
            _ if is_within(path, QUOTA) => path.to_owned(),
            _ if is_within(path, SYSTEM) => {
                bail!("{path} is a system node, which cannot be restored")
            }
            _ if is_within(path, reserved::ROOT) => bail!(
                "{path} is Zooid's own state for links and write fences, which cannot be restored into a running ensemble"
            ),
            _ => format!("{QUOTA}{path}"),
        };
        Ok(Scope {
            path: path.to_owned(),
            quotas,
        })
    }

    /// Returns the roots in the order of restoration. Quotas come last, so that a restored limit
    /// cannot reject the nodes.
    pub(super) fn roots(&self) -> impl Iterator<Item = &str> {
        let nodes = Some(self.path.as_str()).filter(|path| !is_within(path, SYSTEM));
        nodes.into_iter().chain([self.quotas.as_str()])
    }

    pub(super) fn path(&self) -> &str {
        &self.path
    }

    /// Returns the nodes to restore, their subtree ACLs, and some that show whether they come from the same ensemble.
    fn nodes(&self) -> Selection {
        let mut nodes = Selection::subtrees([&*self.path, &*self.quotas, reserved::POLICY]);
        nodes.sample_top_level(TOP_LEVEL_SAMPLE);
        nodes.checking_snapshot()
    }
}

/// The state to restore.
pub struct Target {
    /// The point in time that the tree is from.
    pub point: RestorePoint,
    pub(super) tree: Tree,
    pub(super) scope: Scope,
}

impl Source {
    /// Rebuilds the nodes of `scope` at `at`. Blocks, and writes nothing.
    ///
    /// # Errors
    /// The point is missing or ambiguous, or the root of `scope` did not exist then.
    pub fn load(
        &self,
        at: &PointInTime,
        scope: Scope,
        notify: &mut dyn FnMut(RestoreWarning),
    ) -> anyhow::Result<Target> {
        let (path, mut nodes) = (&scope.path, scope.nodes());
        let (state, timeline, hint) = match self {
            Source::Backup(backup) => {
                let archive = backup.open()?;
                let mut selection = SelectedObjects::new(&archive, at, backup)?;
                // The live tree may have the missing writes, and the restore would revert them.
                selection.require_complete(|point| format!("restore that with {point}"))?;
                let state = loop {
                    match replay_selected(
                        &archive,
                        &selection.chain,
                        &nodes,
                        !selection.is_verified,
                    ) {
                        Err(error @ ChainError::Inconsistent(_)) => {
                            let warning = selection.bypass_mismatch(&archive, error.into())?;
                            warning.into_iter().for_each(&mut *notify);
                        }
                        Err(ChainError::Backup(error)) => {
                            let warning = selection.bypass_damaged_object(&archive, error)?;
                            warning.into_iter().for_each(&mut *notify);
                        }
                        Err(error) => return Err(error.into()),
                        Ok((state, _)) if state.needs_whole_tree => nodes = Selection::all(),
                        Ok((_, true)) => selection.bypass_inexact_snapshot(&archive)?,
                        Ok((state, false)) => break state,
                    }
                };
                selection.require_monotonic_time(backup, &archive, state.zxid)?;
                let is_missing = state.tree.get(path).is_none();
                let hint = is_missing.then(|| {
                    find_in_backup(&archive, selection.load_whole_catalog(&archive)?, path)
                });
                (state, Some(selection.chain.timeline.to_string()), hint)
            }
            Source::DataDir { data_dir, log_dir } => {
                let sources = Sources {
                    data_dir: Some(data_dir.clone()),
                    log_dir: log_dir.clone(),
                    ..Sources::default()
                };
                let mut state = sources.selected_at(at, &nodes)?;
                if state.needs_whole_tree {
                    state = sources.tree_at(at)?;
                }
                let hint = state
                    .tree
                    .get(path)
                    .is_none()
                    .then(|| find_in_data_dir(&sources, path));
                (state, None, hint)
            }
        };
        let TreeAt {
            tree,
            zxid,
            time_ms,
            ..
        } = state;
        let point = RestorePoint {
            timeline,
            zxid: HexId(zxid),
            time_ms,
        };
        if let Some(hint) = hint {
            let hint = match hint {
                Ok(Some(hint)) => hint,
                Ok(None) => {
                    "The retained log has no deletion of it: check the path and --at".to_owned()
                }
                Err(error) => format!("The search for its last state failed: {error:#}"),
            };
            bail!("there was no node {path} at {point}; nothing was changed. {hint}");
        }
        if tree
            .get(path)
            .is_some_and(|node| matches!(node.owner_class(), EphemeralType::Ephemeral(_)))
        {
            bail!(
                "{path} was an ephemeral node at {point}: only its session could create it again"
            );
        }
        Ok(Target { point, tree, scope })
    }
}

/// Returns advice on restoring the last state of `path`, from the newest timeline that has one.
fn find_in_backup(
    archive: &Archive,
    catalog: &Catalog,
    path: &str,
) -> anyhow::Result<Option<String>> {
    for line in catalog
        .timelines
        .iter()
        .rev()
        .filter(|line| !line.spans.is_empty())
    {
        let timeline = &line.timeline;
        let chain = catalog.chain(&PointInTime::Latest, Some(timeline))?;
        let (end, _) = replay_selected(archive, &chain, &Selection::of(path, Depth::Node), true)?;
        if end.tree.get(path).is_some() {
            return Ok(Some(format!(
                "It exists at the end of timeline {timeline}: restore it with --timeline {timeline} --at {:#x}",
                end.zxid
            )));
        }
        drop(end);
        for chain in line
            .spans
            .iter()
            .rev()
            .filter_map(|span| line.full_chain(span))
        {
            let mut finder = DeletionFinder::new(path);
            scan(archive, &chain, &mut |header, txn| {
                finder.observe(header, txn)
            })?;
            if let Some(deletion) = finder.found {
                return Ok(Some(describe(
                    &deletion,
                    &format!("--timeline {timeline} "),
                )));
            }
        }
    }
    Ok(None)
}

fn find_in_data_dir(sources: &Sources, path: &str) -> anyhow::Result<Option<String>> {
    let mut finder = DeletionFinder::new(path);
    sources.walk_selected(
        (&PointInTime::Zxid(0), &PointInTime::Latest),
        &Selection::subtrees([path]),
        &|changed| is_within(changed, path),
        &mut |event| {
            if let HistoryEvent::Transaction(transaction) = event {
                finder.observe(&transaction.header, transaction.txn);
            }
            Ok(())
        },
    )?;
    Ok(finder.found.map(|deletion| describe(&deletion, "")))
}

fn describe(deletion: &SubtreeDeletion, timeline_option: &str) -> String {
    format!(
        "It was deleted at {} (zxid {:#x}): restore it with {timeline_option}--at {:#x}",
        PointInTime::Time(deletion.last.time_ms),
        deletion.last.zxid,
        deletion.intact_zxid
    )
}
