//! Finds everything that would make a copy differ from its original, before anything is written.

use futures_util::future::LocalBoxFuture;
use zooid_client::internal::server_path;
use zooid_client::{Client, CreateMode};

use super::compare::{Action, Comparison, Pair};
use super::extra::{ExtraNodes, find_extra_nodes};
use super::{CopyOptions, CopyReport, check_destination, exposure_error};
use crate::acl::is_public;
use crate::delete::is_mass_delete;
use crate::export::ExportFile;
use crate::path::child;
use crate::preflight::{ChildWrites, Preflight};
use crate::protection::{Installation, Rules};
use crate::sequence::{Counters, MAX_STEPS, STEP_NODE, check_distant_raise, next_number};
use crate::source::Source;
use crate::tracker::{OperationError, Problem, ProgressTracker};

/// A change that a dry run lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlannedChange {
    /// A subtree ACL is installed.
    Protect,
    /// The node is created.
    Create,
    /// Its data or its ACL is replaced.
    Update,
    /// It is deleted.
    Delete,
}

/// A copy that has passed its checks, and has written nothing yet.
pub struct CopyPlan {
    pub(super) source: Source,
    pub(super) to: String,
    pub(super) options: CopyOptions,
    pub(super) preflight: Preflight,
    pub(super) counters: Counters,
    /// The subtree ACLs that an import installs first.
    pub installation: Installation,
    /// The number of nodes to create or update.
    pub writes: u64,
    /// What the copy skips.
    pub report: CopyReport,
    /// The nodes that the file of an import does not have.
    pub extra: ExtraNodes,
    /// All changes, for a [dry run](CopyOptions::is_dry_run).
    pub changes: Vec<(PlannedChange, String)>,
}

impl CopyPlan {
    /// Reads `source` and its destination `to`, whose parent must exist. It reports each node that cannot be copied
    /// to `tracker`.
    ///
    /// # Errors
    /// The copy would be inexact, less private than its original, or delete too much. Or a request or the source fails.
    pub fn new<'a>(
        client: &'a Client,
        mut source: Source,
        to: &'a str,
        options: CopyOptions,
        tracker: &'a mut ProgressTracker,
    ) -> LocalBoxFuture<'a, Result<CopyPlan, OperationError>> {
        Box::pin(async move {
            check_destination(client, to).await?;
            if options.deletes
                && let Some(file) = source
                    .as_file()
                    .filter(|it| it.is_complete() == Some(false))
            {
                return Err(OperationError::Input {
                file: file.name().to_owned(),
                reason: "the export is incomplete, so nothing was changed: it does not have its closing marker. Export again, or omit --delete".to_owned(),
            });
            }
            if !options.accepts_target_access {
                source.read_rules(client).await?;
            }
            let is_file = source.as_file().is_some();
            let mut comparison = Comparison::new(client, &mut source, to, options);
            let mut checks = Checks::new(client, options);
            let (mut writes, mut changes, mut has_destination) = (0, Vec::new(), false);
            while let Some(pair) = comparison.next(tracker).await? {
                checks.check_access(&pair).await?;
                if let Some(problem) = checks.check_writes(&pair).await? {
                    tracker.problem(problem)?;
                }
                let is_new = matches!(pair.action, Action::Create);
                has_destination |= !is_new;
                writes += u64::from(!pair.is_unchanged());
                if options.is_dry_run && !pair.is_unchanged() {
                    let change = if is_new {
                        PlannedChange::Create
                    } else {
                        PlannedChange::Update
                    };
                    changes.push((change, pair.path.clone()));
                }
                checks
                    .distant
                    .extend(Some(pair).filter(|it| it.entry.next_sequence > Some(MAX_STEPS)));
            }
            for pair in std::mem::take(&mut checks.distant) {
                let children = comparison.children.get(&pair.path).copied().unwrap_or(0);
                if let Some(problem) = checks.check_counter(&pair, children).await? {
                    tracker.problem(problem)?;
                }
            }
            if tracker.summary.failed > 0 {
                return Err(OperationError::Inexact(tracker.summary.failed));
            }
            let (report, counters) = (comparison.report, comparison.into_counters());
            let extra = match source.as_file().filter(|_| has_destination) {
                Some(file) => plan_deletes(client, to, file, options, &mut changes).await?,
                None => ExtraNodes::default(),
            };
            let kept = extra.roots.iter().filter(|_| !options.deletes);
            let installation = checks.installation(is_file, kept).await?;
            let rules = installation.changes.iter().filter(|_| options.is_dry_run);
            changes.splice(
                ..0,
                rules.map(|it| (PlannedChange::Protect, it.path.clone())),
            );
            Ok(CopyPlan {
                source,
                to: to.to_owned(),
                options,
                preflight: checks.preflight,
                counters,
                installation,
                writes,
                report,
                extra,
                changes,
            })
        })
    }

    /// Whether the deletions need more consent than [`CopyOptions::allowed_deletes`]. Only a dry run has such a plan.
    pub fn needs_consent(&self) -> bool {
        needs_consent(&self.extra, self.options)
    }
}

fn needs_consent(extra: &ExtraNodes, options: CopyOptions) -> bool {
    options.deletes
        && is_mass_delete(extra.count, extra.total)
        && extra.count > options.allowed_deletes
}

async fn plan_deletes(
    client: &Client,
    to: &str,
    file: &ExportFile,
    options: CopyOptions,
    changes: &mut Vec<(PlannedChange, String)>,
) -> Result<ExtraNodes, OperationError> {
    let is_listed = options.is_dry_run && options.deletes;
    let list =
        |path: &str| changes.extend(is_listed.then(|| (PlannedChange::Delete, path.to_owned())));
    let extra = find_extra_nodes(client, to, file, list).await?;
    if needs_consent(&extra, options) && !options.is_dry_run {
        let (count, total) = (extra.count, extra.total);
        return Err(OperationError::Precondition(format!(
            "the import would delete {count} of the {total} nodes in {to}; nothing was changed. List them with --dry-run, \
             then keep them by omitting --delete, or delete them with --allow-deletes {count}"
        )));
    }
    Ok(extra)
}

/// What the plan has learnt about the target.
struct Checks<'a> {
    client: &'a Client,
    options: CopyOptions,
    preflight: Preflight,
    /// The first node to create. Its parent exists, so probes can use its path.
    first_new: Option<String>,
    /// The nodes whose counters may be too far ahead for steps.
    distant: Vec<Pair>,
    /// The source's rules, at their paths in the target.
    wanted: Rules,
    /// The target's rules. They are read when the source has its first.
    target: Option<Rules>,
    /// The first node that is protected in the source, and open to anyone in the target.
    exposed: Option<String>,
}

impl<'a> Checks<'a> {
    fn new(client: &'a Client, options: CopyOptions) -> Checks<'a> {
        Checks {
            client,
            options,
            preflight: Preflight::new(client),
            first_new: None,
            distant: Vec::new(),
            wanted: Rules::default(),
            target: None,
            exposed: None,
        }
    }

    async fn check_access(&mut self, pair: &Pair) -> Result<(), OperationError> {
        if self.options.accepts_target_access
            || self.wanted.is_empty() && pair.entry.subtree_acl.is_none()
        {
            return Ok(());
        }
        let path = server_path(self.client, &pair.path);
        if let Some(acl) = &pair.entry.subtree_acl {
            if self.wanted.is_empty() {
                self.target = Rules::read(self.client).await?;
            }
            self.wanted.0.insert(path.clone(), Some(acl.clone()));
        }
        // A node that is there already is no more exposed afterwards.
        if self.exposed.is_none()
            && !pair.is_unchanged()
            && self.wanted.restricts(&path)
            && !self.target.as_ref().is_some_and(|it| it.restricts(&path))
            && is_public(&pair.final_acl())
        {
            self.exposed = Some(path);
        }
        Ok(())
    }

    async fn installation(
        &self,
        is_file: bool,
        kept: impl Iterator<Item = &String>,
    ) -> Result<Installation, OperationError> {
        let Some(path) = &self.exposed else {
            return Ok(Installation::default());
        };
        if !is_file {
            return Err(exposure_error(path));
        }
        let mut installation =
            Installation::plan(self.client, &self.wanted, self.target.as_ref(), |_| false).await?;
        installation.spare(kept.map(|path| server_path(self.client, path)));
        match installation.exposure {
            Some(exposure) => Err(exposure.into()),
            None => Ok(installation),
        }
    }

    async fn check_writes(&mut self, pair: &Pair) -> Result<Option<Problem>, OperationError> {
        let Pair { path, entry, .. } = pair;
        let (is_new, has_data, has_acl) = match pair.action {
            Action::Create => (true, true, true),
            Action::Update { data, acl, .. } => (false, data, acl),
        };
        let acl = entry.acl.as_deref().filter(|_| has_acl).unwrap_or_default();
        if let Some(data) = entry.data().filter(|_| has_data)
            && let Some(problem) = self.preflight.check_size(path, data.len(), acl).await?
        {
            return Ok(Some(problem));
        }
        let below = if pair.is_parent {
            ChildWrites::Children
        } else {
            ChildWrites::None
        };
        Ok(match (is_new, has_acl) {
            (true, _) => {
                let site = self.first_new.get_or_insert_with(|| path.clone());
                let mode = entry.mode.unwrap_or(CreateMode::Persistent);
                self.preflight
                    .check_node((path, site), &entry.acl(), mode, below)
                    .await?
            }
            (false, true) => {
                let site = child(path, STEP_NODE);
                let problem = self
                    .preflight
                    .check_node((path, &site), acl, CreateMode::Persistent, below)
                    .await?;
                // All of its children may exist.
                problem.filter(|it| !matches!(it, Problem::ChildrenDenied(_)))
            }
            (false, false) => None,
        })
    }

    async fn check_counter(
        &mut self,
        pair: &Pair,
        children: u32,
    ) -> Result<Option<Problem>, OperationError> {
        let next = pair.entry.next_sequence.unwrap_or(0);
        Ok(match (&pair.action, &self.first_new) {
            (
                Action::Update {
                    node, acl: false, ..
                },
                _,
            ) => {
                let current = next_number(&node.stat).max(children);
                check_distant_raise(self.client, &pair.path, (current, next))
                    .await?
                    .map(Problem::Counter)
            }
            (action, first_new) if next.saturating_sub(children) > MAX_STEPS => {
                let site = first_new
                    .clone()
                    .filter(|_| matches!(action, Action::Create));
                let site = site.unwrap_or_else(|| child(&pair.path, STEP_NODE));
                let below = ChildWrites::Jump(children, next);
                self.preflight
                    .check_node(
                        (&pair.path, &site),
                        &pair.entry.acl(),
                        CreateMode::Persistent,
                        below,
                    )
                    .await?
            }
            _ => None,
        })
    }
}
