//! Observes a server's settings, and executes the actions that [`actions`] decides.

use super::actions::{Action, SettingsState, actions};
use super::password_watch::Stamps;
use super::summary::AccessSummary;
use super::{files, replace_sources, running_config};
use crate::Server;
use crate::platform::file_stamp::stamp;
use crate::resources::memory_limit;
use crate::security::logins;
use std::sync::Arc;
use std::time::Instant;
use zooid_config::{ActiveValues, Config, MemberConfig, MemberSources, Policy};
use zooid_node::throttle::ConnectionThrottle;

/// Passes the startup configuration to the engine, which from then on applies the policy to it.
pub(super) fn start(server: &Server, values: ActiveValues) -> SettingsState {
    let (shared, config) = (&server.shared, server.config().clone());
    // A server that has started without users may have no SASL provider. The policy can add users later, so `reload` installs one.
    // After an error the server still runs, without SASL logins.
    let has_sasl_provider = shared.exchanges.get().is_some();
    if !has_sasl_provider && let Err(error) = logins::reload(&config, shared) {
        tracing::error!(error, "cannot load the SASL users");
    }
    let member = MemberConfig::new(Config::clone(&config), values);
    let state = SettingsState::at_start(Config::clone(&config), member.sources.clone());
    shared.policy.configure(shared, member);
    state
}

/// Runs one pass over the changes since `old`, and returns the state for the next. It blocks on file I/O.
///
/// The engine has already changed the access rules. If it applies another policy meanwhile, the next pass finds that.
pub(super) fn reconcile(server: &Server, old: &SettingsState) -> SettingsState {
    let mut new = old.clone();
    new.committed = committed_policy(server);
    observe_config(server, &mut new);
    // `actions` asks for a read of the password files once their stamps have changed and then stayed the same for a moment.
    (new.passwords).observe(user_stamps(&new.sources), Instant::now());

    let mut pending = actions(old, &new).into_iter();
    while let Some(action) = pending.next() {
        match action {
            Action::ReadUsers => read_users(server, &mut new),
            Action::Settle => settle(server, &mut new),
            Action::Save => save(&mut new),
            Action::UpdateComponents => update_components(server, &old.config, &new.config),
            Action::Summarise => summarise(server, old, &new),
        }
        if action.replaces_sources() {
            assert_eq!(
                pending.len(),
                0,
                "the actions after {action:?} depend on its result"
            );
            // The remaining actions are decided again, from the new sources.
            observe_config(server, &mut new);
            pending = actions(old, &new).into_iter();
        }
    }
    assert!(
        !new.has_unsettled_policy(),
        "every pass settles a committed policy"
    );
    new
}

/// Returns the policy, if the server's own files may include it: it is known to be committed, and the member is not closed.
fn committed_policy(server: &Server) -> Option<Arc<Policy>> {
    let state = &server.shared.policy;
    let policy = state.current();
    // `is_running` means that the server is standalone or has a leader. Otherwise the tree can lack changes or have uncommitted
    // ones. The policy is read again, because an uncommitted one could have been replaced just before the server began to run.
    let is_committed = server.shared.is_running() && Arc::ptr_eq(&policy, &state.current());
    // If a closed member saved the policy that it cannot apply, its next start would fail on those files.
    (is_committed && !state.is_closed()).then_some(policy)
}

/// Updates `state` with the sources and the configuration in force, and with the stamps of their files.
fn observe_config(server: &Server, state: &mut SettingsState) {
    let sources = server.shared.policy.sources();
    state.set_sources(sources.expect("`start` has passed the sources to the engine"));
    // `access_version` rises with each change of the configuration, and is read before it. A change between the two reads is
    // then not missed: the next pass sees a newer version.
    state.access_version = server.shared.live_config.access_version();
    let config = server.config();
    if state.config != config {
        state.config = config.clone();
    }
    let files = config.sasl.files().chain(config.file.as_deref());
    state.stamps = files.map(stamp).collect();
}

fn user_stamps(sources: &MemberSources) -> Stamps {
    sources.user_files().map(|file| stamp(&file)).collect()
}

/// Puts the users of the changed password files into force. If a file is invalid, the previous users stay.
fn read_users(server: &Server, state: &mut SettingsState) {
    // This comes first, so that an invalid file is not read again until it changes.
    state.passwords.mark_read();
    let mut sources = MemberSources::clone(&state.sources);
    state.users_error = sources.read_users().err();
    if let Some(error) = &state.users_error {
        tracing::error!(
            error,
            "cannot reload the SASL users; keeping the previous ones"
        );
        return;
    }
    // A file that was written during the read may be incomplete. Its new stamp leads to another read.
    let is_complete = state.passwords.has_read(&user_stamps(&state.sources));
    if is_complete && !sources.has_same_users(&state.sources) {
        replace_sources(server, sources);
        tracing::info!("reloaded the SASL users");
    }
}

/// Includes the committed policy in the sources, so that the next save writes it.
fn settle(server: &Server, state: &mut SettingsState) {
    let policy = (state.committed.clone()).expect("only a committed policy is settled");
    // The operator is warned of each deleted line whose deletion has no effect. Settling forgets those lines, so this comes first.
    for warning in state.sources.ignored_deletions(&policy) {
        tracing::warn!("{warning}");
    }
    let mut sources = MemberSources::clone(&state.sources);
    sources.settle(&policy);
    state.set_sources(replace_sources(server, sources));
    // This comes last, because `set_sources` clears it.
    state.settled_under = Some(policy);
}

/// Writes the server's own files. After a failure `on_disk` stays behind, so the next pass retries.
fn save(state: &mut SettingsState) {
    state.save_error = files::save(&state.config.data_dir, state.sources.saved()).err();
    if state.save_error.is_none() {
        state.on_disk = Some(state.sources.clone());
    }
}

/// Passes the `new` settings to the components that keep a copy. `old` is the configuration of the previous pass.
fn update_components(server: &Server, old: &Config, new: &Config) {
    let shared = &server.shared;
    if let Some(auditor) = shared.auditor.get() {
        auditor.reload(&new.settings);
    }
    shared
        .capacity
        .set_max_tree_bytes(memory_limit::for_tree(new));
    shared.leader_priority.set(new.leader_priority);
    let client_memory_budget = &server.memory_budget;
    client_memory_budget.configure(new);
    // A new throttle forgets the tokens that clients have used, so an unchanged one stays.
    let throttle = &new.settings.connection_throttle;
    if old.settings.connection_throttle != *throttle {
        let now = server.clock.now();
        // The wall clock only seeds the random choice of the handshakes to drop. The monotonic clock refills the tokens.
        let random_seed = now.wall_ms as u64;
        *shared.throttle.lock() =
            ConnectionThrottle::new(throttle.clone(), random_seed, now.mono_ms);
    }
}

/// Publishes the access summary for `status` and the metrics, and logs the warnings that the previous one lacked.
fn summarise(server: &Server, old: &SettingsState, new: &SettingsState) {
    let (policy, running) = running_config(server);
    let mut summary = AccessSummary::new(&running, &policy);
    summary.report.save_error.clone_from(&new.save_error);
    summary.report.users_error.clone_from(&new.users_error);

    let previous = server.access.read().clone();
    // A line is overridden if another value is in force. Each such line is logged once.
    let logged = match &previous {
        Some(previous) => previous.overridden.clone(),
        // This is the first summary. Startup has already warned of the lines that are overridden without a policy.
        None => old.sources.overridden(&Policy::default()),
    };
    for line in summary.overridden.iter().filter(|it| !logged.contains(it)) {
        tracing::warn!("{}", line.warning());
    }
    // These are the lines that the operator has changed on this member, and that take precedence over the policy here.
    let edits = summary.overriding_edits();
    *server.access.write() = Some(Arc::new(summary));
    let are_logged = edits == previous.unwrap_or_default().overriding_edits();
    if !edits.is_empty() && !are_logged {
        let edits = edits.describe();
        tracing::warn!(
            edits,
            "edits override the policy on this member, until you undo them or all members have them"
        );
    }
}
