//! Gives the rounds one modelled server and the bucket, whose requests take time and can fail.

use std::io;
use std::rc::Rc;

use zooid_proto::Compression;
use zooid_proto::zxid::{counter, make};

use super::Simulation;
use super::objects::timeline_of;
use super::world::{ORIGINAL, RETENTION_MS, StoredTimeline, Txn, World, find, last_upto};
use crate::checkpoint::{CheckpointDetails, StoredCheckpoint};
use crate::checkpoint_requests::CheckpointObjects;
use crate::checkpoint_store::CheckpointStore;
use crate::continuous::host::{ArchiverHost, ClockReading, LogUpload, SnapshotRequest};
use crate::continuous::member::BackupMember;
use crate::coverage::LogCoverage;
use crate::earlier_formats::checkpoints::FORMAT_1_FLAG;
use crate::error::BackupError;
use crate::keys::EncryptionKeys;
use crate::lineage::TxnFingerprint;
use crate::names::{BackupObject, BackupObjectKind, Timeline};
use crate::retention::FullListing;

pub(super) struct SimulatedHost {
    simulation: Rc<Simulation>,
    server: usize,
    keys: EncryptionKeys,
    checkpoints: CheckpointStore,
    /// The snapshot in progress, and when its upload ends.
    snapshot: Option<(BackupObject, i64)>,
    /// The result of the retention pass, and when it ends.
    retention: Option<(FullListing, i64)>,
}

impl SimulatedHost {
    pub(super) fn new(simulation: Rc<Simulation>, server: usize) -> SimulatedHost {
        SimulatedHost {
            checkpoints: CheckpointStore::default(),
            simulation,
            server,
            keys: EncryptionKeys::default(),
            snapshot: None,
            retention: None,
        }
    }

    fn world<T>(&self, access: impl FnOnce(&mut World) -> T) -> T {
        access(&mut self.simulation.world.borrow_mut())
    }

    /// A request takes effect between two delays. It can fail before or after that.
    async fn request<T>(
        &self,
        is_listing: bool,
        effect: impl FnOnce(&mut World) -> T,
    ) -> Result<T, BackupError> {
        let (delays, fails, is_lost) = self.world(|world| {
            let bucket = &mut world.bucket;
            bucket.cost[0] += 1;
            let max_ms = if is_listing {
                bucket.max_listing_ms
            } else {
                bucket.max_request_ms
            };
            let percent = bucket.failing_percent;
            (
                [(); 2].map(|()| world.below(max_ms / 2)),
                world.chance(percent),
                percent == 100 || world.chance(70),
            )
        });
        self.simulation.sleep(delays[0]).await;
        let result = (!(fails && is_lost)).then(|| self.world(effect));
        self.simulation.sleep(delays[1]).await;
        match result {
            Some(result) if !fails => Ok(result),
            _ => Err(BackupError::Io {
                doing: "reach",
                name: "the bucket".to_owned(),
                cause: io::ErrorKind::TimedOut.into(),
            }),
        }
    }

    async fn store(
        &self,
        timeline: &Timeline,
        what: String,
        store: impl FnOnce(&mut StoredTimeline),
    ) -> Result<(), BackupError> {
        let effect = |world: &mut World| {
            let ensemble = world.servers[self.server].ensemble;
            let stored = world.bucket.timelines.entry(timeline.clone()).or_default();
            stored.authors.insert(ensemble);
            store(stored);
            if ensemble == ORIGINAL {
                let segment = stored.segments.values().next_back().map(BackupObject::upto);
                world.archived = world.archived.max(
                    segment
                        .unwrap_or(0)
                        .min(world.servers[self.server].committed),
                );
            }
            if std::env::var_os("TRACE").is_some() {
                world.note(format!("  {} stores in {timeline}: {what}", self.server));
            }
        };
        self.request(false, effect).await
    }
}

fn object(timeline: &Timeline, kind: BackupObjectKind, last: Txn) -> BackupObject {
    BackupObject {
        timeline: timeline.clone(),
        kind,
        checksum: last.fingerprint.checksum,
        compression: Compression::Plain,
        zstd: false,
        encrypted: false,
        bytes: 1,
    }
}

/// Returns the coverage, and how many names it took.
fn coverage(world: &World, timeline: &Timeline, after: i64, upto: i64) -> (LogCoverage, usize) {
    let stored = world.bucket.timelines.get(timeline).into_iter();
    let listed = stored.flat_map(|it| {
        it.segments
            .range((after + 1, 0, 0, 0)..)
            .map(|(_, segment)| segment)
    });
    let mut coverage = LogCoverage::after(after);
    let names = listed
        .take_while(|it| it.zxid() < upto)
        .map(|it| coverage.add(it.clone()))
        .count();
    coverage.end_group();
    (coverage, names)
}

impl CheckpointObjects for SimulatedHost {
    async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BackupError> {
        // The model has no immutable bucket.
        if name == FORMAT_1_FLAG {
            return Ok(None);
        }
        let read = |world: &mut World| {
            let stored = world.bucket.timelines.get(&timeline_of(name))?;
            stored.objects.get(name).cloned()
        };
        self.request(false, read).await
    }

    async fn put(&self, name: &str, text: &str) -> Result<(), BackupError> {
        let what = format!("{name} {}", text.trim_end());
        self.store(&timeline_of(name), what, |stored| {
            stored.store_checkpoint(name, text)
        })
        .await
    }

    /// A listing of one key takes as long as any small request.
    async fn newest(&self, directory: &str) -> Result<Option<String>, BackupError> {
        let list = |world: &mut World| {
            let stored = world.bucket.timelines.get(&timeline_of(directory))?;
            stored.first_name(directory)
        };
        self.request(false, list).await
    }

    fn random(&self) -> Result<u32, BackupError> {
        Ok(self.world(|world| world.below(1 << 32)) as u32)
    }
}

impl ArchiverHost for SimulatedHost {
    fn now(&self) -> ClockReading {
        let now_ms = self.simulation.now_ms();
        ClockReading {
            mono_ms: now_ms,
            wall_ms: now_ms,
        }
    }

    fn member(&self) -> Result<Option<BackupMember>, BackupError> {
        let world = self.simulation.world.borrow();
        let server = &world.servers[self.server];
        let members = world.members(server.ensemble);
        let others = members
            .iter()
            .filter(|&&it| it != self.server && world.is_connected(it) && !server.is_cut_off);
        let log = world.log(self.server);
        let member = BackupMember {
            name: server.id.to_string(),
            may_write: true,
            rank: members
                .iter()
                .filter(|&&it| world.servers[it].id < server.id)
                .count() as i64,
            connected: others.map(|&it| world.servers[it].id.to_string()).collect(),
            committed: server.committed,
            epoch_start: make(server.epoch, 0),
            last_transaction: match counter(server.committed) {
                0 => log.last().map(|it| it.zxid),
                _ => Some(server.committed),
            },
            first_logged: log.first().map(|it| it.zxid),
            history: server.history.clone(),
            state_replacements: server.state_replacements,
            ..BackupMember::default()
        };
        Ok((server.applied > 0).then_some(member))
    }

    async fn await_quorum(&self) -> bool {
        let is_cut_off = self.world(|world| world.servers[self.server].is_cut_off);
        self.simulation
            .sleep(if is_cut_off { 5000 } else { 2 })
            .await;
        self.world(|world| {
            let has_quorum = world.has_quorum(self.server);
            if has_quorum {
                world.catch_up(self.server);
            }
            has_quorum
        })
    }

    fn fingerprint(&self, zxid: i64) -> Result<Option<TxnFingerprint>, BackupError> {
        Ok(self
            .world(|world| find(world.log(self.server), zxid))
            .map(|it| it.fingerprint))
    }

    fn is_logged(&self, zxid: i64, expected: TxnFingerprint) -> Result<Option<bool>, BackupError> {
        Ok(self.fingerprint(zxid)?.map(|it| it == expected))
    }

    fn release_log(&self, _: i64, needed: i64) {
        self.world(|world| world.servers[self.server].retained_after = needed);
    }

    fn keys(&self) -> &EncryptionKeys {
        &self.keys
    }

    fn retention_ms(&self) -> Option<i64> {
        Some(RETENTION_MS)
    }

    fn new_timeline(&self) -> Timeline {
        let name = Timeline::begin(self.simulation.now_ms()).to_string();
        let (time, _) = name.split_once('-').unwrap();
        format!("{time}-{}", self.server).parse().unwrap()
    }

    async fn timelines(&self, after: Option<&Timeline>) -> Result<Vec<Timeline>, BackupError> {
        let list = |world: &mut World| {
            world
                .bucket
                .timelines
                .keys()
                .filter(|it| Some(*it) > after)
                .cloned()
                .collect()
        };
        self.request(true, list).await
    }

    async fn read_checkpoint(
        &self,
        timeline: &Timeline,
    ) -> Result<(Option<StoredCheckpoint>, CheckpointDetails), BackupError> {
        let (checkpoint, details) = self.checkpoints.read(self, timeline).await?.unzip();
        Ok((checkpoint, details.unwrap_or_default()))
    }

    async fn write_checkpoint(
        &self,
        timeline: &Timeline,
        checkpoint: StoredCheckpoint,
        details: CheckpointDetails,
    ) -> Result<(), BackupError> {
        let store = &self.checkpoints;
        store.write(self, timeline, (checkpoint, details)).await
    }

    async fn list_log(
        &self,
        timeline: &Timeline,
        after: i64,
        upto: i64,
    ) -> Result<LogCoverage, BackupError> {
        let list = |world: &mut World| {
            let (coverage, names) = coverage(world, timeline, after, upto);
            world.bucket.cost[1] += names;
            coverage
        };
        self.request(true, list).await
    }

    async fn list_snapshots(
        &self,
        timeline: &Timeline,
        from: i64,
    ) -> Result<Vec<BackupObject>, BackupError> {
        let list = |world: &mut World| {
            let stored = world.bucket.timelines.get(timeline).into_iter();
            let snapshots = Vec::from_iter(stored.flat_map(|it| {
                it.snapshots
                    .range((from, 0)..)
                    .map(|(_, snapshot)| snapshot.clone())
            }));
            world.bucket.cost[1] += snapshots.len();
            snapshots
        };
        self.request(true, list).await
    }

    async fn upload_log(
        &mut self,
        timeline: &Timeline,
        after: i64,
        upto: i64,
    ) -> Result<LogUpload, BackupError> {
        let (first, last) = {
            let world = self.simulation.world.borrow();
            let (txns, log) = (world.txns(self.server), world.log(self.server));
            let next = txns.partition_point(|it| it.zxid <= after);
            let committed = world.servers[self.server].committed;
            // Without a log, a server cannot tell whether an idle epoch follows its last transaction.
            if next < txns.len() - log.len() || log.is_empty() && after < committed {
                return Ok(LogUpload::Missing(
                    log.first().map_or(committed, |it| it.zxid - 1),
                ));
            }
            match txns
                .get(next)
                .filter(|it| it.zxid <= upto)
                .zip(last_upto(txns, upto))
            {
                Some((first, last)) => (*first, last),
                None => return Ok(LogUpload::End),
            }
        };
        let kind = BackupObjectKind::Piece {
            first: first.zxid,
            after,
            last: last.zxid,
            first_ms: first.fingerprint.time_ms,
            last_ms: last.fingerprint.time_ms,
            last_sum: last.fingerprint.checksum,
        };
        let segment = object(timeline, kind, last);
        let key = (first.zxid, after, last.zxid, segment.checksum);
        self.store(timeline, format!("log {key:x?}"), |stored| {
            drop(stored.segments.insert(key, segment.clone()))
        })
        .await?;
        Ok(LogUpload::Stored(segment, 1000))
    }

    async fn upload_snapshot(
        &mut self,
        timeline: &Timeline,
        request: SnapshotRequest,
    ) -> Result<Option<BackupObject>, BackupError> {
        let now_ms = self.simulation.now_ms();
        if self.snapshot.is_none() {
            let (last, duration_ms) = self.world(|world| {
                (
                    last_upto(world.txns(self.server), request.upto),
                    world.below(12_000) - 6000,
                )
            });
            let kind = BackupObjectKind::Snapshot {
                zxid: request.upto,
                upto: request.upto,
                time_ms: now_ms,
            };
            self.snapshot = last.map(|last| (object(timeline, kind, last), now_ms + duration_ms));
        }
        let Some((snapshot, _)) = self.snapshot.take_if(|(_, ready_ms)| *ready_ms <= now_ms) else {
            return Ok(None);
        };
        let key = (snapshot.zxid(), snapshot.checksum);
        self.store(timeline, format!("snapshot {key:x?}"), |stored| {
            stored.snapshots.entry(key).or_insert(snapshot.clone());
        })
        .await?;
        self.world(|world| {
            if let Some((previous, _)) = request.previous
                && !request.wants_oldest
            {
                let stored = world.bucket.timelines.get(timeline).into_iter();
                let mut zxids = stored.flat_map(|it| it.snapshots.keys());
                world.is_ambiguous |= zxids.all(|(zxid, _)| *zxid != previous);
            }
            if world.servers[self.server].ensemble == ORIGINAL {
                world.archived = world.archived.max(key.0);
            }
        });
        Ok(Some(snapshot))
    }

    fn cancel_snapshot(&mut self) {
        self.snapshot = None;
    }

    fn start_retention(&mut self, timeline: &Timeline) {
        self.retention = self.world(|world| {
            let listing = FullListing {
                timeline: timeline.clone(),
                coverage: coverage(world, timeline, 0, i64::MAX).0,
                first_snapshot: world
                    .bucket
                    .timelines
                    .get(timeline)?
                    .snapshots
                    .keys()
                    .next()
                    .map(|it| it.0),
            };
            Some((listing, world.now_ms + world.below(60_000)))
        });
    }

    fn take_full_listing(&mut self) -> Option<FullListing> {
        let now_ms = self.simulation.now_ms();
        self.retention
            .take_if(|(_, ready_ms)| *ready_ms <= now_ms)
            .map(|(listing, _)| listing)
    }
}
