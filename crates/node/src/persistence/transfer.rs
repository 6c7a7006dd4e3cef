//! Streams a full state from a leader to a learner (SNAP). The format is the body of a snapshot
//! file, without header or checksums.

pub(crate) mod guarded;

use crate::Settings;
use crate::persistence::ancestry::StateOutline;
use crate::persistence::recover::Recovery;
use crate::state::shared::ServerState;
use guarded::GuardedNodes;
use std::sync::Arc;
use zooid_proto::quorum::{Limits, SnapshotDecoder, SnapshotEncoder, SnapshotItem, Touch};
use zooid_proto::txn::TxnHeader;
use zooid_store::recover::RecoveryTarget;
use zooid_store::snapshot::{SnapshotMeta, SnapshotNode, SnapshotSink};
use zooid_store::spool::Spool;
use zooid_store::{DataDirs, FileSystem, StoreError};
use zooid_tree::{SnapshotWalk, Tree};

/// A point-in-time state that is being sent incrementally.
pub struct OutgoingSnapshot {
    walk: SnapshotWalk,
    generation: u64,
    started: bool,
    ended: bool,
}

impl OutgoingSnapshot {
    /// Starts sending the current state.
    pub fn begin(shared: &ServerState) -> OutgoingSnapshot {
        let tree = shared.tree.read();
        OutgoingSnapshot {
            walk: tree.begin_walk(),
            generation: shared.generation(),
            started: false,
            ended: false,
        }
    }

    /// The zxid of the last transaction in the state.
    pub fn zxid(&self) -> i64 {
        self.walk.zxid
    }

    /// The total number of nodes.
    pub fn node_count(&self) -> usize {
        self.walk.node_count
    }

    /// Appends the next chunk of about `nodes` nodes. Returns `false` if nothing was left.
    ///
    /// # Errors
    /// If the tree was replaced during the transfer. The connection must then be closed.
    pub fn step(
        &mut self,
        shared: &ServerState,
        nodes: usize,
        out: &mut Vec<u8>,
    ) -> Result<bool, TreeReplacedError> {
        if !self.started {
            self.started = true;
            self.head(out);
            return Ok(true);
        }
        if self.ended {
            return Ok(false);
        }
        let tree = shared.tree.read();
        if shared.generation() != self.generation {
            return Err(TreeReplacedError);
        }
        if !tree.walk_step(&mut self.walk, nodes, out) {
            self.ended = true;
            SnapshotEncoder.end(out);
        }
        Ok(true)
    }

    /// Writes the sessions and ACLs, which precede the nodes.
    fn head(&self, out: &mut Vec<u8>) {
        SnapshotEncoder.sessions(self.walk.sessions.len(), out);
        for &(session_id, timeout_ms) in &self.walk.sessions {
            let session = Touch {
                session_id,
                timeout_ms,
            };
            SnapshotEncoder.session(session, out);
        }
        SnapshotEncoder.acls(self.walk.acls.len(), out);
        for (id, list) in &self.walk.acls {
            SnapshotEncoder.acl(*id, list, out);
        }
    }
}

/// The tree was replaced while it was being sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TreeReplacedError;

/// A state that is being received from another server.
pub struct IncomingSnapshot<'p> {
    decoder: SnapshotDecoder,
    recovery: Recovery<'p>,
    /// If set, the bytes are stored here and decoded later.
    spool: Option<Spool>,
    nodes: u64,
    ended: bool,
    kept: GuardedNodes,
}

impl<'p> IncomingSnapshot<'p> {
    /// Creates a receiver with an empty state.
    pub fn new(settings: &Settings) -> IncomingSnapshot<'p> {
        let mut recovery = Recovery::new(settings, |_| {});
        recovery.begin();
        IncomingSnapshot {
            decoder: decoder(),
            spool: None,
            recovery,
            nodes: 0,
            ended: false,
            kept: GuardedNodes::default(),
        }
    }

    /// Creates a receiver that stores the state in a temporary file in `dirs`, so that the
    /// installation can free the old tree before it builds the new one.
    pub fn spooled(
        settings: &Settings,
        files: Arc<dyn FileSystem>,
        dirs: &DataDirs,
    ) -> Result<IncomingSnapshot<'p>, StoreError> {
        let mut incoming = IncomingSnapshot::new(settings);
        incoming.spool = Some(Spool::create(files, &dirs.snap_dir())?);
        Ok(incoming)
    }

    /// Compares a spooled state with the tree of `shared`. Returns `None` for any other.
    pub(crate) fn outline(&self, shared: &ServerState) -> Result<Option<StateOutline>, String> {
        let Some(spool) = &self.spool else {
            return Ok(None);
        };
        let mut decoder = decoder();
        let outline = StateOutline::build(&shared.tree, |visit| {
            spool.read(|bytes| {
                decoder.push(bytes);
                while let Some(item) = decoder.next_item().map_err(|error| error.to_string())? {
                    if let SnapshotItem::Node(node) = item {
                        visit(&node.path, &node.stat);
                    }
                }
                Ok(())
            })
        });
        outline.map(Some)
    }

    /// Loads the state and its zxid from a snapshot, which `read` feeds into the sink.
    ///
    /// # Errors
    /// If the snapshot is invalid or does not record its last zxid.
    pub fn of_snapshot<E: std::fmt::Display>(
        settings: &Settings,
        read: impl FnOnce(&mut dyn SnapshotSink) -> Result<SnapshotMeta, E>,
    ) -> Result<(IncomingSnapshot<'p>, i64), String> {
        let mut incoming = IncomingSnapshot::new(settings);
        let meta = read(&mut incoming.recovery).map_err(|error| error.to_string())?;
        let zxid = meta.last_zxid.ok_or(
            "the snapshot does not record its last zxid: it was taken without serializeLastProcessedZxid.enabled",
        )?;
        incoming.recovery.end_nodes()?;
        incoming.ended = true;
        Ok((incoming, zxid))
    }

    /// Decodes the next chunk, which may be split at any byte.
    ///
    /// # Errors
    /// If the data is malformed, or cannot be spooled.
    pub fn take(&mut self, bytes: &[u8]) -> Result<(), String> {
        if let Some(spool) = &mut self.spool {
            return spool.append(bytes).map_err(|error| error.to_string());
        }
        self.decoder.push(bytes);
        while let Some(item) = self
            .decoder
            .next_item()
            .map_err(|error| error.to_string())?
        {
            match item {
                SnapshotItem::Session(Touch {
                    session_id,
                    timeout_ms,
                }) => self.recovery.session(session_id, timeout_ms)?,
                SnapshotItem::Acl { id, acl } => self.recovery.acl(id, &acl)?,
                SnapshotItem::Node(node) => {
                    self.nodes += 1;
                    self.recovery.node(&SnapshotNode {
                        path: node.path,
                        data: node.data.as_deref(),
                        acl_id: node.acl_id,
                        stat: node.stat,
                    })?;
                }
                SnapshotItem::End => self.ended = true,
            }
        }
        Ok(())
    }

    /// See `Spool::discarded_bytes`. Such a state cannot be installed.
    pub fn discarded_bytes(&self) -> Option<(u64, u64)> {
        self.spool.as_ref()?.discarded_bytes()
    }

    /// The number of nodes received so far.
    pub fn nodes(&self) -> u64 {
        self.nodes
    }

    /// Returns the received tree, with `zxid` as its last transaction.
    ///
    /// # Errors
    /// If the state is incomplete, inconsistent, or followed by extra bytes.
    pub fn finish(mut self, zxid: i64) -> Result<Tree, String> {
        // The file is removed here, which makes room for the snapshot of this state.
        if let Some(spool) = self.spool.take() {
            spool.read(|bytes| self.take(bytes))?;
        }
        if !self.ended {
            return Err(format!(
                "the snapshot is truncated after {} nodes",
                self.nodes
            ));
        }
        if self.decoder.buffered() > 0 {
            let more = self.decoder.buffered();
            return Err(format!(
                "{more} unexpected bytes follow the end of the snapshot"
            ));
        }
        self.recovery.end_snapshot(zxid, &SnapshotMeta::default())?;
        let mut tree = self.recovery.into_tree();
        self.kept.replace_in(&mut tree, |tree, txn, time_ms| {
            let header = TxnHeader {
                zxid,
                time_ms,
                kind: txn.kind(),
                ..TxnHeader::default()
            };
            tree.apply(&header, &txn, &mut ());
        });
        Ok(tree)
    }
}

fn decoder() -> SnapshotDecoder {
    // The peer has already validated the field lengths.
    SnapshotDecoder::new(Limits {
        field: i32::MAX as usize,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::ClockReading;
    use zooid_proto::txn::{CreateTxn, Txn, TxnHeader};
    use zooid_tree::TreeOptions;

    fn tree() -> Tree {
        let mut tree = Tree::new(TreeOptions::default());
        for n in 0..100 {
            let txn = Txn::Create(CreateTxn {
                path: format!("/node-{n}").into(),
                data: Some(vec![n as u8; n * 7].into()),
                acl: None,
                ephemeral: false,
                parent_cversion: n as i32 + 1,
            });
            let header = TxnHeader {
                client_id: 7,
                cxid: n as i32,
                zxid: n as i64 + 1,
                time_ms: 1,
                kind: txn.kind(),
            };
            tree.apply(&header, &txn, &mut ());
        }
        tree
    }

    #[test]
    fn a_transfer_survives_any_chunk_size() {
        let shared = ServerState::new(Settings::default(), tree(), ClockReading::default());
        let (digest, count) = {
            let tree = shared.tree.read();
            (tree.digest(), tree.len())
        };
        let mut outgoing = OutgoingSnapshot::begin(&shared);
        let mut bytes = Vec::new();
        while outgoing.step(&shared, 3, &mut bytes).unwrap() {}
        for cut in [1, 3, 64, 1000, usize::MAX] {
            let mut incoming = IncomingSnapshot::new(&Settings::default());
            for part in bytes.chunks(cut.min(bytes.len())) {
                incoming.take(part).unwrap();
            }
            let tree = incoming.finish(outgoing.zxid()).unwrap();
            assert_eq!((tree.digest(), tree.len()), (digest, count), "cut at {cut}");
            assert_eq!(tree.last_processed_zxid(), 100);
        }
        let mut incoming = IncomingSnapshot::new(&Settings::default());
        incoming.take(&bytes[..bytes.len() - 1]).unwrap();
        assert!(incoming.finish(100).is_err());
    }

    #[test]
    fn a_spooled_transfer_builds_nothing_early_and_detects_damage() {
        let shared = ServerState::new(Settings::default(), tree(), ClockReading::default());
        let (mut outgoing, mut bytes) = (OutgoingSnapshot::begin(&shared), Vec::new());
        while outgoing.step(&shared, 3, &mut bytes).unwrap() {}
        let files = Arc::new(zooid_store::mem::MemFileSystem::default());
        let dirs = DataDirs::new("/data", None);
        files.create_dirs(&dirs.snap_dir()).unwrap();
        let [damaged, intact] = [7, 1000].map(|cut| {
            let mut incoming =
                IncomingSnapshot::spooled(&shared.settings(), files.clone(), &dirs).unwrap();
            bytes
                .chunks(cut)
                .for_each(|part| incoming.take(part).unwrap());
            assert_eq!(incoming.nodes(), 0);
            incoming
        });
        let (path, content) = files.contents().pop_first().unwrap();
        assert!(content.len() < bytes.len() / 4, "it is compressed");
        files
            .open_write(&path)
            .unwrap()
            .write_at(&[!content[100]], 100)
            .unwrap();
        assert!(
            damaged
                .finish(100)
                .is_err_and(|what| what.contains("has changed"))
        );
        assert_eq!(intact.finish(100).unwrap().digest(), tree().digest());
        assert!(files.contents().is_empty());
    }
}
