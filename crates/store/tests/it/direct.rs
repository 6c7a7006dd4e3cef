//! Direct writes on the real file system produce the same log as writes through the page cache.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use zooid_store::log::{LogBatch, LogOptions, LogWriter, TXN_HEADER_BYTES};
use zooid_store::{FileSystem, OsFileSystem};

/// Logs a batch for each length, passes the synced length to `synced`, and returns the file.
fn write_log(
    dir: &Path,
    is_direct: bool,
    pre_alloc: u64,
    lengths: &[usize],
    mut synced: impl FnMut(usize),
) -> Vec<u8> {
    let options = LogOptions {
        pre_alloc,
        ..LogOptions::default()
    };
    let mut writer = LogWriter::new(Arc::new(OsFileSystem), dir, options, None);
    writer.enable_zero_fill(10);
    if is_direct {
        writer.enable_direct_writes();
    }
    for (zxid, length) in (1_i64..).zip(lengths) {
        let mut payload = vec![0x80 | zxid as u8; TXN_HEADER_BYTES + length];
        payload[12..20].copy_from_slice(&zxid.to_be_bytes());
        let mut batch = LogBatch::default();
        batch.push(&payload).unwrap();
        writer.write(&batch).unwrap();
        if zxid % 7 != 0 {
            writer.sync().unwrap();
            synced(writer.written_len() as usize);
        }
        writer.fill_ahead(zxid % 2 == 0).unwrap();
    }
    writer.roll().unwrap();
    let log = std::fs::read(dir.join("log.1")).unwrap();
    std::fs::remove_file(dir.join("log.1")).unwrap();
    log
}

#[test]
fn the_file_is_the_same() {
    let dir = tempfile::tempdir().unwrap();
    // The second entry ends at a block boundary. The large ones go through the page cache, before and
    // after an entry that is not synced yet.
    let mut lengths = vec![0, 3990, 0, 2_000_000, 300_000, 5, 9000, 300_000];
    lengths.extend((0..100).map(|number| number * 677 % 9000));
    for pre_alloc in [0, 1 << 10, 5 << 10, 64 << 10, 4 << 20] {
        let write = |is_direct| write_log(dir.path(), is_direct, pre_alloc, &lengths, drop);
        assert!(write(true) == write(false), "preallocation: {pre_alloc}");
    }
}

/// Backups and learners read the log through the page cache while it is written.
#[test]
#[allow(clippy::disallowed_methods, reason = "it tests a race in the kernel")]
fn a_concurrent_reader_sees_every_synced_byte() {
    let (dir, lengths) = (tempfile::tempdir().unwrap(), [100; 500]);
    let expected = write_log(dir.path(), false, 1 << 20, &lengths, drop);
    let (synced, path) = (AtomicUsize::new(0), dir.path().join("log.1"));
    let check = |file: &dyn zooid_store::files::File| {
        let len = synced.load(Ordering::Acquire);
        let mut bytes = vec![0; len + 8192];
        file.read_at(&mut bytes, 0).unwrap();
        assert!(bytes[..len] == expected[..len], "stale bytes before {len}");
    };
    std::thread::scope(|scope| {
        let (opened, file) = std::sync::mpsc::sync_channel(1);
        let mut opened = Some(opened);
        let writer = scope.spawn(|| {
            let (synced, path) = (&synced, &path);
            write_log(dir.path(), true, 1 << 20, &lengths, move |len| {
                synced.store(len, Ordering::Release);
                let file = OsFileSystem.open_read(path).unwrap();
                check(&*file);
                if let Some(opened) = opened.take() {
                    opened.send(file).unwrap();
                }
            })
        });
        let file = file.recv().unwrap();
        while !writer.is_finished() {
            check(&*file);
        }
    });
}
