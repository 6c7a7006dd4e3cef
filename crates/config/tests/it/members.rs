//! Tests the settings of an ensemble member.

use zooid_config::*;

/// Loads the configuration of one of three members, with these extra lines.
fn loaded(lines: &str) -> Result<LoadedConfig, ConfigError> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("myid"), "2\n").unwrap();
    let text = format!(
        "dataDir={}\nclientPort=1\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\n\
         server.3=c:1:2\n{lines}\n",
        dir.path().display()
    );
    Config::load(ConfigSources {
        text: Some(text.into_bytes()),
        ..ConfigSources::default()
    })
}

fn member(lines: &str) -> EnsembleConfig {
    let loaded = loaded(lines).unwrap_or_else(|error| panic!("{lines}: {error}"));
    loaded.config.ensemble.expect("a member")
}

/// Returns the number of warnings.
fn warning_count(lines: &str) -> usize {
    loaded(lines).expect(lines).warnings.len()
}

#[test]
fn what_is_not_set_leaves_the_choice_to_the_server() {
    let m = member("");
    assert!(m.observer_logs && m.keep_alive && !m.force_snapshot_sync);
    assert_eq!((m.commit_log_count, m.snapshot_size_factor), (None, None));
    assert_eq!((m.greeting_ms, m.connect_retry_ms), (None, None));
    assert_eq!((m.max_snap_syncs, m.max_diff_syncs), (10, 100));
    assert_eq!(m.bind_attempts, Some(3));
    assert_eq!(m.observer_election_delay_ms, 0);
    assert_eq!(m.reachability_ms, None);
}

#[test]
fn failover_switches() {
    for (lines, fast_failover, linearizable_reads) in [
        ("", true, false),
        ("fastFailover=false", false, false),
        ("fastFailover=TRUE\nlinearizableReads=true", true, true),
        ("linearizableReads=true", true, true),
        ("fastFailover=false\nlinearizableReads=false", false, false),
    ] {
        let config = loaded(lines).expect(lines).config;
        assert_eq!(config.fast_failover, fast_failover, "{lines}");
        assert_eq!(config.linearizable_reads, linearizable_reads, "{lines}");
        assert_eq!(warning_count(lines), 0, "{lines}");
    }
    for (lines, ms) in [("", 500), ("failureTimeoutMs=2500", 2500)] {
        assert_eq!(loaded(lines).expect(lines).config.failure_timeout_ms, ms);
    }
    for (lines, message) in [
        ("failureTimeoutMs=2", "expected at least 500 milliseconds"),
        ("failureTimeoutMs=2s", "failureTimeoutMs"),
        ("fastFailover=on", "expected true or false"),
        ("linearizableReads=yes", "expected true or false"),
        (
            "fastFailover=false\nlinearizableReads=true",
            "requires fastFailover",
        ),
    ] {
        let error = loaded(lines).expect_err(lines).to_string();
        assert!(error.contains(message), "{lines}: {error}");
    }
}

#[test]
fn how_members_catch_up() {
    for (lines, count, said) in [
        ("commitLogCount=700", Some(700), 0),
        ("commitLogCount=500", Some(500), 0),
        ("commitLogCount=499", Some(500), 1),
        ("commitLogCount=many", None, 1),
    ] {
        assert_eq!(member(lines).commit_log_count, count, "{lines}");
        assert_eq!(warning_count(lines), said, "{lines}");
    }
    for (lines, factor, said) in [
        ("snapshotSizeFactor=0.5", Some(0.5), 0),
        ("snapshotSizeFactor=0.33", Some(0.33), 0),
        ("snapshotSizeFactor=0", Some(0.0), 0),
        ("snapshotSizeFactor=-1", Some(-1.0), 0),
        ("snapshotSizeFactor=1.5", None, 1),
        ("snapshotSizeFactor=NaN", None, 1),
        ("snapshotSizeFactor=x", None, 1),
    ] {
        assert_eq!(member(lines).snapshot_size_factor, factor, "{lines}");
        assert_eq!(warning_count(lines), said, "{lines}");
    }
    assert!(member("forceSnapshotSync=true").force_snapshot_sync);
    let limits = member("leader.maxConcurrentSnapSyncs=2\nleader.maxConcurrentDiffSyncs=0");
    assert_eq!((limits.max_snap_syncs, limits.max_diff_syncs), (2, 100));
}

#[test]
fn connections_between_members() {
    for (lines, attempts) in [
        ("electionPortBindRetry=0", None),
        ("electionPortBindRetry=7", Some(7)),
        ("electionPortBindRetry=-1", Some(3)),
    ] {
        assert_eq!(member(lines).bind_attempts, attempts, "{lines}");
    }
    let m = member(
        "tcpKeepAlive=true\nquorumCnxnTimeoutMs=1234\nleaderConnectDelayDuringRetryMs=50\n\
         leaderServes=no",
    );
    assert!(m.keep_alive);
    assert_eq!((m.greeting_ms, m.connect_retry_ms), (Some(1234), Some(50)));
    assert_eq!(member("quorumCnxnTimeoutMs=-5").greeting_ms, None);
}

#[test]
fn several_addresses_are_looked_at() {
    let on = "multiAddress.enabled=true";
    assert_eq!(member(on).reachability_ms, Some(1000));
    let slow = format!("{on}\nmultiAddress.reachabilityCheckTimeoutMs=3000");
    assert_eq!(member(&slow).reachability_ms, Some(3000));
    let off = format!("{on}\nmultiAddress.reachabilityCheckEnabled=false");
    assert_eq!(member(&off).reachability_ms, None);
    let without = "multiAddress.reachabilityCheckTimeoutMs=3000";
    assert_eq!(member(without).reachability_ms, None);
    assert!(loaded("server.3=c:1:2|d:1:2").is_err());
    assert!(loaded(&format!("server.3=c:1:2|d:1:2\n{on}")).is_ok());
}

#[test]
fn observers() {
    for (lines, logs) in [
        ("syncEnabled=false", false),
        ("observer.syncEnabled=false", false),
        ("syncEnabled=false\nobserver.syncEnabled=true", true),
        ("syncEnabled=true\nobserver.syncEnabled=false", false),
    ] {
        assert_eq!(member(lines).observer_logs, logs, "{lines}");
    }
    let delay = "observer.election.DelayMs=200";
    assert_eq!(member(delay).observer_election_delay_ms, 200);
    let negative = "observer.election.DelayMs=-200";
    assert_eq!(member(negative).observer_election_delay_ms, 0);
}

#[test]
fn ensemble_features_are_off_on_a_standalone_server() {
    let lines = "leaderServes=no\nlocalSessionsEnabled=true\nconnection_throttle_tokens=9\n\
                 connection_throttle_weight_enabled=true\nconnection_throttle_global_session_weight=3";
    let member = loaded(lines).unwrap().config.settings;
    assert_eq!((member.leader_serves, member.local_sessions), (false, true));
    assert_eq!(member.server_id, 2);
    assert_eq!(member.connection_throttle.new_session, 1);
    let text = format!("dataDir=/nowhere\nclientPort=1\n{lines}\n");
    let alone = Config::load(ConfigSources {
        text: Some(text.into_bytes()),
        ..ConfigSources::default()
    });
    let alone = alone.unwrap().config.settings;
    assert_eq!((alone.leader_serves, alone.local_sessions), (true, false));
    assert_eq!(alone.server_id, 1);
    assert_eq!(alone.connection_throttle.new_session, 3);
}

/// If the configuration file is read-only, the server stores memberships in the data directory.
#[test]
fn the_newest_list_in_the_data_directory_counts() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("myid"), "1").unwrap();
    let load = |reconfig: bool| {
        let text = format!(
            "dataDir={}\nclientPort=5\ninitLimit=5\nsyncLimit=2\nreconfigEnabled={reconfig}\n\
             server.1=old:1:2\nserver.2=b:1:2\n",
            dir.path().display()
        );
        let loaded = Config::load(ConfigSources {
            text: Some(text.into_bytes()),
            ..ConfigSources::default()
        });
        let config = loaded.unwrap().config;
        let membership = config.membership.unwrap();
        let host = membership.members[&1].addresses[0].host.clone();
        (host, membership.version, config.client_port)
    };
    assert_eq!(load(true), ("old".to_owned(), 0, Some(5)));
    for (version, host) in [("9", "early"), ("1a", "new")] {
        let file = dir.path().join(format!("zoo.cfg.dynamic.{version}"));
        let list = format!("server.1={host}:1:2;6\nserver.2=b:1:2");
        std::fs::write(file, list).unwrap();
    }
    assert_eq!(load(true), ("new".to_owned(), 0x1a, Some(6)));
    assert_eq!(load(false).0, "old");
}

/// With `--peers`, removing the setting of the plaintext client port disables that port.
#[test]
fn a_member_that_joins_has_the_ports_of_its_settings() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("myid"), "1").unwrap();
    let list = "server.1=a:1:2:participant;6\nserver.2=b:1:2:participant;6\n";
    std::fs::write(dir.path().join("zoo.cfg.dynamic.7"), list).unwrap();
    let secure = "secureClientPort=5\nssl.keyStore.location=/k\nssl.trustStore.location=/t";
    for (line, own, expected) in [
        (secure, "a:1:2:participant", None),
        ("clientPort=5", "a:1:2:participant;5", Some(5)),
        ("", "a:1:2:participant;2181", Some(2181)),
    ] {
        let loaded = Config::load(ConfigSources {
            text: Some(format!("dataDir={}\n{line}\n", dir.path().display()).into_bytes()),
            joins: Some(Member::parse(1, own, false).unwrap()),
            ..ConfigSources::default()
        });
        assert_eq!(loaded.unwrap().config.client_port, expected, "{line}");
    }
}

#[test]
fn a_backup_is_the_task_of_a_member_that_exists() {
    let told = |id: i64| warning_count(&format!("backup.place=/b\nbackup.member={id}"));
    assert_eq!(
        (told(3), told(4)),
        (warning_count(""), warning_count("") + 1)
    );
}

/// A server that cannot write `zoo.cfg` stores the membership in its data directory, and must warn
/// that edits to the members in `zoo.cfg` have no effect.
#[test]
fn a_kept_list_that_says_something_else_is_named() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("myid"), "1\n").unwrap();
    let kept = "server.1=a:1:2:participant;3\nserver.2=b:1:2:participant;3\n";
    std::fs::write(dir.path().join("zoo.cfg.dynamic.100000000"), kept).unwrap();
    let said = |second: &str| {
        let text = format!(
            "dataDir={}\nclientPort=3\ninitLimit=5\nsyncLimit=2\nreconfigEnabled=true\nserver.1=a:1:2\n\
             server.2={second}:1:2\n",
            dir.path().display()
        );
        let loaded = Config::load(ConfigSources {
            text: Some(text.into_bytes()),
            ..ConfigSources::default()
        });
        let warnings = loaded.unwrap().warnings;
        let warnings = warnings.iter().map(ToString::to_string);
        warnings
            .filter(|text| text.contains("members that this server last had"))
            .count()
    };
    assert_eq!((said("b"), said("new")), (0, 1));
}

#[test]
fn a_configuration_that_a_membership_change_has_outdated_is_only_noted() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("myid"), "1\n").unwrap();
    let first = "server.1=a:1:2\nserver.2=b:1:2\n";
    std::fs::write(dir.path().join("zoo.cfg.dynamic.0"), first).unwrap();
    let grown = format!("{first}server.3=c:1:2\n");
    std::fs::write(dir.path().join("zoo.cfg.dynamic.100000005"), grown).unwrap();
    let levels = |lines: &str| {
        let text = format!(
            "dataDir={}\nclientPort=3\ninitLimit=5\nsyncLimit=2\nreconfigEnabled=true\n{lines}",
            dir.path().display()
        );
        let loaded = Config::load(ConfigSources {
            text: Some(text.into_bytes()),
            ..ConfigSources::default()
        });
        let warnings = loaded.unwrap().warnings.into_iter();
        let about_members = warnings.filter(|it| it.text.contains("dynamic.100000005"));
        Vec::from_iter(about_members.map(|it| it.level))
    };
    assert_eq!(levels(first), [zooid_config::WarningSeverity::Note]);
    // This edit has no effect.
    let edited = format!("{first}server.9=d:1:2:observer\n");
    assert_eq!(levels(&edited), [zooid_config::WarningSeverity::Warning]);
}
