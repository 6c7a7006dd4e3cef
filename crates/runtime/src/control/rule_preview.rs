//! Previews a change of the subtree ACLs on one member: its connected clients that lose access, and likely mistakes.

use super::operation::{Caller, Operation};
use super::policy_update::PolicyUpdate;
use crate::Server;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::task::yield_now;
use zooid_model::id::HexId;
use zooid_node::{
    ClientLosses, ConnHandle, Holding, RuleChange, ServerState, describe_client,
    explain_unmatchable,
};
use zooid_proto::records::Id;

/// Keeps a reply well below the size that a command accepts.
const MAX_CLIENTS: usize = 10_000;

/// The ephemeral nodes or watches that are examined under one lock.
const HOLDINGS_PER_LOCK: usize = 4096;

/// Returns a [`RulePreview`], and changes nothing.
#[derive(Serialize, Deserialize)]
pub struct PreviewSubtreeAcls {
    /// Without one, the preview shows the effect of the current trials.
    pub update: Option<PolicyUpdate>,
}

/// The effect of an update on one member.
#[derive(Default, Serialize, Deserialize)]
pub struct RulePreview {
    /// Why this member would refuse the update.
    pub refusal: Option<String>,
    /// The clients that lose access, or would through a trial that the update sets.
    pub clients: Vec<AffectedClient>,
    /// Whether there are more than `clients`.
    pub has_more_clients: bool,
    /// The paths that get a rule and have no node.
    pub missing_nodes: Vec<String>,
    /// Why an identity in a new rule matches no client.
    pub unmatchable: BTreeSet<String>,
}

/// A connected client, and its holdings to which one rule denies access.
#[derive(Serialize, Deserialize)]
pub struct AffectedClient {
    /// The path of the rule.
    pub rule: String,
    /// Whether the rule is only on trial.
    pub is_trial: bool,
    /// The client's identities, without password hashes.
    pub client: String,
    /// Its address.
    pub address: SocketAddr,
    /// `None` for a change stream.
    pub session: Option<HexId>,
    /// The number of its ephemeral nodes.
    pub ephemerals: usize,
    /// The number of its watched paths.
    pub watches: usize,
    /// The number of its streamed prefixes.
    pub streams: usize,
}

impl Operation for PreviewSubtreeAcls {
    const NAME: &'static str = "previewSubtreeAcls";
    type Reply = RulePreview;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<RulePreview, String> {
        let (shared, settings) = (&*server.shared, server.shared.settings());
        let policy = shared.policy.current();
        let (old, update) = (&policy.subtree_acls, self.update.as_ref());
        let new = update.map_or_else(|| old.clone(), |it| it.rules_after(old));
        let mut preview = RulePreview {
            refusal: update.and_then(|it| it.validate_rules(&settings, old).err()),
            ..RulePreview::default()
        };
        let set = update.map_or_else(Vec::new, PolicyUpdate::new_rules);
        for (path, _, acl) in &set {
            let is_missing = shared.tree.read().get(path).is_none();
            if is_missing && preview.missing_nodes.last().is_none_or(|it| it != path) {
                preview.missing_nodes.push((*path).to_owned());
            }
            let reasons = acl.iter().filter_map(|it| unmatchable(server, &it.id));
            preview.unmatchable.extend(reasons);
            yield_now().await;
        }

        let trials = set.iter().filter(|(_, is_trial, _)| *is_trial);
        let trials = BTreeSet::from_iter(trials.map(|it| it.0));
        let mut report = |losses: ClientLosses<'_>, ids: &[Id<'_>], address, session| {
            for (rule, is_trial, loss) in losses.finish() {
                if is_trial && update.is_some() && !trials.contains(rule) {
                    continue;
                }
                if preview.clients.len() == MAX_CLIENTS {
                    preview.has_more_clients = true;
                    return;
                }
                preview.clients.push(AffectedClient {
                    rule: rule.to_owned(),
                    is_trial,
                    client: describe_client(ids),
                    address,
                    session,
                    ephemerals: loss.ephemerals,
                    watches: loss.watches,
                    streams: loss.streams,
                });
            }
        };
        let change = RuleChange::new(old, &new);
        let handles = Vec::from_iter(shared.handles.read().values().cloned());
        for handle in handles {
            let (session, ids) = (handle.counters.session.load(Relaxed), handle.identities());
            if let Some(mut losses) = change.client(&settings, &ids).filter(|_| session != 0) {
                add_holdings(shared, &handle, session, &mut losses).await;
                report(losses, &ids, handle.peer, Some(HexId(session)));
            }
            yield_now().await;
        }
        for stream in server.open_streams.all() {
            if let Some(mut losses) = change.client(&settings, &stream.ids) {
                (stream.prefixes.iter()).for_each(|prefix| losses.add(Holding::Stream, prefix));
                report(losses, &stream.ids, stream.peer, None);
            }
            yield_now().await;
        }
        Ok(preview)
    }
}

/// A new standby has SASL, but neither users nor Kerberos.
fn unmatchable(server: &Server, id: &Id<'_>) -> Option<String> {
    explain_unmatchable(&server.shared.settings(), id).or_else(|| {
        let access = server.access.read().clone()?;
        (id.scheme() == "sasl" && access.users.is_empty() && !access.has_kerberos).then(|| {
            format!(
                "no client can match sasl:{}: the ensemble has no users; run `zooid user add`",
                id.name()
            )
        })
    })
}

/// The client keeps working between two locks, so the counts of a large and busy one are approximate.
async fn add_holdings(
    shared: &ServerState,
    handle: &ConnHandle,
    session: i64,
    losses: &mut ClientLosses<'_>,
) {
    let ephemerals = shared.tree.read().ephemeral_count_of(session);
    let watches = shared.watches.lock().count_of(handle.id);
    for start in (0..ephemerals.max(watches)).step_by(HOLDINGS_PER_LOCK) {
        if start < ephemerals {
            let tree = shared.tree.read();
            let nodes = tree.ephemeral_nodes(session).skip(start);
            (nodes.take(HOLDINGS_PER_LOCK))
                .for_each(|it| losses.add(Holding::Ephemeral, &it.path()));
        }
        {
            let watches = shared.watches.lock();
            let paths = watches.paths_of(handle.id, start).take(HOLDINGS_PER_LOCK);
            paths.for_each(|(path, is_recursive)| match is_recursive {
                true => losses.add(Holding::RecursiveWatch, path),
                false => losses.add(Holding::Watch, path),
            });
        }
        yield_now().await;
    }
}
