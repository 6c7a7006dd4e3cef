//! Compares three members with a model of the rules in `docs/reference/reload.md`, under random changes.

use std::collections::{BTreeMap, BTreeSet};

use zooid_config::{MemberSources, Policy};
use zooid_proto::random::mix;

use crate::precedence_host::{Host, NAMES, Values, adopt, command, is_user, new_policy, text_of};

type Overrides = BTreeMap<&'static str, Option<u8>>;

/// The rules as the manual states them.
#[derive(Default)]
struct Model {
    policy: Overrides,
    /// The names that a command, and not an edit, has last changed.
    by_command: BTreeSet<&'static str>,
    members: [Member; 3],
}

#[derive(Default)]
struct Member {
    /// The local overrides from commands.
    commands: Overrides,
    /// What it has last read of its files.
    read: Values,
    /// Its files without the pending edits.
    original: Values,
    /// The names that have changed since it has last run.
    missed: BTreeSet<&'static str>,
    /// `original` when it has last followed the policy.
    settled: Values,
    /// The users' lines that commands have replaced.
    retired: BTreeSet<(&'static str, u8)>,
}

fn put(values: &mut Values, name: &'static str, value: Option<u8>) {
    values.remove(name);
    values.extend(value.map(|it| (name, it)));
}

impl Model {
    fn held(&self, name: &str) -> Option<Option<u8>> {
        let value = *self.policy.get(name)?;
        (value.is_some() || is_user(name)).then_some(value)
    }

    /// The value with this line, if that is no edit.
    fn unedited(&self, at: usize, name: &str, line: Option<u8>) -> Option<u8> {
        match self.members[at]
            .commands
            .get(name)
            .copied()
            .or(self.held(name))
        {
            Some(value) if value.is_some() || is_user(name) => value,
            _ => line,
        }
    }

    /// The line and the original line.
    fn lines(&self, at: usize, name: &str) -> [Option<u8>; 2] {
        let member = &self.members[at];
        let [line, original] = [&member.read, &member.original].map(|it| it.get(name).copied());
        [
            if self.is_retired(at, name) {
                original
            } else {
                line
            },
            original,
        ]
    }

    fn is_retired(&self, at: usize, name: &str) -> bool {
        let member = &self.members[at];
        let line = member.read.get(name).copied();
        let mut retired = member.retired.iter();
        self.held(name) != Some(line) && retired.any(|it| it.0 == name && Some(it.1) == line)
    }

    /// Lets a running member follow the policy.
    fn settle(&mut self, at: usize) {
        for name in NAMES.into_iter().filter(|name| is_user(name)) {
            let (is_retired, held) = (self.is_retired(at, name), self.held(name).flatten());
            let member = &mut self.members[at];
            let before = member.settled.get(name).copied();
            if is_retired && member.missed.contains(name) {
                put(&mut member.original, name, before);
            }
            if self.by_command.contains(name) {
                let lines = before.into_iter().chain(member.original.get(name).copied());
                member.retired.extend(lines.map(|it| (name, it)));
            }
            member
                .retired
                .retain(|it| it.0 != name || Some(it.1) != held);
        }
        let member = &mut self.members[at];
        member.settled = member.original.clone();
        member.missed.clear();
    }

    fn is_edited(&self, at: usize, name: &str) -> bool {
        let [line, original] = self.lines(at, name);
        let is_copy = self.by_command.contains(name) && self.held(name).is_some() && !is_user(name);
        let was_in_force = self.unedited(at, name, original) == original && !is_copy;
        line != original && (line.is_some() || was_in_force)
    }

    fn value(&self, at: usize, name: &str) -> Option<u8> {
        let [line, _] = self.lines(at, name);
        match self.is_edited(at, name) {
            true => line,
            false => self.unedited(at, name, line),
        }
    }

    fn local_override(&self, at: usize, name: &str) -> Option<Option<u8>> {
        let [line, _] = self.lines(at, name);
        let value = match self.is_edited(at, name) {
            true => line,
            false => *self.members[at].commands.get(name)?,
        };
        let otherwise = self.held(name).unwrap_or(line.filter(|_| is_user(name)));
        (value != otherwise).then_some(value)
    }

    fn commit(&mut self, name: &'static str, value: Option<u8>, is_command: bool) {
        self.policy.insert(name, value);
        self.by_command.remove(name);
        self.by_command.extend(is_command.then_some(name));
        for member in &mut self.members {
            member.commands.remove(name);
            member.missed.insert(name);
            put(&mut member.original, name, member.read.get(name).copied());
        }
    }

    /// Returns the number of edits that have changed the policy.
    fn adopt(&mut self) -> usize {
        let found = NAMES.map(|name| {
            let compared = if is_user(name) {
                &NAMES[2..]
            } else {
                &[name][..]
            };
            let all = |test: &dyn Fn(usize, &str) -> bool| {
                (0..3).all(|at| compared.iter().all(|name| test(at, name)))
            };
            let agree =
                all(&|at, name| self.local_override(at, name) == self.local_override(0, name));
            let have_same_line = all(&|at, name| {
                let is_same = self.held(name).is_none()
                    || self.members[at].read.get(name) == self.members[0].read.get(name);
                is_same && self.local_override(at, name).is_none()
            });
            let is_pending = (0..3)
                .map(|at| self.lines(at, name))
                .any(|[line, original]| line != original);
            (
                name,
                self.local_override(0, name).filter(|_| agree),
                have_same_line && is_pending,
            )
        });
        let mut edits = 0;
        for (name, value, is_completed) in found {
            let [line, original] = self.lines(0, name);
            if let Some(value) = value {
                edits += usize::from(line != original);
                self.commit(name, value, line == original);
            } else if is_completed {
                self.commit(name, self.policy[name], self.by_command.contains(name));
            }
        }
        edits
    }

    fn read(&mut self, at: usize, file: &Values) {
        self.members[at].read = file.clone();
        for name in NAMES {
            let is_pending = self.held(name).is_some() && !self.members[at].missed.contains(name);
            if !is_pending {
                if self.is_edited(at, name) {
                    self.members[at].commands.remove(name);
                }
                put(
                    &mut self.members[at].original,
                    name,
                    file.get(name).copied(),
                );
                if self.local_override(at, name).is_none() {
                    self.members[at].commands.remove(name);
                }
            }
        }
    }

    /// `None` ends the override.
    fn set_local(
        &mut self,
        at: usize,
        file: &Values,
        name: &'static str,
        value: Option<Option<u8>>,
    ) {
        self.read(at, file);
        self.settle(at);
        let member = &mut self.members[at];
        put(&mut member.original, name, file.get(name).copied());
        member.commands.remove(name);
        member.commands.extend(value.map(|it| (name, it)));
    }

    fn wipe(&mut self, at: usize, file: &Values) {
        self.members[at] = Member {
            read: file.clone(),
            original: file.clone(),
            ..Member::default()
        };
    }
}

struct Ensemble {
    model: Model,
    policy: Policy,
    hosts: [Host; 3],
    files: [Values; 3],
    random: u64,
    adopted_edits: usize,
}

impl Ensemble {
    fn new(seed: u64) -> Ensemble {
        println!("seed {seed}");
        let (policy, mut hosts) = (new_policy(), [(); 3].map(|()| Host::new()));
        hosts.iter_mut().for_each(|host| host.start(&policy));
        Ensemble {
            model: Model::default(),
            policy,
            hosts,
            files: Default::default(),
            random: seed << 32,
            adopted_edits: 0,
        }
    }

    fn below(&mut self, bound: u64) -> usize {
        self.random += 1;
        (mix(self.random) % bound) as usize
    }

    fn random_line(&mut self) -> (&'static str, Option<u8>) {
        (
            NAMES[self.below(4)],
            Some(self.below(4) as u8).filter(|&it| it > 0),
        )
    }

    fn edit(&mut self, at: usize, name: &'static str, value: Option<u8>) {
        put(&mut self.files[at], name, value);
        self.hosts[at].edit(&self.files[at]);
    }

    /// Reloads or restarts a member.
    fn read(&mut self, at: usize) {
        match self.hosts[at].running.is_some() && self.below(2) == 0 {
            true => self.hosts[at].reload(&self.policy, |_, _| Ok(())),
            false => self.hosts[at].start(&self.policy),
        }
        self.model.read(at, &self.files[at]);
        self.check();
    }

    fn random_step(&mut self) {
        let (at, (name, value), action) = (self.below(3), self.random_line(), self.below(12));
        let text = value.map(|it| text_of(name, it));
        println!("action {action} on {at}: {name}={value:?}");
        match action {
            0 | 1 => self.edit(at, name, value),
            2 | 3 => {
                command(&mut self.policy, name, text);
                self.model.commit(name, value, true);
            }
            4 | 5 if self.hosts[at].running.is_some() => {
                let ends = action == 5 && value.is_none() && !is_user(name);
                let set = |sources: &mut MemberSources, policy: &Policy| match &text {
                    _ if is_user(name) => sources.set_user(name, text.as_deref(), policy, &[1; 32]),
                    Some(text) => sources.set(name, text, policy),
                    None if ends => sources.end_override(name, policy),
                    None => sources.unset(name, None, policy),
                };
                self.hosts[at].reload(&self.policy, set);
                self.model
                    .set_local(at, &self.files[at], name, (!ends).then_some(value));
            }
            6 => self.hosts[at].running = None,
            7 if self.below(3) == 0 => {
                self.hosts[at].wipe();
                self.hosts[at].start(&self.policy);
                self.model.wipe(at, &self.files[at]);
            }
            8 | 9 => {
                for at in 0..3 {
                    self.edit(at, name, value);
                    self.read(at);
                }
            }
            _ => self.read(at),
        }
        self.check();
    }

    /// Lets the running members follow the policy and adopt what they share, and compares them with the model.
    fn check(&mut self) {
        self.hosts.iter_mut().for_each(|it| it.follow(&self.policy));
        let running = Vec::from_iter((0..3).filter(|&at| self.hosts[at].running.is_some()));
        running.iter().for_each(|&at| self.model.settle(at));
        let before = self.values();
        if self.hosts.iter().all(|it| it.running.is_some()) {
            adopt(&mut self.hosts, &mut self.policy);
            self.adopted_edits += self.model.adopt();
        }
        assert_eq!(self.values(), before, "an adoption changes no value");
        for (at, host) in self
            .hosts
            .iter()
            .enumerate()
            .filter(|it| it.1.running.is_some())
        {
            self.model.settle(at);
            for name in NAMES {
                let expected = self.model.value(at, name).map(|it| text_of(name, it));
                assert_eq!(host.value(name, &self.policy), expected, "{name} on {at}");
                if self.files[at] == self.model.members[at].read
                    && host.path("data/zooid.users").exists()
                {
                    assert_eq!(host.saved_value(name), expected, "the saved {name} on {at}");
                }
            }
        }
    }

    fn values(&self) -> [Option<[Option<String>; 4]>; 3] {
        let of = |host: &Host| NAMES.map(|name| host.value(name, &self.policy));
        (self.hosts.each_ref()).map(|host| host.running.is_some().then(|| of(host)))
    }
}

#[test]
fn random_changes_follow_the_model() {
    let mut adopted_edits = 0;
    for seed in 1..=16 {
        let mut ensemble = Ensemble::new(seed);
        (0..60).for_each(|_| ensemble.random_step());
        adopted_edits += ensemble.adopted_edits;
    }
    assert!(adopted_edits > 15, "{adopted_edits}");
}

#[test]
fn edits_on_some_members_change_no_other_and_can_be_undone() {
    let mut undone = 0;
    for seed in 101..=130 {
        let mut ensemble = Ensemble::new(seed);
        (0..20).for_each(|_| ensemble.random_step());
        (0..3).for_each(|at| ensemble.read(at));
        let (values, files, version) = (
            ensemble.values(),
            ensemble.files.clone(),
            ensemble.policy.version,
        );
        let spared = ensemble.below(3);
        for _ in 0..6 {
            let (at, (name, value)) =
                ((spared + 1 + ensemble.below(2)) % 3, ensemble.random_line());
            // An edit ends a command's override for good, unless the policy holds the name.
            if ensemble.model.held(name).is_some()
                || !ensemble.model.members[at].commands.contains_key(name)
            {
                ensemble.edit(at, name, value);
                ensemble.read(at);
                assert_eq!(ensemble.values()[spared], values[spared]);
            }
        }
        let has_changed = ensemble.values() != values;
        for (at, file) in files.iter().enumerate() {
            NAMES
                .iter()
                .for_each(|name| ensemble.edit(at, name, file.get(name).copied()));
            ensemble.read(at);
        }
        // The spared member may have had the same change before, so that the edits have completed a rollout.
        if ensemble.policy.version == version {
            assert_eq!(ensemble.values(), values);
            undone += usize::from(has_changed);
        }
    }
    assert!(undone > 20, "{undone}");
}
