//! Commits a change of the policy as one transaction.

use super::files::{SASL_PROVIDER, SASL_PROVIDER_KEY, stored_users};
use super::messages::{Edits, PolicyPlan};
use super::summary::{AccessSummary, Changes, USERS};
use crate::security::logins::random;
use crate::state::Server;
use crate::tasks::local_client::submit_multi;
use zooid_config::internal::{MemberConfig, Policy, is_replicated};
use zooid_node::internal::{policy_state, policy_writer, replace_policy};
use zooid_proto::ErrorCode;

/// What a request needs besides the policy.
const REQUEST_OVERHEAD_BYTES: usize = 1024;

/// The entries that a transaction replaces.
#[derive(Default)]
pub(crate) struct PolicyChange {
    settings: Changes,
    users: Changes,
    plans: Vec<PolicyPlan>,
}

pub(crate) enum Commit {
    /// The policy has this version.
    Done(i64),
    /// Another change has come first.
    Conflict,
    /// The leader runs Java or an earlier release.
    Unsupported,
}

impl PolicyChange {
    /// The part of `edits` that all members share.
    pub(crate) fn of_edits(edits: &Edits, plans: Vec<PolicyPlan>) -> PolicyChange {
        let mut settings = edits.settings.clone();
        settings.retain(|key, _| is_replicated(key));
        if plans.iter().any(|plan| plan.enables_sasl) {
            settings.insert(SASL_PROVIDER_KEY.to_owned(), Some(SASL_PROVIDER.to_owned()));
        }
        let users = edits.user.iter().map(|user| {
            let lines =
                String::from_iter(user.hashes.iter().map(|it| format!("{}:{it}\n", user.name)));
            (user.name.clone(), Some(lines).filter(|it| !it.is_empty()))
        });
        PolicyChange {
            settings,
            users: users.collect(),
            plans,
        }
    }

    /// This member's own changes with these keys.
    pub(crate) fn of_local(summary: &AccessSummary, keys: &[&str]) -> PolicyChange {
        let (mut settings, mut users) =
            (summary.local_settings.clone(), summary.local_users.clone());
        settings.retain(|key, _| keys.contains(&&**key));
        users.retain(|_, _| keys.contains(&USERS));
        PolicyChange {
            settings,
            users,
            plans: Vec::new(),
        }
    }

    /// All that a member may have saved of a policy.
    pub(crate) fn of_files(member: &MemberConfig) -> PolicyChange {
        let configured = member
            .texts
            .configured()
            .into_iter()
            .filter(|_| member.texts.is_config_writable);
        let settings = configured
            .chain(member.texts.overridden())
            .filter(|it| is_replicated(&it.0));
        let users = stored_users(&member.config.sasl, &Policy::default()).into_iter();
        let set = |(name, value)| (name, Some(value));
        PolicyChange {
            settings: settings.map(set).collect(),
            users: users.map(set).collect(),
            plans: Vec::new(),
        }
    }

    fn applied_to(&self, old: &Policy, wall_ms: i64) -> Policy {
        let mut new = old.clone();
        if !old.exists() {
            new.id = i64::from_be_bytes(random());
        }
        if old.secret == [0; 32] {
            new.secret = random();
        }
        let saved = self.plans.iter().map(|plan| plan.saved_version);
        new.version = saved
            .fold(old.version, i64::max)
            .saturating_add(1)
            .max(wall_ms);
        for (entries, changes) in [
            (&mut new.settings, &self.settings),
            (&mut new.users, &self.users),
        ] {
            for (name, value) in changes {
                let entry = entries.entry(name.clone()).or_default();
                (entry.version, entry.value) = (new.version, value.clone());
            }
        }
        for (name, entry) in &mut new.settings {
            entry.replaced.extend(
                self.plans
                    .iter()
                    .filter_map(|it| it.replaced.get(name))
                    .flatten(),
            );
        }
        new
    }

    /// Applies the change to the policy that has the version `expected`.
    pub(crate) async fn commit(&self, server: &Server, expected: i64) -> Result<Commit, String> {
        let (request, new) = {
            let (tree, old) = (
                server.shared.tree.read(),
                policy_state(&server.shared).current(),
            );
            if old.version != expected {
                return Ok(Commit::Conflict);
            }
            let new = self.applied_to(&old, server.clock.now().wall_ms);
            (replace_policy(&tree, &new), new)
        };
        let limit = server.shared.settings().max_frame_bytes as usize;
        if new.encode().len() + REQUEST_OVERHEAD_BYTES > limit {
            return Err(format!(
                "the policy would exceed jute.maxbuffer ({limit} bytes): remove users, or raise that limit"
            ));
        }
        match submit_multi(server, policy_writer(), &request).await {
            Some(ErrorCode::Ok) => Ok(Commit::Done(new.version)),
            Some(ErrorCode::NoNode | ErrorCode::NodeExists | ErrorCode::NotEmpty) => Ok(Commit::Conflict),
            Some(ErrorCode::InvalidAcl) => Ok(Commit::Unsupported),
            Some(code) => Err(format!("the leader has refused the change: {}", code.name())),
            None => Err("the member has lost its leader, so all members have the change or none: run the command again".to_owned()),
        }
    }
}
