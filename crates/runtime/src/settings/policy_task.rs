//! Follows the policy in the background, and decides when this member commits the local overrides that all members share.
//!
//! - A server *is running* while it processes transactions: it is standalone, or has a leader.
//! - A server *cannot reload* if the program that embeds it has not passed the sources of its configuration.

use crate::Server;
use crate::admin::cluster;
use crate::security::certificates::leave_no_core_dumps;
use crate::security::file_modes::restrict_data;
use crate::settings::adoption::{Adoption, adopt, has_changes};
use crate::settings::reload::Reloader;
use crate::settings::reload::summary::AccessSummary;
use crate::settings::reload::{refresh, refresh_blocking};
use crate::settings::session_passwords;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use zooid_config::ActiveValues;
use zooid_config::{OVERRIDES_FILE, Policy};
use zooid_health::Leadership;
use zooid_node::ConnWaker;

/// How soon a member notices a leader or a changed file.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The delay doubles, so the attempts span two minutes. A member that is absent for longer makes its own when it returns.
const MAX_ADOPTION_ATTEMPTS: u32 = 8;

/// Puts the policy into effect, and starts the task that follows it. Until this call, a server whose tree has a policy is closed.
pub(crate) fn start(server: &Arc<Server>) {
    let state = &server.shared.policy;
    let can_reload = refresh_blocking(server).is_ok();
    if !can_reload {
        let config = server.config();
        // Such a server cannot apply a policy. It has only what an earlier run has saved of one in the overrides file, which it
        // has loaded at the start together with `zoo.cfg`. Without a `zoo.cfg`, it has loaded no overrides.
        let overrides = match config.file {
            // A missing or unreadable file counts as empty. That is safe, because it can only close the server.
            Some(_) => std::fs::read(config.data_dir.join(OVERRIDES_FILE)).unwrap_or_default(),
            None => Vec::new(),
        };
        // The server is closed whenever the policy has later access rules than these overrides.
        state.rely_on_files(&server.shared, overrides);
        if config.secret_passwords == Some(true) {
            tracing::warn!(
                "session.secretPasswords has no effect in a program that does not support reloading"
            );
        }
    }
    // The listener can be set only once, so a repeated call starts no second task.
    let [for_policy, for_passwords] = [(); 2].map(|()| Arc::new(Notify::new()));
    let listener = Listener([for_policy.clone(), for_passwords.clone()]);
    if state.listener.set(Box::new(listener)).is_ok() {
        tokio::spawn(run(Arc::downgrade(server), for_policy));
        if can_reload {
            session_passwords::start(server, for_passwords);
        }
    }
}

/// Wakes the tasks that follow the policy.
struct Listener([Arc<Notify>; 2]);

impl ConnWaker for Listener {
    fn wake(&self) {
        self.0.iter().for_each(|task| task.notify_one());
    }
}

/// Follows the policy after each change and every [`CHECK_INTERVAL`], until the server stops.
async fn run(server: Weak<Server>, changed: Arc<Notify>) {
    let mut follower = PolicyFollower::default();
    while let Some(server) = server.upgrade().filter(|it| !it.core.is_closed()) {
        follower.follow(&server).await;
        // The wait must not keep a stopped server alive.
        drop(server);
        // A timeout is no error: a new leader or a changed file sends no notification.
        let _ = tokio::time::timeout(CHECK_INTERVAL, changed.notified()).await;
    }
}

/// What the task has last seen, so that it acts once on each change.
#[derive(Default)]
struct PolicyFollower {
    /// The last version of the policy that was logged.
    version: i64,
    /// Why the policy could not be applied.
    fault: Option<String>,
    /// The generation of the tree, which changes when the tree is replaced, and whether the server was running,
    /// when its files were last made private.
    restricted: Option<(u64, bool)>,
    /// The last leader that refused a policy, because it runs Java. Each refused commit would cost a transaction.
    unsupported: Option<Leadership>,
    adoption: AdoptionSchedule,
}

/// What can make the members agree, as far as this one sees it.
#[derive(Default, PartialEq)]
struct AdoptionInputs {
    version: i64,
    /// The fingerprints of this member's local overrides.
    local_changes: BTreeMap<String, u32>,
    /// The fingerprints of its lines in `zoo.cfg` and the password file, for the names that the policy has.
    held_lines: BTreeMap<String, u32>,
    leadership: Option<Leadership>,
    members: Vec<i64>,
}

/// Decides when this member asks the others for their changes.
#[derive(Default)]
struct AdoptionSchedule {
    inputs: AdoptionInputs,
    attempts: u32,
    /// When the next attempt is due. `None` until the inputs change.
    next: Option<Instant>,
}

impl AdoptionSchedule {
    /// Whether to attempt an adoption now. New inputs are due at once, and restart the count of attempts.
    fn is_due(&mut self, inputs: AdoptionInputs, now: Instant) -> bool {
        if inputs != self.inputs {
            (self.inputs, self.attempts, self.next) = (inputs, 0, Some(now));
        }
        self.next.is_some_and(|next| next <= now)
    }

    /// Schedules a retry with exponential backoff, if the attempt was undecided and was not the last.
    fn record(&mut self, result: Adoption, now: Instant) {
        let delay = CHECK_INTERVAL * (1 << self.attempts);
        self.attempts += 1;
        let retries = result == Adoption::Undecided && self.attempts < MAX_ADOPTION_ATTEMPTS;
        self.next = retries.then(|| now + delay);
    }
}

impl PolicyFollower {
    /// Reports and saves the current policy, and then commits what this member has to add to it.
    async fn follow(&mut self, server: &Arc<Server>) {
        let (shared, state) = (&server.shared, &server.shared.policy);
        let policy = state.current();
        self.log_changes(server, &policy);
        self.protect_secrets(server, &policy);
        // This saves the policy in `dataDir`, reads a changed password file, and updates the summary.
        if refresh(server).await.is_err() {
            // A server that cannot reload commits nothing.
            return;
        }
        let summary = server.access.read().clone().unwrap_or_default();
        // A commit is submitted like a client's write, so it needs a leader and a server that accepts requests.
        let can_submit = shared.is_running() && shared.is_serving();
        if !can_submit {
            // The others may get a change while they cannot reach this member, so it asks them again when it returns.
            self.adoption = AdoptionSchedule::default();
            return;
        }
        // `leadership` is `None` on a standalone server, which must not match an `unsupported` of `None`.
        let leader_has_refused =
            self.unsupported.is_some() && self.unsupported == server.leadership();
        // Only the operator replaces an invalid policy, with `zooid reload --reset-policy`.
        let may_commit = state.invalid().is_none() && !leader_has_refused;
        if may_commit {
            self.adopt_changes(server, &summary).await;
        }
    }

    /// Logs each new fault and each new version of the policy once.
    fn log_changes(&mut self, server: &Server, policy: &Policy) {
        let state = &server.shared.policy;
        // Either the stored policy is invalid, or it conflicts with this member's configuration.
        let fault = state.invalid().or(state.conflict());
        if fault != self.fault
            && let Some(why) = &fault
        {
            tracing::error!(
                why,
                only_administrators = state.is_closed(),
                "cannot apply the policy; see `zooid status`"
            );
        }
        if policy.version != self.version {
            announce(server, policy, self.version);
        }
        (self.version, self.fault) = (policy.version, fault);
    }

    /// Keeps the policy's hashes and its secret out of core dumps and of data files that others can read.
    fn protect_secrets(&mut self, server: &Server, policy: &Policy) {
        let has_secrets = policy.has_hashes() || server.shared.password_state().is_enabled();
        // A repair of damaged data replaces the tree, and may preserve the old files in a new directory. The permissions are therefore
        // restricted again whenever the tree is replaced, or the server starts or stops running.
        let tree_state = Some((server.shared.generation(), server.shared.is_running()));
        if has_secrets && self.restricted != tree_state {
            self.restricted = tree_state;
            leave_no_core_dumps();
            let dirs = server.dirs.clone();
            tokio::task::spawn_blocking(move || restrict_data(&dirs));
        }
    }

    /// Attempts an adoption of this member's local changes, if it has any and the schedule says so.
    async fn adopt_changes(&mut self, server: &Server, summary: &AccessSummary) {
        let own = &summary.report;
        if !has_changes(summary) {
            // The schedule is reset, so that a change that returns later counts as new.
            self.adoption = AdoptionSchedule::default();
            return;
        }
        // A standalone server has no members.
        let members = server.member().map(|_| cluster::membership(server).members);
        let inputs = AdoptionInputs {
            version: own.version,
            local_changes: own.local_changes.clone(),
            held_lines: own.held_lines.clone(),
            leadership: server.leadership(),
            members: members.unwrap_or_default().into_keys().collect(),
        };
        if self.adoption.is_due(inputs, Instant::now()) {
            let result = adopt(server, summary).await;
            self.adoption.record(result, Instant::now());
            if result == Adoption::Unsupported {
                self.unsupported = server.leadership();
            }
        }
    }
}

/// Logs the settings and the number of users that have changed since the version `known`. Warns if a backup exposes password hashes.
fn announce(server: &Server, policy: &Policy, known: i64) {
    let later = policy
        .settings
        .iter()
        .filter(|(_, entry)| entry.version > known);
    let settings = Vec::from_iter(later.map(|(key, _)| key.as_str())).join(",");
    let users = policy
        .users
        .values()
        .filter(|it| it.version > known)
        .count();
    tracing::info!(version = policy.version, settings, users, "policy loaded");
    // A backup contains the policy, and is encrypted only if it has a key file.
    if policy.has_hashes()
        && (server.config().backup.as_ref()).is_some_and(|it| it.key_file.is_none())
    {
        tracing::warn!("the backup has password hashes, and is not encrypted: set backup.keyFile");
    }
}

/// Allows reloading a server whose configuration was loaded together with `values`.
pub fn enable_reload(server: &Arc<Server>, values: ActiveValues) {
    *server.reloader.lock() = Some(Reloader::new(values));
    start(server);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of one hour at which a member asks the others. Its inputs change after 1,000.
    fn attempts(result: Adoption) -> Vec<u32> {
        let (mut schedule, start) = (AdoptionSchedule::default(), Instant::now());
        let is_attempt = |second: &u32| {
            let inputs = AdoptionInputs {
                version: 1 + i64::from(*second >= 1000),
                ..AdoptionInputs::default()
            };
            let now = start + CHECK_INTERVAL * *second;
            let is_due = schedule.is_due(inputs, now);
            if is_due {
                schedule.record(result, now);
            }
            is_due
        };
        (0..3600).filter(is_attempt).collect()
    }

    #[test]
    fn a_member_asks_the_others_only_after_a_change() {
        assert_eq!(attempts(Adoption::Decided), [0, 1000]);
        let retries = [0, 1, 3, 7, 15, 31, 63, 127];
        let expected = [retries, retries.map(|it| it + 1000)].concat();
        assert_eq!(attempts(Adoption::Undecided), expected);
    }
}
