//! A member with real files, for the tests of which value is in force.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use tempfile::TempDir;
use zooid_config::{
    ActiveValues, ChangeSet, Changes, ConfigSources, EDITS_FILE, LAST_READ_FILE, MemberConfig,
    MemberSources, OVERRIDES_FILE, Policy, USERS_FILE,
};

pub(crate) const NAMES: [&str; 4] = ["maxClientCnxns", "maxCnxns", "ann", "bob"];

pub(crate) type Values = BTreeMap<&'static str, u8>;

pub(crate) fn is_user(name: &str) -> bool {
    NAMES[2..].contains(&name)
}

/// A host with real files, and the steps that the runtime takes on them.
pub(crate) struct Host {
    dir: TempDir,
    pub(crate) running: Option<MemberConfig>,
}

pub(crate) fn text_of(name: &str, value: u8) -> String {
    match is_user(name) {
        true => format!("{name}:zk-sasl-md5:{value:032x}\n"),
        false => value.to_string(),
    }
}

pub(crate) fn command(policy: &mut Policy, name: &str, value: Option<String>) {
    policy.version += 1;
    let entries = match is_user(name) {
        true => &mut policy.users,
        false => &mut policy.settings,
    };
    let entry = entries.entry(name.to_owned()).or_default();
    (entry.version, entry.value, entry.is_edit) = (policy.version, value, false);
}

/// Commits what all members have, as the runtime does. It compares each setting, and all users together.
pub(crate) fn adopt(hosts: &mut [Host], policy: &mut Policy) {
    let members = hosts
        .iter()
        .map(|it| Some(it.running.as_ref()?.sources.clone()));
    let Some(members) = Option::<Vec<_>>::from_iter(members) else {
        return;
    };
    let common = |of: fn(&MemberSources, &Policy) -> ChangeSet| {
        let mut own = of(&members[0], policy);
        for other in members.iter().map(|it| of(it, policy)) {
            (own.settings).retain(|key, value| other.settings.get(key) == Some(value));
            if own.users != other.users {
                own.users.clear();
            }
        }
        Changes::from_iter(own.settings.into_iter().chain(own.users))
    };
    let (changes, lines) = (
        common(MemberSources::local_changes),
        common(MemberSources::held_lines),
    );
    let mut completed = BTreeSet::new();
    for member in &members {
        let idle = member.idle_edits(policy);
        completed.extend(idle.settings.into_keys().chain(idle.users.into_keys()));
    }
    for local in members.iter().map(|it| it.local_changes(policy)) {
        let is_overridden = |name: &str| {
            local.settings.contains_key(name) || is_user(name) && !local.users.is_empty()
        };
        completed.retain(|name| lines.contains_key(name) && !is_overridden(name));
    }
    let edited = members[0].pending_edits(policy);
    for (name, value) in changes {
        command(policy, &name, value);
        let entry = policy
            .settings
            .get_mut(&name)
            .or(policy.users.get_mut(&name));
        entry.unwrap().is_edit =
            edited.settings.contains_key(&name) || edited.users.contains_key(&name);
    }
    for name in &completed {
        policy.version += 1;
        let entry = policy.settings.get_mut(name).or(policy.users.get_mut(name));
        entry.unwrap().version = policy.version;
    }
    hosts.iter_mut().for_each(|host| host.follow(policy));
}

pub(crate) fn new_policy() -> Policy {
    Policy {
        id: 10,
        version: 1,
        ..Policy::default()
    }
}

impl Host {
    pub(crate) fn new() -> Host {
        let host = Host {
            dir: tempfile::tempdir().unwrap(),
            running: None,
        };
        host.wipe();
        host.configure("");
        host.write("users", "");
        host
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    pub(crate) fn configure(&self, lines: &str) {
        let dir = self.dir.path().display();
        let provider = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
        self.write("zoo.cfg", &format!("dataDir={dir}/data\nclientPort=2181\nsasl.passwordFile={dir}/users\n{provider}\n{lines}\n"));
    }

    pub(crate) fn edit(&self, file: &Values) {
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

    pub(crate) fn wipe(&self) {
        let _ = fs::remove_dir_all(self.path("data"));
        fs::create_dir_all(self.path("data/version-2")).unwrap();
    }

    pub(crate) fn load(&self) -> (Vec<String>, MemberConfig) {
        let sources = ConfigSources {
            file: Some(self.path("zoo.cfg")),
            ..ConfigSources::default()
        };
        let (loaded, values) = ActiveValues::load(sources).unwrap();
        let warnings = loaded.warnings.iter().map(ToString::to_string).collect();
        (warnings, MemberConfig::new(loaded.config, values))
    }

    /// Starts a member whose peers have no change of their own.
    pub(crate) fn start(&mut self, policy: &Policy) {
        self.running = Some(self.load().1);
        self.follow(policy);
    }

    /// Starts a standalone server, whose every change is unanimous.
    pub(crate) fn start_alone(&mut self, policy: &mut Policy) {
        self.start(policy);
        adopt(std::slice::from_mut(self), policy);
    }

    pub(crate) fn sources(&self) -> &MemberSources {
        &self.running.as_ref().unwrap().sources
    }

    pub(crate) fn reload(
        &mut self,
        policy: &Policy,
        edit: impl FnOnce(&mut MemberSources, &Policy) -> Result<(), String>,
    ) {
        let (member, text) = (
            self.running.as_ref().unwrap(),
            fs::read(self.path("zoo.cfg")).unwrap(),
        );
        let mut sources = member.read_sources(Some(&text)).unwrap();
        edit(&mut sources, policy).unwrap();
        self.running = Some(member.reload(Some(&text), sources, policy, None).unwrap().0);
        self.follow(policy);
    }

    /// Applies and saves the policy.
    pub(crate) fn follow(&mut self, policy: &Policy) {
        let Some(member) = &mut self.running else {
            return;
        };
        Arc::make_mut(&mut member.sources).settle(policy);
        member.apply(policy).unwrap();
        let saved = member.sources.saved().clone();
        let users = saved.users.map(|users| (USERS_FILE, users));
        for (name, content) in users.into_iter().chain([
            (OVERRIDES_FILE, saved.overrides),
            (LAST_READ_FILE, saved.last_read),
            (EDITS_FILE, saved.edits),
        ]) {
            fs::write(self.path("data").join(name), content).unwrap();
        }
    }

    pub(crate) fn value(&self, name: &str, policy: &Policy) -> Option<String> {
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
    pub(crate) fn saved_value(&self, name: &str) -> Option<String> {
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
