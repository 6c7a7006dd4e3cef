//! Finds the transactions that deleted a subtree, whichever sessions made them, and the nodes as they were before.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use anyhow::bail;
use zooid_backup::PointInTime;
use zooid_node::{Depth, Selection};
use zooid_proto::txn::{LogEntry, Txn};
use zooid_tree::EphemeralType;
use zooid_tree::visit::is_below;

use crate::access::AccessFilter;
use crate::backwards::scan_backwards;
use crate::effects::{EffectKind, NodeMode, effects};
use crate::node::{ChangeKind, Node};
use crate::replay::{HistoryEvent, NodeFilter};
use crate::series::RecursiveDelete;
use crate::sources::{UnavailablePoint, resolve_covered, walk_selected};
use crate::storage::Storage;

/// The longest pause of a script that deletes a subtree.
const MAX_PAUSE_MS: i64 = 60_000;
/// The server deletes a container a minute or two after its last child.
const MAX_CONTAINER_PAUSE_MS: i64 = 300_000;
/// Beside a session that deletes recursively, others count only if they work in parallel with it.
const MAX_PARALLEL_PAUSE_MS: i64 = 1000;
/// A node in a response, without its path, data and ACL.
const NODE_BYTES: usize = 400;
const ACL_ENTRY_BYTES: usize = 64;
/// JSON can take this many bytes for one byte of text.
const MAX_ESCAPE_BYTES: usize = 6;

/// What a transaction did in the subtree.
#[derive(Debug, Clone, Copy, Default)]
struct Step {
    time_ms: i64,
    session: i64,
    deletes_root: bool,
    deletes_below: bool,
    creates: bool,
}

/// Follows a deletion backwards from the transaction that deleted its root.
#[derive(Debug)]
struct Deletion {
    first_zxid: i64,
    last_zxid: i64,
    first: Step,
    /// Whether one session has deleted several nodes, the root among them.
    is_recursive: bool,
    root_session: i64,
    /// Whether a node was created before `first`.
    follows_create: bool,
}

impl Deletion {
    fn ending_with(zxid: i64, step: Step) -> Deletion {
        Deletion {
            first_zxid: zxid,
            last_zxid: zxid,
            first: step,
            is_recursive: step.deletes_below,
            root_session: step.session,
            follows_create: false,
        }
    }

    /// The earliest time of a step that can still belong to it.
    fn horizon_ms(&self) -> i64 {
        self.first.time_ms
            - if self.first.session == 0 {
                MAX_CONTAINER_PAUSE_MS
            } else {
                MAX_PAUSE_MS
            }
    }

    /// Takes the next older step. It breaks once no older one can belong to the deletion.
    fn extend(&mut self, zxid: i64, step: Step) -> ControlFlow<()> {
        let is_own =
            step.session != 0 && [self.first.session, self.root_session].contains(&step.session);
        if step.time_ms <= self.horizon_ms() || step.deletes_root || step.creates && is_own {
            return ControlFlow::Break(());
        }
        let is_parallel = self.first.time_ms - step.time_ms < MAX_PARALLEL_PAUSE_MS;
        self.follows_create |= step.creates;
        if step.deletes_below
            && (is_own || !self.follows_create && (is_parallel || !self.is_recursive))
        {
            self.is_recursive |= is_own && step.session == self.root_session;
            (self.first_zxid, self.first, self.follows_create) = (zxid, step, false);
        }
        ControlFlow::Continue(())
    }
}

/// Returns the point after which the history must be complete, and the range of the root's last deletion.
fn find(
    storage: &Storage,
    root: &str,
    upto: i64,
) -> anyhow::Result<Option<(PointInTime, i64, i64)>> {
    // The other transactions only tell the time, for which one in a thousand is enough.
    let summarise = |entry: Option<&LogEntry<'_>>| {
        let entry = entry.filter(|it| !matches!(it.txn, Txn::CloseSession { .. }))?;
        let mut step = Step {
            time_ms: entry.header.time_ms,
            session: entry.header.client_id,
            ..Step::default()
        };
        for effect in effects(entry, &()).filter(|it| is_below(&it.path, root)) {
            match effect.kind {
                EffectKind::Delete if effect.path == root => step.deletes_root = true,
                EffectKind::Delete => step.deletes_below = true,
                EffectKind::Create { mode, .. } => step.creates |= mode != NodeMode::Ephemeral,
                EffectKind::SetData { .. } | EffectKind::SetAcl { .. } => {}
            }
        }
        (step.deletes_root || step.deletes_below || step.creates || entry.header.zxid % 1024 == 0)
            .then_some(step)
    };
    let (mut found, mut examined) = (None::<Deletion>, (0, 0));
    let flow = scan_backwards(storage, (0, upto), summarise, |zxid, step| {
        examined = (zxid, step.time_ms);
        match &mut found {
            Some(deletion) => return deletion.extend(zxid, step),
            None if step.deletes_root => found = Some(Deletion::ending_with(zxid, step)),
            None => {}
        }
        ControlFlow::Continue(())
    })?;
    Ok(found.map(|deletion| {
        // Missing transactions just before the first step may have been further steps.
        let needed = match examined {
            (zxid, time_ms) if flow.is_break() && time_ms > deletion.horizon_ms() => {
                PointInTime::Zxid(zxid)
            }
            _ => PointInTime::Time(deletion.horizon_ms()),
        };
        (needed, deletion.first_zxid - 1, deletion.last_zxid)
    }))
}

/// The nodes of a subtree that were deleted shortly before its deletion, apparently by other work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EarlierDeletions {
    /// The first of their transactions.
    pub first_zxid: i64,
    /// Their number.
    pub nodes: u64,
}

/// The first of the deleted nodes, with parents before their children.
#[derive(Debug)]
pub(crate) struct DeletedPage {
    /// The totals of all pages.
    pub(crate) series: RecursiveDelete,
    pub(crate) last_zxid: i64,
    /// Each node with the transaction that deleted it, by the names of its path.
    pub(crate) nodes: BTreeMap<Vec<String>, (i64, Node)>,
    /// The first node that does not fit.
    pub(crate) next: Option<Vec<String>>,
    pub(crate) earlier: Option<EarlierDeletions>,
    bytes: usize,
}

fn names(path: &str) -> Vec<String> {
    path.split('/').map(str::to_owned).collect()
}

fn response_bytes(names: &[String], node: &Node) -> usize {
    let ids: usize = node.acl.iter().map(|it| it.id.name().len()).sum();
    let path: usize = names.iter().map(|name| name.len() + 1).sum();
    let escaped = |byte: &u8| {
        if byte.is_ascii_control() {
            MAX_ESCAPE_BYTES
        } else {
            2
        }
    };
    let data: usize = node.data.iter().flatten().map(escaped).sum();
    NODE_BYTES + ACL_ENTRY_BYTES * node.acl.len() + 2 * (ids + path) + data
}

impl DeletedPage {
    /// A node that was deleted twice keeps its first state: the second may be an empty one that a client put in its place.
    fn add(&mut self, names: Vec<String>, (zxid, node): (i64, &Node), max_bytes: usize) {
        if self.nodes.contains_key(&names) || self.next.as_ref().is_some_and(|next| names >= *next)
        {
            return;
        }
        self.bytes += response_bytes(&names, node);
        self.nodes.insert(names, (zxid, node.clone()));
        while self.bytes > max_bytes
            && self.nodes.len() > 1
            && let Some((names, (_, node))) = self.nodes.pop_last()
        {
            self.bytes -= response_bytes(&names, &node);
            self.next = Some(names);
        }
    }
}

/// Reads the nodes of a subtree that were deleted in a period, or else by the last deletion of its root. It omits ephemeral
/// nodes, and those up to `after`.
pub(crate) fn deleted_page(
    storage: &Storage,
    (root, after): (&str, Option<&str>),
    (since, until): (Option<PointInTime>, PointInTime),
    max_bytes: usize,
    access: Option<&AccessFilter<'_>>,
) -> anyhow::Result<DeletedPage> {
    // A reader who may not know of the subtree gets the same answer as for one that never existed.
    let not_found = || {
        UnavailablePoint(match since {
            Some(since) => format!("no persistent node of this subtree was deleted since {since}"),
            None => "the available history has no deletion of this node, or it was ephemeral, or you may not read it. To bring back deleted nodes below it, give a period with --since".to_owned(),
        })
    };
    let upto = resolve_covered(storage, &until)?;
    let (needed, first, last) = match since {
        Some(since) => (since, i64::MIN, upto),
        None => find(storage, root, upto)?.ok_or_else(not_found)?,
    };
    let series = RecursiveDelete {
        root: root.to_owned(),
        first_zxid: 0,
        transactions: 0,
        nodes: 0,
    };
    let mut page = DeletedPage {
        series,
        last_zxid: 0,
        nodes: BTreeMap::new(),
        next: None,
        earlier: None,
        bytes: 0,
    };
    let (after, selects) = (after.map(names), &|path: &str| is_below(path, root));
    let (range, selection) = (
        (&needed, &PointInTime::Zxid(last)),
        Selection::of(root, Depth::Subtree),
    );
    let start = walk_selected(
        storage,
        range,
        &selection,
        NodeFilter { selects, access },
        &mut |event| {
            let transaction = match event {
                HistoryEvent::Transaction(found) => found,
                HistoryEvent::Gap { after, upto } => bail!(UnavailablePoint(format!(
                    "the transactions after {after:#x}, up to {upto:#x}, are missing"
                ))),
            };
            let (zxid, before) = (transaction.header.zxid, page.series.nodes);
            for change in &transaction.nodes {
                if let (ChangeKind::Deleted | ChangeKind::Replaced, Some(node)) =
                    (change.kind(), &change.before)
                    && !matches!(node.owner_class(), EphemeralType::Ephemeral(_))
                {
                    if zxid <= first {
                        page.earlier
                            .get_or_insert(EarlierDeletions {
                                first_zxid: zxid,
                                nodes: 0,
                            })
                            .nodes += 1;
                        continue;
                    }
                    page.series.nodes += 1;
                    let names = names(&change.path);
                    if after.as_ref().is_none_or(|after| names > *after) {
                        page.add(names, (zxid, node), max_bytes);
                    }
                }
            }
            if page.series.nodes > before {
                page.series.first_zxid = if before == 0 {
                    zxid
                } else {
                    page.series.first_zxid
                };
                (page.last_zxid, page.series.transactions) = (zxid, page.series.transactions + 1);
            }
            Ok(())
        },
    )?;
    if let Some(start) = start {
        bail!(UnavailablePoint(format!(
            "{start}, so earlier deletions may be missing: give a later time with --since"
        )));
    }
    if page.series.nodes == 0 && !access.is_some_and(AccessFilter::has_denied) {
        bail!(not_found());
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step is `SESSION`, `+` or `-`, and its time in seconds. The last one deletes the root.
    fn first_step(steps: &str) -> usize {
        let parse = |text: &str| {
            let (session, time) = text.split_once(['+', '-']).unwrap();
            Step {
                time_ms: time.parse::<i64>().unwrap() * 1000,
                session: session.parse().unwrap(),
                creates: text.contains('+'),
                deletes_below: text.contains('-'),
                deletes_root: false,
            }
        };
        let mut steps = Vec::from_iter(steps.split(' ').map(parse));
        let root = Step {
            deletes_root: true,
            deletes_below: false,
            ..steps.pop().unwrap()
        };
        let mut deletion = Deletion::ending_with(steps.len() as i64, root);
        let _ = steps
            .iter()
            .enumerate()
            .rev()
            .try_for_each(|(at, step)| deletion.extend(at as i64, *step));
        deletion.first_zxid as usize
    }

    #[test]
    fn a_deletion_has_the_steps_of_its_script_and_not_the_earlier_work_of_others() {
        for (steps, first, why) in [
            ("1-0 2-1 3-2 4-3", 0, "a session for each node"),
            ("1-0 2-100 3-101 4-102", 1, "a long pause"),
            ("1-0 1+1 2-2 3-3", 2, "the application went on"),
            ("1-0 2-10 2-11 2-12", 1, "a recursive delete"),
            ("1-5 2-5 1-5 2-5 2-5", 0, "parallel workers"),
            (
                "2-0 1+1 2-2 2-3",
                0,
                "the application created a node meanwhile",
            ),
            ("2-0 2+1 2-2 2-3", 2, "the session did other work before"),
            ("1-0 0-100 0-200", 0, "containers"),
        ] {
            assert_eq!(first_step(steps), first, "{why}");
        }
    }
}
