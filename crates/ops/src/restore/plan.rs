//! Compares the restore point with a live ensemble and lists the writes that remove the differences.

use std::collections::{HashSet, VecDeque};

use zooid_client::{Client, Error, ErrorCode, perms};
use zooid_history::{NodeState, RestoreAction, restore_action};
use zooid_proto::path::{QUOTA, parent};
use zooid_proto::reserved;
use zooid_subtree::path::{ancestors, child, is_within};
use zooid_subtree::sequence::{CounterFailureCause, check_distant_raise, next_number};
use zooid_subtree::{MAX_IN_FLIGHT, Node, NodeReadResult, ReadFields, read_nodes};
use zooid_tree::{NodeRef, Tree};

use super::report::{Change, Event, JUMP_PERMISSIONS, Reporter, SkipReason};
use super::source::{SYSTEM, Target};

/// The maximum number of nodes checked for a common origin.
const MAX_ORIGIN_SAMPLES: usize = 20_000;

/// One change, with the state of the live node that it assumes. The data stays in the tree.
pub(super) struct Step {
    pub(super) path: String,
    pub(super) change: Change,
    /// The node's data version and ACL version, for an update or a delete.
    pub(super) versions: (i32, i32),
    /// By how much to raise the sequence counter.
    pub(super) increment: u32,
}

/// The changes in the order of application: parents are created first and deleted last.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    /// Number of live nodes in the scope, without quota nodes.
    pub(super) live_nodes: u64,
    /// The topmost live nodes that `--keep-new` keeps.
    pub(super) kept: Vec<String>,
}

impl Plan {
    fn data_changes(&self) -> impl Iterator<Item = &Change> {
        let steps = self
            .steps
            .iter()
            .filter(|step| !is_within(&step.path, QUOTA));
        steps.map(|step| &step.change)
    }

    pub(super) fn deletions(&self) -> u64 {
        self.data_changes()
            .filter(|change| **change == Change::Delete)
            .count() as u64
    }

    /// Returns whether the plan deletes more than half of the nodes in the scope.
    pub(super) fn is_mass_delete(&self) -> bool {
        zooid_subtree::delete::is_mass_delete(self.deletions(), self.live_nodes)
    }

    pub(super) fn overwrites_data(&self) -> bool {
        self.data_changes()
            .any(|change| matches!(change, Change::Update { .. } | Change::Delete))
    }
}

/// Builds the plan. Nodes written after `start_zxid` belong to other clients and are left alone.
pub(super) async fn plan(
    client: &Client,
    target: &Target,
    start_zxid: i64,
    keep_new: bool,
    reporter: &mut Reporter<'_>,
) -> Result<Plan, Error> {
    let mut planner = Planner {
        client,
        tree: &target.tree,
        start_zxid,
        keep_new,
        reporter,
        plan: Plan::default(),
        pending: Vec::new(),
        deletes: Vec::new(),
        retained_ancestors: HashSet::new(),
    };
    for root in target.scope.roots() {
        planner.subtree(root).await?;
    }
    planner.drop_impossible_raises().await?;
    Ok(planner.plan)
}

struct Planner<'a, 'r> {
    client: &'a Client,
    tree: &'a Tree,
    start_zxid: i64,
    keep_new: bool,
    reporter: &'a mut Reporter<'r>,
    plan: Plan,
    /// Live nodes that have not been read yet.
    pending: Vec<String>,
    /// Candidates for deletion with their versions, parents first.
    deletes: Vec<(String, i32)>,
    /// The ancestors of live nodes that stay. They cannot be deleted.
    retained_ancestors: HashSet<String>,
}

impl Planner<'_, '_> {
    async fn subtree(&mut self, root: &str) -> Result<(), Error> {
        if self.tree.get(root).is_some() {
            self.create_ancestors(root).await?;
        }
        self.pending.push(root.to_owned());
        while !self.pending.is_empty() {
            let paths = self
                .pending
                .split_off(self.pending.len().saturating_sub(MAX_IN_FLIGHT));
            let visits = read_nodes(self.client, paths.clone(), ReadFields::ALL).await?;
            for (path, visit) in paths.into_iter().zip(visits) {
                self.plan.live_nodes += u64::from(visit.is_some() && !is_within(&path, QUOTA));
                match visit {
                    Some(_) if self.keep_new && self.tree.get(&path).is_none() => {
                        self.skip(&path, SkipReason::KeepNew);
                        self.plan.kept.push(path);
                    }
                    Some(NodeReadResult::Node(live)) => self.compare(live),
                    Some(NodeReadResult::Unreadable(_)) => {
                        let reason = SkipReason::denied(self.client, &path, perms::READ).await;
                        self.skip(&path, reason);
                    }
                    None => self.create_subtree(path),
                }
            }
            (self.reporter.on_event)(Event::Compared(self.plan.live_nodes));
        }
        while let Some((path, version)) = self.deletes.pop() {
            if !self.retained_ancestors.contains(&path) {
                self.push(path, Change::Delete).versions.0 = version;
            }
        }
        Ok(())
    }

    /// Creates the missing ancestors of `root`, without their other children.
    async fn create_ancestors(&mut self, root: &str) -> Result<(), Error> {
        let mut missing = Vec::new();
        for path in ancestors(root).filter(|path| *path != "/") {
            if self.client.exists(path).await?.is_some() {
                break;
            }
            missing.extend(self.tree.get(path).map(|node| (path, node)));
        }
        for (path, node) in missing.into_iter().rev() {
            self.push(
                path.to_owned(),
                Change::Create {
                    bytes: node.data_len(),
                },
            );
            // The next ancestor, or `root`, adds one to the counter.
            self.raise_counter(path, node, 1);
        }
        Ok(())
    }

    fn compare(&mut self, live: Node) {
        let Node { path, stat, .. } = &live;
        let target = self.tree.get(path);
        let live_state = NodeState {
            data: live.data.as_deref(),
            acl: &live.acl,
            is_ephemeral: stat.ephemeral_owner != 0,
        };
        let is_concurrent = stat.mzxid > self.start_zxid;
        match restore_action(
            path,
            target.map(|node| NodeState::of(self.tree, node)),
            Some(live_state),
        ) {
            RestoreAction::SkipSystem => return,
            RestoreAction::SkipEphemeral => return self.reporter.summary.ephemerals_omitted += 1,
            RestoreAction::KeepEphemeral => return self.skip(path, SkipReason::Ephemeral),
            RestoreAction::Conflict => return self.skip(path, SkipReason::EphemeralConflict),
            RestoreAction::Delete | RestoreAction::Update { data: true, .. } if is_concurrent => {
                self.skip(path, SkipReason::ConcurrentWrite);
            }
            RestoreAction::Delete => self.deletes.push((path.clone(), stat.version)),
            RestoreAction::Update { data, acl } => {
                let lengths = (
                    live.data.as_ref().map_or(0, Vec::len),
                    target.map_or(0, |node| node.data_len()),
                );
                let change = Change::Update {
                    data: data.then_some(lengths),
                    acl,
                };
                self.push(path.clone(), change).versions = (stat.version, stat.aversion);
            }
            RestoreAction::Unchanged | RestoreAction::Create => {}
        }
        let children = live.children.iter().map(|name| child(path, name));
        for path in children {
            match path.as_str() {
                SYSTEM => {}
                reserved::ROOT => self.skip(&path, SkipReason::ZooidState),
                _ => self.pending.push(path),
            }
        }
        if let Some(node) = target {
            for created in self.create_children(path, node, &live.children, next_number(stat)) {
                self.create_descendants(created);
            }
        }
    }

    fn create_subtree(&mut self, root: String) {
        if self.create(&root) {
            self.create_descendants(root);
        }
    }

    fn create_descendants(&mut self, root: String) {
        let mut parents = vec![root];
        while let Some(path) = parents.pop() {
            let node = self.tree.get(&path).expect("created nodes are in the tree");
            parents.extend(self.create_children(&path, node, &[], 0));
        }
    }

    /// Creates the children that are not in the sorted list `existing`, and returns their paths.
    fn create_children(
        &mut self,
        path: &str,
        node: NodeRef<'_>,
        existing: &[String],
        counter: u32,
    ) -> Vec<String> {
        let missing = node.children().filter(|name| {
            existing
                .binary_search_by(|other| other.as_str().cmp(name))
                .is_err()
        });
        let mut created: Vec<String> = missing.map(|name| child(path, name)).collect();
        created.sort_unstable();
        created.retain(|path| self.create(path));
        // After the children: raising the counter of an empty container would get it reaped.
        self.raise_counter(path, node, counter.saturating_add(created.len() as u32));
        created
    }

    /// Plans the creation of one node. Returns whether it is restorable.
    fn create(&mut self, path: &str) -> bool {
        let Some(node) = self.tree.get(path) else {
            return false;
        };
        match restore_action(path, Some(NodeState::of(self.tree, node)), None) {
            RestoreAction::Create => {
                self.push(
                    path.to_owned(),
                    Change::Create {
                        bytes: node.data_len(),
                    },
                );
                true
            }
            RestoreAction::SkipSystem => {
                if path == reserved::ROOT {
                    self.skip(path, SkipReason::ZooidState);
                }
                false
            }
            _ => {
                self.reporter.summary.ephemerals_omitted += 1;
                false
            }
        }
    }

    /// Raises a counter from `current` to its value at the restore point. A counter that went back
    /// would reuse fencing tokens. This applies to every node, because the remaining children do not
    /// show whether it had sequential ones.
    fn raise_counter(&mut self, path: &str, node: NodeRef<'_>, current: u32) {
        let wanted = u32::try_from(node.persisted().cversion).unwrap_or(0);
        match wanted.saturating_sub(current) {
            0 => {}
            _ if is_within(path, QUOTA) => {}
            increment => {
                self.push(path.to_owned(), Change::RaiseCounter { next: wanted })
                    .increment = increment;
            }
        }
    }

    /// Reports the raises that need a jump which the server would refuse, so that a dry run shows them too. The
    /// permissions on a node that does not exist yet are unknown.
    async fn drop_impossible_raises(&mut self) -> Result<(), Error> {
        let mut refused = HashSet::new();
        for (index, step) in self.plan.steps.iter().enumerate() {
            let Change::RaiseCounter { next: wanted } = step.change else {
                continue;
            };
            let (client, path, current) = (self.client, &step.path, wanted - step.increment);
            let Some(failure) = check_distant_raise(client, path, (current, wanted)).await? else {
                continue;
            };
            let reason = match failure.cause {
                CounterFailureCause::TooFar => SkipReason::CounterTooFar { current, wanted },
                CounterFailureCause::Rejected(error) if error.code() == Some(ErrorCode::NoAuth) => {
                    match zooid_subtree::sequence::needs_administrator(current, wanted) {
                        true => SkipReason::CounterNeedsAdministrator { current, wanted },
                        false => SkipReason::denied(client, path, JUMP_PERMISSIONS).await,
                    }
                }
                CounterFailureCause::Rejected(_) => continue,
            };
            self.reporter.skipped(path, &reason);
            refused.insert(index);
        }
        let mut indices = 0..;
        (self.plan.steps).retain(|_| indices.next().is_some_and(|it| !refused.contains(&it)));
        Ok(())
    }

    fn push(&mut self, path: String, change: Change) -> &mut Step {
        self.plan.steps.push(Step {
            path,
            change,
            versions: (0, 0),
            increment: 0,
        });
        self.plan.steps.last_mut().expect("a step was just added")
    }

    fn skip(&mut self, path: &str, reason: SkipReason) {
        self.reporter.skipped(path, &reason);
        let mut above = parent(path);
        while let Some(path) =
            above.filter(|path| self.retained_ancestors.insert((*path).to_owned()))
        {
            above = parent(path);
        }
    }
}

/// Returns whether one transaction created some node in both `tree` and the live ensemble.
pub(super) async fn has_common_origin(client: &Client, tree: &Tree) -> Result<bool, Error> {
    let stat_only = ReadFields {
        data: false,
        acl: false,
        children: false,
    };
    let mut pending = VecDeque::from(["/".to_owned()]);
    let mut sampled = 0;
    while !pending.is_empty() && sampled < MAX_ORIGIN_SAMPLES {
        let paths: Vec<String> = pending.drain(..pending.len().min(MAX_IN_FLIGHT)).collect();
        sampled += paths.len();
        for visit in read_nodes(client, paths, stat_only)
            .await?
            .into_iter()
            .flatten()
        {
            let (Some(node), Some(live)) = (tree.get(visit.path()), visit.stat()) else {
                continue;
            };
            // Built-in nodes have czxid 0 everywhere, and young ensembles share their first zxids.
            let stat = node.stat();
            if live.czxid != 0 && (live.czxid, live.ctime) == (stat.czxid, stat.ctime) {
                return Ok(true);
            }
            let children = node.children().map(|name| child(visit.path(), name));
            pending.extend(
                children
                    .filter(|path| path != SYSTEM)
                    .take(MAX_ORIGIN_SAMPLES),
            );
        }
    }
    Ok(false)
}
