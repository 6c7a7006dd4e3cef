//! The stored format of the policy, and its precedence over a member's files.

use zooid_config::internal::{ConfigTexts, Policy, PolicyEntry, users_in};
use zooid_config::{ActiveValues, ConfigSources};

const CURRENT: &str = "# zooid-policy format=1 id=a version=7\n";
const OUTDATED: &str = "# zooid-policy format=1 id=a version=6\n";
const FOREIGN: &str = "# zooid-policy format=1 id=b version=9\n";

fn texts(config: &str, overrides: &str, is_config_writable: bool) -> ConfigTexts {
    ConfigTexts {
        config: Some(config.into()),
        overrides: overrides.into(),
        is_config_writable,
    }
}

/// It has replaced `api.access=all`, and removed the user `bob`.
fn policy(value: Option<&str>) -> Policy {
    let mut policy = Policy {
        id: 10,
        version: 7,
        secret: [b's'; 32],
        ..Policy::default()
    };
    let replaced = texts("api.access=all", "", true).replaced_by("api.access", value.is_none());
    let entry = PolicyEntry {
        version: 7,
        value: value.map(str::to_owned),
        replaced: replaced.into_iter().collect(),
    };
    policy.settings.insert("api.access".to_owned(), entry);
    policy.users.insert(
        "bob".to_owned(),
        PolicyEntry {
            version: 7,
            ..PolicyEntry::default()
        },
    );
    policy
}

#[test]
fn format_1_is_read_whole_or_not_at_all() {
    const SAMPLE: &[u8] = b"\0ZPL\0\0\0\x01\0\0\0\0\0\0\0\x0a\0\0\0\0\0\0\0\x07ssssssssssssssssssssssssssssssss\
        \0\0\0\x01\0\0\0\x0aapi.access\0\0\0\0\0\0\0\x07\0\0\0\x04none\0\0\0\x01\x0f\xa2u\x87\xa0\xe1\xe5\xcc\
        \0\0\0\x01\0\0\0\x03bob\0\0\0\0\0\0\0\x07\xff\xff\xff\xff\0\0\0\0";
    let mut policy = policy(Some("none"));
    assert_eq!(
        policy.encode().escape_ascii().to_string(),
        SAMPLE.escape_ascii().to_string()
    );
    assert!(Policy::decode(SAMPLE).unwrap() == policy);
    assert!((0..SAMPLE.len()).all(|length| Policy::decode(&SAMPLE[..length]).is_err()));
    policy
        .settings
        .insert("requireLaterScheme".to_owned(), PolicyEntry::default());
    assert!(Policy::decode(&policy.encode()).is_err());
}

#[test]
fn the_later_of_the_policy_and_an_edit_applies() {
    for stored in [Some("none"), None] {
        for (marker, line, in_config, in_overrides) in [
            (CURRENT, "api.access=all", Some("all"), Some("all")),
            (CURRENT, "", None, None),
            (OUTDATED, "api.access=local", stored, stored),
            (FOREIGN, "api.access=all", stored, stored),
            ("", "", stored, stored),
            ("", "api.access=all", stored, stored),
            ("", "api.access=local", Some("local"), stored),
        ] {
            for text in ["\n", "\r\n"].map(|end| format!("{marker}{line}\n").replace('\n', end)) {
                for (old, expected) in [
                    (texts(&text, "", true), in_config),
                    (texts("", &text, false), in_overrides),
                ] {
                    let new = old.updated(&policy(stored), &old);
                    let value = new
                        .overridden()
                        .remove("api.access")
                        .or(new.configured().remove("api.access"));
                    assert_eq!(
                        value.as_deref(),
                        expected,
                        "{stored:?} {text:?} {}",
                        old.is_config_writable
                    );
                    assert!(new.updated(&policy(stored), &new) == new);
                }
            }
        }
    }
}

#[test]
fn a_reload_applies_an_edit_back_to_a_replaced_value() {
    let (policy, loaded) = (policy(Some("none")), texts("api.access=none", "", true));
    let reloaded = texts("api.access=all", "", true).updated(&policy, &loaded);
    assert_eq!(
        reloaded.local_changes(&policy)["api.access"].as_deref(),
        Some("all")
    );
    assert!(loaded.local_changes(&policy).is_empty());
}

#[test]
fn after_an_unset_a_generated_line_returns_unless_it_grants_access() {
    for (line, returns) in [("api.access=none", true), ("api.access=all", false)] {
        let (mut policy, unsaved) = (policy(None), texts(line, OUTDATED, true));
        policy
            .settings
            .get_mut("api.access")
            .unwrap()
            .replaced
            .extend(unsaved.replaced_by("api.access", true));
        assert_eq!(unsaved.unsaved(&policy), ["api.access"]);
        assert_eq!(
            texts(line, CURRENT, true).unsaved(&policy).is_empty(),
            returns,
            "{line}"
        );
    }
}

#[test]
fn a_reverted_policy_changes_the_files_that_include_the_later_one() {
    let (mut policy, files) = (
        policy(Some("none")),
        texts(&format!("{CURRENT}api.access=none"), CURRENT, true),
    );
    policy.revert_to(&Policy::default());
    assert!(files.updated(&policy, &files).configured().is_empty());
}

#[test]
fn an_outdated_password_file_loses_a_removed_user() {
    let text = policy(None)
        .update_users(b"ann:a:1\r\n bob :a:2\r\nbobby:a:3")
        .unwrap();
    assert_eq!(
        Vec::from_iter(users_in(&text).into_keys()),
        ["ann", "bobby"]
    );
    assert!(text.starts_with(CURRENT.as_bytes()) && policy(None).update_users(&text).is_none());
}

#[test]
fn a_reload_refuses_a_value_that_its_key_cannot_have() {
    let text = Some(b"dataDir=/data\nclientPort=2181".to_vec());
    let sources = ConfigSources {
        text: text.clone(),
        ..ConfigSources::default()
    };
    let (loaded, values) = ActiveValues::load(sources).unwrap();
    for (key, valid, invalid) in [
        ("api.access", "None", "off"),
        ("4lw.commands.whitelist", "ruok, mntr", "ruok mntr"),
        (
            "DigestAuthenticationProvider.superDigest",
            "super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
            "super:secret",
        ),
    ] {
        let reloads = |value| {
            values
                .reload(
                    &loaded.config,
                    text.clone(),
                    format!("{key}={value}").as_bytes(),
                )
                .is_ok()
        };
        assert_eq!([valid, invalid].map(reloads), [true, false], "{key}");
    }
}

#[test]
fn a_line_that_a_command_has_saved_is_a_change_until_the_policy_has_it() {
    const SAMPLE: &str = "# zooid-unreplicated format=1 api.access\napi.access=none\n";
    let changes = |it: &ConfigTexts| it.local_changes(&Policy::default()).len();
    let mut saved = texts("api.access=all\n", "", true);
    assert_eq!(changes(&saved), 0);
    for value in ["local", "none"] {
        saved.set("api.access", Some(value));
    }
    assert!(saved == texts(SAMPLE, "", true));
    for end in ["\n", "\r\n", "\r", " \n"] {
        let saved = texts(&SAMPLE.replace('\n', end), "", true);
        assert_eq!(changes(&saved), 1);
        assert_eq!(changes(&saved.updated(&policy(Some("none")), &saved)), 0);
    }
    saved.set("api.access", None);
    assert!(saved == texts("", "", true));
}
