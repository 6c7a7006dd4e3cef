//! Samples the metrics of a server's data: its state, its repairs and its preserved copies.

use crate::admin::metric_family::{Labels, Sample};
use crate::admin::metrics::MetricsSnapshot;
use zooid_model::api::integrity::MemberDataState;
use zooid_store::OsFileSystem;
use zooid_store::kept::{PRESERVED_DIR_PREFIX, list_preserved};
use zooid_zab::{DataState, DataStatus};

/// Returns the state of a server's data. A standalone server starts only with intact data.
pub(super) fn state_of(status: Option<&DataStatus>) -> MemberDataState {
    status.map_or(MemberDataState::Intact, |status| reported(status.state))
}

pub(super) fn state(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let current = state_of(status(at));
    let samples = MemberDataState::ALL.iter().map(|&state| {
        let labels = vec![("state", state.name().into())];
        Sample::new("", labels, (state == current).into())
    });
    samples.collect()
}

pub(super) fn recovery(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let Some(DataState::Recovering(cause)) = status(at).map(|status| status.state) else {
        return Vec::new();
    };
    vec![flag(vec![("cause", cause.name().into())])]
}

pub(super) fn peer_states(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let peers = status(at).into_iter().flat_map(|status| &status.members);
    let samples = peers.map(|(id, state)| {
        let (id, state) = (id.to_string(), reported(*state).name());
        flag(vec![("member", id.into()), ("state", state.into())])
    });
    samples.collect()
}

pub(super) fn waiting_for(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    // A founding member waits only for a grace period, and knows of no writes.
    let status = status(at).filter(|one| one.state != DataState::Founding);
    let ids = status.into_iter().flat_map(|one| &one.waiting_for);
    Vec::from_iter(ids.map(|id| flag(vec![("member", id.to_string().into())])))
}

/// The zxid is a label, because it can exceed the precision of a sample's value.
pub(super) fn possibly_lost(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let zxid = status(at).and_then(|status| status.lost_after);
    Vec::from_iter(zxid.map(|zxid| flag(vec![("after_zxid", format!("0x{zxid:x}").into())])))
}

pub(super) fn repairs(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    status(at).map_or(Vec::new(), |status| unlabelled(status.repairs))
}

pub(super) fn scrub_repairs(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    unlabelled(at.server.shared.storage.scrub_stats().repairs)
}

pub(super) fn scrub_repair_pending(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    unlabelled(at.server.shared.storage.scrub_stats().needs_repair.into())
}

pub(super) fn scrub_passes(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    unlabelled(at.server.shared.storage.scrub_stats().passes)
}

/// Reads the directories, so that a copy disappears as soon as an operator deletes it.
pub(super) fn preserved(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let copies = list_preserved(&OsFileSystem, &at.server.dirs).unwrap_or_default();
    let samples = copies.into_iter().filter_map(|copy| {
        let name = copy.path.file_name()?.to_str()?.to_owned();
        let reason = match name.starts_with(PRESERVED_DIR_PREFIX) {
            _ if copy.is_routine => "uncommitted",
            true => "replaced",
            false => "damaged",
        };
        let labels = vec![("copy", name.into()), ("reason", reason.into())];
        Some(Sample::new("", labels, copy.bytes as f64))
    });
    samples.collect()
}

fn unlabelled(value: u64) -> Vec<Sample> {
    vec![Sample::new("", Vec::new(), value as f64)]
}

fn status<'a>(at: &'a MetricsSnapshot<'_>) -> Option<&'a DataStatus> {
    at.data.as_ref()
}

fn flag(labels: Labels) -> Sample {
    Sample::new("", labels, 1.0)
}

fn reported(state: DataState) -> MemberDataState {
    match state {
        DataState::Intact => MemberDataState::Intact,
        DataState::Founding => MemberDataState::Founding,
        DataState::Recovering(_) => MemberDataState::Recovering,
        DataState::Foreign => MemberDataState::Foreign,
        DataState::Disputed => MemberDataState::Disputed,
        _ => MemberDataState::Unknown,
    }
}
