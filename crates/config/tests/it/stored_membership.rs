//! The choice between the configured membership and the stored ones.

use zooid_config::Membership;
use zooid_config::internal::MembershipChoice::{Configured, Edited, Stored};
use zooid_config::internal::{StoredVersions, choose_membership};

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
