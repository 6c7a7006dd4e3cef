//! Finds out why this member does not serve, publishes that for its reports, and logs it.

use super::open::reset_marker;
use crate::Server;
use crate::admin::member::own_membership;
use crate::admin::self_report::is_uninitialised;
use crate::ensemble::loopback::isolating_loopback;
use crate::ensemble::status::{DialResult, MemberStatus};
use crate::storage::nested_database;
use crate::tasks::inbox::DialError;
use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::{Duration, Instant};
use zooid_config::{Membership, MembershipChoice, Role, configured_membership};
use zooid_health::{SENDS_NO_VOTE, Wait, WaitFacts, WaitReason};
use zooid_zab::{DataState, Port, Sid, is_quorum};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a reason must last before it is logged. Members that start together wait briefly for each other.
const LOG_DELAY: Duration = Duration::from_secs(2);

/// The same for an election or a synchronisation, which needs no fault to take seconds.
const ELECTION_LOG_DELAY: Duration = Duration::from_secs(30);

/// An attempt to connect that is older than the end of the contact by more than this says nothing about that end.
const MAX_DIAL_AGE_MS: i64 = 1000;

/// One period without a leader.
struct Outage {
    /// What only a restart changes.
    setup: WaitFacts,
    /// The configured membership, if a stored one overrides it.
    overridden: Option<Membership>,
    /// In Unix milliseconds.
    began_ms: i64,
    /// The current reason, and since when it applies.
    reason: Option<(WaitReason, Instant)>,
    logged: Option<WaitReason>,
}

/// Runs until the server has exited.
pub(super) async fn run(server: Weak<Server>) {
    let mut outage = None;
    while let Some(server) = server.upgrade().filter(|it| !it.core.is_closed()) {
        let Some(status) = server.member() else {
            return;
        };
        if server.shared.is_running() {
            outage = None;
        } else if outage.is_none() {
            let server = server.clone();
            outage = tokio::task::spawn_blocking(move || Outage::begin(&server))
                .await
                .ok();
        }
        let wait = outage.as_mut().map(|it| it.review(&server, status));
        *status.wait.lock() = wait;
        drop(server);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

impl Outage {
    /// Reads files and resolves names, which may block.
    fn begin(server: &Server) -> Outage {
        let (config, began_ms) = (server.config(), server.clock.now().wall_ms);
        let bound = config.ensemble.as_ref().filter(|it| !it.listen_on_all);
        let loopback = bound.and_then(|it| isolating_loopback(&own_membership(server), it.sid));
        let (configured, choice) = configured_membership(&config);
        Outage {
            setup: WaitFacts {
                config_file: (config.file.as_ref())
                    .and_then(|it| Some(std::path::absolute(it).ok()?.to_str()?.to_owned())),
                has_nested_database: nested_database::explain(&config, &server.dirs).is_some(),
                loopback,
                needs_all_voters: config.autocreates_with_all_voters
                    && server.shared.storage.awaits_all_voters(),
                was_reset: reset_marker(&server.dirs).exists(),
                is_uninitialised: is_uninitialised(server),
                ..WaitFacts::default()
            },
            overridden: matches!(choice, MembershipChoice::Stored(_)).then_some(configured),
            began_ms,
            reason: None,
            logged: None,
        }
    }

    fn review(&mut self, server: &Server, status: &MemberStatus) -> Wait {
        let wait = self.facts(server, status).decide();
        self.reason.take_if(|(reason, _)| *reason != wait.reason);
        let (reason, since) = self
            .reason
            .get_or_insert_with(|| (wait.reason.clone(), Instant::now()));
        let delay = if *reason == WaitReason::Electing {
            ELECTION_LOG_DELAY
        } else {
            LOG_DELAY
        };
        if since.elapsed() >= delay && self.logged.as_ref() != Some(reason) {
            tracing::warn!(
                reason = wait.text(),
                next_step = wait.advice(false),
                "this member does not serve"
            );
            self.logged = Some(reason.clone());
        }
        wait
    }

    fn facts(&self, server: &Server, status: &MemberStatus) -> WaitFacts {
        let (own, last_zxid) = {
            let seen = &status.state.lock().status;
            (seen.sid, seen.last_proposed)
        };
        let data = status.data.lock().clone().unwrap_or_default();
        let is_recovering = matches!(data.state, DataState::Recovering(_));
        let mut facts = WaitFacts {
            is_foreign: data.state == DataState::Foreign,
            is_founding: data.state == DataState::Founding,
            has_data: last_zxid > 0,
            missing_after_zxid: data
                .lost_after
                .filter(|_| is_recovering && data.waiting_for.is_empty()),
            log_missing_after_zxid: data.log_missing_after,
            awaited: data.waiting_for,
            ..self.setup.clone()
        };
        let membership = own_membership(server);
        let view = status.view.lock().clone();
        let memberships = || [&membership].into_iter().chain(&view.proposed);
        let members = memberships().flat_map(|it| it.members.values());
        let voters = members.filter(|it| it.role == Role::Participant);
        let voters = BTreeSet::from_iter(voters.map(|it| it.id));
        (facts.awaits_disk, facts.is_observer) = (view.awaits_disk, !voters.contains(&own));
        facts.is_unlisted = memberships().all(|it| !it.members.contains_key(&own));
        facts.join_failure = view.join_failure.clone();
        self.add_connections(
            &mut facts,
            status,
            voters.iter().copied().filter(|id| *id != own),
        );

        let mut present =
            BTreeSet::from_iter(memberships().flat_map(|it| it.members.keys().copied()));
        present.retain(|id| !facts.absent.contains_key(id));
        facts.reaches_quorum = memberships().all(|it| is_quorum(it, &present));
        facts.has_usable_configuration = (self.overridden.as_ref()).is_some_and(|it| {
            let is_voter = |id| {
                it.members
                    .get(id)
                    .is_some_and(|it| it.role == Role::Participant)
            };
            !it.members.is_empty() && is_quorum(it, &present) && !facts.absent.keys().all(is_voter)
        });
        facts
    }

    fn add_connections(
        &self,
        facts: &mut WaitFacts,
        status: &MemberStatus,
        voters: impl Iterator<Item = Sid>,
    ) {
        let contacts = status.membership.lock().contacts.clone();
        let dials = status.dials.lock().clone();
        for id in voters {
            let contact_end_ms = match contacts.get(&id) {
                Some(None) => {
                    let dial = dials
                        .get(&(id, Port::Quorum))
                        .filter(|it| it.wall_ms >= self.began_ms);
                    if let Some(error) = dial.and_then(|it| it.error.as_ref()) {
                        facts.quorum_ports.insert(id, error.cause().to_owned());
                        if let DialError::PortClosed(_) = error {
                            facts.closed_ports.insert(id);
                        }
                    }
                    continue;
                }
                Some(Some(end_ms)) => *end_ms,
                None => 0,
            };
            let dial = dials
                .get(&(id, Port::Election))
                .filter(|it| it.wall_ms + MAX_DIAL_AGE_MS >= contact_end_ms);
            let why = match dial.map(|DialResult { error, .. }| error.clone()) {
                None => "no response".to_owned(),
                Some(Some(DialError::PortClosed(why))) => {
                    facts.closed_ports.insert(id);
                    why
                }
                Some(Some(error)) => error.cause().to_owned(),
                Some(None) => SENDS_NO_VOTE.to_owned(),
            };
            facts.absent.insert(id, why);
        }
    }
}
