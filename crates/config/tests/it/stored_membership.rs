//! The choice between the configured membership and the stored ones.

use zooid_config::MembershipChoice::{Configured, Edited, Stored};
use zooid_config::{
    Config, ConfigSources, LoadedConfig, Membership, StoredVersions, choose_membership,
};

fn members(ids: &[i64], client_port: u16, version: i64) -> Membership {
    let line = |id| format!("server.{id}=zk{id}:2888:3888:participant;{client_port}\n");
    let text = String::from_iter(ids.iter().map(line)) + &format!("version={version:x}");
    Membership::parse(&text, true).unwrap()
}

/// A founder that has grown to three voters.
fn grown() -> StoredVersions {
    let versions = [(0, &[1][..]), (5, &[1, 2]), (9, &[1, 2, 3])];
    StoredVersions::from_iter(versions.map(|(at, ids)| (at, Some(members(ids, 2181, at)))))
}

#[test]
fn outdated_file_never_brings_back_its_voters() {
    for prefers_stored in [false, true] {
        for outdated in [
            members(&[1], 2181, 0),
            members(&[1], 2182, 0),
            members(&[1, 2], 2181, 5),
        ] {
            let choice = choose_membership(&outdated, &grown(), prefers_stored);
            assert_eq!(choice, Stored(9), "{outdated}");
        }
    }
}

#[test]
fn edited_or_newer_file_applies() {
    for (file, choice) in [
        (members(&[1, 2, 4], 2181, 0), Edited),
        (members(&[1, 2, 3], 2182, 0), Edited),
        (members(&[1, 2, 3], 2181, 9), Configured),
        (members(&[1], 2181, 12), Configured),
    ] {
        assert_eq!(choose_membership(&file, &grown(), true), choice, "{file}");
    }
}

#[test]
fn versions_that_a_copy_has_left_behind_do_not_make_the_configuration_stale() {
    let staging = |version| members(&[11, 12, 13], 2181, version);
    // A reset leaves version 1, and an earlier copy any version between those of the original.
    for left in [1, 3, 7] {
        let mut stored = grown();
        stored.insert(left, Some(staging(left)));
        for file in [staging(0), staging(left)] {
            assert_eq!(choose_membership(&file, &stored, true), Edited, "{file}");
        }
    }
    let mut stored = grown();
    stored.insert(11, Some(staging(11)));
    stored.insert(12, Some(members(&[11, 12, 14], 2181, 12)));
    assert_eq!(choose_membership(&staging(0), &stored, true), Stored(12));
}

#[test]
fn outdated_file_is_stale_after_every_server_was_replaced() {
    let (mut in_turn, mut at_once) = (grown(), grown());
    for (version, ids) in [(10, [2, 3, 4]), (11, [3, 4, 5]), (12, [4, 5, 6])] {
        in_turn.insert(version, Some(members(&ids, 2181, version)));
    }
    at_once.insert(12, in_turn[&12].clone());
    for (ids, stored) in [(&[1, 2][..], &in_turn), (&[1], &at_once)] {
        let file = members(ids, 2181, 0);
        assert_eq!(choose_membership(&file, stored, true), Stored(12), "{file}");
    }
}

#[test]
fn unreadable_version_is_not_taken_for_an_edit() {
    let mut stored = grown();
    stored.insert(0, None);
    let choice = choose_membership(&members(&[1], 2181, 0), &stored, false);
    assert_eq!(choice, Stored(9));
}

#[test]
fn directory_of_0_1_1_keeps_the_rule_of_that_release() {
    let (mut stored, file) = (grown(), members(&[1, 2, 4], 2181, 0));
    stored.remove(&0);
    assert_eq!(choose_membership(&file, &stored, true), Stored(9));
    assert_eq!(choose_membership(&file, &stored, false), Edited);
}

/// Loads `lines` beside stored files of format 1: a founder's first line, and what a reset has kept.
fn load_after_reset(first: &str, lines: &str) -> LoadedConfig {
    let dir = tempfile::tempdir().unwrap();
    let kept = "server.1=zk1:2888:3888:participant\nserver.2=zk2:2888:3888:participant\nserver.3=zk3:2888:3888:participant";
    for (name, text) in [
        ("myid", "1"),
        ("zoo.cfg.dynamic.0", first),
        ("zoo.cfg.dynamic.1", kept),
    ] {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    let settings = "clientPort=1\ninitLimit=5\nsyncLimit=2\nreconfigEnabled=true";
    let text = format!("dataDir={}\n{settings}\n{lines}", dir.path().display());
    let sources = ConfigSources {
        text: Some(text.into_bytes()),
        ..ConfigSources::default()
    };
    Config::load(sources).unwrap()
}

#[test]
fn stored_files_apply_unless_the_lines_were_removed() {
    let first = "server.1=zk1:2888:3888:participant";
    let kept = load_after_reset(first, first).config.membership.unwrap();
    assert_eq!((kept.members.len(), kept.version), (3, 1));
    assert!(load_after_reset("", "").config.ensemble.is_some());
    assert!(load_after_reset(first, "").config.ensemble.is_none());
}

#[test]
fn own_wildcard_address_is_no_reason_to_warn() {
    for (own, warns) in [("0.0.0.0", false), ("other", true)] {
        let lines =
            format!("server.1={own}:2888:3888\nserver.2=zk2:2888:3888\nserver.3=zk3:2888:3888");
        let warnings = format!("{:?}", load_after_reset(&lines, &lines).warnings);
        assert_eq!(
            warnings.contains("lists an earlier membership"),
            warns,
            "{own}"
        );
    }
}
