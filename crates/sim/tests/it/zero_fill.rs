//! Zeros written ahead of the log never change what a crash or a failing disk leaves of it.

use std::path::Path;
use std::sync::Arc;
use zooid_sim::disk::{Crash, Disk, Faults, FaultyFileSystem, Op};
use zooid_store::log::{LogBatch, LogOptions, LogWriter, MAX_PAYLOAD, TXN_HEADER_BYTES};
use zooid_store::scan::LogScan;
use zooid_store::{DataDirs, StoreError};

const LOG_DIR: &str = "/data/version-2";

struct TestLog {
    files: FaultyFileSystem,
    writer: LogWriter,
    acknowledged: i64,
}

fn payload(zxid: i64) -> Vec<u8> {
    let mut bytes = vec![0x80 | zxid as u8; TXN_HEADER_BYTES + zxid as usize * 677 % 3000];
    bytes[12..20].copy_from_slice(&zxid.to_be_bytes());
    bytes
}

impl TestLog {
    fn new(force_sync: bool) -> TestLog {
        let files = FaultyFileSystem::new(Disk::new(1, [LOG_DIR]));
        let options = LogOptions {
            pre_alloc: 16 << 10,
            size_limit: None,
            force_sync,
        };
        let mut writer = LogWriter::new(Arc::new(files.clone()), LOG_DIR, options, None);
        writer.enable_zero_fill(1);
        TestLog {
            files,
            writer,
            acknowledged: 0,
        }
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        let mut batch = LogBatch::default();
        batch.push(&payload(self.acknowledged + 1))?;
        self.writer.write(&batch)?;
        self.writer.sync()?;
        self.acknowledged += 1;
        Ok(())
    }

    /// Commits until the log is about to reach a new block, which makes a fill due.
    fn before_a_fill() -> TestLog {
        let mut log = TestLog::new(true);
        while log.writer.written_len() % 4096 < 3200 {
            log.commit().unwrap();
        }
        log
    }

    /// Fills, and returns the number of disk operations.
    fn fill(&mut self, is_idle: bool) -> u64 {
        let before = self.files.ops();
        self.writer.fill_ahead(is_idle).unwrap();
        self.files.ops() - before
    }
}

/// Checks that every kind of crash leaves the acknowledged entries, and at most one more.
fn check_crashes(disk: &Disk, acknowledged: i64) {
    let fixed = [Crash::Kill, Crash::PowerNothingKept, Crash::PowerAllKept];
    for crash in fixed.into_iter().chain((0..4).map(Crash::Power)) {
        let files = FaultyFileSystem::new(disk.crash(crash));
        let logs = DataDirs::new("/data", None).logs(&files).unwrap();
        let mut scan = LogScan::new(&files, logs, 1, Some(0), MAX_PAYLOAD);
        let mut last = 0;
        while let Some(found) = scan.next_entry().unwrap() {
            last += 1;
            assert_eq!(found.entry.payload, payload(last), "{crash:?}");
        }
        let point = disk.ops();
        assert!(
            (acknowledged..=acknowledged + 1).contains(&last),
            "{crash:?} after operation {point}: {acknowledged} acknowledged, {last} found"
        );
    }
}

#[test]
fn a_crash_at_any_operation_keeps_the_acknowledged_entries() {
    for (is_idle, is_direct) in [(false, false), (true, false), (false, true)] {
        let (mut log, mut fills) = (TestLog::new(true), 0);
        if is_direct {
            log.writer.enable_direct_writes();
        }
        log.files.record();
        for number in 1..=40 {
            let before = log.acknowledged;
            log.commit().unwrap();
            for disk in log.files.take_boundaries() {
                check_crashes(&disk, before);
            }
            fills += u64::from(log.fill(is_idle) > 0);
            if number == 25 {
                log.writer.roll().unwrap();
            }
            for disk in log.files.take_boundaries() {
                check_crashes(&disk, log.acknowledged);
            }
        }
        assert!(fills >= 4, "{fills} fills");
    }
}

#[test]
fn a_batch_that_is_too_large_for_a_direct_write_is_durable() {
    let mut log = TestLog::new(true);
    log.writer.enable_direct_writes();
    log.commit().unwrap();
    let mut batch = LogBatch::default();
    (2..=300).for_each(|zxid| batch.push(&payload(zxid)).unwrap());
    assert!(batch.bytes().len() > 256 << 10);
    log.writer.write(&batch).unwrap();
    log.writer.sync().unwrap();
    log.acknowledged = 300;
    check_crashes(&log.files.disk(), log.acknowledged);
    log.commit().unwrap();
    check_crashes(&log.files.disk(), log.acknowledged);
}

#[test]
fn a_fill_changes_neither_the_content_nor_the_length() {
    let mut log = TestLog::before_a_fill();
    let content = |log: &TestLog| {
        log.files
            .disk()
            .content(&Path::new(LOG_DIR).join("log.1"))
            .unwrap()
    };
    let before = content(&log);
    let writes = log.fill(false);
    assert!(writes > 0);
    assert_eq!(content(&log), before);
    assert_eq!(log.fill(true), 0, "the space is already filled");
    assert_eq!(
        TestLog::before_a_fill().fill(true),
        writes + 1,
        "an idle log also syncs"
    );
}

#[test]
fn a_log_without_syncs_is_not_filled() {
    let mut log = TestLog::new(false);
    for _ in 0..20 {
        log.commit().unwrap();
        assert_eq!(log.fill(true), 0);
    }
}

#[test]
fn a_full_disk_ends_the_filling_and_not_the_log() {
    let mut log = TestLog::before_a_fill();
    log.files.set_faults(Faults {
        full_from: Some(0),
        ..Faults::default()
    });
    log.fill(true);
    assert_eq!(log.files.fault_counts().full, 1);
    check_crashes(&log.files.disk(), log.acknowledged);
    log.files.set_faults(Faults::default());
    for _ in 0..20 {
        log.commit().unwrap();
        assert_eq!(log.fill(true), 0);
    }
    check_crashes(&log.files.disk(), log.acknowledged);
}

#[test]
fn an_io_error_during_a_fill_disables_the_log() {
    for op in [Op::Write, Op::Sync] {
        let mut log = TestLog::before_a_fill();
        log.files.set_faults(Faults {
            fails: Some((op, 0)),
            ..Faults::default()
        });
        let error = log.writer.fill_ahead(true).unwrap_err();
        assert!(matches!(error, StoreError::Io { .. }), "{op:?}: {error}");
        assert!(matches!(log.commit(), Err(StoreError::GivenUp)), "{op:?}");
        check_crashes(&log.files.disk(), log.acknowledged);
    }
}
