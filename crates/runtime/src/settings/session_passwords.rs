//! Commits the secret and the mode of session passwords to the policy, once the members' reports allow it.
//!
//! - A *public* password is that of Apache ZooKeeper, which anyone can compute from the session ID.
//! - A *secret session* began with a password that derives from the policy's secret.
//! - New sessions on a secured ensemble wait for the commit that makes their passwords secret, unless that is *waived*.

use crate::Server;
use crate::admin::cluster;
use crate::settings::reload::commit::{CommitResult, PolicyChange};
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use zooid_config::PasswordMode;
use zooid_health::{Leadership, PasswordReport, ServerImplementation};
use zooid_node::{
    MemberSupport, PasswordSetting, PasswordState, ServerState, is_unused, set_password_support,
    waive_session_secret,
};

/// How soon a member notices a leader or an ended session. It is also the first delay of a retry.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(16);

/// What a member has to do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Goal {
    /// Commit this mode, and a secret if there is none.
    Commit(PasswordMode),
    /// Commit [`PasswordMode::Secret`] unless a member is known to run Java.
    Enable,
    /// Find out whether one does. The mode survives a rollback to Java, and so can precede a second migration.
    VerifySupport,
    /// Commit [`PasswordMode::Public`] once every member has turned secret passwords off.
    Disable,
    /// End [`PasswordMode::Public`] once no secret session can have its public password any more.
    Reenable,
}

impl Goal {
    /// `is_new` means that no client has used the server yet. Its history then stays empty.
    fn of(
        state: PasswordState,
        is_new: bool,
        has_secret_sessions: impl Fn() -> bool,
    ) -> Option<Goal> {
        let needs_support =
            state.setting == PasswordSetting::Secured && state.support != MemberSupport::Standalone;
        match (state.mode, state.setting) {
            (PasswordMode::Public, _) if !has_secret_sessions() => {
                Some(Goal::Commit(PasswordMode::Unset))
            }
            (PasswordMode::Public, PasswordSetting::Off) => None,
            (PasswordMode::Public, _) => Some(Goal::Reenable),
            (_, PasswordSetting::Off) => has_secret_sessions().then_some(Goal::Disable),
            _ if is_new && !state.has_waited => None,
            (PasswordMode::Unset, _) if needs_support => Some(Goal::Enable),
            (mode, _) if state.is_enabled() && !state.has_secret => Some(Goal::Commit(mode)),
            _ => needs_support.then_some(Goal::VerifySupport),
        }
    }
}

/// What a member has answered.
enum Answer {
    /// It runs Zooid. The report of the previous release has the defaults.
    Supported(PasswordReport),
    /// It runs Apache ZooKeeper, or did when this member last heard from it.
    Unsupported,
    Missing,
}

impl Answer {
    fn is(&self, test: fn(&PasswordReport) -> bool) -> bool {
        matches!(self, Answer::Supported(report) if test(report))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The policy has a new version, which decides the next goal.
    Committed,
    /// Nothing is left to do until the [`Inputs`] change.
    Done,
    Retry,
}

/// A change of these makes an attempt due at once.
#[derive(PartialEq)]
struct Inputs {
    goal: Goal,
    version: i64,
    leadership: Option<Leadership>,
    java_members: BTreeSet<i64>,
    can_submit: bool,
}

/// The progress towards one goal.
struct Attempts {
    inputs: Inputs,
    /// `None` if no retry is needed.
    next: Option<Instant>,
    delay: Duration,
    /// Since when no member has been seen to issue public passwords to secret sessions.
    all_secret_since: Option<Instant>,
}

/// Starts the task. Call it before the server accepts clients, so that its first sessions wait.
pub(super) fn start(server: &Arc<Server>, changed: Arc<Notify>) {
    let support = match server.member() {
        Some(_) => MemberSupport::AsRecorded,
        None => MemberSupport::Standalone,
    };
    set_password_support(&server.shared, support);
    tokio::spawn(run(Arc::downgrade(server), changed));
}

async fn run(server: Weak<Server>, changed: Arc<Notify>) {
    let mut attempts = None;
    while let Some(server) = server.upgrade().filter(|it| !it.core.is_closed()) {
        advance(&server, &mut attempts).await;
        // The wait must not keep a stopped server alive.
        drop(server);
        // A timeout is no error: a new leader or an ended session sends no notification.
        let _ = tokio::time::timeout(CHECK_INTERVAL, changed.notified()).await;
    }
}

async fn advance(server: &Server, current: &mut Option<Attempts>) {
    let shared = &server.shared;
    // The version is read first, so that a commit conflicts if the goal comes from an outdated policy.
    let version = shared.policy.current().version;
    let is_new = version == 0 && has_had_no_client(shared);
    let Some(goal) = Goal::of(shared.password_state(), is_new, || {
        shared.secret_sessions() > 0
    }) else {
        *current = None;
        return;
    };
    let inputs = Inputs {
        goal,
        version,
        leadership: server.leadership(),
        java_members: java_members(server),
        can_submit: shared.is_running() && shared.is_serving(),
    };
    let can_submit = inputs.can_submit;
    current.take_if(|it| it.inputs != inputs);
    let attempts = current.get_or_insert_with(|| Attempts {
        inputs,
        next: Some(Instant::now()),
        delay: CHECK_INTERVAL,
        all_secret_since: None,
    });
    // A member verifies the support while it still looks for a leader, so that it knows before its first session.
    let is_possible = can_submit || goal == Goal::VerifySupport;
    if is_possible && attempts.next.is_some_and(|it| it <= Instant::now()) {
        let outcome = attempts.attempt(server).await;
        attempts.next = (outcome != Outcome::Done).then(|| Instant::now() + attempts.delay);
        attempts.delay = (attempts.delay * 2).min(MAX_RETRY_INTERVAL);
        if outcome == Outcome::Committed {
            return;
        }
    }
    // If the leader was lost meanwhile, the attempt is repeated under the next one, so sessions keep waiting.
    if can_submit && shared.is_running() {
        waive_session_secret(shared);
    }
}

fn has_had_no_client(shared: &ServerState) -> bool {
    let tree = shared.tree.read();
    tree.sessions().is_empty() && is_unused(&tree)
}

impl Attempts {
    async fn attempt(&mut self, server: &Server) -> Outcome {
        let mode = match self.inputs.goal {
            Goal::Commit(mode) => Some(mode),
            Goal::Enable => self
                .have_all_support(server)
                .await
                .then_some(PasswordMode::Secret),
            Goal::VerifySupport if self.have_all_support(server).await => return Outcome::Done,
            Goal::VerifySupport => None,
            Goal::Disable => {
                let accepts_public =
                    |it: &Answer| matches!(it, Answer::Unsupported) || it.is(|it| it.is_off);
                let answers = ask_others(server).await;
                answers
                    .iter()
                    .all(accepts_public)
                    .then_some(PasswordMode::Public)
            }
            Goal::Reenable => self
                .have_all_reconnected(server)
                .await
                .then_some(PasswordMode::Unset),
        };
        match mode {
            Some(mode) => self.commit(server, mode).await,
            None => Outcome::Retry,
        }
    }

    /// Asks the other members, and records the result.
    ///
    /// Only a member that is known to run Java keeps the passwords public. Otherwise a failed host or a firewall would
    /// leave sessions open to takeover for as long as they last.
    async fn have_all_support(&self, server: &Server) -> bool {
        let answers = ask_others(server).await;
        let have_all = !answers.iter().any(|it| matches!(it, Answer::Unsupported));
        let support = match have_all {
            true => MemberSupport::AsRecorded,
            false => MemberSupport::Missing,
        };
        set_password_support(&server.shared, support);
        have_all
    }

    /// Whether every member has issued secret passwords for longer than a session can be disconnected.
    ///
    /// Each has disconnected its secret sessions at the change, so those have since reconnected or expired. An election extends all
    /// sessions, but it also changes the [`Inputs`].
    async fn have_all_reconnected(&mut self, server: &Server) -> bool {
        let answers = ask_others(server).await;
        if !answers.iter().all(|it| it.is(|it| !it.issues_only_public)) {
            self.all_secret_since = None;
            return false;
        }
        let settings = server.shared.settings();
        // A session expires within a tick after its timeout.
        let limit_ms =
            i64::from(settings.max_session_timeout_ms) + i64::from(settings.tick_time_ms);
        let since = self.all_secret_since.get_or_insert_with(Instant::now);
        since.elapsed() > Duration::from_millis(limit_ms.unsigned_abs())
    }

    async fn commit(&self, server: &Server, mode: PasswordMode) -> Outcome {
        // Only the operator replaces an invalid policy, with `zooid reload --reset-policy`.
        if server.shared.policy.invalid().is_some() {
            return Outcome::Retry;
        }
        let change = PolicyChange::of_password_mode(mode);
        let (why, outcome) = match change.commit(server, self.inputs.version).await {
            Ok(CommitResult::Done(_) | CommitResult::Conflict) => return Outcome::Committed,
            Err(_) if !server.shared.is_running() => return Outcome::Retry,
            // Each refused commit costs a transaction, so it waits for another leader.
            Ok(CommitResult::Unsupported) => {
                ("the leader cannot store a policy".to_owned(), Outcome::Done)
            }
            Err(why) => (why, Outcome::Retry),
        };
        // Nothing depends on the end of `Public` if no secret session is left, as after a rollback to Java.
        let is_cleanup = server.shared.password_state().mode == PasswordMode::Public;
        if self.delay == CHECK_INTERVAL && !is_cleanup {
            tracing::error!(
                why,
                "cannot change the session passwords; see `zooid status`"
            );
        }
        outcome
    }
}

fn java_members(server: &Server) -> BTreeSet<i64> {
    let view = server.member().map(|member| member.view.lock().clone());
    view.map(|it| it.java_members.clone()).unwrap_or_default()
}

/// Asks each other member on its client port. The election port has the last word on one that does not answer there.
async fn ask_others(server: &Server) -> Vec<Answer> {
    let config = server.config();
    let Some(ensemble) = (config.ensemble.as_ref()).filter(|_| server.member().is_some()) else {
        return Vec::new();
    };
    let survey = cluster::survey(server, |_| true).await;
    let java_members = java_members(server);
    let answer = |id| {
        if let Some((_, report)) = survey.reports().find(|(_, it)| it.id == Some(id)) {
            let passwords = report.access.as_ref().and_then(|it| it.passwords);
            return Answer::Supported(passwords.unwrap_or_default());
        }
        let answers_as_java = (survey.serving())
            .any(|(member, it)| member.id == Some(id) && it.kind == ServerImplementation::Java);
        match answers_as_java || java_members.contains(&id) {
            true => Answer::Unsupported,
            false => Answer::Missing,
        }
    };
    let ids = cluster::membership(server).members.into_keys();
    let others = ids.filter(|&id| id != ensemble.sid);
    others.map(answer).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use PasswordMode::{Public, Secret, Unset};
    use PasswordSetting::{Off, On, Secured, Unsecured};

    fn member(setting: PasswordSetting, mode: PasswordMode) -> PasswordState {
        PasswordState {
            setting,
            mode,
            support: MemberSupport::AsRecorded,
            has_secret: mode != Unset,
            ..PasswordState::default()
        }
    }

    #[test]
    fn only_the_setting_false_reconnects_secret_sessions() {
        for (setting, mode, with_sessions, without) in [
            (Unsecured, Unset, None, None),
            (Unsecured, Secret, None, None),
            (Secured, Unset, Some(Goal::Enable), Some(Goal::Enable)),
            (Off, Secret, Some(Goal::Disable), None),
            (Off, Public, None, Some(Goal::Commit(Unset))),
            (On, Public, Some(Goal::Reenable), Some(Goal::Commit(Unset))),
        ] {
            let goals = [true, false].map(|it| Goal::of(member(setting, mode), false, || it));
            assert_eq!(goals, [with_sessions, without], "{setting:?} {mode:?}");
        }
    }

    #[test]
    fn a_new_server_commits_nothing_before_its_first_client() {
        for (setting, goal) in [(On, Goal::Commit(Unset)), (Secured, Goal::Enable)] {
            let mut state = member(setting, Unset);
            assert_eq!(Goal::of(state, true, || false), None);
            state.has_waited = true;
            assert_eq!(Goal::of(state, true, || false), Some(goal));
        }
    }
}
