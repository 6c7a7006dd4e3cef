//! Reads and validates the keys that Apache ZooKeeper does not have.

use std::collections::BTreeMap;

use zooid_proto::admin::is_valid_name;

use crate::keys::table::Key;
use crate::parsing::values::{Values, java_trim};
use crate::sections::read::only;
use crate::syntax::java::strict_bool;

pub(crate) fn administrators(v: &mut Values) -> BTreeMap<String, String> {
    let parse = |text: &str| -> Option<BTreeMap<_, _>> {
        let entries = text.split(',').map(java_trim).filter(|it| !it.is_empty());
        let entries = entries.map(|entry| {
            let (name, hash) = entry.split_once(':')?;
            let is_hash = hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
            (is_valid_name(name) && is_hash).then(|| (hash.to_ascii_lowercase(), name.to_owned()))
        });
        entries.collect()
    };
    let expected = "expected NAME:HASH,... where each HASH has 64 hexadecimal digits";
    only(
        v,
        Key::Administrators,
        |text| parse(text).is_some(),
        expected,
    );
    (v.text(Key::Administrators).as_deref())
        .and_then(parse)
        .unwrap_or_default()
}

/// A misspelt value must not leave the sessions unprotected.
pub(crate) fn secret_passwords(v: &mut Values) -> Option<bool> {
    let is_bool = |text: &str| strict_bool(text).is_some();
    only(v, Key::SecretPasswords, is_bool, "expected true or false");
    strict_bool(&v.text(Key::SecretPasswords)?)
}

/// Java starts the counter at the low 32 bits of the value. Readers of the log would take that jump for missing
/// transactions, so the epoch ends early instead. It always has room for one transaction.
pub(crate) fn last_counter(v: &mut Values) -> u32 {
    (u32::MAX - v.long(Key::InitialZxid) as u32).max(2)
}

pub(crate) fn leader_priority(v: &mut Values) -> u32 {
    let priority = u32::try_from(v.long(Key::LeaderPriority));
    if priority.is_err() {
        v.problem_key(Key::LeaderPriority, "expected 0 or more");
    } else if priority != Ok(0) && !v.bool(Key::FastFailover) {
        let text = "requires fastFailover, whose heartbeats carry it: remove fastFailover=false or this setting";
        v.problem_key(Key::LeaderPriority, text);
    }
    priority.unwrap_or(0)
}

pub(crate) fn availability_zone(v: &mut Values) -> Option<String> {
    let is_name = |text: &str| !java_trim(text).contains(char::is_whitespace);
    only(
        v,
        Key::AvailabilityZone,
        is_name,
        "expected a name without spaces",
    );
    let zone = java_trim(&v.text(Key::AvailabilityZone)?).to_owned();
    (!zone.is_empty()).then_some(zone)
}

/// A smaller limit is a mistake about the unit, and would refuse nearly every write.
const MIN_TREE_BYTES: u64 = 1 << 20;

pub(crate) fn max_tree_bytes(v: &mut Values) -> Option<u64> {
    let parse = |text: &str| {
        let bytes = java_trim(text).parse().ok();
        bytes.filter(|&bytes| bytes == 0 || bytes >= MIN_TREE_BYTES)
    };
    let expected = "expected a number of bytes without a unit, at least 1048576, or 0 for no limit";
    only(v, Key::MaxTreeBytes, |text| parse(text).is_some(), expected);
    parse(&v.text(Key::MaxTreeBytes)?)
}

/// One connection needs several identities: its address, a certificate, a login and their roles.
const MIN_IDENTITIES: i64 = 16;

pub(crate) fn max_identities(v: &mut Values) -> u64 {
    let count = v.long(Key::MaxIdentities);
    if count < MIN_IDENTITIES {
        v.problem_key(
            Key::MaxIdentities,
            format!("expected at least {MIN_IDENTITIES}"),
        );
    }
    count.max(MIN_IDENTITIES).unsigned_abs()
}

/// A shorter timeout would not outlast the retransmission of a lost TCP segment.
const MIN_FAILURE_TIMEOUT_MS: u64 = 500;

pub(crate) fn failure_timeout_ms(v: &mut Values) -> u64 {
    u64::try_from(v.long(Key::FailureTimeout)).unwrap_or(MIN_FAILURE_TIMEOUT_MS)
}

pub(crate) fn check_failover(v: &mut Values) {
    let errors = v.problems.len();
    for key in crate::parsing::values::STRICT_BOOLEANS {
        let is_bool = |text: &str| strict_bool(text).is_some();
        only(v, key, is_bool, "expected true or false");
    }
    let is_valid = v.problems.len() == errors;
    if v.long(Key::FailureTimeout) < MIN_FAILURE_TIMEOUT_MS.cast_signed() {
        let text = format!("expected at least {MIN_FAILURE_TIMEOUT_MS} milliseconds");
        v.problem_key(Key::FailureTimeout, text);
    }
    if is_valid && v.bool(Key::LinearizableReads) && !v.bool(Key::FastFailover) {
        let text = "requires fastFailover, which confirms reads with a quorum: remove fastFailover=false or this setting";
        v.problem_key(Key::LinearizableReads, text);
    }
}

#[cfg(test)]
mod tests {
    use crate::{Config, ConfigSources};

    fn sources(line: &str) -> ConfigSources {
        ConfigSources {
            text: Some(format!("dataDir=/data\nclientPort=2181\n{line}").into()),
            ..ConfigSources::default()
        }
    }

    #[test]
    fn founding_needs_all_voters_unless_autocreate_is_true_or_false() {
        for (line, expected) in [
            ("", true),
            ("db.autocreate=all-voters", true),
            ("db.autocreate=false", false),
            ("db.autocreate=true", false),
        ] {
            let loaded = Config::load(sources(line)).unwrap();
            assert_eq!(loaded.warnings, []);
            assert_eq!(loaded.config.autocreates_with_all_voters, expected);
        }
    }

    #[test]
    fn a_tree_limit_is_a_plausible_number_of_bytes() {
        let load = |value| Config::load(sources(&format!("maxTreeBytes={value}"))).ok();
        let limit = |value| load(value).map(|it| it.config.max_tree_bytes);
        assert_eq!(
            ["0", "1048576"].map(limit),
            [Some(Some(0)), Some(Some(1 << 20))]
        );
        assert_eq!(["512", "-1", "2G"].map(limit), [None; 3]);
    }

    #[test]
    fn a_leader_priority_is_not_negative_and_needs_heartbeats() {
        let priority = |lines| {
            let loaded = Config::load(sources(lines)).ok()?;
            Some(loaded.config.leader_priority)
        };
        assert_eq!(["", "leaderPriority=10"].map(priority), [Some(0), Some(10)]);
        let invalid = [
            "leaderPriority=-1",
            "leaderPriority=high",
            "leaderPriority=1\nfastFailover=false",
        ];
        assert_eq!(invalid.map(priority), [None; 3]);
        assert!(!crate::overrides::policy::is_replicated("leaderPriority"));
    }

    #[test]
    fn conditional_commit_is_on_unless_it_is_false() {
        let is_on = |lines| {
            let loaded = Config::load(sources(lines)).ok()?;
            Some(loaded.config.conditional_commit)
        };
        let lines = ["", "conditionalCommit=false", "conditionalCommit=off"];
        assert_eq!(lines.map(is_on), [Some(true), Some(false), None]);
    }
}
