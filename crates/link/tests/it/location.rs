//! Which changes of a source's addresses and members need the operator's consent.

use zooid_link::location::{SourceGuard, SourceLocation, SourceMatch};

/// A record in format 1.
const RECORD: &str =
    r#"{"format":1,"addresses":["a1:8080","a2:8080"],"members":["a1:2888","a2:2888","a3:2888"]}"#;

fn guard(from: &str, members: &str, previous: &str) -> SourceGuard {
    let words = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
    let lines = members.split_whitespace().zip(1..);
    let lines = lines.map(|(member, id)| format!("server.{id}={member}:3888:participant;2181\n"));
    SourceGuard::new(&words(from), &lines.collect::<String>(), &words(previous)).unwrap()
}

fn recorded() -> SourceLocation {
    serde_json::from_str(RECORD).unwrap()
}

#[test]
fn the_record_does_not_depend_on_order_or_spelling() {
    let guard = guard("https://A2:8080/ a1", "a3:2888 A1:2888 a2:2888", "");
    assert_eq!(serde_json::to_string(guard.location()).unwrap(), RECORD);
}

#[test]
fn ordinary_changes_need_no_consent() {
    for (change, from, members) in [
        ("reordered", "a2 a1", "a1:2888 a2:2888 a3:2888"),
        ("one replaced", "a1 a4", "a1:2888 a4:2888 a3:2888"),
        ("another member", "a3", "a1:2888 a2:2888 a3:2888"),
        ("a new member", "a4", "a3:2888 a4:2888 a5:2888"),
        ("an IPv6 member", "[fd00::4]:8080", "a3:2888 [fd00::4]:2888"),
        ("new members, same address", "a1", "b1:2888 b2:2888"),
        ("members unreadable", "a2", ""),
    ] {
        let found = guard(from, members, "").check(&recorded());
        assert_eq!(found.expect(change), SourceMatch::Same, "{change}");
    }
}

#[test]
fn a_clone_needs_consent() {
    for (clone, from, members) in [
        ("own configuration", "s1 s2", "s1:2888 s2:2888 s3:2888"),
        ("copied configuration", "a1.staging", "a1:2888 a2:2888"),
        ("same hosts", "a1:9080", "a1:4888 a2:4888"),
        ("standalone", "a3", ""),
    ] {
        for previous in ["", "elsewhere", from, "a2"] {
            let error = guard(from, members, previous).check(&recorded());
            let error = error.expect_err(clone).to_string();
            assert!(
                error.contains("--previous-source a1:8080,a2:8080, and remove"),
                "{error}"
            );
        }
        let found = guard(from, members, "a2 a1").check(&recorded());
        assert_eq!(found.expect(clone), SourceMatch::Moved, "{clone}");
    }
}

#[test]
fn a_wildcard_address_is_not_a_shared_member() {
    let production = guard("a1", "0.0.0.0:2888 a2:2888", "");
    let staging = guard("s1 s2", "0.0.0.0:2888 s2:2888", "");
    assert!(staging.check(production.location()).is_err());
}

#[test]
fn a_record_in_a_newer_format_is_rejected() {
    let newer = serde_json::from_str(&RECORD.replace(":1,", ":2,")).unwrap();
    let error = guard("a1", "", "").check(&newer).unwrap_err();
    assert!(error.to_string().contains("newer release"), "{error}");
}
