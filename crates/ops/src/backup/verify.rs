//! Reads and replays a whole backup, and compares each snapshot with the state that the log gives.

use std::collections::{BTreeMap, HashSet, VecDeque};

use serde::Serialize;
use zooid_backup::internal::needs_other_key;
use zooid_backup::{
    Archive, BackupError, BackupObject, Catalog, PointInTime, RestoreChain, TimelineEntry,
};
use zooid_model::id::HexId;
use zooid_node::Settings;
use zooid_node::recover::Recovery;
use zooid_proto::records::Acl;
use zooid_store::recover::{EntryLocation, RecoveryTarget};
use zooid_store::snapshot::{SnapshotMeta, SnapshotNode, SnapshotSink};

use super::list::TimelineSummary;

/// The result of [`verify`].
#[derive(Debug, Clone, Default, Serialize)]
pub struct Verification {
    /// Whether no problem was found.
    #[serde(rename = "whole")]
    pub is_intact: bool,
    /// A description of each problem.
    pub problems: Vec<String>,
    /// The names of corrupt or missing objects.
    pub damaged: Vec<String>,
    /// The number of objects that were read successfully.
    pub objects: usize,
    /// The number of replayed transactions.
    pub transactions: u64,
    /// The ranges that replayed correctly.
    pub restorable: Vec<VerifiedRange>,
}

/// The end of a range that replayed correctly.
#[derive(Debug, Clone, Serialize)]
pub struct VerifiedRange {
    /// The timeline's name.
    pub timeline: String,
    /// The last zxid.
    pub to_zxid: HexId,
    /// Its Unix time in milliseconds.
    pub to_ms: i64,
}

/// Verifies every object of a catalog. This call blocks.
///
/// # Errors
/// The storage is unreachable or the key is missing, so the result is unknown.
pub fn verify(archive: &Archive, catalog: &Catalog) -> Result<Verification, BackupError> {
    let settings = Settings {
        extended_types: true,
        digest: true,
        ..Settings::default()
    };
    let mut verifier = Verifier {
        archive,
        settings,
        intact: HashSet::new(),
        undecryptable: BTreeMap::new(),
        result: Verification::default(),
    };
    for name in &catalog.foreign {
        verifier
            .result
            .problems
            .push(format!("{name} is not a backup object"));
    }
    for line in &catalog.timelines {
        for problem in TimelineSummary::of(line).problems() {
            verifier
                .result
                .problems
                .push(format!("timeline {}: {problem}", line.timeline));
        }
        verifier.replay_timeline(catalog, line)?;
        verifier.check_unread(line)?;
    }
    let count = verifier.undecryptable.len();
    match verifier.undecryptable.pop_last() {
        Some((_, error)) if verifier.intact.is_empty() => return Err(error),
        Some(_) => verifier.result.problems.push(format!(
            "objects that need another key were not verified: {count}; add all keys that this backup has used to the key file (`zooid backup list` names the recorded ones)"
        )),
        None => {}
    }
    Ok(Verification {
        is_intact: verifier.result.problems.is_empty(),
        objects: verifier.intact.len(),
        ..verifier.result
    })
}

struct Verifier<'a> {
    archive: &'a Archive,
    settings: Settings,
    /// The names of the objects that were read successfully.
    intact: HashSet<String>,
    /// The objects that need another key, by name.
    undecryptable: BTreeMap<String, BackupError>,
    result: Verification,
}

impl Verifier<'_> {
    /// Replays every restorable range. After finding a damaged object, plans again without it.
    fn replay_timeline(
        &mut self,
        catalog: &Catalog,
        line: &TimelineEntry,
    ) -> Result<(), BackupError> {
        let mut replayed_upto = i64::MIN;
        loop {
            let unusable = self.result.damaged.iter().chain(self.undecryptable.keys());
            let catalog = catalog.without(&Vec::from_iter(unusable.cloned()));
            let mut lines = catalog.timelines.iter();
            let Some(line) = lines.find(|other| other.timeline == line.timeline) else {
                return Ok(());
            };
            let span = line.spans.iter().find(|span| span.upto > replayed_upto);
            let Some((span, chain)) = span.and_then(|span| Some((span, line.full_chain(span)?)))
            else {
                return Ok(());
            };
            let after = chain.snapshot.upto().max(replayed_upto);
            let is_later =
                |snapshot: &&BackupObject| after < snapshot.upto() && snapshot.upto() <= span.upto;
            let mut later: Vec<&BackupObject> = line.snapshots.iter().filter(is_later).collect();
            later.sort_by_key(|snapshot| snapshot.upto());
            let mut objects = [&chain.snapshot].into_iter().chain(&chain.pieces);
            let replayed = match self.replay(&chain, later.iter().map(|one| one.upto()).collect()) {
                Ok(replayed) => replayed,
                Err(error) => {
                    match objects.find(|stored| is_error_for_object(&error, stored)) {
                        Some(stored) => self.record_damage(error, stored)?,
                        None => return Err(error),
                    }
                    continue;
                }
            };
            replayed_upto = span.upto;
            self.result.transactions += replayed.transactions;
            self.intact.extend(objects.map(BackupObject::name));
            for (snapshot, digest) in later.into_iter().zip(replayed.digests) {
                self.compare_snapshot(&catalog, snapshot, digest)?;
            }
            match replayed.inconsistency {
                Some(problem) => self.result.problems.push(problem),
                None => self.result.restorable.push(VerifiedRange {
                    timeline: line.timeline.to_string(),
                    to_zxid: HexId(span.upto),
                    to_ms: span.upto_ms,
                }),
            }
        }
    }

    /// Compares a snapshot with the digest that replaying the earlier log produced.
    fn compare_snapshot(
        &mut self,
        catalog: &Catalog,
        snapshot: &BackupObject,
        expected: i64,
    ) -> Result<(), BackupError> {
        // A fuzzy snapshot is a consistent state only with the log of its window.
        let chain = catalog.chain(
            &PointInTime::Zxid(snapshot.upto()),
            Some(&snapshot.timeline),
        );
        let Some(chain) = chain.ok().filter(|chain| chain.snapshot == *snapshot) else {
            return Ok(());
        };
        match self.replay(&chain, [snapshot.upto()].into()) {
            Ok(replayed) => {
                self.intact.insert(snapshot.name());
                if replayed.digests != [expected]
                    && !(replayed.is_inexact && self.is_exact_after_window(catalog, snapshot))
                {
                    self.result.problems.push(format!(
                        "{} has digest {:x}, but replaying the log gives {expected:x}: one of them is wrong, and \
                         `zooid restore` starts from the snapshot",
                        snapshot.name(),
                        replayed.digests[0]
                    ));
                }
                Ok(())
            }
            Err(error) if is_error_for_object(&error, snapshot) => {
                self.record_damage(error, snapshot)
            }
            // The replay of the whole range has covered the segments.
            Err(_) => Ok(()),
        }
    }

    /// Whether the transaction after a snapshot's fuzzy window gives the digest in the log.
    fn is_exact_after_window(&self, catalog: &Catalog, snapshot: &BackupObject) -> bool {
        let next = PointInTime::Zxid(snapshot.upto() + 1);
        let chain = catalog.chain(&next, Some(&snapshot.timeline));
        let replayed = chain.and_then(|chain| self.replay(&chain, VecDeque::new()));
        replayed.is_ok_and(|replayed| replayed.inconsistency.is_none())
    }

    /// Reads the objects that no replay needed, such as superseded segments.
    fn check_unread(&mut self, line: &TimelineEntry) -> Result<(), BackupError> {
        for stored in line.objects() {
            let name = stored.name();
            if !self.intact.contains(&name) && !self.result.damaged.contains(&name) {
                match self.archive.check(stored) {
                    Ok(()) => drop(self.intact.insert(name)),
                    Err(error) => self.record_damage(error, stored)?,
                }
            }
        }
        Ok(())
    }

    /// Records a corrupt, missing or undecryptable object. Any other error ends the verification.
    fn record_damage(
        &mut self,
        error: BackupError,
        stored: &BackupObject,
    ) -> Result<(), BackupError> {
        if needs_other_key(&error) {
            self.undecryptable.insert(stored.name(), error);
            return Ok(());
        }
        if !error.is_data_loss() {
            return Err(error);
        }
        self.result.problems.push(error.to_string());
        self.result.damaged.push(stored.name());
        Ok(())
    }

    /// Replays a chain, and samples the tree's digest at the ascending zxids `sample_at`.
    fn replay(
        &self,
        chain: &RestoreChain,
        sample_at: VecDeque<i64>,
    ) -> Result<ReplayResult, BackupError> {
        let mut sampler = DigestSampler {
            recovery: Recovery::new(&self.settings, |_| {}),
            sample_at,
            digests: Vec::new(),
        };
        let summary = self.archive.replay(chain, &mut sampler)?;
        sampler.sample_before(i64::MAX);
        Ok(ReplayResult {
            transactions: summary.transactions,
            digests: sampler.digests,
            is_inexact: sampler.recovery.is_inexact(),
            inconsistency: sampler
                .recovery
                .finish()
                .err()
                .map(|error| error.to_string()),
        })
    }
}

fn is_error_for_object(error: &BackupError, stored: &BackupObject) -> bool {
    let (BackupError::Damaged { name, .. } | BackupError::Io { name, .. }) = error else {
        return false;
    };
    name.ends_with(&stored.name())
}

struct ReplayResult {
    transactions: u64,
    /// The tree's digest at each requested zxid.
    digests: Vec<i64>,
    /// See [`Recovery::is_inexact`].
    is_inexact: bool,
    /// Why the final state is invalid, if it is.
    inconsistency: Option<String>,
}

/// A recovery that samples the tree's digest at given zxids.
struct DigestSampler {
    recovery: Recovery<'static>,
    sample_at: VecDeque<i64>,
    digests: Vec<i64>,
}

impl DigestSampler {
    fn sample_before(&mut self, zxid: i64) {
        while self.sample_at.front().is_some_and(|next| *next < zxid) {
            self.sample_at.pop_front();
            let tree = self.recovery.tree().expect("the snapshot was read");
            self.digests.push(tree.digest());
        }
    }
}

impl SnapshotSink for DigestSampler {
    fn session(&mut self, id: i64, timeout_ms: i32) -> Result<(), String> {
        self.recovery.session(id, timeout_ms)
    }

    fn acl(&mut self, id: i64, acl: &[Acl<'_>]) -> Result<(), String> {
        self.recovery.acl(id, acl)
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        self.recovery.node(node)
    }
}

impl RecoveryTarget for DigestSampler {
    fn begin(&mut self) {
        self.recovery.begin();
    }

    fn end_snapshot(&mut self, zxid: i64, meta: &SnapshotMeta) -> Result<(), String> {
        self.recovery.end_snapshot(zxid, meta)
    }

    fn fresh(&mut self) {
        self.recovery.fresh();
    }

    fn txn(&mut self, at: EntryLocation<'_>, payload: &[u8]) -> Result<(), String> {
        self.sample_before(at.zxid);
        self.recovery.txn(at, payload)
    }
}
