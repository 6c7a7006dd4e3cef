//! What a reload changes, keeps and refuses.

use zooid_config::{
    ActiveValues, Config, ConfigSources, OVERRIDES_FILE, ReloadedConfig, check_reloadable,
    with_setting,
};

fn sources(lines: &str) -> ConfigSources {
    ConfigSources {
        text: Some(format!("dataDir=/data\nclientPort=2181\n{lines}").into()),
        ..ConfigSources::default()
    }
}

fn reload(before: &str, after: &str) -> Result<ReloadedConfig, String> {
    let (loaded, values) = ActiveValues::load(sources(before)).unwrap();
    let reloaded = values.reload(&loaded.config, sources(after).text, b"");
    reloaded.map_err(|error| error.to_string())
}

#[test]
fn a_reloadable_key_gives_the_same_configuration_as_a_restart() {
    let users = tempfile::NamedTempFile::new().unwrap();
    let administrator = format!("ann:{}", "0".repeat(64));
    let values = [
        "true",
        "5000",
        "2000000",
        "all",
        "ip",
        users.path().to_str().unwrap(),
        "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        "super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
        "ruok",
        &administrator,
    ];
    let base = format!(
        "enforce.auth.schemes=digest\nsasl.passwordFile=/dev/null\nminSessionTimeout=1\nauthProvider.0={}\n",
        values[6]
    );
    let keys = zooid_config::KEYS
        .iter()
        .map(|spec| spec.name.replace('*', ""));
    let keys = Vec::from_iter(keys.filter(|key| check_reloadable(key).is_ok()));
    assert!(keys.len() > 30);
    for key in keys {
        let set = |value| reload(&base, &format!("{base}{key}={value}")).ok();
        let mut reloaded = values.into_iter().find_map(set).expect(&key);
        reloaded
            .stored
            .initial_text
            .clone_from(&reloaded.live.initial_text);
        assert_eq!(
            (reloaded.live, reloaded.changes.len()),
            (reloaded.stored, 1),
            "{key}"
        );
    }
}

#[test]
fn other_keys_keep_their_values_and_stay_listed() {
    let first = reload("maxCnxns=5", "tickTime=100").unwrap();
    assert_eq!(first.live.max_cnxns, None);
    assert!(!first.live.properties.contains_key("zookeeper.maxCnxns"));
    assert_eq!(first.live.settings.max_session_timeout_ms, 60_000);
    let second = first
        .values
        .reload(&first.live, sources("tickTime=100").text, b"");
    let [change] = &second.unwrap().changes[..] else {
        panic!("expected one change")
    };
    assert!(change.key == "tickTime" && change.needs_restart);
    assert!(
        reload("reconfigEnabled=true", "")
            .unwrap()
            .live
            .settings
            .reconfig
    );
}

#[test]
fn a_field_that_a_program_has_assigned_outlasts_a_reload() {
    let (mut loaded, values) = ActiveValues::load(sources("")).unwrap();
    loaded.config.settings.max_frame_bytes = 4096;
    loaded.config.admin.snapshot_enabled ^= true;
    let reloaded = values.reload(&loaded.config, sources("").text, b"");
    assert_eq!(reloaded.unwrap().live, loaded.config);
}

#[test]
fn invalid_values_are_refused() {
    for (lines, message) in [
        ("enforceQuota=ture", "expected true or false"),
        ("maxCnxns=many", "expected a whole number"),
        ("sessionRequireClientSASLAuth=true", "no users"),
        // This is valid only after a restart.
        ("tickTime=100\nmaxSessionTimeout=1000", "(6000 ms)"),
    ] {
        let error = reload("", lines).err().expect(lines);
        assert!(error.contains(message), "{error}");
    }
    assert!(reload("maxCnxns=many", "maxCnxns=many").is_ok());
    for key in ["dataDir", "superUser\ndataDir", "maxCnxs", ""] {
        assert!(check_reloadable(key).is_err(), "{key}");
    }
}

#[test]
fn overrides_of_format_1_take_precedence() {
    let dir = tempfile::tempdir().unwrap();
    let load = |overrides: &str| {
        std::fs::write(dir.path().join(OVERRIDES_FILE), overrides).unwrap();
        Config::load(ConfigSources {
            data_dir: Some(dir.path().into()),
            ..sources("maxCnxns=5")
        })
    };
    for text in [
        "# format 1\nmaxCnxns=7\n",
        "\u{feff}# format 1\r\nmaxCnxns = 7 ",
    ] {
        let loaded = load(text).unwrap();
        assert_eq!(loaded.config.max_cnxns, Some(7));
        assert!(loaded.warnings[0].text.contains("--unset maxCnxns"));
    }
    assert!(load("dataLogDir=/elsewhere").is_err());
}

#[test]
fn an_edit_changes_only_its_key() {
    for (before, value, after) in [
        ("", Some("1"), "a=1\n"),
        (
            "# a=0\r\na : \\\n 0\nab=2\na=3",
            Some("1"),
            "# a=0\r\na=1\nab=2\n",
        ),
        ("b=2", Some("1\nc=3"), "b=2\na=1\\u000ac=3\n"),
        ("b=2\\", Some("1"), "b=2\\\n\na=1\n"),
        ("a=0\\ \nb=2\n", None, "b=2\n"),
        ("b=2", None, "b=2"),
    ] {
        let text = with_setting(before.as_bytes(), "a", value);
        assert_eq!(String::from_utf8(text).unwrap(), after);
    }
}
