//! Writes a restore plan to a live ensemble, and continues after individual rejections.

use std::collections::HashMap;

use anyhow::bail;
use zooid_client::{Acl, Client, ErrorCode, acl, perms};
use zooid_proto::path::parent;
use zooid_subtree::acl::transitional;
use zooid_subtree::sequence::MAX_STEPS;
use zooid_subtree::{
    BatchWriter, ChildWrites, CompletedWrite, MAX_IN_FLIGHT, NodeReadResult, Preflight, ReadFields,
    Status, Write, create_mode, read_nodes,
};
use zooid_tree::{NodeRef, Tree};

use super::plan::{Plan, Step};
use super::report::{Change, JUMP_PERMISSIONS, Reporter, SkipReason};

/// The number of failed nodes after which a restore stops.
const MAX_FAILURES: u64 = 1000;

/// Asks the target whether it accepts the values, types and ACLs of a plan.
///
/// # Errors
/// It would reject a node.
pub(super) async fn preflight(
    client: &Client,
    tree: &Tree,
    plan: &Plan,
) -> anyhow::Result<Preflight> {
    let (mut preflight, mut first_new) = (Preflight::new(client), None);
    for step in &plan.steps {
        let is_new = matches!(step.change, Change::Create { .. });
        if !is_new && !matches!(step.change, Change::Update { data: Some(_), .. }) {
            continue;
        }
        let (path, node) = (&*step.path, node_of(tree, step));
        let acl = if is_new {
            acl_of(tree, node)
        } else {
            Vec::new()
        };
        let mut problem = preflight.check_size(path, node.data_len(), &acl).await?;
        if is_new && problem.is_none() {
            // The parent of the first new node exists.
            let site = *first_new.get_or_insert(path);
            let below = if is_parent(node) {
                ChildWrites::Children
            } else {
                ChildWrites::None
            };
            problem = preflight
                .check_node((path, site), &acl, create_mode(node.owner_class()), below)
                .await?;
        }
        if let Some(problem) = problem {
            bail!("{problem}; no node was changed");
        }
    }
    Ok(preflight)
}

/// Whether a node has had children, so that its restore writes below it.
fn is_parent(node: NodeRef<'_>) -> bool {
    node.persisted().cversion > 0
}

pub(super) async fn apply(
    client: &Client,
    tree: &Tree,
    plan: &Plan,
    preflight: &Preflight,
    reporter: &mut Reporter<'_>,
) -> anyhow::Result<()> {
    let mut applier = Applier {
        client,
        writer: BatchWriter::new(client),
        acl_updates: Vec::new(),
        acl_versions: HashMap::new(),
        reporter,
    };
    let updates = Vec::from_iter(plan.steps.iter().filter(|step| changes_data_and_acl(step)));
    for steps in updates.chunks(MAX_IN_FLIGHT) {
        applier.restrict_readers(tree, steps).await?;
    }
    for step in &plan.steps {
        if changes_data_and_acl(step) && !applier.acl_versions.contains_key(&*step.path) {
            continue;
        }
        match first_write(tree, step) {
            Some(mut write) => {
                if let Write::Create { acl, .. } = &mut write
                    && is_parent(node_of(tree, step))
                    && let Some(working) = preflight.working_acl(acl)
                {
                    *acl = working;
                    applier.acl_updates.push(step);
                }
                applier.send(Some((write, step))).await?;
            }
            None => applier.acl_updates.push(step),
        }
    }
    applier.send(None).await?;
    // ACLs come last, because a restored ACL may deny this client the other writes.
    for step in std::mem::take(&mut applier.acl_updates) {
        let version = applier.acl_versions.get(&*step.path).copied();
        let write = Write::SetAcl {
            path: step.path.clone(),
            acl: acl_of(tree, node_of(tree, step)),
            version: version.or(Some(step.versions.1)),
        };
        applier.send(Some((write, step))).await?;
    }
    applier.send(None).await
}

struct Applier<'a, 'r> {
    client: &'a Client,
    writer: BatchWriter<&'a Step>,
    /// Updates of which only the ACL remains to be written.
    acl_updates: Vec<&'a Step>,
    /// The ACL version of each node that changes both data and ACL, once it is safe to write its data.
    acl_versions: HashMap<&'a str, i32>,
    reporter: &'a mut Reporter<'r>,
}

impl<'a> Applier<'a, '_> {
    /// Sets the [`transitional`] ACL where a node has readers that must not see its restored data.
    async fn restrict_readers(&mut self, tree: &Tree, steps: &[&'a Step]) -> anyhow::Result<()> {
        let paths: Vec<String> = steps.iter().map(|step| step.path.clone()).collect();
        let fields = ReadFields {
            data: false,
            acl: true,
            children: false,
        };
        for (&step, live) in steps
            .iter()
            .zip(read_nodes(self.client, paths, fields).await?)
        {
            let Some(NodeReadResult::Node(live)) = live else {
                self.reporter
                    .skipped(&step.path, &SkipReason::ConcurrentWrite);
                continue;
            };
            if (live.stat.version, live.stat.aversion) != step.versions {
                self.reporter
                    .skipped(&step.path, &SkipReason::ConcurrentWrite);
            } else if let Some(acl) = transitional(&live.acl, &acl_of(tree, node_of(tree, step))) {
                let (path, version) = (live.path, Some(step.versions.1));
                self.send(Some((Write::SetAcl { path, acl, version }, step)))
                    .await?;
            } else {
                self.acl_versions.insert(&step.path, step.versions.1);
            }
        }
        self.send(None).await
    }

    /// Queues a write, or flushes the queue if there is none. Reports the writes that completed.
    async fn send(&mut self, write: Option<(Write, &'a Step)>) -> anyhow::Result<()> {
        let result = match write {
            Some((write, step)) => match (write, &step.change) {
                (Write::RaiseCounter { path, steps }, &Change::RaiseCounter { next }) => {
                    self.writer.push_raise(path, (steps, next), step).await
                }
                (write, _) => self.writer.push(write, step).await,
            },
            None => self.writer.flush().await,
        };
        // Some writes may have completed before an error.
        for CompletedWrite {
            write,
            tag: step,
            status,
        } in self.writer.take_outcomes()
        {
            match (status, &write, &step.change) {
                (Status::Applied, Write::SetData { .. }, Change::Update { acl: true, .. }) => {
                    self.acl_updates.push(step)
                }
                (Status::Applied, Write::SetAcl { .. }, _)
                    if changes_data_and_acl(step)
                        && !self.acl_versions.contains_key(&*step.path) =>
                {
                    self.acl_versions
                        .insert(&step.path, zooid_proto::version::next(step.versions.1));
                }
                // It replaces a working ACL, and the creation was reported.
                (Status::Applied, Write::SetAcl { .. }, Change::Create { .. }) => {}
                (Status::Applied, ..) => self.reporter.changed(&step.path, &step.change),
                (Status::Blocked, ..) => self.reporter.summary.blocked += 1,
                (Status::Rejected(error), _, &Change::RaiseCounter { next: wanted })
                    if error.code() == Some(ErrorCode::InvalidAcl) =>
                {
                    let current = wanted - step.increment;
                    let reason = SkipReason::CounterTooFar { current, wanted };
                    self.reporter.skipped(&step.path, &reason);
                }
                (Status::Rejected(error), _, &Change::RaiseCounter { next: wanted })
                    if error.code() == Some(ErrorCode::NoAuth)
                        && zooid_subtree::sequence::needs_administrator(
                            wanted - step.increment,
                            wanted,
                        ) =>
                {
                    let current = wanted - step.increment;
                    let reason = SkipReason::CounterNeedsAdministrator { current, wanted };
                    self.reporter.skipped(&step.path, &reason);
                }
                (Status::Rejected(error), ..) => {
                    let reason = diagnose(self.client, &write, error.code()).await;
                    self.reporter.skipped(&step.path, &reason);
                }
            }
        }
        result?;
        if self.reporter.summary.failed >= MAX_FAILURES {
            bail!(
                "{} nodes could not be restored: fix the cause first",
                self.reporter.summary.failed
            );
        }
        Ok(())
    }
}

fn changes_data_and_acl(step: &Step) -> bool {
    matches!(
        step.change,
        Change::Update {
            data: Some(_),
            acl: true
        }
    )
}

/// Returns the write for a step, or `None` if the step changes only an ACL.
fn first_write(tree: &Tree, step: &Step) -> Option<Write> {
    let (path, version) = (step.path.clone(), Some(step.versions.0));
    let data = || node_of(tree, step).data().map(<[u8]>::to_vec);
    Some(match step.change {
        Change::Create { .. } => {
            let node = node_of(tree, step);
            Write::Create {
                path,
                data: data(),
                acl: acl_of(tree, node),
                mode: create_mode(node.owner_class()),
            }
        }
        Change::Update { data: None, .. } => return None,
        Change::Update { .. } => Write::SetData {
            path,
            data: data(),
            version,
        },
        Change::RaiseCounter { .. } => Write::RaiseCounter {
            path,
            steps: step.increment,
        },
        Change::Delete => Write::Delete { path, version },
    })
}

pub(super) fn node_of<'t>(tree: &'t Tree, step: &Step) -> NodeRef<'t> {
    tree.get(&step.path)
        .expect("created and updated nodes are in the tree")
}

/// Built-in nodes have an empty ACL, which means open.
pub(super) fn acl_of(tree: &Tree, node: NodeRef<'_>) -> Vec<Acl<'static>> {
    match tree.acl(node.acl()) {
        [] => acl::open().to_vec(),
        entries => entries.to_vec(),
    }
}

async fn diagnose(client: &Client, write: &Write, code: Option<ErrorCode>) -> SkipReason {
    let path = write.path();
    match code {
        Some(ErrorCode::NoAuth) => {
            let parent = parent(path)
                .filter(|parent| !parent.is_empty())
                .unwrap_or("/");
            let (path, required) = match write {
                Write::Create { .. } => (parent, perms::CREATE),
                Write::Delete { .. } => (parent, perms::DELETE),
                Write::SetData { .. } => (path, perms::WRITE),
                Write::SetAcl { .. } => (path, perms::ADMIN),
                Write::RaiseCounter { steps, .. } if *steps > MAX_STEPS => (path, JUMP_PERMISSIONS),
                Write::RaiseCounter { .. } => (path, perms::CREATE | perms::DELETE),
            };
            SkipReason::denied(client, path, required).await
        }
        Some(
            ErrorCode::BadVersion | ErrorCode::NoNode | ErrorCode::NodeExists | ErrorCode::NotEmpty,
        ) => SkipReason::ConcurrentWrite,
        code => SkipReason::Rejected(code),
    }
}
