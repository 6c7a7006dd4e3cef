//! A simulated disk with fault injection.
//!
//! The page cache, which programs see, is modelled separately from the durable image, which
//! survives a power failure. Until a file is synced, any version of each written sector may or may
//! not be durable, independently of the others, and the same holds for its length. Until a
//! directory is synced, the same holds for each change of its entries. Tests can make syncs and
//! writes fail after partial completion.

use crate::dice::{SimRng, hash};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use zooid_store::files::{DirectoryEntry, File, FileMetadata, FileSystem, Lock, LockError};

/// The unit of atomic writes, in bytes.
pub const SECTOR_BYTES: usize = 512;

/// A file system on a simulated disk. Clones share the disk.
#[derive(Debug, Clone)]
pub struct FaultyFileSystem {
    shared: Arc<Mutex<SharedDisk>>,
}

#[derive(Debug)]
struct SharedDisk {
    disk: Disk,
    /// If recording, a copy of the disk from before each operation since the last
    /// `take_boundaries`.
    boundaries: Option<Vec<Disk>>,
}

/// The state of a disk and its page cache. Clones are copy-on-write.
#[derive(Debug, Clone, Default)]
pub struct Disk {
    dirs: BTreeMap<PathBuf, Arc<Dir>>,
    inodes: BTreeMap<u64, Arc<Inode>>,
    next_inode: u64,
    locks: BTreeSet<PathBuf>,
    faults: Faults,
    seed: u64,
    /// The number of mutating operations so far.
    ops: u64,
    /// The total duration of those operations, µs.
    busy_us: u64,
    /// The faults injected so far.
    fault_counts: FaultCounts,
}

/// The faults to inject. Operations are numbered from the creation of the disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Faults {
    /// The first operation of this kind at or after this number fails, once.
    pub fails: Option<(Op, u64)>,
    /// The disk is full from this operation on: creates and writes fail, and a write may be
    /// partial.
    pub full_from: Option<u64>,
    /// The factor by which all operations are slowed down; 0 counts as 1.
    pub slowness: u64,
    /// Removals and syncs of these kinds report success without doing anything.
    pub ignores: &'static [Op],
}

/// The kinds of mutating operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Op {
    /// create
    Create,
    /// write_at
    Write,
    /// set_len
    SetLen,
    /// sync_data
    Sync,
    /// rename
    Rename,
    /// remove
    Remove,
    /// sync_dir
    SyncDir,
}

/// The number of injected faults of each kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FaultCounts {
    /// Operations that failed once.
    pub failed: u64,
    /// Operations that failed because the disk was full.
    pub full: u64,
    /// Writes that failed after partial completion.
    pub short: u64,
}

/// A kind of silent data corruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BitRotKind {
    /// One bit flips.
    Bit,
    /// Several bits of one sector flip.
    Bits,
    /// A sector reads as random bytes.
    Noise,
    /// A sector reads as zeros.
    Zeros,
}

/// Every kind of corruption.
pub const BIT_ROT_KINDS: [BitRotKind; 4] = [
    BitRotKind::Bit,
    BitRotKind::Bits,
    BitRotKind::Noise,
    BitRotKind::Zeros,
];

/// A kind of crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Crash {
    /// The process is killed. The page cache survives, and unsynced data remains unsynced.
    Kill,
    /// A power failure in which only synced data survives.
    PowerNothingKept,
    /// A power failure just after the disk has persisted everything.
    PowerAllKept,
    /// A power failure in which a random subset of unsynced data survives, chosen by this seed.
    Power(u64),
}

#[derive(Debug, Clone, Default)]
struct Dir {
    cache: BTreeMap<String, Entry>,
    durable: BTreeMap<String, Entry>,
    pending: Vec<DirectoryChange>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Entry {
    File(u64),
    Dir,
}

#[derive(Debug, Clone)]
enum DirectoryChange {
    Link(String, Entry),
    Unlink(String),
    Rename(String, String, Entry),
}

#[derive(Debug, Clone, Default)]
struct Inode {
    cache: Arc<Vec<u8>>,
    durable: Arc<Vec<u8>>,
    /// What was written to each sector since the last sync, oldest first.
    dirty: BTreeMap<usize, Vec<Arc<[u8; SECTOR_BYTES]>>>,
    /// Lengths since the last sync.
    lens: Vec<usize>,
}

#[derive(Debug)]
struct FaultyFile {
    files: FaultyFileSystem,
    inode: u64,
}

#[derive(Debug)]
struct FaultyLock {
    files: FaultyFileSystem,
    path: PathBuf,
}

impl Lock for FaultyLock {}

impl Drop for FaultyLock {
    fn drop(&mut self) {
        self.files.lock_shared().disk.locks.remove(&self.path);
    }
}

impl FaultyFileSystem {
    /// The files on a disk.
    pub fn new(disk: Disk) -> FaultyFileSystem {
        FaultyFileSystem {
            shared: Arc::new(Mutex::new(SharedDisk {
                disk,
                boundaries: None,
            })),
        }
    }

    /// Starts recording a copy of the disk before each operation.
    pub fn record(&self) {
        self.lock_shared().boundaries = Some(Vec::new());
    }

    /// Takes the copies that [`FaultyFileSystem::record`] has made since the last call.
    pub fn take_boundaries(&self) -> Vec<Disk> {
        let mut shared = self.lock_shared();
        shared
            .boundaries
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }

    /// A copy of the disk's current state.
    pub fn disk(&self) -> Disk {
        self.lock_shared().disk.clone()
    }

    /// Applies [`Disk::corrupt`] under a running program.
    pub(crate) fn corrupt(&self, path: &Path, range: Range<usize>, how: BitRotKind, seed: u64) {
        self.lock_shared().disk.corrupt(path, range, how, seed);
    }

    /// Sets the faults to inject.
    pub fn set_faults(&self, faults: Faults) {
        self.lock_shared().disk.faults = faults;
    }

    /// Operations so far.
    pub fn ops(&self) -> u64 {
        self.lock_shared().disk.ops
    }

    /// The total duration of all operations so far, µs.
    pub fn busy_us(&self) -> u64 {
        self.lock_shared().disk.busy_us
    }

    /// Faults so far.
    pub fn fault_counts(&self) -> FaultCounts {
        self.lock_shared().disk.fault_counts
    }

    fn lock_shared(&self) -> MutexGuard<'_, SharedDisk> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a mutating operation. Returns the locked disk and the injected error, if any.
    fn begin(&self, op: Op) -> (MutexGuard<'_, SharedDisk>, io::Result<()>) {
        let mut shared = self.lock_shared();
        let SharedDisk { disk, boundaries } = &mut *shared;
        if let Some(boundaries) = boundaries {
            boundaries.push(disk.clone());
        }
        let answer = disk.begin(op);
        (shared, answer)
    }
}

impl Disk {
    /// Creates a disk that contains only `dirs`. `seed` drives its random choices.
    pub fn new<'p>(seed: u64, dirs: impl IntoIterator<Item = &'p str>) -> Disk {
        let mut disk = Disk {
            seed,
            ..Disk::default()
        };
        disk.dirs.insert("/".into(), Arc::default());
        for dir in dirs {
            disk.make_dirs(Path::new(dir));
        }
        let everything = Crash::PowerAllKept;
        disk.crash(everything)
    }

    /// The disk as the next process finds it after a crash.
    pub fn crash(&self, how: Crash) -> Disk {
        let mut next = self.clone();
        next.locks.clear();
        next.faults = Faults::default();
        if how != Crash::Kill {
            let seed = match how {
                Crash::Power(seed) => seed,
                _ => 0,
            };
            next.inodes = BTreeMap::new();
            for (number, inode) in &self.inodes {
                let choice = CrashSurvivalPolicy::new(how, hash(seed, 1, *number));
                next.inodes.insert(*number, Arc::new(inode.after(choice)));
            }
            next.dirs.clear();
            self.dir_after(Path::new("/"), how, seed, &mut next.dirs);
        }
        next.forget_unreachable();
        next
    }

    fn dir_after(
        &self,
        path: &Path,
        how: Crash,
        seed: u64,
        into: &mut BTreeMap<PathBuf, Arc<Dir>>,
    ) {
        let before = self.dirs.get(path).cloned().unwrap_or_default();
        let key = path.to_string_lossy().bytes().fold(0, |hash, byte| {
            u64::from(byte).wrapping_add(hash << 5).wrapping_sub(hash)
        });
        let mut choice = CrashSurvivalPolicy::new(how, hash(seed, 2, key));
        let mut names = before.durable.clone();
        for change in &before.pending {
            if choice.survives() {
                change.apply(&mut names);
            }
        }
        for (name, entry) in &names {
            if *entry == Entry::Dir {
                self.dir_after(&path.join(name), how, seed, into);
            }
        }
        let after = Dir {
            cache: names.clone(),
            durable: names,
            pending: Vec::new(),
        };
        into.insert(path.to_path_buf(), Arc::new(after));
    }

    fn forget_unreachable(&mut self) {
        let mut reachable = BTreeSet::new();
        for dir in self.dirs.values() {
            let pending = dir.pending.iter().filter_map(|change| match change {
                DirectoryChange::Link(_, entry) | DirectoryChange::Rename(_, _, entry) => {
                    Some(entry)
                }
                DirectoryChange::Unlink(_) => None,
            });
            for entry in dir
                .cache
                .values()
                .chain(dir.durable.values())
                .chain(pending)
            {
                if let Entry::File(inode) = entry {
                    reachable.insert(*inode);
                }
            }
        }
        self.inodes.retain(|inode, _| reachable.contains(inode));
    }

    /// Corrupts one sector within `range` of a file, in both the cache and the durable image.
    /// Returns the range of bytes that changed, which is empty if zeros replaced zeros.
    pub fn corrupt(
        &mut self,
        path: &Path,
        range: Range<usize>,
        how: BitRotKind,
        seed: u64,
    ) -> Range<usize> {
        let mut dice = SimRng::new(seed, 6);
        let at = range.start + dice.below(range.len() as u64) as usize;
        let sector = at / SECTOR_BYTES * SECTOR_BYTES;
        let part = sector.max(range.start)..(sector + SECTOR_BYTES).min(range.end);
        let before = self.content(path).expect("a file to damage");
        let mut bytes = before[part.clone()].to_vec();
        match how {
            BitRotKind::Bit => bytes[at - part.start] ^= 1 << dice.below(8),
            BitRotKind::Bits => {
                for _ in 0..2 + dice.below(15) {
                    let at = dice.below(bytes.len() as u64) as usize;
                    bytes[at] ^= 1 << dice.below(8);
                }
            }
            BitRotKind::Noise => bytes.fill_with(|| 1 + dice.below(255) as u8),
            BitRotKind::Zeros => bytes.fill(0),
        }
        let inode = self.file(path).expect("the file exists");
        let inode = Arc::make_mut(self.inodes.get_mut(&inode).expect("an entry has an inode"));
        for content in [&mut inode.cache, &mut inode.durable] {
            if let Some(content) = Arc::make_mut(content).get_mut(part.clone()) {
                content.copy_from_slice(&bytes);
            }
        }
        let differs = |at: &usize| before[part.start + at] != bytes[*at];
        let first = (0..bytes.len()).find(differs).unwrap_or(0);
        let end = (0..bytes.len()).rfind(differs).map_or(first, |at| at + 1);
        part.start + first..part.start + end
    }

    /// The content of a file as programs see it.
    pub fn content(&self, path: &Path) -> Option<Arc<Vec<u8>>> {
        let inode = self.file(path).ok()?;
        Some(self.inodes.get(&inode)?.cache.clone())
    }

    /// Operations so far.
    pub fn ops(&self) -> u64 {
        self.ops
    }

    fn begin(&mut self, op: Op) -> io::Result<()> {
        self.ops += 1;
        let cost_us = match op {
            Op::Sync | Op::SyncDir => 500,
            _ => 5,
        };
        self.busy_us += cost_us * self.faults.slowness.max(1);
        if let Some((kind, from)) = self.faults.fails
            && kind == op
            && self.ops >= from
        {
            self.faults.fails = None;
            self.fault_counts.failed += 1;
            return Err(io::Error::other("the disk reports an error"));
        }
        let needs_room = matches!(op, Op::Create | Op::Write);
        if needs_room && self.faults.full_from.is_some_and(|from| self.ops >= from) {
            self.fault_counts.full += 1;
            return Err(ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn ignores(&self, op: Op) -> bool {
        self.faults.ignores.contains(&op)
    }

    fn dir(&self, path: &Path) -> io::Result<&Arc<Dir>> {
        self.dirs
            .get(path)
            .ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn dir_of(&mut self, path: &Path) -> io::Result<&mut Dir> {
        let dir = path.parent().unwrap_or(Path::new("/"));
        let dir = self.dirs.get_mut(dir).ok_or(ErrorKind::NotFound)?;
        Ok(Arc::make_mut(dir))
    }

    fn entry(&self, path: &Path) -> Option<Entry> {
        let Some(dir) = path.parent() else {
            return Some(Entry::Dir);
        };
        let dir = self.dirs.get(dir)?;
        dir.cache.get(&name(path)).copied()
    }

    fn file(&self, path: &Path) -> io::Result<u64> {
        match self.entry(path) {
            Some(Entry::File(inode)) => Ok(inode),
            Some(Entry::Dir) => Err(ErrorKind::IsADirectory.into()),
            None => Err(ErrorKind::NotFound.into()),
        }
    }

    fn make_dirs(&mut self, path: &Path) {
        if self.dirs.contains_key(path) {
            return;
        }
        if let Some(parent) = path.parent() {
            self.make_dirs(parent);
        }
        let dir = self
            .dir_of(path)
            .expect("the parent directory was just created");
        dir.change(DirectoryChange::Link(name(path), Entry::Dir));
        self.dirs.insert(path.to_path_buf(), Arc::default());
    }

    /// Renames a closed file across directories, each of which persists its change separately.
    fn move_file(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        // A copy of the inode, because a durable unlink frees the content.
        let content = self.inodes[&self.file(from)?].clone();
        self.next_inode += 1;
        self.inodes.insert(self.next_inode, content);
        let handle = DirectoryChange::Link(name(to), Entry::File(self.next_inode));
        self.dir_of(to)?.change(handle);
        self.dir_of(from)?
            .change(DirectoryChange::Unlink(name(from)));
        Ok(())
    }

    fn inode(&mut self, number: u64) -> &mut Inode {
        Arc::make_mut(self.inodes.entry(number).or_default())
    }
}

/// Decides which unsynced changes survive a crash.
struct CrashSurvivalPolicy {
    crash: Crash,
    rng: SimRng,
    /// The probability that a change survives, in sixteenths.
    survival_chance: u64,
}

impl CrashSurvivalPolicy {
    fn new(crash: Crash, seed: u64) -> CrashSurvivalPolicy {
        let mut rng = SimRng::new(seed, 3);
        let survival_chance = rng.of(&[1, 4, 8, 12, 15]);
        CrashSurvivalPolicy {
            crash,
            rng,
            survival_chance,
        }
    }

    fn survives(&mut self) -> bool {
        match self.crash {
            Crash::Kill | Crash::PowerAllKept => true,
            Crash::PowerNothingKept => false,
            Crash::Power(_) => self.rng.below(16) < self.survival_chance,
        }
    }

    /// Picks which of `n` successive versions was the last to reach the disk.
    fn version(&mut self, n: usize) -> usize {
        match self.crash {
            Crash::Power(_) if self.rng.once_in(4) => self.rng.below(n as u64) as usize,
            _ => n - 1,
        }
    }
}

impl Dir {
    fn change(&mut self, change: DirectoryChange) {
        change.apply(&mut self.cache);
        self.pending.push(change);
    }
}

impl DirectoryChange {
    /// Applies the change to a directory's entries, and returns the entry that lost its name.
    fn apply(&self, names: &mut BTreeMap<String, Entry>) -> Option<Entry> {
        match self {
            DirectoryChange::Link(name, entry) => names.insert(name.clone(), *entry),
            DirectoryChange::Unlink(name) => names.remove(name),
            DirectoryChange::Rename(from, to, entry) => {
                if names.get(from) == Some(entry) {
                    names.remove(from);
                }
                names.insert(to.clone(), *entry)
            }
        }
    }
}

impl Inode {
    fn write(&mut self, bytes: &[u8], offset: usize) {
        let end = offset + bytes.len();
        let cache = Arc::make_mut(&mut self.cache);
        if cache.len() < end {
            cache.resize(end, 0);
            self.lens.push(end);
        } else if self.lens.is_empty() && cache.len() != self.durable.len() {
            // After a failed sync, a later write marks the length dirty again.
            self.lens.push(cache.len());
        }
        cache[offset..end].copy_from_slice(bytes);
        for sector in offset / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES) {
            self.touch(sector);
        }
    }

    fn set_len(&mut self, len: usize) {
        let before = self.cache.len();
        Arc::make_mut(&mut self.cache).resize(len, 0);
        self.lens.push(len);
        // Truncated bytes read as zeros if the file grows again.
        for sector in len / SECTOR_BYTES..before.div_ceil(SECTOR_BYTES) {
            self.touch(sector);
        }
    }

    fn touch(&mut self, sector: usize) {
        let mut content = [0; SECTOR_BYTES];
        let start = (sector * SECTOR_BYTES).min(self.cache.len());
        let end = (start + SECTOR_BYTES).min(self.cache.len());
        content[..end - start].copy_from_slice(&self.cache[start..end]);
        self.dirty
            .entry(sector)
            .or_default()
            .push(Arc::new(content));
    }

    /// Persists the dirty sectors that `choice` selects, and marks all of them clean. The cache is
    /// unchanged, so after a failed sync programs still read data that is not on disk.
    fn persist_survivors(&mut self, mut choice: CrashSurvivalPolicy) {
        let durable = Arc::make_mut(&mut self.durable);
        if !self.lens.is_empty() && choice.survives() {
            let len = self.lens[choice.version(self.lens.len())];
            durable.resize(len, 0);
        }
        for (sector, versions) in std::mem::take(&mut self.dirty) {
            if !choice.survives() {
                continue;
            }
            let content = &versions[choice.version(versions.len())];
            let start = (sector * SECTOR_BYTES).min(durable.len());
            let end = (start + SECTOR_BYTES).min(durable.len());
            durable[start..end].copy_from_slice(&content[..end - start]);
        }
        self.lens.clear();
    }

    fn after(&self, choice: CrashSurvivalPolicy) -> Inode {
        let mut after = self.clone();
        after.persist_survivors(choice);
        after.cache = after.durable.clone();
        after
    }
}

fn name(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

impl FileSystem for FaultyFileSystem {
    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        let shared = self.lock_shared();
        let disk = &shared.disk;
        let listed = disk
            .dir(dir)?
            .cache
            .iter()
            .map(|(name, entry)| DirectoryEntry {
                name: name.clone(),
                len: match entry {
                    Entry::File(inode) => disk.inodes[inode].cache.len() as u64,
                    Entry::Dir => 0,
                },
                is_dir: *entry == Entry::Dir,
            });
        Ok(listed.collect())
    }

    fn create_dirs(&self, dir: &Path) -> io::Result<()> {
        let (mut shared, answer) = self.begin(Op::Create);
        answer?;
        shared.disk.make_dirs(dir);
        Ok(())
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileMetadata>> {
        let shared = self.lock_shared();
        let disk = &shared.disk;
        Ok(disk.entry(path).map(|entry| FileMetadata {
            len: match entry {
                Entry::File(inode) => disk.inodes[&inode].cache.len() as u64,
                Entry::Dir => 0,
            },
            is_dir: entry == Entry::Dir,
            modified_s: 0,
        }))
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let inode = self.lock_shared().disk.file(path)?;
        let files = self.clone();
        Ok(Box::new(FaultyFile { files, inode }))
    }

    fn open_write(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.open_read(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let (mut shared, answer) = self.begin(Op::Create);
        answer?;
        let disk = &mut shared.disk;
        let inode = match disk.file(path) {
            Ok(inode) => {
                disk.inode(inode).set_len(0);
                inode
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                disk.next_inode += 1;
                let inode = disk.next_inode;
                let dir = disk.dir_of(path)?;
                dir.change(DirectoryChange::Link(name(path), Entry::File(inode)));
                disk.inodes.insert(inode, Arc::default());
                inode
            }
            Err(error) => return Err(error),
        };
        drop(shared);
        let files = self.clone();
        Ok(Box::new(FaultyFile { files, inode }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (mut shared, answer) = self.begin(Op::Rename);
        answer?;
        if from.parent() != to.parent() {
            return shared.disk.move_file(from, to);
        }
        let entry = Entry::File(shared.disk.file(from)?);
        let dir = shared.disk.dir_of(from)?;
        dir.change(DirectoryChange::Rename(name(from), name(to), entry));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let (mut shared, answer) = self.begin(Op::Remove);
        answer?;
        shared.disk.file(path)?;
        if shared.disk.ignores(Op::Remove) {
            return Ok(());
        }
        shared
            .disk
            .dir_of(path)?
            .change(DirectoryChange::Unlink(name(path)));
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let (mut shared, answer) = self.begin(Op::SyncDir);
        answer?;
        if shared.disk.ignores(Op::SyncDir) {
            return Ok(());
        }
        let disk = &mut shared.disk;
        let dir = disk.dirs.get_mut(dir).ok_or(ErrorKind::NotFound)?;
        let dir = Arc::make_mut(dir);
        for change in std::mem::take(&mut dir.pending) {
            // The file that had this name is now unreachable, so free its content.
            if let Some(Entry::File(gone)) = change.apply(&mut dir.durable) {
                disk.inodes.insert(gone, Arc::default());
            }
        }
        Ok(())
    }

    fn same(&self, a: &Path, b: &Path) -> bool {
        a == b
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>, LockError> {
        if self.lock_shared().disk.locks.contains(path) {
            return Err(LockError::Held { holder: None });
        }
        self.create(path)?;
        self.lock_shared().disk.locks.insert(path.to_path_buf());
        Ok(Box::new(FaultyLock {
            files: self.clone(),
            path: path.to_path_buf(),
        }))
    }
}

impl File for FaultyFile {
    fn len(&self) -> io::Result<u64> {
        let shared = self.files.lock_shared();
        Ok(shared.disk.inodes[&self.inode].cache.len() as u64)
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let shared = self.files.lock_shared();
        let content = &shared.disk.inodes[&self.inode].cache;
        let rest = usize::try_from(offset)
            .ok()
            .and_then(|at| content.get(at..))
            .unwrap_or(&[]);
        let n = rest.len().min(buf.len());
        buf[..n].copy_from_slice(&rest[..n]);
        Ok(n)
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let (mut shared, answer) = self.files.begin(Op::Write);
        let disk = &mut shared.disk;
        let offset = usize::try_from(offset).map_err(|_| ErrorKind::InvalidInput)?;
        let done = match &answer {
            Ok(()) => bytes.len(),
            // File systems allocate whole blocks, so a short write ends at a sector boundary.
            Err(_) => {
                let end = offset + hash(disk.seed, 4, disk.ops) as usize % (bytes.len() + 1);
                (end / SECTOR_BYTES * SECTOR_BYTES).saturating_sub(offset)
            }
        };
        if done < bytes.len() {
            disk.fault_counts.short += 1;
        }
        if done > 0 {
            disk.inode(self.inode).write(&bytes[..done], offset);
        }
        answer
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        let (mut shared, answer) = self.files.begin(Op::SetLen);
        answer?;
        let len = usize::try_from(len).map_err(|_| ErrorKind::InvalidInput)?;
        shared.disk.inode(self.inode).set_len(len);
        Ok(())
    }

    fn sync_data(&mut self) -> io::Result<()> {
        let (mut shared, answer) = self.files.begin(Op::Sync);
        let disk = &mut shared.disk;
        if disk.ignores(Op::Sync) {
            return answer;
        }
        // After an error the kernel marks the pages clean, whether or not they reached the disk.
        let how = match &answer {
            Ok(()) => Crash::PowerAllKept,
            Err(_) => Crash::Power(0),
        };
        let choice = CrashSurvivalPolicy::new(how, hash(disk.seed, 5, disk.ops));
        disk.inode(self.inode).persist_survivors(choice);
        answer
    }
}
