//! Tests of event encoding, filtering and cursors.

use super::acl_index::AclIndex;
use super::cursor::Cursor;
use super::error::StreamError;
use super::page::{ChangePage, DataMode};
use super::prefixes;
use super::reader::{end_event, is_ahead_of};
use super::scan::TreeScan;
use super::subscription::Subscription;
use parking_lot::RwLock;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Semaphore;
use zooid_model::api::changes::{ChangeEvent, Heartbeat, StateEvent};
use zooid_node::{ClockReading, LogAppend, ServerState, Settings};
use zooid_proto::records::{Acl, Id, StatPersisted};
use zooid_proto::txn::{CreateTxn, DeleteTxn, LogEntry, SetAclTxn, SetDataTxn, Txn, TxnHeader};
use zooid_store::snapshot::{SnapshotMeta, SnapshotNode, SnapshotSink};
use zooid_tree::{Tree, TreeOptions};

const SESSION: i64 = 0x100;

/// The index of an empty server.
fn fresh(with_tree: bool) -> AclIndex {
    let root = SnapshotNode {
        path: "".into(),
        data: Some(b""),
        acl_id: -1,
        stat: StatPersisted::default(),
    };
    let read = |sink: &mut dyn SnapshotSink| {
        sink.node(&root).map_err(anyhow::Error::msg)?;
        Ok(SnapshotMeta::default())
    };
    let (index, exact) = AclIndex::load(
        &Settings::default(),
        0,
        with_tree.then(|| crate::api::second_tree::limit(1000)),
        read,
    )
    .unwrap();
    assert_eq!(exact, 0);
    index
}

fn page(index: &mut AclIndex, transactions: Vec<Txn<'static>>) -> ChangePage {
    let all = transactions.into_iter().zip(1..);
    let all = all.map(|(txn, zxid)| logged(header(zxid, &txn), txn));
    ChangePage::new(0, &mut all.collect(), index, &Arc::default()).unwrap()
}

fn header(zxid: i64, txn: &Txn<'_>) -> TxnHeader {
    TxnHeader {
        client_id: SESSION,
        cxid: 1,
        zxid,
        time_ms: 1_795_236_150_324,
        kind: txn.kind(),
    }
}

fn logged(header: TxnHeader, txn: Txn<'_>) -> LogAppend {
    let (zxid, digest) = (header.zxid, None);
    let mut payload = Vec::new();
    LogEntry {
        header,
        txn,
        digest,
    }
    .encode(&mut payload);
    let payload = payload.into();
    LogAppend { zxid, payload }
}

fn open() -> Vec<Acl<'static>> {
    vec![Acl::new(31, "world", "anyone")]
}

fn only(user: &'static str) -> Vec<Acl<'static>> {
    vec![Acl::new(31, "digest", user)]
}

fn create(path: &'static str, acl: Vec<Acl<'static>>) -> Txn<'static> {
    Txn::Create(CreateTxn {
        path: path.into(),
        data: Some(b"secret".as_slice().into()),
        acl: Some(acl),
        ephemeral: path.contains("ephemeral"),
        parent_cversion: 1,
    })
}

fn set(path: &'static str) -> Txn<'static> {
    Txn::SetData(SetDataTxn {
        path: path.into(),
        data: Some(b"secret too".as_slice().into()),
        version: 1,
    })
}

fn delete(path: &'static str) -> Txn<'static> {
    Txn::Delete(DeleteTxn { path: path.into() })
}

fn subscription(user: Option<&'static str>, prefix: &str) -> Subscription {
    let id = |user: &'static str| Id {
        scheme: Some("digest".into()),
        id: Some(user.into()),
    };
    Subscription {
        has_stamps: false,
        prefixes: vec![prefix.to_owned()],
        data: DataMode::Full,
        ids: user.map(id).into_iter().collect(),
        bypasses_acls: false,
    }
}

impl Subscription {
    /// With the default settings, and without subtree ACLs.
    fn show_by_default(
        &self,
        page: &ChangePage,
        cursor: Cursor,
        now: &RwLock<AclIndex>,
        ahead: Option<&super::restrictions::ReadRestrictions>,
        head: i64,
    ) -> bytes::Bytes {
        let settings = Settings::default();
        let visibility =
            crate::api::visibility::ReadPermissions::new(settings.clone().into(), &self.ids);
        self.show(&visibility, page, cursor, now, ahead, head)
    }
}

/// Each event as its cursor, kind and path, with `+` if it has data.
fn shown(
    subscription: &Subscription,
    page: &ChangePage,
    index: &RwLock<AclIndex>,
    cursor: Cursor,
) -> Vec<String> {
    let bytes = subscription.show_by_default(page, cursor, index, None, 9);
    let text = std::str::from_utf8(&bytes).unwrap();
    let events = text.split_terminator("\n\n").map(|event| {
        let (id, data) = event.split_once("\ndata: ").unwrap();
        if let Some(id) = id.strip_prefix("event: heartbeat\nid: ") {
            assert_eq!(data, r#"{"zxid":"0x9"}"#);
            conforming::<Heartbeat>(data);
            return format!("{id} heartbeat");
        }
        let change = conforming::<ChangeEvent>(data);
        assert_eq!(id.strip_prefix("id: "), change["id"].as_str());
        let data = if change.get("data").is_some() {
            "+"
        } else {
            ""
        };
        let text = |name: &str| change[name].as_str().unwrap().to_owned();
        format!("{} {} {}{data}", text("id"), text("kind"), text("path"))
    });
    events.collect()
}

/// Parses an event, and checks that its documented type represents it exactly.
fn conforming<T: serde::Serialize + serde::de::DeserializeOwned>(event: &str) -> Value {
    let value: Value = serde_json::from_str(event).unwrap();
    let typed: T = serde_json::from_str(event).unwrap();
    assert_eq!(serde_json::to_value(typed).unwrap(), value);
    value
}

const START: Cursor = Cursor::end_of(0);

#[test]
fn a_closed_node_hides_what_was_below_it_when_both_are_gone() {
    let mut index = fresh(false);
    let page = page(
        &mut index,
        vec![
            create("/open", open()),
            create("/open/closed", only("alice:x")),
            create("/open/closed/a", open()),
            set("/open/closed/a"),
            set("/open/closed"),
            delete("/open/closed/a"),
            delete("/open/closed"),
        ],
    );
    let index = RwLock::new(index);
    let anonymous = [
        "0x1 create /open+",
        "0x2 create /open/closed",
        "0x7 delete /open/closed",
    ];
    assert_eq!(
        shown(&subscription(None, "/"), &page, &index, START),
        anonymous
    );
    assert_eq!(
        shown(&subscription(Some("bob:x"), "/"), &page, &index, START),
        anonymous
    );
    let alice = shown(&subscription(Some("alice:x"), "/"), &page, &index, START);
    assert_eq!(alice.len(), 7);
    assert!(
        alice[..5].iter().all(|event| event.ends_with('+')),
        "{alice:?}"
    );
    let operator = Subscription {
        bypasses_acls: true,
        ..subscription(None, "/")
    };
    assert_eq!(shown(&operator, &page, &index, START), alice);
}

#[test]
fn what_was_closed_later_is_hidden_from_then_on() {
    let mut index = fresh(false);
    let early = page(
        &mut index,
        vec![create("/a", open()), create("/a/b", open())],
    );
    let index = RwLock::new(index);
    let all = ["0x1 create /a+", "0x2 create /a/b+"];
    assert_eq!(shown(&subscription(None, "/"), &early, &index, START), all);
    let close = Txn::SetAcl(SetAclTxn {
        path: "/a".into(),
        acl: Some(only("alice:x")),
        version: 1,
    });
    let late = page(&mut index.write(), vec![close]);
    assert_eq!(
        shown(&subscription(None, "/"), &early, &index, START),
        ["0x1 create /a"]
    );
    assert_eq!(
        shown(&subscription(None, "/"), &late, &index, START),
        ["0x1 acl /a"]
    );
    let text = subscription(None, "/").show_by_default(&early, START, &index, None, 9);
    let text = std::str::from_utf8(&text).unwrap();
    let (_, change) = text.trim_end().split_once("\ndata: ").unwrap();
    // As little as `getChildren` shows.
    let change: Value = serde_json::from_str(change).unwrap();
    let wanted = json!({ "id": "0x1", "zxid": "0x1", "time": 1_795_236_150_324_i64, "kind": "create", "path": "/a" });
    assert_eq!(change, wanted);
    assert_eq!(
        shown(&subscription(Some("alice:x"), "/"), &early, &index, START),
        all
    );
}

#[test]
fn a_reader_learns_only_the_name_of_a_node_that_it_loses() {
    let restrict = |path: &'static str, user| {
        Txn::SetAcl(SetAclTxn {
            path: path.into(),
            acl: Some(only(user)),
            version: 1,
        })
    };
    let mut index = fresh(false);
    let transactions = vec![
        create("/a", open()),
        create("/a/b", open()),
        restrict("/a", "alice:x"),
        restrict("/a", "bob:x"),
        set("/a/b"),
        restrict("/a/b", "alice:x"),
        set("/a/b"),
    ];
    let (page, index) = (page(&mut index, transactions), RwLock::new(index));
    let after = Cursor::end_of(2);
    for (user, prefix, expected) in [
        (None, "/", &["0x3 acl /a"][..]),
        (Some("alice:x"), "/", &["0x4 acl /a"]),
        (None, "/a/b", &["0x5 set /a/b", "0x6 acl /a/b"]),
    ] {
        let reader = subscription(user, prefix);
        assert_eq!(shown(&reader, &page, &index, after), expected);
        let text = reader.show_by_default(&page, after, &index, None, 9);
        let text = std::str::from_utf8(&text).unwrap();
        assert!(
            !text.contains("session") && !text.contains("digest"),
            "{text}"
        );
    }
}

#[test]
fn a_reader_resumes_within_a_transaction() {
    let mut index = fresh(false);
    let parts = vec![create("/a", open()), create("/ab", open()), set("/a")];
    let refused = Txn::Multi(vec![create("/no", open()), Txn::Error { err: -101 }]);
    let ended = Txn::CloseSession { paths: None };
    let ephemerals = ["/a/ephemeral-2", "/a/ephemeral-1"].map(|path| create(path, open()));
    let [second, first] = ephemerals;
    let all = vec![Txn::Multi(parts), refused, second, first, ended];
    let page = page(&mut index, all);
    let index = RwLock::new(index);
    let whole = shown(&subscription(None, "/"), &page, &index, START);
    let wanted = [
        "0x1.1 create /a+",
        "0x1.2 create /ab+",
        "0x1 set /a+",
        "0x3 create /a/ephemeral-2+",
        "0x4 create /a/ephemeral-1+",
        // The transaction does not list them.
        "0x5.1 delete /a/ephemeral-1",
        "0x5 delete /a/ephemeral-2",
    ];
    assert_eq!(whole, wanted);
    for (at, event) in whole.iter().enumerate() {
        let cursor = event.split(' ').next().unwrap().parse().unwrap();
        let rest = shown(&subscription(None, "/"), &page, &index, cursor);
        assert_eq!(rest, whole[at + 1..], "{event}");
    }
    let below = shown(&subscription(None, "/a"), &page, &index, START);
    let other = |event: &&String| !event.ends_with("/ab+");
    assert!(below.iter().eq(whole.iter().filter(other)), "{below:?}");
    // Nothing more comes of the first transaction, though it has more.
    let part = ["0x1.2 create /ab+", "0x1 heartbeat"];
    assert_eq!(
        shown(&subscription(None, "/ab"), &page, &index, START),
        part
    );
    let within = "0x1.2".parse().unwrap();
    assert_eq!(
        shown(&subscription(None, "/ab"), &page, &index, within),
        part[1..]
    );
}

#[test]
fn several_nodes_are_followed_at_once() {
    let read = |texts: &[&str]| {
        prefixes(texts.iter().copied()).map_err(|problem| problem.detail().to_owned())
    };
    assert_eq!(read(&[]).unwrap(), ["/"]);
    assert_eq!(read(&["/a/b", "/ab", "/a/", "/a"]).unwrap(), ["/a", "/ab"]);
    assert_eq!(read(&["/a", "/"]).unwrap(), ["/"]);
    assert!(read(&["/a", "b"]).unwrap_err().contains("\"b\""));
    let many: Vec<String> = (0..101).map(|number| format!("/{number}")).collect();
    let many: Vec<&str> = many.iter().map(|path| &**path).collect();
    assert_eq!(read(&many[1..]).unwrap().len(), 100);
    assert!(read(&many).unwrap_err().contains("more than 100 nodes"));

    let mut index = fresh(false);
    let page = page(
        &mut index,
        vec![
            create("/a", open()),
            create("/b", open()),
            create("/c", open()),
        ],
    );
    let both = Subscription {
        prefixes: vec!["/a".to_owned(), "/c".to_owned()],
        ..subscription(None, "/")
    };
    let index = RwLock::new(index);
    assert_eq!(
        shown(&both, &page, &index, START),
        ["0x1 create /a+", "0x3 create /c+"]
    );
}

/// A tree made of events, by path: data, ACL, mode, and what of the stat stays when children come and go.
#[derive(Default)]
struct RebuiltTree(BTreeMap<String, Value>);

impl RebuiltTree {
    fn apply(&mut self, event: &Value) {
        let path = event["path"].as_str().unwrap();
        let above = path
            .rsplit_once('/')
            .map(|(above, _)| if above.is_empty() { "/" } else { above })
            .unwrap();
        let kind = event["kind"].as_str().unwrap();
        if matches!(kind, "create" | "delete")
            && let Some(above) = self.0.get_mut(above)
        {
            above["pzxid"] = event["zxid"].clone();
            if kind == "create" {
                above["creates"] = event["parentCversion"].clone();
            }
        }
        match kind {
            "state" | "create" => {
                let stat = &event["stat"];
                let number = |name: &str| stat[name].as_i64().unwrap();
                let node = json!({
                    "data": event["data"], "acl": event["acl"], "mode": event["mode"],
                    "version": number("version"), "aversion": number("aversion"), "czxid": stat["czxid"],
                    "mzxid": stat["mzxid"], "pzxid": stat["pzxid"], "owner": stat["ephemeralOwner"],
                    "creates": (number("cversion") + number("numChildren")) / 2,
                });
                let before = self.0.insert(path.to_owned(), node);
                assert!(before.is_none(), "{path} is there twice");
            }
            "delete" => drop(self.0.remove(path)),
            // It is gone when the tree is read, and this tells of what was before.
            _ if !self.0.contains_key(path) => {}
            "set" => {
                let node = self.0.get_mut(path).unwrap();
                node["data"] = event["data"].clone();
                node["version"] = event["stat"]["version"].clone();
                node["mzxid"] = event["zxid"].clone();
            }
            "acl" => {
                let node = self.0.get_mut(path).unwrap();
                node["acl"] = event["acl"].clone();
                node["aversion"] = event["stat"]["aversion"].clone();
            }
            other => panic!("{other}"),
        }
    }

    fn read(&mut self, events: &[u8]) {
        let lines = std::str::from_utf8(events).unwrap().lines();
        for event in lines.filter_map(|line| line.strip_prefix("data: ")) {
            self.apply(&match event.starts_with(r#"{"kind":"state""#) {
                true => conforming::<StateEvent>(event),
                false => conforming::<ChangeEvent>(event),
            });
        }
    }
}

/// Changes a node at random: mostly below `/0`, which has most of the nodes.
fn change(tree: &Tree, random: &mut impl FnMut(usize) -> usize) -> Txn<'static> {
    loop {
        let top = format!("/{}", random(4).saturating_sub(2));
        let path = match random(8) {
            0 => top,
            _ => format!("{top}/{}", random(4000)),
        };
        let node = tree.get(&path);
        let has_parent = tree.get(super::acl_index::parent(&path)).is_some();
        let data = Some(format!("{}", random(1000)).into_bytes().into());
        return match (node, random(4)) {
            (None, _) if has_parent => Txn::Create(CreateTxn {
                parent_cversion: tree
                    .get(super::acl_index::parent(&path))
                    .unwrap()
                    .persisted()
                    .cversion
                    + 1,
                path: path.into(),
                data,
                acl: Some(open()),
                ephemeral: random(5) == 0,
            }),
            (Some(node), 0) => Txn::SetAcl(SetAclTxn {
                version: node.stat().aversion + 1,
                path: path.into(),
                acl: Some(only(["alice:x", "bob:x"][random(2)])),
            }),
            (Some(node), 1) => Txn::SetData(SetDataTxn {
                version: node.stat().version + 1,
                path: path.into(),
                data,
            }),
            (Some(node), _) if node.child_count() == 0 => {
                Txn::Delete(DeleteTxn { path: path.into() })
            }
            _ => continue,
        };
    }
}

#[test]
fn the_tree_and_what_changes_while_it_is_read_make_the_tree() {
    let mut seed = 7_u64;
    let mut random = |below: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) as usize % below
    };
    let shared = ServerState::new(
        Settings::default(),
        Tree::new(TreeOptions::default()),
        ClockReading::default(),
    );
    let shared = Arc::new(shared);
    let mut zxid = 0;
    let mut log = Vec::new();
    let mut write = |count: usize, log: &mut Vec<LogAppend>| {
        for _ in 0..count {
            zxid += 1;
            let mut tree = shared.tree.write();
            let txn = change(&tree, &mut random);
            tree.apply(&header(zxid, &txn), &txn, &mut ());
            log.push(logged(header(zxid, &txn), txn));
        }
    };
    write(20_000, &mut log);
    log.clear();
    let operator = Subscription {
        bypasses_acls: true,
        ids: zooid_node::auth::administrator_ids(&shared.settings()),
        ..subscription(None, "/")
    };
    let slot = || Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
    let mut state = TreeScan::begin(&shared, &operator, slot()).unwrap();
    let (mut rebuilt, mut pages) = (RebuiltTree::default(), 0);
    while let Some(events) = state.page(&operator).unwrap() {
        rebuilt.read(&events);
        write(500, &mut log);
        pages += 1;
    }
    assert!(pages > 3 && state.zxid() == 20_000, "{pages}");
    let page = ChangePage::new(0, &mut log.into(), &mut fresh(false), &Arc::default()).unwrap();
    let index = RwLock::new(fresh(false));
    rebuilt.read(&operator.show_by_default(&page, START, &index, None, 9));

    let mut original = RebuiltTree::default();
    let mut state = TreeScan::begin(&shared, &operator, slot()).unwrap();
    while let Some(events) = state.page(&operator).unwrap() {
        original.read(&events);
    }
    assert_eq!(original.0.len(), shared.tree.read().len());
    for (path, node) in &original.0 {
        assert_eq!(rebuilt.0.get(path), Some(node), "{path}");
    }
    assert_eq!(rebuilt.0.len(), original.0.len());
}

#[test]
fn the_tree_has_only_what_its_reader_may_read() {
    let shared = Arc::new(ServerState::new(
        Settings::default(),
        Tree::new(TreeOptions::default()),
        ClockReading::default(),
    ));
    let all = [
        create("/a", open()),
        create("/a/closed", only("alice:x")),
        create("/a/closed/b", open()),
        create("/a/c", open()),
    ];
    for (txn, zxid) in all.iter().zip(1..) {
        shared.tree.write().apply(&header(zxid, txn), txn, &mut ());
    }
    let read = |subscription: &Subscription| {
        let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let mut state = TreeScan::begin(&shared, subscription, slot).unwrap();
        let mut rebuilt = RebuiltTree::default();
        while let Some(events) = state.page(subscription).unwrap() {
            rebuilt.read(&events);
        }
        rebuilt.0.into_keys().collect::<Vec<_>>()
    };
    assert_eq!(read(&subscription(None, "/a")), ["/a", "/a/c"]);
    assert_eq!(
        read(&subscription(Some("alice:x"), "/a")),
        ["/a", "/a/c", "/a/closed", "/a/closed/b"]
    );
    // Its changes would not be shown either.
    assert!(read(&subscription(None, "/a/closed/b")).is_empty());
    assert!(read(&subscription(None, "/missing")).is_empty());
    let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
    let mut state = TreeScan::begin(&shared, &subscription(None, "/"), slot).unwrap();
    shared.replace_tree(Tree::new(TreeOptions::default()));
    let another = state.page(&subscription(None, "/"));
    assert!(matches!(another, Err(StreamError::Replaced)), "{another:?}");
}

#[test]
fn the_value_before_is_that_of_the_part_before() {
    let mut index = fresh(true);
    let parts = vec![create("/a", open()), set("/a"), delete("/a")];
    let page = page(&mut index, vec![Txn::Multi(parts)]);
    let text = subscription(None, "/").show_by_default(&page, START, &RwLock::new(index), None, 9);
    let changes = std::str::from_utf8(&text).unwrap().lines();
    let changes = changes.filter_map(|line| line.strip_prefix("data: "));
    let before = changes.map(|change| {
        let change = conforming::<ChangeEvent>(change);
        let data = &change["before"]["data"];
        (
            data.as_str().map(str::to_owned),
            change["before"]["stat"]["version"].as_i64(),
        )
    });
    let wanted = [
        (None, None),
        (Some("secret".to_owned()), Some(0)),
        (Some("secret too".to_owned()), Some(1)),
    ];
    assert_eq!(before.collect::<Vec<_>>(), wanted);
}

#[test]
fn values_before_count_towards_the_size_of_a_page() {
    let mut index = fresh(true);
    let large = Txn::SetData(SetDataTxn {
        path: "/a".into(),
        data: Some(vec![0; 1 << 19].into()),
        version: 1,
    });
    page(&mut index, vec![create("/a", open()), large]);
    let set_acl = |zxid| {
        let txn = Txn::SetAcl(SetAclTxn {
            path: "/a".into(),
            acl: Some(open()),
            version: 1,
        });
        logged(header(zxid, &txn), txn)
    };
    let mut pending = (3..403).map(set_acl).collect();
    let first = ChangePage::new(0, &mut pending, &mut index, &Arc::default()).unwrap();
    assert_eq!(
        (first.upto, first.changes.len(), pending.len()),
        (4, 2, 398)
    );
}

#[test]
fn the_end_event_says_whether_the_cursor_is_too_old() {
    let is_too_old = |error: StreamError| {
        let text = end_event(&error, "0x1a.2");
        let text = std::str::from_utf8(&text).unwrap();
        let data = text.trim_end().strip_prefix("event: end\ndata: ").unwrap();
        let data: Value = serde_json::from_str(data).unwrap();
        assert_eq!(data["place"], "0x1a.2");
        data["tooOld"].as_bool().unwrap()
    };
    let (after, next, backup_error) = (0x19, None, None);
    assert!(is_too_old(StreamError::Diverged(0x1a)));
    assert!(is_too_old(StreamError::Missing {
        after,
        next,
        backup_error
    }));
    assert!(!is_too_old(StreamError::Replaced));
    assert!(!is_too_old(StreamError::Failed("no storage".to_owned())));
}

#[test]
fn a_cursor_can_be_ahead_of_a_member() {
    let has = |cursor: &str| cursor.parse().unwrap();
    assert!(is_ahead_of(has("0x1a"), 0x19));
    assert!(is_ahead_of(has("0x1a.2"), 0x19));
    assert!(!is_ahead_of(has("0x1a"), 0x1a));
    // The second epoch has begun, and has no transaction yet.
    assert!(!is_ahead_of(has("0x200000000"), 0x1_0000_0007));
    assert!(is_ahead_of(has("0x200000001"), 0x1_0000_0007));
}

#[test]
fn a_page_detects_a_cursor_that_it_skips() {
    const RESTORED: i64 = 9 << 32;
    let all = [5, RESTORED + 1, RESTORED + 2].map(|zxid| logged(header(zxid, &set("/")), set("/")));
    let page = ChangePage::new(4, &mut all.into(), &mut fresh(false), &Arc::default()).unwrap();
    for (cursor, is_bypassed) in [
        ("0x4", false),
        ("0x5", false),
        ("0x6", true),
        ("0x6.1", true),
        ("0x900000000", false),
        ("0x900000001.1", false),
        ("0x900000003", false),
    ] {
        assert_eq!(
            page.bypasses(cursor.parse().unwrap()),
            is_bypassed,
            "{cursor}"
        );
    }
}
