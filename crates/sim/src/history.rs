//! The expected state after each transaction, from a reference tree to which only the transactions
//! are applied.

use foldhash::quality::FixedState;
use std::fmt::Write as _;
use std::hash::{BuildHasher, Hash, Hasher};
use zooid_node::LogAppend;
use zooid_proto::txn::LogEntry;
use zooid_tree::{Tree, TreeOptions};

/// A fingerprint of a state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateFingerprint {
    /// The digest that transactions carry.
    pub digest: i64,
    /// A hash of every session and every node, including data, stat and ACL.
    pub content: u64,
}

/// The expected states by zxid, starting from an initial tree.
#[derive(Debug)]
pub struct History {
    first: i64,
    states: Vec<StateFingerprint>,
    payloads: Vec<LogAppend>,
    tree: Tree,
}

impl History {
    /// The history of a new server.
    pub fn new(options: TreeOptions) -> History {
        History::from(Tree::new(options))
    }

    /// A history that starts from an existing tree.
    pub fn from(tree: Tree) -> History {
        History {
            first: tree.last_processed_zxid(),
            states: vec![StateFingerprint::of(&tree)],
            payloads: Vec::new(),
            tree,
        }
    }

    /// Records transactions as they are prepared. Their digests were computed without applying
    /// them, and must match the reference tree.
    pub fn record(&mut self, appends: &[LogAppend]) -> Result<(), String> {
        for append in appends {
            let entry = LogEntry::decode(&append.payload).map_err(|error| error.to_string())?;
            self.tree.apply(&entry.header, &entry.txn, &mut ());
            let state = StateFingerprint::of(&self.tree);
            if append.zxid != self.last_zxid() + 1 {
                return Err(format!("{:#x} behind {:#x}", append.zxid, self.last_zxid()));
            }
            if let Some(digest) = entry.digest
                && digest.tree_digest != state.digest
            {
                return Err(format!("transaction {:#x} has a wrong digest", append.zxid));
            }
            self.states.push(state);
            self.payloads.push(append.clone());
        }
        Ok(())
    }

    /// The state after `zxid`.
    pub fn state(&self, zxid: i64) -> Option<StateFingerprint> {
        let index = usize::try_from(zxid.checked_sub(self.first)?).ok()?;
        self.states.get(index).copied()
    }

    /// The zxid of the last prepared transaction.
    pub fn last_zxid(&self) -> i64 {
        self.first + self.states.len() as i64 - 1
    }

    /// Discards the transactions after `zxid`, which were lost without being acknowledged. The
    /// history must start from an empty tree.
    pub fn truncate(&mut self, zxid: i64, options: TreeOptions) {
        assert_eq!(self.first, 0, "the tree cannot be made again");
        if zxid == self.last_zxid() {
            return;
        }
        let mut payloads = std::mem::take(&mut self.payloads);
        payloads.truncate(zxid as usize);
        *self = History::new(options);
        self.record(&payloads)
            .expect("the payload was recorded before");
    }

    /// The state after `zxid`, as text.
    pub fn dump(&self, zxid: i64, options: TreeOptions) -> String {
        if self.first != 0 {
            return format!("(the history begins at {:#x})\n", self.first);
        }
        let mut tree = Tree::new(options);
        for append in &self.payloads[..zxid as usize] {
            let entry = LogEntry::decode(&append.payload).expect("the payload was recorded before");
            tree.apply(&entry.header, &entry.txn, &mut ());
        }
        dump(&tree)
    }
}

impl StateFingerprint {
    /// The state of a tree.
    pub fn of(tree: &Tree) -> StateFingerprint {
        let build = FixedState::with_seed(0);
        let mut content = 0u64;
        let mut hasher = build.build_hasher();
        tree.sessions().hash(&mut hasher);
        (tree.len(), tree.node_count(), tree.ephemerals_count()).hash(&mut hasher);
        tree.approximate_data_size().hash(&mut hasher);
        content = content.wrapping_add(hasher.finish());
        each_node(tree, |path, node| {
            let mut hasher = build.build_hasher();
            path.hash(&mut hasher);
            node.data().hash(&mut hasher);
            let stat = node.persisted();
            [stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime].hash(&mut hasher);
            [stat.version, stat.cversion, stat.aversion].hash(&mut hasher);
            stat.ephemeral_owner.hash(&mut hasher);
            for acl in tree.acl(node.acl()) {
                (acl.perms, acl.id.scheme(), acl.id.name()).hash(&mut hasher);
            }
            content = content.wrapping_add(hasher.finish());
        });
        StateFingerprint {
            digest: tree.digest(),
            content,
        }
    }
}

/// A tree as text, one line for each session and node.
pub fn dump(tree: &Tree) -> String {
    let mut lines: Vec<String> = tree
        .sessions()
        .iter()
        .map(|(id, ms)| format!("session {id:#x} {ms} ms"))
        .collect();
    each_node(tree, |path, node| {
        let mut line = format!("{path} {:?}", node.persisted());
        let _ = write!(line, " {:?} {:?}", node.data(), tree.acl(node.acl()));
        lines.push(line);
    });
    lines.sort();
    lines.join("\n")
}

fn each_node(tree: &Tree, mut visit: impl FnMut(&str, &zooid_tree::NodeRef<'_>)) {
    let mut todo = vec!["/".to_owned()];
    while let Some(path) = todo.pop() {
        let node = tree.get(&path).expect("a child of a node");
        visit(&path, &node);
        let dir = path.trim_end_matches('/');
        todo.extend(node.children().map(|child| format!("{dir}/{child}")));
    }
}
