//! Reads and replays a whole backup, and compares each snapshot with the state that the log gives.

use std::collections::{BTreeMap, HashSet, VecDeque};

use serde::Serialize;
use zooid_backup::{
    Archive, BackupError, BackupObject, Catalog, PointInTime, RestoreChain, Timeline,
    TimelineEntry, needs_other_key,
};
use zooid_model::id::HexId;
use zooid_node::Settings;
use zooid_node::recover::Recovery;
use zooid_proto::records::Acl;
use zooid_store::recover::{EntryLocation, RecoveryTarget};
use zooid_store::snapshot::{SnapshotMeta, SnapshotNode, SnapshotSink};

use super::list::{TimelineSummary, gaps_between};

/// A timeline is verified in slices of about this many segments, which bounds the memory for their names.
const MAX_SLICE_SEGMENTS: usize = 20_000;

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
    let mut verifier = Verifier::new(archive, catalog)?;
    for line in &catalog.timelines {
        verifier.verify_slice(line.clone())?;
    }
    verifier.finish()
}

/// Like [`verify`], in bounded memory. It needs only an outline of the catalog, and lists the log as it goes.
pub fn verify_in_slices(archive: &Archive, outline: &Catalog) -> Result<Verification, BackupError> {
    let mut verifier = Verifier::new(archive, outline)?;
    for line in &outline.timelines {
        archive.visit_slices(line, MAX_SLICE_SEGMENTS, &mut |slice| {
            verifier.verify_slice(slice)
        })?;
    }
    verifier.finish()
}

struct Verifier<'a> {
    archive: &'a Archive,
    settings: Settings,
    /// The names of the objects of the current slice that were read successfully.
    intact: HashSet<String>,
    /// The objects that need another key, by name.
    undecryptable: BTreeMap<String, BackupError>,
    /// The timeline of the current slice, and the zxid up to which it was replayed.
    replayed: Option<(Timeline, i64)>,
    result: Verification,
}

impl<'a> Verifier<'a> {
    /// Begins with the problems that no single timeline has.
    fn new(archive: &'a Archive, catalog: &Catalog) -> Result<Verifier<'a>, BackupError> {
        let foreign = (catalog.foreign.iter()).map(|name| format!("{name} is not a backup object"));
        let gaps = gaps_between(archive, catalog)?.into_iter().map(|gap| {
            format!(
                "the log is missing between {} in timeline {} and {} in timeline {}",
                gap.range.start(),
                gap.earlier,
                gap.range.end(),
                gap.later
            )
        });
        Ok(Verifier {
            archive,
            settings: Settings {
                extended_types: true,
                digest: true,
                ..Settings::default()
            },
            intact: HashSet::new(),
            undecryptable: BTreeMap::new(),
            replayed: None,
            result: Verification {
                problems: foreign.chain(gaps).collect(),
                ..Verification::default()
            },
        })
    }

    /// Verifies a timeline, or the part of it that follows the previous slice.
    fn verify_slice(&mut self, slice: TimelineEntry) -> Result<(), BackupError> {
        let names: HashSet<String> = slice.objects().map(BackupObject::name).collect();
        let earlier = self.intact.len();
        self.intact.retain(|name| names.contains(name));
        self.result.objects += earlier - self.intact.len();
        self.replayed
            .take_if(|(timeline, _)| *timeline != slice.timeline);
        for problem in TimelineSummary::of(&slice).problems() {
            (self.result.problems).push(format!("timeline {}: {problem}", slice.timeline));
        }
        let catalog = Catalog {
            timelines: vec![slice],
            foreign: Vec::new(),
        };
        self.replay_timeline(&catalog)?;
        self.check_unread(&catalog.timelines[0])
    }

    fn finish(mut self) -> Result<Verification, BackupError> {
        self.result.objects += self.intact.len();
        let count = self.undecryptable.len();
        match self.undecryptable.pop_last() {
            Some((_, error)) if self.result.objects == 0 => return Err(error),
            Some(_) => self.result.problems.push(format!(
                "objects that need another key were not verified: {count}; add all keys that this backup has used to the key file (`zooid backup list` names the recorded ones)"
            )),
            None => {}
        }
        Ok(Verification {
            is_intact: self.result.problems.is_empty(),
            ..self.result
        })
    }

    fn replayed_upto(&self) -> i64 {
        self.replayed.as_ref().map_or(i64::MIN, |(_, zxid)| *zxid)
    }

    /// Replays every restorable range of the only timeline. After finding a damaged object, plans again without it.
    fn replay_timeline(&mut self, catalog: &Catalog) -> Result<(), BackupError> {
        loop {
            let replayed_upto = self.replayed_upto();
            let unusable = self.result.damaged.iter().chain(self.undecryptable.keys());
            let catalog = catalog.without(&Vec::from_iter(unusable.cloned()));
            let Some(line) = catalog.timelines.first() else {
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
            self.replayed = Some((line.timeline.clone(), span.upto));
            self.result.transactions += replayed.transactions;
            self.intact.extend(objects.map(BackupObject::name));
            for (snapshot, digest) in later.into_iter().zip(replayed.digests) {
                self.compare_snapshot(&catalog, snapshot, digest)?;
            }
            if let Some(problem) = replayed.inconsistency {
                self.result.problems.push(problem);
                continue;
            }
            let timeline = line.timeline.to_string();
            // The range of the previous slice goes on.
            (self.result.restorable)
                .pop_if(|it| it.timeline == timeline && span.from <= it.to_zxid.0);
            self.result.restorable.push(VerifiedRange {
                timeline,
                to_zxid: HexId(span.upto),
                to_ms: span.upto_ms,
            });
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
            counted_after: self.replayed_upto(),
            transactions: 0,
        };
        self.archive.replay(chain, &mut sampler)?;
        sampler.sample_before(i64::MAX);
        Ok(ReplayResult {
            transactions: sampler.transactions,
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
    /// The previous slice has counted the transactions up to this zxid.
    counted_after: i64,
    transactions: u64,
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
        self.transactions += u64::from(at.zxid > self.counted_after);
        self.recovery.txn(at, payload)
    }
}
