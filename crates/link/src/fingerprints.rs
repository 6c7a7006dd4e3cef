//! Holds a fingerprint of each replicated node on both sides, and derives subtree digests from them.
//!
//! ZooKeeper's own digest includes zxids and times, which differ between ensembles. These digests
//! cover only names, data and ACLs.

use std::collections::{BTreeSet, HashMap, HashSet};

use anyhow::Context as _;
use sha2::{Digest as _, Sha256};
use zooid_client::{Acl, Client, Stat};
use zooid_proto::path::{name, parent};
use zooid_subtree::{MAX_IN_FLIGHT, Node, ReadFields, read_nodes};

use crate::change::{Change, Kind, NULL_HASH, NodeLifetime, data_hash};
use crate::difference::{Difference, DifferenceKind, readable, walk};
use crate::node::{ReplicaNodes, owner_path};
use crate::options::TargetOptions;
use crate::path_map::PathMap;
use crate::progress::{Progress, REPORT_INTERVAL};

/// A SHA-256.
pub type Hash = [u8; 32];

/// Null data equals empty data at a root, as in a full sync.
fn comparable(options: &TargetOptions, path: &str, hash: Hash) -> Hash {
    match hash == NULL_HASH && options.map.pairs().iter().any(|(_, root)| root == path) {
        true => data_hash(Some(b"")),
        false => hash,
    }
}

/// The digests of one subtree. `None` means that the subtree does not exist on that side.
#[derive(Debug)]
pub struct Digests {
    /// The root of the subtree in the target.
    pub root: String,
    /// The digest of what the link would write.
    pub source: Option<Hash>,
    /// The digest of what the target has.
    pub target: Option<Hash>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Fingerprint {
    data: Hash,
    /// An index into [`Fingerprints::acls`].
    acl: u32,
}

/// One path on both sides. The target's fingerprint takes space only where it differs.
#[derive(Debug, Clone, Copy, Default)]
struct Entry {
    /// Meaningless unless `is_in_source` is set.
    source: Fingerprint,
    is_in_source: bool,
    target: TargetState,
}

impl Entry {
    fn expand(&self, path: &str, differing: &HashMap<Box<str>, Fingerprint>) -> FingerprintPair {
        let source = self.is_in_source.then_some(self.source);
        let target = match self.target {
            TargetState::Absent => None,
            TargetState::Equal => source,
            TargetState::Different => Some(differing[path]),
        };
        FingerprintPair { source, target }
    }
}

#[derive(Debug, Clone, Copy, Default)]
enum TargetState {
    #[default]
    Absent,
    Equal,
    /// The fingerprint is in [`Fingerprints::differing`].
    Different,
}

#[derive(Debug, Default)]
struct FingerprintPair {
    source: Option<Fingerprint>,
    target: Option<Fingerprint>,
}

/// The fingerprints of a link's subtrees. All paths are target paths.
#[derive(Debug)]
pub(crate) struct Fingerprints {
    options: TargetOptions,
    nodes: PathMap<Entry>,
    differing: HashMap<Box<str>, Fingerprint>,
    /// The distinct ACL hashes, and the index of each.
    acls: Vec<Hash>,
    acl_indices: HashMap<Hash, u32>,
    /// The last ACL that was hashed, with its index. Neighbours mostly share one.
    last_acl: Option<(Vec<Acl<'static>>, u32)>,
    /// The copies of the source's ephemeral nodes.
    pub(crate) ephemerals: BTreeSet<String>,
    pub(crate) containers: HashSet<String>,
}

impl Fingerprints {
    pub(crate) fn new(options: TargetOptions) -> Fingerprints {
        Fingerprints {
            options,
            nodes: PathMap::default(),
            differing: HashMap::new(),
            acls: Vec::new(),
            acl_indices: HashMap::new(),
            last_acl: None,
            ephemerals: BTreeSet::new(),
            containers: HashSet::new(),
        }
    }

    /// Applies a scanned node or a later change to the source side, and passes each affected path to
    /// `changed`. The change's data must be a hash.
    pub(crate) fn apply(
        &mut self,
        change: Change,
        changed: &mut dyn FnMut(&str),
    ) -> anyhow::Result<()> {
        let Some(path) = self.options.map.to(&change.path) else {
            return Ok(());
        };
        let null = comparable(&self.options, &path, NULL_HASH);
        let hash = |data: Option<Vec<u8>>| {
            let hash = data.and_then(|data| Hash::try_from(data).ok());
            let hash = hash.map(|hash| if hash == NULL_HASH { null } else { hash });
            hash.with_context(|| format!("the source sent no hash for {path}"))
        };
        let mut current = matches!(change.kind, Kind::Set | Kind::Acl)
            .then(|| self.sides(&path).source)
            .flatten();
        // A replayed create can replace a node that the scan saw in a later incarnation.
        if matches!(change.kind, Kind::Create | Kind::Delete) {
            self.containers.remove(&path);
            if self.ephemerals.remove(&path) {
                self.set_source(&owner_path(&path), None, changed);
            }
        }
        match (change.kind, &mut current) {
            (Kind::State | Kind::Create, _) => {
                if let Some(ReplicaNodes { node, owner }) =
                    ReplicaNodes::new(&self.options, &path, change)?
                {
                    let (data, acl) = (hash(node.data)?, self.acl_index(&path, &node.acl));
                    current = Some(Fingerprint { data, acl });
                    if node.mode == NodeLifetime::Container {
                        self.containers.insert(path.clone());
                    }
                    if let Some(owner) = owner {
                        let data = Sha256::digest(owner.data.unwrap_or_default()).into();
                        let owner = Some(Fingerprint { data, acl });
                        self.set_source(&owner_path(&path), owner, changed);
                        self.ephemerals.insert(path.clone());
                    }
                }
            }
            (Kind::Delete, _) => {}
            (Kind::Set, Some(node)) => node.data = hash(change.data)?,
            (Kind::Acl, Some(node)) => {
                let acl = self
                    .options
                    .acls
                    .of(&path, change.acl.unwrap_or_default())?;
                node.acl = self.acl_index(&path, &acl);
            }
            // The node is ephemeral and skipped, or was deleted before the scan reached it.
            (Kind::Set | Kind::Acl, None) => {}
        }
        self.set_source(&path, current, changed);
        Ok(())
    }

    fn set_source(&mut self, path: &str, node: Option<Fingerprint>, changed: &mut dyn FnMut(&str)) {
        self.update(path, |sides| sides.source = node);
        changed(path);
    }

    fn sides(&self, path: &str) -> FingerprintPair {
        let entry = self.nodes.get(path);
        entry.map_or_else(FingerprintPair::default, |entry| {
            entry.expand(path, &self.differing)
        })
    }

    /// Changes the sides of a path with one lookup, and returns them.
    fn update(&mut self, path: &str, change: impl FnOnce(&mut FingerprintPair)) -> FingerprintPair {
        let entry = self.nodes.get_or_insert(path, Entry::default());
        let mut sides = entry.expand(path, &self.differing);
        if matches!(entry.target, TargetState::Different) {
            self.differing.remove(path);
        }
        change(&mut sides);
        *entry = Entry {
            source: sides.source.unwrap_or_default(),
            is_in_source: sides.source.is_some(),
            target: match sides.target {
                None => TargetState::Absent,
                Some(_) if sides.target == sides.source => TargetState::Equal,
                Some(target) => {
                    self.differing.insert(path.into(), target);
                    TargetState::Different
                }
            },
        };
        sides
    }

    /// Reads the whole target side, and returns the differences sorted by path.
    pub(crate) async fn read_target(
        &mut self,
        client: &Client,
        progress: impl Fn(Progress),
    ) -> anyhow::Result<Vec<Difference>> {
        let (mut differences, mut count) = (Vec::new(), 0);
        walk(client, &self.options.map.target_roots(), |found| {
            self.set_target(&found.path, Some(&found), &mut differences);
            count += 1;
            if count % REPORT_INTERVAL == 0 {
                progress(Progress::TargetNodes(count));
            }
        })
        .await?;
        let missing = self.nodes.iter();
        let missing = missing
            .filter(|(_, entry)| entry.is_in_source && matches!(entry.target, TargetState::Absent));
        differences.extend(missing.map(|(path, _)| Difference::missing(path)));
        differences.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(differences)
    }

    /// Reads `paths` from the target again, and returns their differences.
    pub(crate) async fn reread_target(
        &mut self,
        client: &Client,
        paths: BTreeSet<String>,
    ) -> anyhow::Result<Vec<Difference>> {
        let paths: Vec<String> = paths.into_iter().collect();
        let mut differences = Vec::new();
        for chunk in paths.chunks(MAX_IN_FLIGHT) {
            let visits = read_nodes(client, chunk.to_vec(), ReadFields::CONTENT).await;
            for (path, visit) in chunk.iter().zip(visits.context("cannot read the target")?) {
                let found = visit.map(readable).transpose()?;
                self.set_target(path, found.as_ref(), &mut differences);
            }
        }
        Ok(differences)
    }

    fn set_target(&mut self, path: &str, found: Option<&Node>, differences: &mut Vec<Difference>) {
        let target = found.map(|node| Fingerprint {
            data: comparable(&self.options, &node.path, data_hash(node.data.as_deref())),
            acl: self.acl_index(path, &node.acl),
        });
        let sides = self.update(path, |sides| sides.target = target);
        let there = found.map(|node| node.stat);
        differences.extend(sides.differences(there).into_iter().flatten().map(|what| {
            let path = path.to_owned();
            Difference { path, what, there }
        }));
    }

    /// The order of an ACL does not matter, and a link never changes the ACL of `/`.
    fn acl_index(&mut self, path: &str, acl: &[Acl<'static>]) -> u32 {
        let acl = if path == "/" { &[] } else { acl };
        if let Some((_, index)) = self.last_acl.as_ref().filter(|(last, _)| last == acl) {
            return *index;
        }
        let entries = acl
            .iter()
            .map(|entry| (entry.id.scheme(), entry.id.name(), entry.perms));
        let mut hasher = Sha256::new();
        for (scheme, id, perms) in entries.collect::<BTreeSet<_>>() {
            add_text(&mut hasher, scheme);
            add_text(&mut hasher, id);
            hasher.update(perms.to_be_bytes());
        }
        let index = self.acl_indices.entry(hasher.finalize().into());
        let index = *index.or_insert_with_key(|hash| {
            self.acls.push(*hash);
            u32::try_from(self.acls.len() - 1).expect("a tree has fewer than 2^32 ACLs")
        });
        self.last_acl = Some((acl.to_vec(), index));
        index
    }

    /// Returns the digests of each subtree.
    pub(crate) fn digests(&self) -> Vec<Digests> {
        let roots = self.options.map.target_roots();
        let mut source = self.root_digests(&roots, |sides| sides.source);
        let is_equal = self.nodes.iter().all(|(path, entry)| {
            let sides = entry.expand(path, &self.differing);
            sides.source == sides.target
        });
        let mut target = match is_equal {
            true => source.clone(),
            false => self.root_digests(&roots, |sides| sides.target),
        };
        let digests = roots.iter().map(|root| Digests {
            root: root.clone(),
            source: source.remove(&**root),
            target: target.remove(&**root),
        });
        digests.collect()
    }

    /// A node's digest covers its fingerprint and the names and digests of its children, so a subtree
    /// has the same digest at any path. There is no recursion, because clients choose the depth.
    fn root_digests(
        &self,
        roots: &[String],
        side: fn(&FingerprintPair) -> Option<Fingerprint>,
    ) -> HashMap<&str, Hash> {
        let start = |node: Option<Fingerprint>| {
            let (data, acl) = node.map_or_else(Default::default, |node| {
                (node.data, self.acls[node.acl as usize])
            });
            Sha256::new().chain_update(data).chain_update(acl)
        };
        let (mut open, mut digests) = (HashMap::<&str, Sha256>::new(), HashMap::new());
        // In descending order of paths, every node follows its descendants.
        for (path, entry) in self.nodes.sorted().rev() {
            let (hasher, sides) = (open.remove(path), &entry.expand(path, &self.differing));
            let Some(hasher) = hasher.or_else(|| side(sides).map(|node| start(Some(node)))) else {
                continue;
            };
            let digest: Hash = hasher.finalize().into();
            match parent(path).filter(|_| !roots.iter().any(|root| root == path)) {
                Some(parent) => {
                    let hasher = open.entry(parent);
                    let hasher = hasher.or_insert_with(|| start(side(&self.sides(parent))));
                    add_text(hasher, name(path));
                    hasher.update(digest);
                }
                None => _ = digests.insert(path, digest),
            }
        }
        digests
    }
}

impl FingerprintPair {
    fn differences(&self, stat: Option<Stat>) -> [Option<DifferenceKind>; 2] {
        match (self.source, self.target) {
            (None, None) => [None, None],
            (Some(_), None) => [Some(DifferenceKind::Missing), None],
            (None, Some(_)) => [Some(DifferenceKind::Extra), None],
            (Some(source), Some(target)) => {
                let data = DifferenceKind::Data(stat.map_or(0, |stat| stat.version));
                [
                    (source.data != target.data).then_some(data),
                    (source.acl != target.acl).then_some(DifferenceKind::Acl),
                ]
            }
        }
    }
}

/// The length prefix keeps different sequences of strings distinct.
fn add_text(hasher: &mut Sha256, text: &str) {
    hasher.update((text.len() as u64).to_be_bytes());
    hasher.update(text);
}
