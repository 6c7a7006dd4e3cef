//! Makes a standby writable when its source is gone.

use anyhow::{Context as _, bail};
use zooid_client::Client;
use zooid_model::link::SWITCHING;
use zooid_subtree::sequence::Counters;

use crate::counters::find_pending;
use crate::fence;
use crate::handover::{
    CleanupReport, check_target_fences, delete_ephemerals, end_link, find_ephemerals,
};
use crate::options::TargetOptions;
use crate::progress::Progress;
use crate::session::{delete_if_present, link_path};
use crate::status::{self, LinkStatus};
use crate::trust::TrustedIdentities;

/// The result of a promotion.
#[derive(Debug)]
pub struct Promotion {
    /// The final state of the link. Source changes after its cursor are not in the target.
    pub link: LinkStatus,
    /// The problems that need manual repair.
    pub cleanup: CleanupReport,
    /// Whether an earlier promotion or switchover had left nothing to do.
    pub is_repeated: bool,
}

/// Ends the link `name` for good, raises the target's sequence counters, deletes the copies of
/// ephemeral nodes and removes the target's write fences. It can be repeated after a failure.
///
/// # Errors
/// A request fails. Without `force`: the link still reaches its source, or a full sync is incomplete.
pub async fn promote(
    target: &Client,
    name: &str,
    trust: &TrustedIdentities,
    force: bool,
    progress: &dyn Fn(Progress),
) -> anyhow::Result<Promotion> {
    let link = status::read(target, name).await?;
    // The stored map decides which nodes are deleted and which fences are removed.
    trust.check(target, name).await?;
    let options = TargetOptions::from_state(name, &link.state)?;
    let roots = options.map.target_roots();
    if !force && link.state.is_syncing() {
        bail!(
            "the link has not completed its full sync, so the target is missing nodes and sequence counters: pass --force to promote it anyway"
        );
    }
    if !force && link.is_running() && link.state.cut_off_ms().is_none() {
        bail!(
            "the link was in contact with its source within the last 30 seconds, so both sides may accept writes: \
             use `zooid link switch`, wait until `zooid link status` no longer shows it as running, or pass --force"
        );
    }
    let is_fenced = check_target_fences(target, &roots).await?;
    end_link(target, name).await?;
    let ephemerals = find_ephemerals(target, &options, progress).await?;
    let is_repeated = link.has_ended && !link.is_switching && !is_fenced && ephemerals.is_empty();
    let pending = status::read(target, name).await?.state.pending_counters;
    let mut counters = Counters::default();
    for (path, next) in find_pending(target, &options.map, &pending).await? {
        counters.require(&path, next);
    }
    // A reverse link's target is fenced, also against the writes below.
    fence::remove(target, &roots).await?;
    let counters = counters.raise(target).await;
    let cleanup = CleanupReport {
        counters: counters.context("cannot raise the sequence counters")?,
        ephemerals: delete_ephemerals(target, ephemerals).await,
    };
    delete_if_present(target, &format!("{}/{SWITCHING}", link_path(name))).await?;
    let link = status::read(target, name).await?;
    Ok(Promotion {
        link,
        cleanup,
        is_repeated,
    })
}
