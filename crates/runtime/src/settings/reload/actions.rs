//! Decides what a server must do after its policy, its configuration or its files have changed, without I/O.
//!
//! A command, a committed policy and an edited password file all end here. `reconcile` executes the actions.

use super::password_watch::{PasswordWatch, Stamps};
use std::sync::Arc;
use zooid_config::{Config, MemberSources, Policy};

/// A server's settings at one time, in memory and on its disk.
///
/// The policy and the sources are replaced on every change, so they are compared by identity.
#[derive(Clone)]
pub(super) struct SettingsState {
    /// The policy, if it is known to be committed and the server can apply its access rules.
    pub(super) committed: Option<Arc<Policy>>,
    /// The operator's lines and the server's own files, as they are in memory.
    pub(super) sources: Arc<MemberSources>,
    /// The policy that `sources` include. `None` from a change of the sources until [`Action::Settle`].
    pub(super) settled_under: Option<Arc<Policy>>,
    /// The sources whose files are in `dataDir`. `None` until the first [`Action::Save`] succeeds.
    pub(super) on_disk: Option<Arc<MemberSources>>,
    /// The configuration in force.
    pub(super) config: Arc<Config>,
    /// Rises whenever the engine applies a policy or a configuration.
    pub(super) access_version: u64,
    /// The stamps of the configuration file and of the SASL files.
    pub(super) stamps: Stamps,
    /// Whether the files with users have changed since they were read.
    pub(super) passwords: PasswordWatch,
    /// Why the last [`Action::ReadUsers`] has failed.
    pub(super) users_error: Option<String>,
    /// Why the last [`Action::Save`] has failed.
    pub(super) save_error: Option<String>,
}

/// Work that may block, and that the engine therefore leaves to the runtime.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// Reads the files with users into the sources. After a failure, it waits for their next change.
    ReadUsers,
    /// Includes the committed policy in the sources.
    Settle,
    /// Writes the server's own files. After a failure, every later pass retries it.
    Save,
    /// Passes the configuration to the components that keep a copy of it.
    UpdateComponents,
    /// Publishes the access summary, and logs its new warnings.
    Summarise,
}

/// Returns what to do, in order, now that the state is `new`. The previous pass has ended in `old`.
///
/// An action that [replaces the sources](Action::replaces_sources) comes alone, because the others depend on its
/// result. The caller then asks again.
pub(super) fn actions(old: &SettingsState, new: &SettingsState) -> Vec<Action> {
    // Changed password files are read first, so that a save does not overwrite a change of the server's own one. If the users in
    // memory are still unsaved, the read would undo their change, so it waits until a save has succeeded.
    if new.passwords.is_due() && !new.has_unsaved_users() {
        return vec![Action::ReadUsers];
    }
    // Settling precedes the save, because it changes what is to be saved.
    if new.has_unsettled_policy() {
        return vec![Action::Settle];
    }
    let mut actions = Vec::new();
    let needs_save = !is_same(new.on_disk.as_ref(), &new.sources);
    if needs_save {
        actions.push(Action::Save);
    }
    if old.config != new.config {
        actions.push(Action::UpdateComponents);
    }
    // The summary comes last, because it reports whether the save has succeeded.
    let is_summary_outdated = needs_save
        || old.access_version != new.access_version
        || old.stamps != new.stamps
        || old.users_error != new.users_error
        || old.save_error != new.save_error;
    if is_summary_outdated {
        actions.push(Action::Summarise);
    }
    actions
}

impl Action {
    /// Whether it can give the server other sources, and with them another configuration.
    pub(super) fn replaces_sources(self) -> bool {
        matches!(self, Action::ReadUsers | Action::Settle)
    }
}

impl SettingsState {
    /// The state of a server that has just started with this configuration, and has saved nothing.
    pub(super) fn at_start(config: Config, sources: Arc<MemberSources>) -> SettingsState {
        SettingsState {
            committed: None,
            sources,
            settled_under: None,
            on_disk: None,
            config: Arc::new(config),
            access_version: 0,
            stamps: Stamps::new(),
            passwords: PasswordWatch::default(),
            users_error: None,
            save_error: None,
        }
    }

    /// Records the sources in force. If they are new, they must be settled again.
    pub(super) fn set_sources(&mut self, sources: Arc<MemberSources>) {
        if !Arc::ptr_eq(&self.sources, &sources) {
            self.sources = sources;
            self.settled_under = None;
        }
        // A reverted reload returns to sources that may still be on the disk, so no save would clear the error.
        if is_same(self.on_disk.as_ref(), &self.sources) {
            self.save_error = None;
        }
    }

    /// Whether there is a committed policy that the sources do not include yet.
    pub(super) fn has_unsettled_policy(&self) -> bool {
        let is_included = |policy| is_same(self.settled_under.as_ref(), policy);
        self.committed.as_ref().is_some_and(|it| !is_included(it))
    }

    /// Whether the users in memory are newer than those on the disk. Reading the files would then undo their change.
    fn has_unsaved_users(&self) -> bool {
        // `None` means that the server has no password file of its own, so nothing can be unsaved.
        let in_memory = &self.sources.saved().users;
        let are_saved = (self.on_disk.as_ref()).is_some_and(|it| it.saved().users == *in_memory);
        in_memory.is_some() && !are_saved
    }
}

/// Whether both are the same allocation.
fn is_same<T>(known: Option<&Arc<T>>, current: &Arc<T>) -> bool {
    known.is_some_and(|known| Arc::ptr_eq(known, current))
}

#[cfg(test)]
mod tests {
    use super::Action::*;
    use super::*;
    use std::time::{Duration, Instant};
    use zooid_config::{ActiveValues, ConfigSources, MemberConfig};

    type Event = fn(&mut SettingsState);

    fn started() -> SettingsState {
        let sources = ConfigSources {
            text: Some(b"dataDir=/nonexistent/zooid\nclientPort=2181\n".to_vec()),
            ..ConfigSources::default()
        };
        let (loaded, values) = ActiveValues::load(sources).unwrap();
        let member = MemberConfig::new(loaded.config, values);
        SettingsState::at_start(member.config, member.sources)
    }

    fn commit(state: &mut SettingsState) {
        state.committed = Some(Arc::default());
        state.access_version += 1;
    }

    fn lose_leader(state: &mut SettingsState) {
        state.committed = None;
    }

    fn reload(state: &mut SettingsState) {
        state.set_sources(Arc::new(MemberSources::clone(&state.sources)));
    }

    fn edit_user(state: &mut SettingsState) {
        let mut sources = MemberSources::clone(&state.sources);
        (sources.set_user("ann", None, &Policy::default(), &[0; 32])).unwrap();
        state.set_sources(Arc::new(sources));
    }

    fn change_limit(state: &mut SettingsState) {
        Arc::make_mut(&mut state.config).max_client_cnxns += 1;
    }

    fn edit_passwords(state: &mut SettingsState) {
        let now = Instant::now();
        state.passwords.observe(vec![None], now);
        (state.passwords).observe(vec![None], now + Duration::from_secs(1));
    }

    fn fail_to_read_users(state: &mut SettingsState) {
        state.passwords.mark_read();
        state.users_error = Some("line 1 is invalid".to_owned());
    }

    fn settle(state: &mut SettingsState) {
        reload(state);
        state.settled_under.clone_from(&state.committed);
    }

    fn save(state: &mut SettingsState) {
        (state.on_disk, state.save_error) = (Some(state.sources.clone()), None);
    }

    fn fail_to_save(state: &mut SettingsState) {
        state.save_error = Some("the disk is full".to_owned());
    }

    fn after(mut state: SettingsState, events: &[Event]) -> SettingsState {
        events.iter().for_each(|event| event(&mut state));
        state
    }

    #[test]
    fn each_change_has_its_actions() {
        let touch: Event = |state| state.stamps.push(None);
        let apply: Event = |state| state.access_version += 1;
        let regain_leader: Event = |state| state.committed = state.settled_under.clone();
        let revert: Event = |state| state.set_sources(state.on_disk.clone().unwrap());
        // The case, the events up to the previous pass, those since, and the actions.
        type Case<'a> = (&'a str, &'a [Event], &'a [Event], &'a [Action]);
        #[rustfmt::skip]
        let cases: &[Case<'_>] = &[
            ("nothing changes", &[], &[], &[]),
            ("a new policy", &[], &[commit], &[Settle]),
            ("a settled policy", &[], &[commit, change_limit, settle], &[Save, UpdateComponents, Summarise]),
            ("an uncommitted policy", &[], &[lose_leader, apply, change_limit], &[UpdateComponents, Summarise]),
            ("a reload", &[], &[reload], &[Settle]),
            ("a reload without a leader", &[], &[lose_leader, reload], &[Save, Summarise]),
            ("a leader after that", &[lose_leader, reload, save], &[commit], &[Settle]),
            ("an election alone", &[lose_leader], &[regain_leader], &[]),
            ("an edited zoo.cfg", &[], &[touch], &[Summarise]),
            ("an edited password file", &[], &[edit_passwords], &[ReadUsers]),
            ("that beside a new policy", &[], &[edit_passwords, commit], &[ReadUsers]),
            ("that beside unsaved settings", &[settle, fail_to_save], &[edit_passwords], &[ReadUsers]),
            ("that beside unsaved users", &[edit_user, settle, fail_to_save], &[edit_passwords], &[Save, Summarise]),
            ("that beside saved users", &[edit_user, settle, save], &[edit_passwords], &[ReadUsers]),
            ("a failed read is reported", &[], &[edit_passwords, fail_to_read_users], &[Summarise]),
            ("and is not retried", &[edit_passwords, fail_to_read_users], &[], &[]),
            ("a failed save is retried", &[settle, fail_to_save], &[], &[Save, Summarise]),
            ("until it succeeds", &[settle, fail_to_save, save], &[], &[]),
            ("or is reverted", &[lose_leader, reload, fail_to_save], &[revert], &[Summarise]),
        ];
        let idle = after(started(), &[commit, settle, save]);
        for (name, before, since, expected) in cases {
            let old = after(idle.clone(), before);
            let new = after(old.clone(), since);
            assert_eq!(actions(&old, &new), *expected, "{name}");
        }
    }

    #[test]
    fn the_first_pass_saves_and_publishes_a_summary() {
        let start = started();
        assert_eq!(actions(&start, &start), [Save, Summarise]);
    }
}
