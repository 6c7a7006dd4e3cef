//! Ends a link and prepares its target for writes, for both switchover and promotion.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail};
use tokio::time::{Instant, sleep};
use zooid_client::{Client, Op};
use zooid_model::id::parse_id;
use zooid_model::link::{END, LOCK};
use zooid_proto::path::{name, parent};
use zooid_proto::reserved::CLOSED;
use zooid_subtree::sequence::CounterFailure;
use zooid_subtree::{MAX_IN_FLIGHT, ReadFields, Walker, read_nodes};

use crate::difference::readable;
use crate::fence::{self, WriteFence};
use crate::map::{is_reserved, is_within};
use crate::node::{OWNER, owner_path};
use crate::options::{EphemeralPolicy, TargetOptions};
use crate::progress::{Progress, REPORT_INTERVAL, Reporter};
use crate::session::{create_protected, link_path};
use crate::verify::{CATCH_UP_TIMEOUT, POLL_INTERVAL};

/// The problems in the target that a switchover or promotion could not repair.
#[derive(Debug, Default)]
pub struct CleanupReport {
    /// The sequence counters that are still too low.
    pub counters: Vec<CounterFailure>,
    /// The copies of ephemeral nodes that could not be deleted, each with the error.
    pub ephemerals: Vec<(String, zooid_client::Error)>,
}

/// Fails if the target has a fence that overlaps `roots`, other than those at exactly `roots`.
/// Returns whether it has one of the latter, which a handover removes.
pub(crate) async fn check_target_fences(target: &Client, roots: &[String]) -> anyhow::Result<bool> {
    let fences = fence::list(target).await?;
    let overlaps = |fence: &&WriteFence| {
        let mut roots = roots.iter();
        roots.any(|root| is_within(root, &fence.root) || is_within(&fence.root, root))
    };
    let (own, others): (Vec<&WriteFence>, _) = fences
        .iter()
        .filter(overlaps)
        .partition(|fence| roots.contains(&fence.root));
    if let Some(fence) = others.first() {
        bail!(
            "{} is fenced in the target: remove it from {CLOSED} there first",
            fence.root
        );
    }
    Ok(!own.is_empty())
}

/// Ends the link for good, and waits until no instance can write any more.
pub(crate) async fn end_link(target: &Client, name: &str) -> anyhow::Result<()> {
    let node = link_path(name);
    create_protected(target, &format!("{node}/{END}"), b"").await?;
    let start = Instant::now();
    loop {
        match target.get_children(&format!("{node}/{LOCK}")).await {
            Ok((instances, _)) if instances.is_empty() => return Ok(()),
            Ok(_) if start.elapsed() < CATCH_UP_TIMEOUT => sleep(POLL_INTERVAL).await,
            Ok(_) => bail!("an instance of the link is still running: stop it"),
            Err(error) if error.is_no_node() => return Ok(()),
            Err(error) => return Err(error).context("cannot read the link's lock"),
        }
    }
}

/// Returns the copies of ephemeral nodes: those whose only child is a leaf [`OWNER`] that holds a session ID.
pub(crate) async fn find_ephemerals(
    target: &Client,
    options: &TargetOptions,
    progress: Reporter<'_>,
) -> anyhow::Result<BTreeSet<String>> {
    let (mut ephemerals, mut owners) = (BTreeSet::new(), Vec::new());
    if options.ephemerals == EphemeralPolicy::Leave {
        return Ok(ephemerals);
    }
    let mut count = 0;
    for root in options.map.target_roots() {
        let walker = Walker::new(target, &root).without_child_names();
        let mut walker = walker.skip(is_reserved).allow_missing_root();
        // In a depth-first walk, an only child directly follows its parent.
        let mut parent_of_one = None;
        while let Some(visit) = walker.next().await.context("cannot read the target")? {
            let node = readable(visit)?;
            if name(&node.path) == OWNER && parent(&node.path) == parent_of_one.as_deref() {
                owners.push(node.path.clone());
            }
            parent_of_one = (node.stat.num_children == 1).then_some(node.path);
            count += 1;
            if count % REPORT_INTERVAL == 0 {
                progress(Progress::TargetNodes(count));
            }
        }
    }
    for chunk in owners.chunks(MAX_IN_FLIGHT) {
        let visits = read_nodes(target, chunk.to_vec(), ReadFields::CONTENT).await?;
        for visit in visits.into_iter().flatten() {
            let owner = readable(visit)?;
            let text = str::from_utf8(owner.data.as_deref().unwrap_or_default());
            if owner.stat.num_children == 0 && text.ok().and_then(parse_id).is_some() {
                ephemerals.extend(parent(&owner.path).map(str::to_owned));
            }
        }
    }
    Ok(ephemerals)
}

/// Deletes the copies of ephemeral nodes. No session in the target would ever release them.
pub(crate) async fn delete_ephemerals(
    target: &Client,
    paths: BTreeSet<String>,
) -> Vec<(String, zooid_client::Error)> {
    let mut paths = paths.into_iter();
    let (mut requests, mut failures) = (tokio::task::JoinSet::new(), Vec::new());
    loop {
        while requests.len() < MAX_IN_FLIGHT
            && let Some(path) = paths.next()
        {
            let target = target.clone();
            requests.spawn(async move {
                // The multi fails if a client has replaced the node with one of its own.
                let owner = owner_path(&path);
                let ops = [Op::delete(&owner, None), Op::delete(&path, None)];
                let result = target.multi(&ops).await.map(drop);
                drop(ops);
                (path, result)
            });
        }
        match requests.join_next().await {
            Some(Ok((path, Err(error)))) if !error.is_no_node() => failures.push((path, error)),
            Some(_) => {}
            None => return failures,
        }
    }
}
