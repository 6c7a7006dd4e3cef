//! Reads and validates the settings for which the released [`Config`](crate::Config) has no field.

use std::collections::BTreeMap;
use std::time::Duration;

use zooid_proto::admin::is_valid_name;

use crate::keys::table::Key;
use crate::parsing::values::{Values, is_all_voters, java_trim};
use crate::sections::read::only;
use crate::sections::tls::{OutboundStores, TlsScope};
use crate::syntax::java::strict_bool;

/// The settings that [`Config::extensions`](crate::Config::extensions) returns. Every new setting is a
/// field here.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Extensions {
    /// The names of the configured administrators, by the hash of their secret.
    pub administrators: BTreeMap<String, String>,
    /// Whether `db.autocreate` is `all-voters` or unset. Java reads that value as `false`, which is stricter.
    pub autocreates_with_all_voters: bool,
    /// The server's availability zone, if one is configured.
    pub availability_zone: Option<String>,
    /// Whether this member, while it leads, offers conditional commit to its followers.
    pub conditional_commit: bool,
    /// Whether the log bypasses the page cache where that is possible.
    pub direct_log_writes: bool,
    /// Whether a member detects failures quickly and keeps its clients across elections.
    pub fast_failover: bool,
    /// The silence after which a member with fast failover suspects another, ms.
    pub failure_timeout_ms: u64,
    /// Whether new sessions get passwords that only the members can derive, if that is configured.
    pub secret_passwords: Option<bool>,
    /// The zxid counter at which this member, as the leader, ends its epoch.
    pub last_counter: u32,
    /// A leader hands over to a member with a higher one.
    pub leader_priority: u32,
    /// Whether a member confirms every read with a quorum.
    pub linearizable_reads: bool,
    /// The memory for the tree, if it is configured. 0 means no limit.
    pub max_tree_bytes: Option<u64>,
    /// The number of identities that a connection may have.
    pub max_identities: u64,
    /// Whether `waitingBytes.session` is configured. Its default applies only under memory pressure.
    pub is_session_bytes_set: bool,
    /// The stores for connections to the client ports of other members.
    pub clients_outbound: Option<OutboundStores>,
    /// The stores for connections to the quorum and election ports of other members.
    pub members_outbound: Option<OutboundStores>,
    /// The configured purge interval. The first purge runs at startup.
    pub purge_interval: Option<Duration>,
    /// Whether `autopurge.snapRetainCount` is set, even to its default. If not, a nearly full disk
    /// retains fewer snapshots.
    pub has_snap_retain_count: bool,
    /// Whether `snapCount` has a valid value, even its default. If not, snapshots also wait for the
    /// log to outgrow the last one.
    pub has_snap_count: bool,
    #[cfg(test)]
    test_password: Option<String>,
}

impl Extensions {
    pub(crate) fn read(v: &mut Values) -> Extensions {
        check_failover(v);
        let snap_count = v.text(Key::SnapCount);
        Extensions {
            administrators: administrators(v),
            autocreates_with_all_voters: v
                .text(Key::DbAutocreate)
                .is_none_or(|text| is_all_voters(&text)),
            availability_zone: availability_zone(v),
            conditional_commit: v.bool(Key::ConditionalCommit),
            direct_log_writes: v.bool(Key::DirectLogWrites),
            fast_failover: v.bool(Key::FastFailover),
            failure_timeout_ms: u64::try_from(v.long(Key::FailureTimeout))
                .unwrap_or(MIN_FAILURE_TIMEOUT_MS),
            secret_passwords: secret_passwords(v),
            last_counter: last_counter(v),
            leader_priority: leader_priority(v),
            linearizable_reads: v.bool(Key::LinearizableReads),
            max_tree_bytes: max_tree_bytes(v),
            max_identities: max_identities(v),
            is_session_bytes_set: v.text(Key::WaitingBytesSession).is_some(),
            clients_outbound: OutboundStores::find(v, TlsScope::Clients),
            members_outbound: OutboundStores::find(v, TlsScope::Members),
            // These two are no system properties. `Config::parse_extensions` takes them from the file.
            purge_interval: None,
            has_snap_retain_count: false,
            has_snap_count: snap_count
                .is_some_and(|text| Key::SnapCount.spec().parse(&text).is_ok()),
            #[cfg(test)]
            test_password: v.text(Key::TestPassword),
        }
    }
}

fn administrators(v: &mut Values) -> BTreeMap<String, String> {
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
fn secret_passwords(v: &mut Values) -> Option<bool> {
    let is_bool = |text: &str| strict_bool(text).is_some();
    only(v, Key::SecretPasswords, is_bool, "expected true or false");
    strict_bool(&v.text(Key::SecretPasswords)?)
}

/// Java starts the counter at the low 32 bits of the value. Readers of the log would take that jump for missing
/// transactions, so the epoch ends early instead. It always has room for one transaction.
fn last_counter(v: &mut Values) -> u32 {
    (u32::MAX - v.long(Key::InitialZxid) as u32).max(2)
}

fn leader_priority(v: &mut Values) -> u32 {
    let priority = u32::try_from(v.long(Key::LeaderPriority));
    if priority.is_err() {
        v.problem_key(Key::LeaderPriority, "expected 0 or more");
    } else if priority != Ok(0) && !v.bool(Key::FastFailover) {
        let text = "requires fastFailover, whose heartbeats carry it: remove fastFailover=false or this setting";
        v.problem_key(Key::LeaderPriority, text);
    }
    priority.unwrap_or(0)
}

fn availability_zone(v: &mut Values) -> Option<String> {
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

fn max_tree_bytes(v: &mut Values) -> Option<u64> {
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

fn max_identities(v: &mut Values) -> u64 {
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

fn check_failover(v: &mut Values) {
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
    use crate::keys::table::{KEYS, released};
    use crate::{Config, ConfigSources, SettingScope, SupportLevel};

    fn sources(line: &str) -> ConfigSources {
        ConfigSources {
            text: Some(format!("dataDir=/data\nclientPort=2181\n{line}").into()),
            ..ConfigSources::default()
        }
    }

    #[test]
    fn a_new_key_is_read_reported_and_documented() {
        let loaded = Config::load(sources("test.password=s3cret")).unwrap();
        assert_eq!(loaded.warnings, []);
        assert_eq!(
            loaded.config.parse_extensions().test_password.unwrap(),
            "s3cret"
        );
        assert!(!format!("{:?}", loaded.config).contains("s3cret"));
        let report = |line| crate::check(sources(line)).text;
        assert!(report("test.password=s3cret").contains("test.password=***"));
        assert!(report("test.pasword=").contains("did you mean test.password?"));
        assert!(crate::render_markdown().contains("`test.password`"));
    }

    #[test]
    fn a_new_key_leaves_the_released_table_as_it_is() {
        assert!(crate::is_key("test.password") && crate::find("test.password").is_none());
        for (index, spec) in released::KEYS.iter().enumerate() {
            assert_eq!(spec.key as usize, index);
            assert_eq!(spec.key.in_table().spec().name, spec.name);
        }
    }

    #[test]
    fn the_value_of_every_new_key_is_kept_as_a_property() {
        let is_released = |key| released::KEYS.iter().any(|spec| spec.key.in_table() == key);
        let honoured = KEYS
            .iter()
            .filter(|spec| spec.class == SupportLevel::Honoured);
        let new: Vec<_> = honoured.filter(|spec| !is_released(spec.key)).collect();
        assert!(!new.is_empty());
        for spec in new {
            let is_file_key =
                matches!(spec.form, SettingScope::File | SettingScope::FileOrProperty);
            assert!(!is_file_key && !spec.name.ends_with('*'), "{}", spec.name);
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
            assert_eq!(
                loaded.config.parse_extensions().autocreates_with_all_voters,
                expected
            );
        }
    }

    #[test]
    fn a_tree_limit_is_a_plausible_number_of_bytes() {
        let load = |value| Config::load(sources(&format!("maxTreeBytes={value}"))).ok();
        let limit = |value| load(value).map(|it| it.config.parse_extensions().max_tree_bytes);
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
            Some(loaded.config.parse_extensions().leader_priority)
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
            Some(loaded.config.parse_extensions().conditional_commit)
        };
        let lines = ["", "conditionalCommit=false", "conditionalCommit=off"];
        assert_eq!(lines.map(is_on), [Some(true), Some(false), None]);
    }

    #[test]
    fn a_program_can_change_a_setting_through_its_property() {
        let mut config = Config::default_standalone();
        assert!(config.parse_extensions().fast_failover);
        config
            .properties
            .insert("zookeeper.fastFailover".into(), "false".into());
        assert!(!config.parse_extensions().fast_failover);
    }
}
