//! Tests the `backup.*` keys.

use std::path::{Path, PathBuf};

use zooid_config::*;

/// Loads these lines and returns the backup settings and the warnings.
fn load(lines: &str) -> Result<(Option<BackupConfig>, String), String> {
    let sources = ConfigSources {
        file: Some(PathBuf::from("zoo.cfg")),
        text: Some(format!("dataDir=/nowhere\nclientPort=2181\n{lines}").into_bytes()),
        ..ConfigSources::default()
    };
    let loaded = Config::load(sources).map_err(|error| error.to_string())?;
    let warnings: Vec<String> = loaded.warnings.iter().map(Warning::to_string).collect();
    Ok((loaded.config.backup, warnings.join("\n")))
}

#[test]
fn only_the_location_is_required() {
    assert_eq!(load("").unwrap(), (None, String::new()));
    let (backup, warnings) = load("backup.place= s3://backups/zk \r\n").unwrap();
    assert_eq!(warnings, "");
    let backup = backup.unwrap();
    assert_eq!(backup.location, "s3://backups/zk");
    assert_eq!(backup.archiver, BackupWriterChoice::Any);
    assert_eq!(backup.key_file, None);
    assert_eq!(backup.interval_ms, 5000);
    assert_eq!(backup.snapshot_interval_ms, 6 * 3_600_000);
    assert_eq!(
        (backup.retain_days, backup.retain_snapshots),
        (Some(30), None)
    );
    assert!(backup.is_compressed);
    assert_eq!(backup.max_log_bytes, None);
}

#[test]
fn each_key_has_its_effect() {
    let lines = "backup.place=/b\nbackup.member=3\nbackup.keyFile=/k\nbackup.intervalInSeconds=1\n\
                 backup.snapshotIntervalInMinutes=2\nbackup.retainDays=0\nbackup.retainSnapshots=7\n\
                 backup.compression=None\nbackup.maxLogInMb=5\n";
    let (backup, warnings) = load(lines).unwrap();
    assert_eq!(warnings, "");
    let backup = backup.unwrap();
    assert_eq!(backup.archiver, BackupWriterChoice::Member(3));
    assert_eq!(backup.key_file.as_deref(), Some(Path::new("/k")));
    assert_eq!(
        (backup.interval_ms, backup.snapshot_interval_ms),
        (1000, 120_000)
    );
    assert_eq!(
        (backup.retain_days, backup.retain_snapshots),
        (None, Some(7))
    );
    assert!(!backup.is_compressed);
    assert_eq!(backup.max_log_bytes, Some(5 << 20));
}

#[test]
fn what_cannot_be_meant_is_named() {
    let refused = load("backup.place=/b\nbackup.member=first\n").unwrap_err();
    assert!(refused.contains("backup.member"), "{refused}");
    assert!(refused.contains("expected a server ID"), "{refused}");
    let (_, warnings) = load("backup.place=/b\nbackup.maxLogInMb=0\n").unwrap();
    assert!(warnings.contains("must be at least 1"), "{warnings}");
    let (backup, warnings) = load("backup.retainDays=3\n").unwrap();
    assert_eq!(backup, None);
    assert!(warnings.contains("without backup.location"), "{warnings}");
}

#[test]
fn location_is_an_alias_of_place() {
    let released = load("backup.place=/b\n").unwrap();
    assert!(released.0.is_some());
    assert_eq!(load("backup.location=/b\n").unwrap(), released);
}
