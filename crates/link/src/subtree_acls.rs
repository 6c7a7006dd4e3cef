//! Reports the source's subtree ACLs that are missing on the target.
//!
//! Both sides' rules come from a virtual node, because a link has only the source's HTTP port and the target's client port,
//! and need not be an administrator. It never copies a rule, because the target has its own users.

mod compare;

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use zooid_client::internal::is_administrator;
use zooid_client::{Client, Security};
use zooid_proto::rule_list::{RULE_LIST, RuleList};
use zooid_proto::{Jute as _, Reader};

use crate::nodes::SourceNodeClient;
use crate::options::TargetOptions;
use crate::session::{connect, has_transient_cause, is_transient};
use crate::status;
use crate::stream::SourceEndpoints;
use crate::supervisor::Supervisor;
pub use compare::{RuleCopy, RuleWarning};
use compare::{Rules, TargetRules, compare, covers_any};

/// The interval at which a running link compares the rules.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The time that one server gets to report its rules.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Why the rules of a side are unknown.
#[derive(Debug)]
struct ReadFailure {
    reason: String,
    /// Whether no server responded.
    is_outage: bool,
}

impl ReadFailure {
    fn new(reason: impl Into<String>) -> ReadFailure {
        ReadFailure {
            reason: reason.into(),
            is_outage: false,
        }
    }

    fn outage() -> ReadFailure {
        ReadFailure {
            is_outage: true,
            ..ReadFailure::new("no member responds")
        }
    }
}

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
    let source = Source::new(members)?;
    Ok(check(&source, &options, read_target(target)).await.0)
}

/// Returns the warnings, and whether a side did not respond. The target is read only if the source has a rule.
async fn check(
    source: &Source,
    options: &TargetOptions,
    target: impl Future<Output = Result<TargetRules, ReadFailure>>,
) -> (Vec<RuleWarning>, bool) {
    let rules = match source.read().await {
        Ok(rules) if covers_any(&rules, &options.map) => rules,
        Ok(_) => return (Vec::new(), false),
        Err(failure) => {
            let warning = RuleWarning::unknown_source(&failure.reason);
            return (vec![warning], failure.is_outage);
        }
    };
    let target = timeout(READ_TIMEOUT, target).await;
    let target = target.unwrap_or_else(|_| Err(ReadFailure::outage()));
    let warnings = compare(&rules, target.as_ref().map_err(|it| &*it.reason), options);
    (warnings, target.is_err_and(|it| it.is_outage))
}

/// Compares the rules for as long as a link runs.
#[derive(Debug)]
pub struct RuleMonitor {
    source: Source,
    servers: String,
    security: Security,
    options: TargetOptions,
}

impl RuleMonitor {
    /// Creates a monitor without connecting.
    ///
    /// # Errors
    /// An address, the password or a certificate of the source is invalid.
    pub fn new(members: &SourceEndpoints, link: &Supervisor) -> anyhow::Result<RuleMonitor> {
        Ok(RuleMonitor {
            source: Source::new(members)?,
            servers: link.servers.clone(),
            security: link.security.clone(),
            options: link.options.clone(),
        })
    }

    /// Calls `report` for each warning when it first appears.
    pub async fn run(&self, report: impl Fn(&RuleWarning)) -> Infallible {
        let (mut session, mut reported) = (None, Vec::new());
        loop {
            let target = self.read_target(&mut session);
            // The link itself reports an outage.
            if let (warnings, false) = check(&self.source, &self.options, target).await {
                let new = warnings.iter().filter(|it| !reported.contains(*it));
                new.for_each(&report);
                if warnings.is_empty() && !reported.is_empty() {
                    tracing::info!("the target lacks none of the source's subtree ACLs");
                }
                reported = warnings;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Uses a session of its own, because a denied request would make the link's session wait.
    async fn read_target(&self, session: &mut Option<Client>) -> Result<TargetRules, ReadFailure> {
        let client = match session {
            Some(client) => client.renew_session().await.map_err(client_failure)?,
            None => connect(&self.servers, &self.security, &self.options.auth)
                .await
                .map_err(|error| ReadFailure::new(format!("{error:#}")))?,
        };
        read_target(session.insert(client)).await
    }
}

#[derive(Debug)]
struct Source {
    nodes: SourceNodeClient,
    members: usize,
}

impl Source {
    fn new(members: &SourceEndpoints) -> anyhow::Result<Source> {
        Ok(Source {
            nodes: SourceNodeClient::new(members)?,
            members: members.servers.len(),
        })
    }

    /// Asks each member in turn, because some may be down or not serve the rules.
    async fn read(&self) -> Result<Rules, ReadFailure> {
        let mut failure = ReadFailure::outage();
        for member in 0..self.members {
            match timeout(READ_TIMEOUT, self.nodes.virtual_node_at(member, RULE_LIST)).await {
                Ok(Ok(Some(Some(data)))) => return decode(&data),
                Ok(Ok(Some(None))) => {
                    failure = ReadFailure::new("its members do not report them");
                }
                Ok(Err(error)) => {
                    failure = ReadFailure::new(format!("cannot read {RULE_LIST}: {error:#}"));
                }
                Ok(Ok(None)) | Err(_) => {}
            }
        }
        Err(failure)
    }
}

async fn read_target(target: &Client) -> Result<TargetRules, ReadFailure> {
    // A follower may not yet have applied a rule that the operator has just set.
    target.sync("/").await.map_err(client_failure)?;
    let data = match target.get(RULE_LIST).await {
        Ok((data, stat)) if stat.czxid == 0 => data,
        Err(error) if !error.is_no_node() => return Err(client_failure(error)),
        _ => {
            return Err(ReadFailure::new(
                "it does not report them. Apache ZooKeeper cannot enforce any, and Zooid reports them only without a chroot",
            ));
        }
    };
    // Apache ZooKeeper before 3.7 would close the connection, so this comes second.
    let identities = target.who_am_i().await.map_err(client_failure)?;
    Ok(TargetRules {
        rules: decode(data.as_deref().unwrap_or_default())?,
        is_exempt: is_administrator(target) || identities.iter().any(|id| id.scheme == "super"),
        identities,
    })
}

fn client_failure(error: zooid_client::Error) -> ReadFailure {
    ReadFailure {
        is_outage: is_transient(&error),
        reason: error.to_string(),
    }
}

fn decode(data: &[u8]) -> Result<Rules, ReadFailure> {
    let list = RuleList::read(&mut Reader::new(data));
    let list =
        list.map_err(|error| ReadFailure::new(format!("{RULE_LIST} is invalid: {error}")))?;
    let rules = list.into_owned().rules;
    let rules = rules.ok_or_else(|| ReadFailure::new("they exceed the size of one reply"))?;
    let rules = rules.into_iter();
    Ok(rules.map(|it| (it.path.into_owned(), it.acl)).collect())
}
