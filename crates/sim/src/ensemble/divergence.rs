//! Corrupts a tree in memory, in a way that the checks can recognise in every copy of it.

use zooid_proto::txn::{SetDataTxn, Txn, TxnHeader};
use zooid_tree::Tree;

/// A node that no client reads or changes. Its data also makes snapshots larger.
pub(super) const FILLER: &str = "/filler";

/// Replaces the filler's data with its correct digest. Returns `false` if there is no filler.
pub(super) fn corrupt(tree: &mut Tree) -> bool {
    let Some(node) = tree.get(FILLER) else {
        return false;
    };
    let txn = Txn::SetData(SetDataTxn {
        path: FILLER.into(),
        data: Some(node.digest().to_be_bytes().to_vec().into()),
        version: 1,
    });
    let header = TxnHeader {
        client_id: 0,
        cxid: 0,
        zxid: node.mzxid(),
        time_ms: node.mtime(),
        kind: txn.kind(),
    };
    tree.apply(&header, &txn, &mut ());
    true
}

/// What [`corrupt`] has added to the tree's digest, if the tree is corrupt.
pub(super) fn digest_error(tree: &Tree) -> Option<i64> {
    let node = tree
        .get(FILLER)
        .filter(|node| node.persisted().version == 1)?;
    let correct = u64::from_be_bytes(node.data()?.try_into().ok()?);
    Some(node.digest().wrapping_sub(correct) as i64)
}

/// The digest that the tree would have without [`corrupt`].
pub(super) fn correct_digest(tree: &Tree) -> i64 {
    tree.digest().wrapping_sub(digest_error(tree).unwrap_or(0))
}
