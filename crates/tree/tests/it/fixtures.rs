//! Checks that data directories written by Apache ZooKeeper recover to the tree that the Java
//! server showed its clients, including every stat and every intermediate digest.

use base64::Engine;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use zooid_proto::records::{Acl, Stat};
use zooid_proto::txn::LogEntry;
use zooid_store::DataDirs;
use zooid_store::files::OsFileSystem;
use zooid_store::recover::{EntryLocation, RecoverOptions, RecoveryTarget, recover};
use zooid_store::snapshot::{SnapshotDigest, SnapshotMeta, SnapshotNode, SnapshotSink};
use zooid_tree::{DIGEST_VERSION, Tree, TreeLoader, TreeOptions};

const OPTIONS: TreeOptions = TreeOptions {
    digest_enabled: true,
    extended_types: true,
    emulate353: false,
};

struct Loading {
    loader: TreeLoader,
    tree: Tree,
    /// The digest recorded in the snapshot.
    snapshot: Option<SnapshotDigest>,
    window: i64,
    compared: usize,
    mismatches: Vec<i64>,
    errors: BTreeMap<String, usize>,
}

impl Loading {
    /// Compares the snapshot's digest with the tree's once replay reaches the end of the fuzzy
    /// window.
    fn compare_snapshot(&mut self, zxid: i64) {
        if let Some(digest) = self.snapshot.filter(|digest| digest.zxid == zxid) {
            self.compare(zxid, digest.value);
        }
    }

    fn compare(&mut self, zxid: i64, digest: i64) {
        self.compared += 1;
        if digest != self.tree.digest() {
            self.mismatches.push(zxid);
        }
    }
}

impl SnapshotSink for Loading {
    fn session(&mut self, id: i64, timeout_ms: i32) -> Result<(), String> {
        self.loader.add_session(id, timeout_ms);
        Ok(())
    }

    fn acl(&mut self, id: i64, acl: &[Acl<'_>]) -> Result<(), String> {
        self.loader.add_acl(id, acl.to_vec());
        Ok(())
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        let added = self
            .loader
            .add_node(&node.path, node.data, node.acl_id, &node.stat);
        added.map_err(|error| error.to_string())
    }
}

impl RecoveryTarget for Loading {
    fn begin(&mut self) {
        self.loader = TreeLoader::new(OPTIONS);
    }

    fn end_snapshot(&mut self, zxid: i64, meta: &SnapshotMeta) -> Result<(), String> {
        let loader = std::mem::replace(&mut self.loader, TreeLoader::new(OPTIONS));
        self.tree = loader.finish().map_err(|error| error.to_string())?;
        self.tree.set_last_processed_zxid(zxid);
        self.window = 0;
        self.snapshot = meta.digest.filter(|digest| digest.zxid >= zxid && zxid > 0);
        if let Some(digest) = self.snapshot {
            self.window = digest.zxid;
        }
        self.compare_snapshot(zxid);
        Ok(())
    }

    fn fresh(&mut self) {
        self.tree = Tree::new(OPTIONS);
    }

    fn txn(&mut self, at: EntryLocation<'_>, payload: &[u8]) -> Result<(), String> {
        let zxid = at.zxid;
        let entry = LogEntry::decode(payload).map_err(|error| error.to_string())?;
        let applied = self.tree.apply(&entry.header, &entry.txn, &mut ());
        if applied.err != 0 {
            let kind = match applied.kind {
                -1 => "error",
                1 => "create",
                14 => "multi",
                _ => "other",
            };
            *self
                .errors
                .entry(format!("{kind}:{}", applied.err))
                .or_default() += 1;
        }
        self.compare_snapshot(zxid);
        if let Some(digest) = entry.digest
            && digest.version == DIGEST_VERSION
            && zxid >= self.window
        {
            self.compare(zxid, digest.tree_digest);
        }
        Ok(())
    }
}

fn number(value: &Value) -> i64 {
    match value.as_str() {
        None => value.as_i64().expect("a number"),
        Some(hex) => u64::from_str_radix(hex.trim_start_matches("0x"), 16).expect("hex") as i64,
    }
}

fn assert_tree(name: &str, tree: &Tree, expected: &Value) {
    let nodes = expected["nodes"].as_object().unwrap();
    assert_eq!(tree.len(), nodes.len(), "{name}: number of nodes");
    for (path, expected) in nodes {
        let name = format!("{name} {path}");
        let node = tree
            .get(path)
            .unwrap_or_else(|| panic!("{name} is missing"));
        let data = expected["data_b64"].as_str().map(|text| {
            base64::engine::general_purpose::STANDARD
                .decode(text)
                .expect("base64")
        });
        assert_eq!(node.data(), data.as_deref(), "{name}");
        let stat = &expected["stat"];
        let expected_stat = Stat {
            czxid: number(&stat["czxid"]),
            mzxid: number(&stat["mzxid"]),
            ctime: number(&stat["ctime"]),
            mtime: number(&stat["mtime"]),
            version: number(&stat["version"]) as i32,
            cversion: number(&stat["cversion"]) as i32,
            aversion: number(&stat["aversion"]) as i32,
            ephemeral_owner: number(&stat["ephemeralOwner"]),
            data_length: number(&stat["dataLength"]) as i32,
            num_children: number(&stat["numChildren"]) as i32,
            pzxid: number(&stat["pzxid"]),
        };
        assert_eq!(node.stat(), expected_stat, "{name}");
        if let Some(raw) = expected["raw"].as_object() {
            assert_eq!(
                node.persisted().ephemeral_owner,
                number(&raw["ephemeralOwner"]),
                "{name}"
            );
            assert_eq!(
                node.persisted().cversion,
                number(&raw["cversion"]) as i32,
                "{name}"
            );
        }
        let mut acl: Vec<(i32, &str, &str)> = tree
            .acl(node.acl())
            .iter()
            .map(|acl| (acl.perms, acl.id.scheme(), acl.id.name()))
            .collect();
        if acl.is_empty() {
            acl.push((31, "world", "anyone"));
        }
        let expected: Vec<(i32, &str, &str)> = expected["acl"]
            .as_array()
            .unwrap()
            .iter()
            .map(|acl| {
                let text = |key: &str| acl[key].as_str().unwrap();
                (number(&acl["perms"]) as i32, text("scheme"), text("id"))
            })
            .collect();
        assert_eq!(acl, expected, "{name}");
    }
    let sessions = expected["sessions"].as_object().unwrap();
    let sessions: BTreeMap<i64, i32> = sessions
        .iter()
        .map(|(id, ms)| (number(&Value::String(id.clone())), number(ms) as i32))
        .collect();
    assert_eq!(tree.sessions(), &sessions, "{name}");
    assert_eq!(
        tree.last_processed_zxid(),
        number(&expected["lastZxid"]),
        "{name}"
    );
    if let Some(digest) = expected["treeDigest"].as_i64() {
        assert_eq!(tree.digest(), digest, "{name}");
    }
}

#[test]
fn java_directories_give_the_expected_trees() {
    let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/java-3.9.5");
    let mut checked = 0;
    for entry in std::fs::read_dir(&all).unwrap() {
        let dir = entry.unwrap().path();
        let name = dir.file_name().unwrap().to_str().unwrap().to_owned();
        let Ok(expected) = std::fs::read(dir.join("expected.json")) else {
            continue;
        };
        let expected: Value = serde_json::from_slice(&expected).unwrap();
        // Skip corrupt fixtures (no tree), the ensemble (several members) and the padded fixture,
        // whose log is stored compressed and whose tree the server tests check.
        if expected["nodes"].is_null() || !expected["members"].is_null() || name == "padded-default"
        {
            continue;
        }
        let logs: Option<PathBuf> = Some(dir.join("log")).filter(|log| log.is_dir());
        let mut loading = Loading {
            loader: TreeLoader::new(OPTIONS),
            tree: Tree::new(OPTIONS),
            snapshot: None,
            window: 0,
            compared: 0,
            mismatches: Vec::new(),
            errors: BTreeMap::new(),
        };
        let options = RecoverOptions::default();
        let dirs = DataDirs::new(dir.join("data"), logs);
        let recovered = recover(&OsFileSystem, &dirs, &options, &mut loading);
        recovered.unwrap_or_else(|error| panic!("{name}: {error}"));
        assert_eq!(loading.tree.unresolved_acls(), 0, "{name}");
        assert_tree(&name, &loading.tree, &expected);
        assert_eq!(loading.mismatches, [0; 0], "{name}");
        if let Some(replay) = expected["replay"].as_object() {
            assert_eq!(
                loading.compared as i64,
                number(&replay["digestsCompared"]),
                "{name}"
            );
            for (error, times) in replay
                .get("errorCodes")
                .and_then(Value::as_object)
                .into_iter()
                .flatten()
            {
                assert_eq!(
                    loading.errors.get(error).copied(),
                    times.as_u64().map(|n| n as usize),
                    "{name} {error}"
                );
            }
        }
        checked += 1;
    }
    assert!(checked >= 14, "{checked} directories");
}
