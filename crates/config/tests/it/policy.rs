//! The stored format of the policy, and the values that it accepts.

use zooid_config::internal::{Policy, PolicyEntry};
use zooid_config::{ActiveValues, ConfigSources};

/// It has replaced `api.access=all`, and removed the user `bob`.
fn policy(value: Option<&str>) -> Policy {
    let entry = |value: Option<&str>, hints: &[i64]| PolicyEntry {
        version: 7,
        value: value.map(str::to_owned),
        is_edit: false,
        hints_for_0_1_2: hints.iter().copied().collect(),
    };
    Policy {
        id: 10,
        version: 7,
        secret: [b's'; 32],
        settings: [(
            "api.access".to_owned(),
            entry(value, &[0x0fa2_7587_a0e1_e5cc]),
        )]
        .into(),
        users: [("bob".to_owned(), entry(None, &[]))].into(),
    }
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
        .values_mut()
        .for_each(|it| it.is_edit = true);
    let edited = policy.encode();
    assert!(
        edited
            .escape_ascii()
            .to_string()
            .contains(r"\x02\x0f\xa2u\x87\xa0\xe1\xe5\xcczpl-edit")
    );
    assert!(Policy::decode(&edited).unwrap() == policy);
    policy
        .settings
        .insert("requireLaterScheme".to_owned(), PolicyEntry::default());
    assert!(Policy::decode(&policy.encode()).is_err());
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
