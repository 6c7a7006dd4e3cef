//! The memory estimate covers everything that a client can add, and returns to its start.

use crate::support::{OPTIONS, container, create, delete, header, open_acl, set, set_acl, ttl};
use zooid_proto::Jute;
use zooid_proto::records::Acl;
use zooid_proto::txn::Txn;
use zooid_tree::Tree;

fn apply(tree: &mut Tree, txn: &Txn<'_>) -> u64 {
    // The next transaction frees the ACLs that this one leaves unused.
    for txn in [txn, &Txn::Error { err: 0 }] {
        let header = header(tree.last_processed_zxid() + 1, 7, txn);
        assert_eq!(tree.apply(&header, txn, &mut ()).err, 0, "{txn:?}");
    }
    tree.memory_bytes()
}

#[test]
fn each_kind_of_growth_is_counted_and_released() {
    let name = "n".repeat(1000);
    let node = |path: &str, bytes| (create(path, None, false), bytes, delete(path));
    let acl = vec![Acl::new(31, "digest", &name).into_owned()];
    let end = Txn::CloseSession { paths: None };
    // A transaction, the least that it adds, and the transaction that reverts it.
    let steps = [
        node("/a", 100),
        (set("/a", Some(&[1; 100]), 1), 100, set("/a", None, 2)),
        (
            set("/a", Some(&[1; 5000]), 1),
            4900,
            set("/a", Some(&[1; 100]), 2),
        ),
        node(&format!("/{name}"), 1100),
        node(&format!("/{name}/child"), 1100),
        (set_acl("/a", acl, 1), 1000, set_acl("/a", open_acl(), 2)),
        (Txn::CreateSession { timeout_ms: 4000 }, 100, end),
        (create("/e", None, true), 150, delete("/e")),
        (container("/c", -1), 150, delete("/c")),
        (ttl("/t", 1000, -1), 150, delete("/t")),
        node(&format!("/zookeeper/quota/{name}"), 1100),
        node(&format!("/zookeeper/quota/{name}/zookeeper_limits"), 3100),
    ];
    let mut tree = Tree::new(OPTIONS);
    let mut sizes = Vec::new();
    for (txn, least, _) in &steps {
        let before = tree.memory_bytes();
        assert!(apply(&mut tree, txn) >= before + least, "{txn:?}");
        sizes.push(before);
    }
    for (_, _, undo) in steps.iter().rev() {
        assert_eq!(Some(apply(&mut tree, undo)), sizes.pop(), "{undo:?}");
    }
}
