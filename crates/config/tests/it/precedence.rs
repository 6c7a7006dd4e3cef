//! Which value of a setting or user is in force: a model of the rules in `docs/reference/reload.md`, and the files of
//! earlier releases.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use tempfile::TempDir;
use zooid_config::internal::{
    LAST_READ_FILE, MemberConfig, MemberSources, Policy, PolicyEdits, USERS_FILE,
};
use zooid_config::{ActiveValues, ConfigSources, OVERRIDES_FILE};
use zooid_proto::random::mix;

const NAMES: [&str; 4] = ["maxClientCnxns", "maxCnxns", "ann", "bob"];
const REQUIRE: &str = "sessionRequireClientSASLAuth";

type Values = BTreeMap<&'static str, u8>;
type Overrides = BTreeMap<&'static str, Option<u8>>;

fn is_user(name: &str) -> bool {
    NAMES[2..].contains(&name)
}

/// The rules as the manual states them.
#[derive(Default)]
struct Model {
    policy: Overrides,
    /// The names that a command, and not an edit, has last changed.
    by_command: BTreeSet<&'static str>,
    local: [Overrides; 3],
    /// What each member has last read of its files.
    read: [Values; 3],
    /// The names that have changed since each member has last run.
    missed: [BTreeSet<&'static str>; 3],
}

impl Model {
    fn value(&self, at: usize, name: &str) -> Option<u8> {
        match self.local[at].get(name).or(self.policy.get(name)) {
            Some(&value) if value.is_some() || is_user(name) => value,
            _ => self.read[at].get(name).copied(),
        }
    }

    fn commit(&mut self, name: &'static str, value: Option<u8>) {
        self.policy.insert(name, value);
        self.by_command.remove(name);
        for (local, missed) in self.local.iter_mut().zip(&mut self.missed) {
            local.remove(name);
            missed.insert(name);
        }
    }

    fn read(&mut self, at: usize, file: &Values) {
        for name in NAMES {
            let [line, last_read] = [file, &self.read[at]].map(|it| it.get(name).copied());
            let is_commanded = self.by_command.contains(name) && self.policy[name].is_some();
            let deletes_unused = line.is_none()
                && !is_user(name)
                && (is_commanded || self.value(at, name) != last_read);
            if line != last_read && !deletes_unused && !self.missed[at].contains(name) {
                self.local[at].remove(name);
                let held = self
                    .policy
                    .get(name)
                    .filter(|it| it.is_some() || is_user(name));
                if held.is_some_and(|&value| value != line) {
                    self.commit(name, line);
                }
            }
        }
        self.read[at] = file.clone();
    }

    fn set_local(&mut self, at: usize, file: &Values, name: &'static str, value: Option<u8>) {
        // The command is later than an edit of the same name.
        self.read[at].remove(name);
        self.read[at].extend(file.get(name).map(|&line| (name, line)));
        self.read(at, file);
        self.local[at].insert(name, value);
    }

    fn wipe(&mut self, at: usize, file: &Values) {
        self.local[at].clear();
        self.read[at] = file.clone();
    }
}

/// A host with real files, and the steps that the runtime takes on them.
struct Host {
    dir: TempDir,
    running: Option<MemberConfig>,
}

fn text_of(name: &str, value: u8) -> String {
    match is_user(name) {
        true => format!("{name}:zk-sasl-md5:{value:032x}\n"),
        false => value.to_string(),
    }
}

fn commit(policy: &mut Policy, edits: PolicyEdits, is_edit: bool) {
    policy.version += i64::from(!edits.is_empty());
    for (entries, changes) in [
        (&mut policy.settings, edits.settings),
        (&mut policy.users, edits.users),
    ] {
        for (name, value) in changes {
            let entry = entries.entry(name).or_default();
            (entry.version, entry.value, entry.is_edit) = (policy.version, value, is_edit);
        }
    }
}

fn command(policy: &mut Policy, name: &str, value: Option<String>) {
    let mut edits = PolicyEdits::default();
    let changes = if is_user(name) {
        &mut edits.users
    } else {
        &mut edits.settings
    };
    changes.insert(name.to_owned(), value);
    commit(policy, edits, false);
}

fn new_policy() -> Policy {
    Policy {
        id: 10,
        version: 1,
        ..Policy::default()
    }
}

impl Host {
    fn new() -> Host {
        let host = Host {
            dir: tempfile::tempdir().unwrap(),
            running: None,
        };
        host.wipe();
        host.configure("");
        host.write("users", "");
        host
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn configure(&self, lines: &str) {
        let dir = self.dir.path().display();
        let provider = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
        self.write("zoo.cfg", &format!("dataDir={dir}/data\nclientPort=2181\nsasl.passwordFile={dir}/users\n{provider}\n{lines}\n"));
    }

    fn edit(&self, file: &Values) {
        let (users, settings): (Vec<_>, Vec<_>) = file.iter().partition(|(name, _)| is_user(name));
        self.configure(&String::from_iter(
            settings
                .iter()
                .map(|(name, value)| format!("{name}={value}\n")),
        ));
        self.write(
            "users",
            &(String::from_iter(users.iter().map(|(name, value)| text_of(name, **value)))
                + "# end"),
        );
    }

    fn wipe(&self) {
        let _ = fs::remove_dir_all(self.path("data"));
        fs::create_dir_all(self.path("data/version-2")).unwrap();
    }

    fn load(&self) -> (Vec<String>, MemberConfig) {
        let sources = ConfigSources {
            file: Some(self.path("zoo.cfg")),
            ..ConfigSources::default()
        };
        let (loaded, values) = ActiveValues::load(sources).unwrap();
        let warnings = loaded.warnings.iter().map(ToString::to_string).collect();
        (warnings, MemberConfig::new(loaded.config, values))
    }

    fn start(&mut self, policy: &mut Policy) {
        self.running = Some(self.load().1);
        self.follow(policy);
    }

    fn reload(
        &mut self,
        policy: &mut Policy,
        edit: impl FnOnce(&mut MemberSources, &Policy) -> Result<(), String>,
    ) {
        let (member, text) = (
            self.running.as_ref().unwrap(),
            fs::read(self.path("zoo.cfg")).unwrap(),
        );
        let mut sources = member.read_sources(Some(&text)).unwrap();
        edit(&mut sources, policy).unwrap();
        self.running = Some(member.reload(Some(&text), sources, policy).unwrap().0);
        self.follow(policy);
    }

    /// Applies and saves the policy, and commits the edits.
    fn follow(&mut self, policy: &mut Policy) {
        let Some(member) = &mut self.running else {
            return;
        };
        for _ in 0..2 {
            Arc::make_mut(&mut member.sources).settle(policy);
            member.apply(policy).unwrap();
            commit(policy, member.sources.uncommitted_edits(policy), true);
        }
        let saved = member.sources.saved().clone();
        let users = saved.users.map(|users| (USERS_FILE, users));
        for (name, content) in users.into_iter().chain([
            (OVERRIDES_FILE, saved.overrides),
            (LAST_READ_FILE, saved.last_read),
        ]) {
            fs::write(self.path("data").join(name), content).unwrap();
        }
    }

    fn value(&self, name: &str, policy: &Policy) -> Option<String> {
        let member = self.running.as_ref().unwrap();
        match is_user(name) {
            true => member.sources.users(policy).remove(name),
            false => member
                .describe_settings(policy)
                .remove(name)
                .map(|(value, _)| value),
        }
    }

    /// The value with which a release that ignores the policy would start.
    fn saved_value(&self, name: &str) -> Option<String> {
        let read = |name| fs::read_to_string(self.path(name)).ok();
        if is_user(name) {
            let users = read("data/zooid.users")?;
            return users
                .split_inclusive('\n')
                .find(|it| it.starts_with(name))
                .map(str::to_owned);
        }
        let settings = read("data/zooid.overrides.cfg")? + &read("zoo.cfg")?;
        settings
            .lines()
            .find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
            .map(str::to_owned)
    }
}

#[test]
fn random_changes_follow_the_model() {
    let mut commits_by_edit = 0;
    for seed in 1..=12u64 {
        println!("seed {seed}");
        let mut state = seed << 32;
        let mut below = |bound: u64| {
            state += 1;
            (mix(state) % bound) as usize
        };
        let (mut model, mut policy) = (Model::default(), new_policy());
        let (mut hosts, mut files) = ([(); 3].map(|()| Host::new()), <[Values; 3]>::default());
        hosts.iter_mut().for_each(|host| host.start(&mut policy));
        for step in 0..60 {
            let (at, name) = (below(3), NAMES[below(4)]);
            let value = Some(below(4) as u8).filter(|&it| it > 0);
            let (host, file, text) = (
                &mut hosts[at],
                &mut files[at],
                value.map(|it| text_of(name, it)),
            );
            let (action, version) = (below(10), policy.version);
            match (action, host.running.is_some()) {
                (0..=2, _) => {
                    file.remove(name);
                    file.extend(value.map(|it| (name, it)));
                    host.edit(file);
                }
                (3 | 4, _) => {
                    command(&mut policy, name, text);
                    model.commit(name, value);
                    model.by_command.insert(name);
                }
                (5, true) => {
                    let set = |sources: &mut MemberSources, policy: &Policy| match is_user(name) {
                        true => sources.set_user(name, text.as_deref(), policy, &[1; 32]),
                        false => sources.set(name, text.as_deref(), policy),
                    };
                    host.reload(&mut policy, set);
                    model.set_local(at, file, name, value);
                }
                (6, true) => {
                    host.reload(&mut policy, |_, _| Ok(()));
                    model.read(at, file);
                }
                (7, true) => host.running = None,
                (8, _) if below(3) == 0 => {
                    host.wipe();
                    host.start(&mut policy);
                    model.wipe(at, file);
                }
                _ => {
                    host.start(&mut policy);
                    model.read(at, file);
                }
            }
            commits_by_edit += usize::from(action > 4 && policy.version > version);
            for (at, host) in hosts
                .iter_mut()
                .enumerate()
                .filter(|(_, it)| it.running.is_some())
            {
                host.follow(&mut policy);
                model.missed[at].clear();
                for name in NAMES {
                    let expected = model.value(at, name).map(|it| text_of(name, it));
                    assert_eq!(
                        host.value(name, &policy),
                        expected,
                        "step {step}, action {action}: {name} on {at}"
                    );
                    if files[at] == model.read[at] && host.path("data/zooid.users").exists() {
                        assert_eq!(
                            host.saved_value(name),
                            expected,
                            "step {step}: the saved {name} on {at}"
                        );
                    }
                }
            }
        }
    }
    assert!(commits_by_edit > 15, "{commits_by_edit}");
}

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
            let (mut host, mut policy) = (Host::new(), requiring_login());
            host.configure(&config.replace('\n', end));
            host.write("data/zooid.overrides.cfg", &overrides.replace('\n', end));
            for _ in 0..2 {
                host.start(&mut policy);
                assert_eq!(
                    (host.value(REQUIRE, &policy).as_deref(), policy.version),
                    (expected, 2),
                    "{case}"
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
    host.start(&mut policy);
    assert!(host.load().1.sources.is_only_in_file(REQUIRE, &policy));

    host.edit(&Values::new());
    let kept = host.load().1.sources.ignored_deletions(&policy);
    assert_eq!(
        Vec::from_iter(kept.iter().filter_map(|it| it.key.as_deref())),
        [REQUIRE, "user ann"]
    );
    host.start(&mut policy);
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
    host.start(&mut policy);
    host.edit(&Values::new());
    host.start(&mut policy);
    assert_eq!(host.value(REQUIRE, &policy).as_deref(), Some("true"));
}

#[test]
fn the_files_of_a_host_that_ran_another_server_change_nothing() {
    let mut host = Host::new();
    host.start(&mut Policy {
        id: 11,
        ..requiring_login()
    });
    host.configure(&format!("{REQUIRE}=false"));
    let mut policy = requiring_login();
    host.start(&mut policy);
    assert!(policy == requiring_login());
    assert_eq!(host.value(REQUIRE, &policy).as_deref(), Some("true"));
}

#[test]
fn a_command_replaces_an_edit_that_was_not_committed() {
    let (mut host, mut policy) = (Host::new(), requiring_login());
    host.start(&mut policy);
    host.configure(&format!("{REQUIRE}=false"));
    let mut sources = Arc::unwrap_or_clone(host.load().1.sources);
    sources.settle(&policy);
    assert!(!sources.uncommitted_edits(&policy).is_empty());
    command(&mut policy, REQUIRE, Some("true".to_owned()));
    assert!(sources.uncommitted_edits(&policy).is_empty());
    assert_eq!(sources.overridden(&policy)[0].name, REQUIRE);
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
            host.start(&mut policy);
            assert!(policy == requiring_login(), "{lines}");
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
        host.start(&mut policy);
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
        host.start(&mut policy);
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
        host.start(&mut policy);
        assert!(policy == expected, "{content}");
        assert_eq!(
            ["ann", "bob"].map(|name| host.value(name, &policy)),
            [Some(text_of("ann", 2)), None]
        );
    }
}

#[test]
fn an_edit_of_several_access_settings_is_committed_whole() {
    let (mut host, mut policy) = (Host::new(), new_policy());
    command(
        &mut policy,
        "enforce.auth.enabled",
        Some("false".to_owned()),
    );
    host.start(&mut policy);
    host.configure("enforce.auth.enabled=true\nenforce.auth.schemes=digest\nmaxCnxns=5");
    host.start(&mut policy);
    assert_eq!(
        Vec::from_iter(policy.settings.keys()),
        ["enforce.auth.enabled", "enforce.auth.schemes"]
    );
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
        host.start(&mut policy);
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
    host.start(&mut policy);
    host.write("other", &text_of("bob", 1));
    let other = host.path("other").display().to_string();
    host.reload(&mut policy, |sources, policy| {
        sources.set("sasl.passwordFile", Some(&other), policy)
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
    host.start(&mut policy);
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
        !host.load().1.sources.uncommitted_edits(&policy).is_empty()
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
