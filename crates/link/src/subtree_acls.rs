//! Reads the subtree ACLs of a link's source, and reports those that differ in its target.
//!
//! Both sides' rules come from a virtual node, because a link has only the source's HTTP port and the target's client port,
//! and need not be an administrator.

mod compare;

use std::time::Duration;

use tokio::time::{sleep, timeout};
use zooid_client::Client;
use zooid_client::internal::{is_administrator, server_path};
use zooid_proto::rule_list::RULE_LIST;
use zooid_subtree::protection::Rules;

use crate::nodes::SourceNodeClient;
use crate::options::TargetOptions;
use crate::session::{RETRY_INTERVAL, has_transient_cause};
use crate::status;
use crate::stream::SourceEndpoints;
pub(crate) use compare::wanted_rules;
pub use compare::{RuleCopy, RuleWarning};
use compare::{TargetRules, compare};

/// The time that one server gets to report its rules.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The source's rules, or why it does not tell them to the link's user.
pub type SourceRules = Result<Rules, String>;

/// Compares the rules for the subtrees of the link `name`. It never takes unknown rules for none.
///
/// # Errors
/// The link does not exist, or has not started.
pub async fn check_rules(
    members: &SourceEndpoints,
    target: &Client,
    name: &str,
) -> anyhow::Result<Vec<RuleWarning>> {
    let options = match status::read(target, name).await {
        // The caller's own read of the state may still succeed.
        Err(error) if has_transient_cause(&error) => {
            return Ok(vec![RuleWarning::unknown_source(&format!("{error:#}"))]);
        }
        link => TargetOptions::from_state(name, &link?.state)?,
    };
    let nodes = SourceNodeClient::new(members)?;
    let mut source = None;
    for member in 0..members.servers.len() {
        source = nodes.rules_at(member).await.or(source);
        if matches!(source, Some(Ok(_))) {
            break;
        }
    }
    let source = match source.unwrap_or_else(|| Err("no member responds".to_owned())) {
        Ok(rules) if wanted_rules(&rules, &options).is_empty() => return Ok(Vec::new()),
        Ok(rules) => rules,
        Err(reason) => return Ok(vec![RuleWarning::unknown_source(&reason)]),
    };
    let found = timeout(READ_TIMEOUT, read_target(target)).await;
    let found = found.unwrap_or_else(|_| Err("no member responds".to_owned()));
    let mut warnings = compare(&source, found.as_ref().map_err(|it| &**it), &options);
    for copy in warnings.iter_mut().filter_map(|it| it.copy.as_mut()) {
        copy.path = server_path(target, &copy.path);
    }
    Ok(warnings)
}

impl SourceNodeClient {
    /// Reads the subtree ACLs that one member has. Returns `None` if it does not respond.
    pub async fn rules_at(&self, member: usize) -> Option<SourceRules> {
        match timeout(READ_TIMEOUT, self.virtual_node_at(member, RULE_LIST))
            .await
            .ok()?
        {
            Ok(data) => {
                Some(data?.map_or_else(|| Ok(Rules::default()), |data| Rules::decode(&data)))
            }
            Err(error) => Some(Err(format!("cannot read {RULE_LIST}: {error:#}"))),
        }
    }

    /// Like [`SourceNodeClient::rules_at`], but tries all `members` in turn until one responds. `first` should be the one
    /// that has sent the latest changes, because the others may lag.
    pub async fn await_rules(&self, first: usize, members: usize) -> SourceRules {
        let mut member = first;
        loop {
            if let Some(rules) = self.rules_at(member).await {
                return rules;
            }
            member = (member + 1) % members;
            if member == first {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

async fn read_target(target: &Client) -> Result<TargetRules, String> {
    let rules = Rules::read(target)
        .await
        .map_err(|error| error.to_string())?;
    let rules = rules.ok_or(
        "it runs Apache ZooKeeper, which cannot enforce any, or does not list them to this user",
    )?;
    // Apache ZooKeeper before 3.7 would close the connection, so this comes second.
    let identities = target.who_am_i().await.map_err(|error| error.to_string())?;
    Ok(TargetRules {
        rules: rules.mapped(&server_path(target, "/"), "/"),
        is_exempt: is_administrator(target) || identities.iter().any(|id| id.scheme == "super"),
        identities,
    })
}
