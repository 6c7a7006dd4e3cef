//! `GET /v1/recipes`: finds locks, elections, queues and services by the names of their nodes.

mod names;

use crate::api::response::MAX_LIST_BYTES;
use crate::api::visibility::ReadPermissions;
pub(super) use names::WaitQueue;
use serde_json::value::RawValue;
use std::collections::HashMap;
use zooid_model::api::recipes::{Recipe, RecipeKind, RecipeMember, Recipes, ServiceInstance};
use zooid_model::api::{RawJson, json_len};
use zooid_model::id::HexId;
use zooid_recipes::Instance;
use zooid_runtime::Server;
use zooid_tree::Tree;

/// The maximum number of nodes that one request scans, which takes a fraction of a second.
const MAX_NODES: usize = 200_000;

/// The maximum number of recipes in a response.
const MAX_RECIPES: usize = 500;

/// The maximum number of participants shown for a recipe.
const MAX_SHOWN: usize = 100;

/// The number of children scanned under one tree lock, which blocks writes for some hundred microseconds.
const CHILDREN_PER_LOCK: usize = 500;

/// The length of the data preview.
const PREVIEW_BYTES: usize = 200;

/// The largest service record that is parsed.
const MAX_RECORD_BYTES: usize = 16 << 10;

/// Bytes of names after which the tree lock is released, even within a [`CHILDREN_PER_LOCK`].
const MAX_STEP_BYTES: usize = 128 << 10;

/// Nodes with longer paths are skipped.
const MAX_PATH_BYTES: usize = 4 << 10;

/// Memory for the paths that are still to be visited.
const MAX_PENDING_BYTES: usize = 4 << 20;

/// Memory for the entries that [`wait_queue`] returns.
const MAX_QUEUE_BYTES: usize = 10 << 20;

/// All recipes at a path and below it that the caller may see, by path.
pub(super) fn find(server: &Server, visibility: &ReadPermissions<'_>, prefix: &str) -> Recipes {
    let mut walk = RecipeScan::new(server, visibility, MAX_NODES);
    let (mut found, mut found_bytes) = (Vec::new(), 0);
    let mut open = vec![prefix.to_owned()];
    let mut pending_bytes = path_bytes(prefix);
    while let Some(path) = open.pop() {
        if walk.left == 0 || walk.answer_left == 0 || found.len() == MAX_RECIPES {
            walk.is_complete = false;
            break;
        }
        pending_bytes -= path_bytes(&path);
        let budget = MAX_PENDING_BYTES.saturating_sub(pending_bytes);
        let Some(directory) = walk.directory(&path, ChildSelection::First { budget }) else {
            continue;
        };
        if let Some(recipe) = walk.recipe(&path, &directory) {
            found_bytes += json_len(&recipe) + 1;
            found.push(recipe);
            walk.answer_left = MAX_LIST_BYTES.saturating_sub(found_bytes);
        }
        for child in directory.below.into_iter().rev() {
            pending_bytes += path_bytes(&child);
            open.push(child);
        }
    }
    Recipes {
        recipes: found,
        prefix: prefix.to_owned(),
        complete: walk.is_complete,
    }
}

/// Memory that a path in a list takes.
fn path_bytes(path: &str) -> usize {
    size_of::<String>() + path.len()
}

/// The participants of the recipe at a path; empty if there is none or the caller may not see it. Scans at most `left`
/// nodes and subtracts them.
pub(super) fn wait_queue(
    server: &Server,
    visibility: &ReadPermissions<'_>,
    path: &str,
    left: &mut usize,
) -> WaitQueue {
    let mut walk = RecipeScan::new(server, visibility, *left);
    let directory = walk
        .directory(path, ChildSelection::WholeQueue)
        .unwrap_or_default();
    *left = walk.left;
    directory.queue
}

struct RecipeScan<'a> {
    server: &'a Server,
    visibility: &'a ReadPermissions<'a>,
    /// The remaining node budget.
    left: usize,
    /// Bytes that the answer may still grow by.
    answer_left: usize,
    /// Cleared when a limit makes the walk skip a node.
    is_complete: bool,
}

/// Which child names a scan keeps.
#[derive(Clone, Copy)]
enum ChildSelection {
    /// The first [`MAX_SHOWN`] of each kind, and `budget` bytes of paths to descend into.
    First { budget: usize },
    /// All participants of the recipe, and nothing else.
    WholeQueue,
}

/// A node with children.
#[derive(Default)]
struct ParentNode {
    queue: WaitQueue,
    /// Paths of the children that have children, in order.
    below: Vec<String>,
    /// Names of the others that no recipe has, the first in order.
    others: Vec<String>,
    /// Number of such children, including those not in `others`.
    other_count: usize,
}

impl<'a> RecipeScan<'a> {
    fn new(server: &'a Server, visibility: &'a ReadPermissions<'a>, left: usize) -> RecipeScan<'a> {
        RecipeScan {
            server,
            visibility,
            left,
            answer_left: MAX_LIST_BYTES,
            is_complete: true,
        }
    }

    /// Scans the children of a node in batches. `None` if it is missing or unreadable.
    fn directory(&mut self, path: &str, keep: ChildSelection) -> Option<ParentNode> {
        let mut found = ParentNode::default();
        let mut budget = match keep {
            ChildSelection::First { budget } => budget,
            ChildSelection::WholeQueue => MAX_QUEUE_BYTES,
        };
        let mut from = 0;
        loop {
            let tree = self.server.shared.tree.read();
            let node = tree.get(path)?;
            if !self.visibility.may_read(&tree, node) {
                return None;
            }
            // The lock is released between batches, so a child can be missed or seen twice.
            let some = node
                .child_nodes(from)
                .take(CHILDREN_PER_LOCK.min(self.left));
            let (mut seen, mut step_bytes) = (0, 0);
            let is_permits = is_number(node.data());
            for (name, child) in some {
                seen += 1;
                step_bytes += name.len();
                let has_children = child.child_count() > 0;
                let cost = match keep {
                    ChildSelection::WholeQueue => WaitQueue::entry_bytes(name),
                    ChildSelection::First { .. } if has_children => {
                        path_bytes(path) + 1 + name.len()
                    }
                    ChildSelection::First { .. } => 0,
                };
                if path.len() + name.len() >= MAX_PATH_BYTES || cost > budget {
                    self.is_complete = false;
                } else {
                    budget -= cost;
                    let takes_part = found.queue.add(name, child.stat().czxid, is_permits);
                    match keep {
                        ChildSelection::WholeQueue => {}
                        ChildSelection::First { .. } if has_children => {
                            found.below.push(join(path, name))
                        }
                        ChildSelection::First { .. } if !takes_part => {
                            found.others.push(name.to_owned());
                            found.other_count += 1;
                        }
                        ChildSelection::First { .. } => {}
                    }
                }
                if step_bytes >= MAX_STEP_BYTES {
                    break;
                }
            }
            self.left -= seen;
            from += seen;
            let is_done = from >= node.child_count();
            drop(tree);
            if let ChildSelection::First { .. } = keep {
                found.queue.truncate(MAX_SHOWN);
                found.others.sort_unstable();
                found.others.truncate(MAX_SHOWN);
            }
            if is_done || self.left == 0 {
                self.is_complete &= is_done;
                break;
            }
        }
        found.queue.sort();
        found.below.sort_unstable();
        found.below.dedup();
        Some(found)
    }

    /// Appends a member to a recipe while the answer has room.
    fn add(&mut self, members: &mut Vec<RecipeMember>, member: RecipeMember) {
        if self.answer_left == 0 {
            self.is_complete = false;
            return;
        }
        self.answer_left = self.answer_left.saturating_sub(json_len(&member) + 1);
        members.push(member);
    }

    /// The recipe at a node, if there is one.
    fn recipe(&mut self, path: &str, directory: &ParentNode) -> Option<Recipe> {
        let Some((kind, by)) = directory.queue.kind() else {
            return self.service(path, directory);
        };
        // Curator's semaphores keep leases and waiters in sibling directories.
        let above = path
            .strip_suffix("/leases")
            .filter(|_| kind == RecipeKind::Semaphore);
        let waiting = above.map(|above| format!("{above}/locks"));
        let server = self.server;
        let tree = || server.shared.tree.read();
        let sibling = |name: &str| {
            let (above, _) = path.rsplit_once('/')?;
            let sibling = format!("{above}/{name}");
            tree().get(&sibling).is_some().then_some(sibling)
        };
        // These directories are shown as part of their sibling.
        let is_part = path.ends_with("/locks") && sibling("leases").is_some()
            || path.ends_with("/taken") && sibling("entries").is_some();
        if is_part {
            return None;
        }
        // A kazoo LockingQueue records there which session processes an item.
        let taken = match path.ends_with("/entries") && kind == RecipeKind::Queue {
            true => sibling("taken"),
            false => None,
        };
        let above = above.or(taken.as_ref().and(path.strip_suffix("/entries")));
        let mut members = Vec::new();
        for (at, place) in directory.queue.participants().take(MAX_SHOWN).enumerate() {
            let mut shown = self.member(&tree(), path, place.name, at);
            (shown.holds, shown.overlaps) = (place.holds, place.overlaps);
            if let Some(taken) = &taken {
                // The owner of the marker processes the item.
                let tree = tree();
                let mark = join(taken, place.name);
                let may_list = |marks| self.visibility.may_read(&tree, marks);
                let is_taken = tree.get(&mark).is_some() && tree.get(taken).is_some_and(may_list);
                let worker = self.member(&tree, taken, place.name, at);
                shown.holds = Some(is_taken);
                shown.session = Some(worker.session.flatten());
                shown.client = Some(worker.client.flatten());
            }
            self.add(&mut members, shown);
        }
        let mut total = directory.queue.len();
        if let Some(waiting) = waiting
            && let Some(directory) = self.directory(&waiting, ChildSelection::First { budget: 0 })
        {
            for (at, place) in directory.queue.participants().take(MAX_SHOWN).enumerate() {
                let mut shown = self.member(&tree(), &waiting, place.name, total + at);
                shown.holds = Some(false);
                self.add(&mut members, shown);
            }
            total += directory.queue.len();
        }
        Some(Recipe {
            kind,
            name: None,
            path: above.unwrap_or(path).to_owned(),
            by: by.to_owned(),
            total,
            members,
        })
    }

    /// One participant. A caller that may not read its node sees only the name.
    fn member(&self, tree: &Tree, path: &str, name: &str, place: usize) -> RecipeMember {
        let mut shown = RecipeMember {
            node: join(path, name),
            position: place,
            ..RecipeMember::default()
        };
        // The node may have been deleted since the scan.
        let found = tree.get(&shown.node);
        let Some(found) = found.filter(|found| self.visibility.may_read(tree, *found)) else {
            return shown;
        };
        let stat = found.stat();
        shown.since_ms = Some(stat.ctime);
        shown.fence = Some(HexId(stat.czxid));
        if stat.ephemeral_owner != 0 {
            let session = stat.ephemeral_owner;
            let handle = self
                .server
                .shared
                .sessions
                .get(session)
                .and_then(|one| one.handle());
            shown.session = Some(Some(HexId(session)));
            shown.client = Some(handle.map(|handle| handle.peer.to_string()));
        }
        shown.data = Some(preview(found.data()));
        shown
    }

    /// A service, if the children are its instances as Curator writes them.
    fn service(&mut self, path: &str, directory: &ParentNode) -> Option<Recipe> {
        let mut members = Vec::new();
        let mut service = None;
        for (place, name) in directory.others.iter().enumerate() {
            let Some(instance) = self.instance(&join(path, name)) else {
                // If the first child is no instance, this is no service.
                service.as_ref()?;
                continue;
            };
            service.get_or_insert_with(|| instance.name.clone());
            let mut shown = self.member(&self.server.shared.tree.read(), path, name, place);
            shown.data = None;
            shown.instance = Some(instance);
            self.add(&mut members, shown);
        }
        Some(Recipe {
            kind: RecipeKind::Service,
            name: Some(service?),
            path: path.to_owned(),
            by: "Curator".to_owned(),
            total: directory.other_count,
            members,
        })
    }

    /// Parses a record after the tree lock is released. Only one record at a time exists in parsed form.
    fn instance(&self, path: &str) -> Option<ServiceInstance> {
        let data = {
            let tree = self.server.shared.tree.read();
            let node = tree.get(path)?;
            let data = node.data().filter(|data| data.len() <= MAX_RECORD_BYTES)?;
            (data.starts_with(b"{") && self.visibility.may_read(&tree, node))
                .then(|| data.to_vec())?
        };
        let record: HashMap<String, &RawValue> = serde_json::from_slice(&data).ok()?;
        let required = |key: &str| record.get(key).copied().map(RawJson::from);
        let optional = |key: &str| required(key).unwrap_or_else(|| RawValue::NULL.into());
        Some(ServiceInstance {
            name: required("name")?,
            id: required("id")?,
            address: required("address")?,
            port: required("port")?,
            ssl_port: optional("sslPort"),
            enabled: optional("enabled"),
            payload: optional("payload"),
            serves: Instance::from_json(&data).is_ok_and(|it| it.is_serving()),
        })
    }
}

fn join(path: &str, name: &str) -> String {
    let above = if path == "/" { "" } else { path };
    format!("{above}/{name}")
}

/// Whether the data of a node are a number, as kazoo's semaphores have it.
fn is_number(data: Option<&[u8]>) -> bool {
    data.is_some_and(|data| {
        !data.is_empty() && data.len() < 10 && data.iter().all(u8::is_ascii_digit)
    })
}

/// The beginning of data that are text.
fn preview(data: Option<&[u8]>) -> Option<String> {
    let data = data?;
    let start = &data[..data.len().min(PREVIEW_BYTES)];
    let text = match std::str::from_utf8(start) {
        Ok(text) => text,
        // The cut may split a character.
        Err(error) if start.len() < data.len() && error.error_len().is_none() => {
            std::str::from_utf8(&start[..error.valid_up_to()]).ok()?
        }
        Err(_) => return None,
    };
    Some(text.to_owned())
}
