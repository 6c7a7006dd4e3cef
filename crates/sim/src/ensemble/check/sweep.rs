//! Checks C6: the sweep deletes a node only if the state just before that transaction qualifies.

use std::collections::BTreeMap;

use zooid_proto::txn::Txn;

/// A container or a TTL node.
#[derive(Debug, Default)]
struct SweepableNode {
    /// `None` for a container.
    ttl_ms: Option<i64>,
    modified_ms: i64,
    children: u32,
    has_had_children: bool,
}

/// The committed containers and TTL nodes. Their children must not be ephemeral.
#[derive(Debug, Default)]
pub(crate) struct SweepChecker {
    nodes: BTreeMap<String, SweepableNode>,
}

impl SweepChecker {
    /// Records and checks a committed operation, which its leader prepared at `time_ms`.
    pub(crate) fn apply(&mut self, txn: &Txn<'_>, time_ms: i64) -> Result<(), String> {
        let path = txn.path().unwrap_or_default();
        let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        let created = |ttl_ms| SweepableNode {
            ttl_ms,
            modified_ms: time_ms,
            ..SweepableNode::default()
        };
        match txn {
            Txn::CreateContainer(_) => {
                self.nodes.insert(path.into(), created(None));
            }
            Txn::CreateTtl(create) => {
                self.nodes.insert(path.into(), created(Some(create.ttl_ms)));
            }
            Txn::Create(_) => {
                if let Some(parent) = self.nodes.get_mut(parent) {
                    parent.children += 1;
                    parent.has_had_children = true;
                }
            }
            Txn::SetData(_) => {
                if let Some(node) = self.nodes.get_mut(path) {
                    node.modified_ms = time_ms;
                }
            }
            Txn::Delete(_) => {
                self.nodes.remove(path);
                if let Some(parent) = self.nodes.get_mut(parent) {
                    parent.children -= 1;
                }
            }
            Txn::DeleteContainer(_) => {
                let node = self.nodes.remove(path);
                if !node.as_ref().is_some_and(|node| node.qualifies(time_ms)) {
                    return Err(format!(
                        "C6: the sweep deleted {path} at {time_ms} ms, when it was {node:?}"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl SweepableNode {
    fn qualifies(&self, time_ms: i64) -> bool {
        let has_expired = |ttl_ms| time_ms - self.modified_ms > ttl_ms;
        self.children == 0 && self.ttl_ms.map_or(self.has_had_children, has_expired)
    }
}
