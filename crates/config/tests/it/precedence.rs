//! Which value of a setting or user is in force after particular changes, and with the files of earlier releases.

use std::fs;

use zooid_config::{ActiveValues, ConfigSources, MemberSources, Policy};

use crate::precedence_host::{Host, Values, adopt, command, new_policy, text_of};

const REQUIRE: &str = "sessionRequireClientSASLAuth";

const MARKER: &str = "# zooid-policy format=1 id=a version=2\n";

/// A policy of version 2 that requires a login.
fn requiring_login() -> Policy {
    let mut policy = new_policy();
    command(&mut policy, REQUIRE, Some("true".to_owned()));
    policy
}

#[test]
fn the_files_of_0_1_2_keep_their_values() {
    let (on, off) = (format!("{REQUIRE}=true"), format!("{REQUIRE}=false"));
    for (case, config, overrides, expected) in [
        (
            "saved in zoo.cfg",
            format!("{MARKER}{on}"),
            MARKER.to_owned(),
            Some("true"),
        ),
        (
            "regenerated since",
            String::new(),
            MARKER.to_owned(),
            Some("true"),
        ),
        (
            "changed with --local in zoo.cfg",
            format!("{MARKER}{off}"),
            MARKER.to_owned(),
            Some("false"),
        ),
        (
            "removed with --local from zoo.cfg",
            MARKER.to_owned(),
            MARKER.to_owned(),
            None,
        ),
        (
            "saved in the overrides",
            off.clone(),
            format!("{MARKER}{on}"),
            Some("true"),
        ),
        (
            "changed with --local in the overrides",
            String::new(),
            format!("{MARKER}{off}"),
            Some("false"),
        ),
        (
            "removed with --local from the overrides",
            String::new(),
            format!("{MARKER}maxCnxns=5"),
            None,
        ),
        (
            "missed",
            off.clone(),
            MARKER.replace("version=2", "version=1"),
            Some("true"),
        ),
    ] {
        for end in ["\n", "\r\n"] {
            let (mut host, policy) = (Host::new(), requiring_login());
            host.configure(&config.replace('\n', end));
            host.write("data/zooid.overrides.cfg", &overrides.replace('\n', end));
            for _ in 0..2 {
                host.start(&policy);
                assert_eq!(host.value(REQUIRE, &policy).as_deref(), expected, "{case}");
                let local = host.sources().local_changes(&policy).settings;
                assert!(
                    !local.contains_key("authProvider.1"),
                    "{case}: the operator's line is no override"
                );
            }
        }
    }
}

#[test]
fn a_template_does_not_remove_what_0_1_2_has_saved_in_the_operators_files() {
    let (mut host, mut policy) = (Host::new(), requiring_login());
    command(&mut policy, "ann", Some(text_of("ann", 1)));
    let marker = MARKER.replace("version=2", "version=3");
    host.configure(&format!("{marker}{REQUIRE}=true"));
    host.write(
        "users",
        &(marker.clone() + &text_of("ann", 1) + &text_of("bob", 1)),
    );
    host.write("data/zooid.overrides.cfg", &marker);
    host.start_alone(&mut policy);
    assert!(host.load().1.sources.is_only_in_file(REQUIRE, &policy));

    host.edit(&Values::new());
    let kept = host.load().1.sources.ignored_deletions(&policy);
    assert_eq!(
        Vec::from_iter(kept.iter().filter_map(|it| it.key.as_deref())),
        [REQUIRE, "user ann"]
    );
    host.start_alone(&mut policy);
    assert_eq!(
        [REQUIRE, "ann", "bob"].map(|name| host.value(name, &policy).is_some()),
        [true, true, false]
    );
}

#[test]
fn a_setting_that_0_1_2_has_moved_after_a_rollback_outlives_a_template() {
    let (mut host, mut policy) = (Host::new(), requiring_login());
    host.configure(&format!("{MARKER}{REQUIRE}=true"));
    host.write("data/zooid.overrides.cfg", &format!("{MARKER}maxCnxns=5\n"));
    host.start_alone(&mut policy);
    host.edit(&Values::new());
    host.start_alone(&mut policy);
    assert_eq!(host.value(REQUIRE, &policy).as_deref(), Some("true"));
}

#[test]
fn the_files_of_a_host_that_ran_another_server_change_nothing() {
    let mut host = Host::new();
    host.start(&Policy {
        id: 11,
        ..requiring_login()
    });
    host.configure(&format!("{REQUIRE}=false"));
    let mut policy = requiring_login();
    host.start_alone(&mut policy);
    assert!(policy == requiring_login());
    assert_eq!(host.value(REQUIRE, &policy).as_deref(), Some("true"));
}

#[test]
fn deleting_a_line_that_0_1_2_has_saved_unsets_it() {
    let (mut host, mut policy) = (Host::new(), requiring_login());
    host.write("data/zooid.overrides.cfg", MARKER);
    for lines in [format!("{MARKER}{REQUIRE}=true"), MARKER.to_owned()] {
        host.configure(&lines);
        host.start_alone(&mut policy);
    }
    assert_eq!(policy.settings[REQUIRE].value, None);
}

#[test]
fn a_command_replaces_a_pending_edit() {
    let (mut host, mut policy) = (Host::new(), requiring_login());
    host.start(&policy);
    host.configure(&format!("{REQUIRE}=false"));
    host.start(&policy);
    assert!(!host.sources().local_changes(&policy).is_empty());
    command(&mut policy, REQUIRE, Some("true".to_owned()));
    assert!(host.sources().pending_edits(&policy).is_empty());
    assert_eq!(host.sources().overridden(&policy)[0].name, REQUIRE);
}

#[test]
fn deleting_an_overridden_user_changes_nothing_and_warns() {
    let (mut host, mut policy) = (Host::new(), new_policy());
    host.edit(&[("ann", 1)].into());
    command(&mut policy, "ann", Some(text_of("ann", 2)));
    host.start_alone(&mut policy);
    host.edit(&Values::new());
    let warnings = host.load().1.sources.ignored_deletions(&policy);
    assert!(warnings[0].text.contains("`zooid user remove ann`"));
    host.start_alone(&mut policy);
    assert_eq!(host.value("ann", &policy), Some(text_of("ann", 2)));
}

#[test]
fn a_password_that_a_command_has_replaced_returns_only_through_a_command() {
    let (mut host, mut policy) = (Host::new(), new_policy());
    let edit = |host: &mut Host, policy: &Policy, line: u8| {
        host.edit(&[("ann", line)].into());
        host.start(policy);
        host.value("ann", policy)
    };
    let password = |value| Some(text_of("ann", value));
    edit(&mut host, &policy, 1);
    command(&mut policy, "ann", password(2));
    host.follow(&policy);
    assert_eq!(edit(&mut host, &policy, 3), password(3));
    for current in [password(4), None, password(1)] {
        command(&mut policy, "ann", current.clone());
        host.follow(&policy);
        for retired in [3, 1, 3] {
            assert_eq!(edit(&mut host, &policy, retired), current);
        }
    }
    assert_eq!(edit(&mut host, &policy, 5), password(5));
}

#[test]
fn a_line_that_all_members_have_deleted_or_corrected_applies_when_it_returns() {
    for between in [Values::new(), [("maxCnxns", 2)].into()] {
        let (mut hosts, mut policy) = ([(); 3].map(|()| Host::new()), new_policy());
        command(&mut policy, "maxCnxns", Some("2".to_owned()));
        let line = Values::from([("maxCnxns", 1)]);
        let in_force = [&line, &between, &line].map(|file| {
            for host in &mut hosts {
                host.edit(file);
                host.start(&policy);
            }
            adopt(&mut hosts, &mut policy);
            policy.settings["maxCnxns"].value.clone().unwrap()
        });
        assert_eq!(in_force, ["2", "2", "1"]);
    }
}

#[test]
fn unset_gives_the_default_once_and_only_for_a_line_that_nothing_has_overridden() {
    const KEY: &str = "leaderPriority";
    let unset = |host: &mut Host, policy: &Policy| {
        host.reload(policy, |sources: &mut MemberSources, policy| {
            sources.unset(KEY, sources.default_for_unset(KEY, policy), policy)
        });
        host.start(policy);
        host.value(KEY, policy).unwrap()
    };
    let (mut host, policy) = (Host::new(), new_policy());
    host.configure(&format!("{KEY}=7"));
    host.start(&policy);
    assert_eq!([(); 2].map(|()| unset(&mut host, &policy)), ["0", "0"]);
    host.reload(&policy, |sources, policy| sources.set(KEY, "0", policy));
    assert_eq!([(); 2].map(|()| unset(&mut host, &policy)), ["7", "7"]);
}

#[test]
fn a_canary_that_a_command_has_cancelled_takes_part_in_a_later_rollout() {
    let (mut hosts, mut policy) = ([(); 3].map(|()| Host::new()), new_policy());
    let line = Values::from([("maxCnxns", 1)]);
    hosts[0].edit(&line);
    command(&mut policy, "maxCnxns", Some("2".to_owned()));
    hosts.iter_mut().for_each(|host| host.start(&policy));
    for file in [Values::new(), line] {
        for host in &mut hosts {
            host.edit(&file);
            host.start(&policy);
        }
        adopt(&mut hosts, &mut policy);
    }
    assert_eq!(policy.settings["maxCnxns"].value.as_deref(), Some("1"));
}

#[test]
fn unset_has_no_default_that_a_start_would_refuse() {
    for (key, line, default) in [
        ("maxClientCnxns", "5", Some("60")),
        ("api.access", "none", Some("")),
        ("maxTreeBytes", "2000000", None),
    ] {
        let host = Host::new();
        host.configure(&format!("{key}={line}"));
        let sources = host.load().1.sources;
        assert_eq!(sources.default_for_unset(key, &new_policy()), default);
    }
}

#[test]
fn edits_of_format_1_are_read_whole_and_only_beside_the_same_files() {
    const SAMPLE: &str = "# format 1. Written by the server. The state before each pending edit.\n\
        setting 7b8be01bfa0cce2c - x74727565 sessionRequireClientSASLAuth\nend\n";
    let policy = requiring_login();
    let undo = |edits: &str, line: &str| {
        let mut host = Host::new();
        for lines in ["", &format!("{REQUIRE}={line}")] {
            host.configure(lines);
            host.start(&policy);
        }
        let written = fs::read_to_string(host.path("data/zooid.edits")).unwrap();
        assert_eq!(written == SAMPLE, line == "false", "{written}");
        host.write("data/zooid.edits", edits);
        host.configure("");
        host.start(&policy);
        host.value(REQUIRE, &policy).unwrap() == "true"
    };
    for sample in [
        SAMPLE.to_owned(),
        SAMPLE.replace('\n', "\r\n"),
        format!("\u{feff}{SAMPLE}"),
    ] {
        assert!(undo(&sample, "false") && !undo(&sample, "FALSE"));
    }
    let later_format = SAMPLE.replace("format 1", "format 2");
    let truncated = (0..SAMPLE.len() - 1)
        .step_by(9)
        .map(|length| &SAMPLE[..length]);
    for unknown in truncated.chain([&*later_format]) {
        assert!(!undo(unknown, "false"), "{unknown}");
    }
}

#[test]
fn a_misspelt_value_and_the_deletion_of_an_overridden_line_change_nothing() {
    for (before, after) in [
        ("true", format!("{REQUIRE}=ture")),
        ("false", String::new()),
    ] {
        let (mut host, mut policy) = (Host::new(), requiring_login());
        for lines in [format!("{REQUIRE}={before}"), after] {
            host.configure(&lines);
            host.start_alone(&mut policy);
            assert_eq!(host.value(REQUIRE, &policy).as_deref(), Some("true"));
        }
    }
}

#[test]
fn deleting_a_line_undoes_an_edit_but_no_command() {
    let (mut host, mut policy) = (Host::new(), requiring_login());
    let mut edit = |lines: &str| {
        host.configure(lines);
        let warnings = host.load().1.sources.ignored_deletions(&policy);
        host.start_alone(&mut policy);
        (host.value(REQUIRE, &policy), warnings.len())
    };
    let (on, off) = (format!("{REQUIRE}=true"), format!("{REQUIRE}=false"));
    let required = |warnings| (Some("true".to_owned()), warnings);
    assert_eq!(["", &on, "", ""].map(&mut edit), [0, 0, 1, 0].map(required));
    edit(&off);
    assert_eq!([&on, ""].map(edit), [required(0), (None, 0)]);
}

#[test]
fn deleting_a_line_revokes_the_access_that_a_command_has_granted() {
    let (mut host, mut policy) = (Host::new(), new_policy());
    command(&mut policy, "superUser", Some("ann".to_owned()));
    for lines in ["", "superUser=ann", ""] {
        host.configure(lines);
        host.start_alone(&mut policy);
    }
    assert_eq!(policy.settings["superUser"].value, None);
}

#[test]
fn a_password_file_that_is_empty_for_a_while_reverses_no_command() {
    let (mut host, mut policy) = (Host::new(), new_policy());
    command(&mut policy, "ann", Some(text_of("ann", 2)));
    command(&mut policy, "bob", None);
    let (expected, template) = (policy.clone(), text_of("ann", 1) + &text_of("bob", 1));
    for content in [&*template, "", &template] {
        host.write("users", content);
        host.start_alone(&mut policy);
        assert!(policy == expected, "{content}");
        assert_eq!(
            ["ann", "bob"].map(|name| host.value(name, &policy)),
            [Some(text_of("ann", 2)), None]
        );
    }
}

#[test]
fn an_overridden_line_is_named_with_the_value_in_force() {
    for (key, line, in_force, is_stricter) in [
        (REQUIRE, "true", "false", true),
        (REQUIRE, "false", "true", false),
        ("allowSaslFailedClients", "false", "true", true),
        ("enforce.auth.schemes", "sasl", "sasl,digest", true),
        ("enforce.auth.schemes", "digest, sasl", "sasl", false),
        ("api.access", "none", "local", true),
        ("api.access", "all", "local", false),
        ("superUser", "ann", "bob", true),
        ("maxCnxns", "5", "50", false),
    ] {
        let (mut host, mut policy) = (Host::new(), new_policy());
        host.configure(&format!("{key}={line}"));
        command(&mut policy, key, Some(in_force.to_owned()));
        host.start_alone(&mut policy);
        let lines = host.running.as_ref().unwrap().sources.overridden(&policy);
        assert_eq!(
            Vec::from_iter(lines.iter().map(|it| (&*it.name, it.is_stricter))),
            [(key, is_stricter)],
            "{line}"
        );
        let names = |text: &String| {
            text.contains(&format!("{key}={in_force}")) && text.contains(&format!("--unset {key}"))
        };
        assert!(
            names(&lines[0].explanation) && host.load().0.iter().any(names),
            "{lines:?}"
        );
    }
}

#[test]
fn a_saved_setting_that_conflicts_prevents_a_start_only_if_it_concerns_access() {
    let host = Host::new();
    host.configure("tickTime=1000");
    host.write(
        "data/zooid.overrides.cfg",
        &format!("minSessionTimeout=30000\nmaxCnxns=5\n{REQUIRE}=true"),
    );
    let (warnings, mut member) = host.load();
    assert!(
        warnings.iter().any(|it| it.contains("SessionTimeout")),
        "{warnings:?}"
    );
    assert_eq!(member.config.settings.enforced_schemes, ["sasl"]);
    assert!(
        !member
            .apply(&Policy::default())
            .unwrap_err()
            .concerns_access
    );
    assert_eq!(member.config.max_cnxns, Some(5));

    host.write("data/zooid.overrides.cfg", "enforce.auth.enabled=true");
    assert!(
        ActiveValues::load(ConfigSources {
            file: Some(host.path("zoo.cfg")),
            ..ConfigSources::default()
        })
        .is_err()
    );
}

#[test]
fn another_password_file_stays_set_beside_the_saved_users() {
    let (mut host, mut policy) = (Host::new(), new_policy());
    command(&mut policy, "ann", Some(text_of("ann", 1)));
    host.start_alone(&mut policy);
    host.write("other", &text_of("bob", 1));
    let other = host.path("other").display().to_string();
    host.reload(&policy, |sources, policy| {
        sources.set("sasl.passwordFile", &other, policy)
    });
    let saved = fs::read_to_string(host.path("data/zooid.overrides.cfg")).unwrap();
    assert!(
        saved.contains(&format!("\n#format3 sasl.passwordFile={other}\n")),
        "{saved}"
    );
    assert!(
        saved.starts_with(&format!("{MARKER}# zooid-policy format=1 complete\n")),
        "{saved}"
    );
    host.start_alone(&mut policy);
    assert_eq!(host.value("sasl.passwordFile", &policy), Some(other));
    assert!(host.value("ann", &policy).is_some() && host.saved_value("bob").is_some());
}

#[test]
fn last_read_of_format_1_is_read_whole_or_not_at_all() {
    const SAMPLE: &str = "# format 1. Fingerprints of the settings and users that the server has last read.\n\
        policy a\nsetting-marker 0 0\nsetting fa27587a0e1e5cc api.access\nuser-marker 0 0\nend\n";
    let has_edit = |last_read: &str, line: &str| {
        let (host, mut policy) = (Host::new(), new_policy());
        command(&mut policy, "api.access", Some("none".to_owned()));
        host.configure(line);
        host.write(
            "data/zooid.overrides.cfg",
            &format!("{MARKER}api.access=none"),
        );
        host.write("data/zooid.last-read", last_read);
        !host.load().1.sources.pending_edits(&policy).is_empty()
    };
    for sample in [
        SAMPLE.to_owned(),
        SAMPLE.replace('\n', "\r\n"),
        format!("\u{feff}{SAMPLE}"),
    ] {
        assert!(!has_edit(&sample, "api.access=all") && has_edit(&sample, "api.access=local"));
    }
    let later_format = SAMPLE.replace("format 1", "format 2");
    for unknown in (0..SAMPLE.len() - 1)
        .map(|length| &SAMPLE[..length])
        .chain([&*later_format])
    {
        assert!(!has_edit(unknown, "api.access=local"), "{unknown}");
    }
}
