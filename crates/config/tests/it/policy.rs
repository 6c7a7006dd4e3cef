//! The stored format of the policy, and the values that it accepts.

use zooid_config::{
    ActiveValues, ConfigSources, PasswordMode, Policy, PolicyEntry, SECRET_PASSWORDS_KEY,
    SubtreeAcl, is_replicated,
};
use zooid_proto::records::Acl;

/// It has replaced `api.access=all`, and removed the user `bob`.
fn policy(value: Option<&str>) -> Policy {
    let entry = |value: Option<&str>| PolicyEntry {
        version: 7,
        value: value.map(str::to_owned),
        is_edit: false,
    };
    Policy {
        id: 10,
        version: 7,
        secret: [b's'; 32],
        settings: [("api.access".to_owned(), entry(value))].into(),
        users: [("bob".to_owned(), entry(None))].into(),
        ..Policy::default()
    }
}

#[test]
fn format_1_is_read_whole_or_not_at_all() {
    const SAMPLE: &[u8] = b"\0ZPL\0\0\0\x01\0\0\0\0\0\0\0\x0a\0\0\0\0\0\0\0\x07ssssssssssssssssssssssssssssssss\
        \0\0\0\x01\0\0\0\x0aapi.access\0\0\0\0\0\0\0\x07\0\0\0\x04none\0\0\0\x01\x0f\xa2u\x87\xa0\xe1\xe5\xcc\
        \0\0\0\x01\0\0\0\x03bob\0\0\0\0\0\0\0\x07\xff\xff\xff\xff\0\0\0\0";
    let mut policy = policy(Some("none"));
    // The sample's unknown tag is dropped.
    let without_tag = SAMPLE
        .escape_ascii()
        .to_string()
        .replace(r"\x01\x0f\xa2u\x87\xa0\xe1\xe5\xcc", r"\x00");
    assert_eq!(policy.encode().escape_ascii().to_string(), without_tag);
    assert!(Policy::decode(SAMPLE).unwrap() == policy);
    assert!((0..SAMPLE.len()).all(|length| Policy::decode(&SAMPLE[..length]).is_err()));
    policy
        .settings
        .values_mut()
        .for_each(|it| it.is_edit = true);
    let edited = policy.encode();
    assert!(edited.escape_ascii().to_string().contains(r"\x01zpl-edit"));
    assert!(Policy::decode(&edited).unwrap() == policy);
    policy
        .settings
        .insert("requireLaterScheme".to_owned(), PolicyEntry::default());
    assert!(Policy::decode(&policy.encode()).is_err());
}

#[test]
fn format_2_is_used_only_while_there_is_a_subtree_acl() {
    const RULES: &[u8] = b"\0\0\0\x01\0\0\0\x02/a\
        \0\0\0\x01\0\0\0\x1f\0\0\0\x04sasl\0\0\0\x03bob\xff\xff\xff\xff";
    let without = policy(Some("none"));
    let mut sample = [&without.encode(), RULES].concat();
    sample[7] = 2;
    let mut with = without.clone();
    let rules = SubtreeAcl {
        enforced: Some(vec![Acl::new(31, "sasl", "bob")]),
        trial: None,
    };
    with.subtree_acls.insert("/a".to_owned(), rules);
    assert_eq!(with.encode(), sample);
    assert!(Policy::decode(&sample).unwrap() == with);
    assert!((0..sample.len()).all(|length| Policy::decode(&sample[..length]).is_err()));
    with.revert_to(&without);
    assert_eq!(with.encode()[7], 1);
}

#[test]
fn an_unset_later_setting_is_stored_under_a_name_that_0_1_2_knows() {
    let mut policy = policy(None);
    (policy.settings).insert(SECRET_PASSWORDS_KEY.to_owned(), PolicyEntry::default());
    let name = "authProvider.removed-session.secretPasswords";
    assert!(policy.encode().escape_ascii().to_string().contains(name));
    assert!(is_replicated(name));
    assert!(Policy::decode(&policy.encode()).unwrap() == policy);
}

#[test]
fn the_password_mode_is_stored_as_a_removal_that_0_1_4_keeps() {
    let name = "authProvider.removed-session.passwordMode";
    assert!(is_replicated(name));
    for (password_mode, hint) in [(PasswordMode::Secret, 1), (PasswordMode::Public, 2)] {
        let policy = Policy {
            id: 10,
            version: 7,
            secret: [b's'; 32],
            password_mode,
            ..Policy::default()
        };
        let sample = [
            &b"\0ZPL\0\0\0\x01\0\0\0\0\0\0\0\x0a\0\0\0\0\0\0\0\x07"[..],
            &[b's'; 32],
            b"\0\0\0\x01\0\0\0\x29",
            name.as_bytes(),
            b"\0\0\0\0\0\0\0\0\xff\xff\xff\xff\0\0\0\x01",
            &i64::to_be_bytes(hint),
            &[0; 4],
        ];
        assert_eq!(policy.encode(), sample.concat());
        assert!(Policy::decode(&sample.concat()).unwrap() == policy);
    }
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
        ("session.secretPasswords", "true", "yes"),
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
