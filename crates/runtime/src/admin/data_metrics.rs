//! Describes a server's data, as a report and as metrics: its state, its repairs and its preserved copies.

use crate::Server;
use crate::admin::metric_family::{Labels, Sample};
use crate::admin::metrics::MetricsSnapshot;
use std::collections::BTreeMap;
use zooid_model::api::integrity::{MemberData, MemberDataState, PreservedData};
use zooid_model::id::HexId;
use zooid_store::OsFileSystem;
use zooid_store::kept::{PRESERVED_DIR_PREFIX, list_preserved};
use zooid_zab::{DataState, DataStatus};

/// Returns the full state of a server's data. It reads the directories.
pub(super) fn describe(at: &MetricsSnapshot<'_>) -> MemberData {
    let mut data = replication_state(status(at));
    let scrub = at.server.shared.storage.scrub_stats();
    (data.scrub_repairs, data.needs_scrub_repair) = (scrub.repairs, scrub.needs_repair);
    data.preserved = preserved_copies(at.server);
    data.preserved.sort_by(|a, b| a.name.cmp(&b.name));
    data
}

/// Returns what Zab knows about a server's data. A standalone server starts only with intact data.
pub(super) fn replication_state(status: Option<&DataStatus>) -> MemberData {
    let status = status.cloned().unwrap_or_default();
    let mut data = MemberData::default();
    data.state = reported(status.state);
    if let DataState::Recovering(cause) = status.state {
        data.cause = Some(cause.name().to_owned());
    }
    // A founding member waits only for a grace period, and knows of no writes.
    if status.state != DataState::Founding {
        data.waiting_for = status.waiting_for;
    }
    (data.lost_after, data.repairs) = (status.lost_after.map(HexId), status.repairs);
    data
}

pub(super) fn peers(at: &MetricsSnapshot<'_>) -> BTreeMap<i64, MemberDataState> {
    let peers = status(at).into_iter().flat_map(|status| &status.members);
    peers.map(|(id, state)| (*id, reported(*state))).collect()
}

pub(super) fn state(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let current = replication_state(status(at)).state;
    let samples = MemberDataState::ALL.iter().map(|&state| {
        let labels = vec![("state", state.name().into())];
        Sample::new("", labels, (state == current).into())
    });
    samples.collect()
}

pub(super) fn recovery(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let cause = replication_state(status(at)).cause;
    Vec::from_iter(cause.map(|cause| flag(vec![("cause", cause.into())])))
}

pub(super) fn peer_states(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let samples = peers(at).into_iter().map(|(id, state)| {
        let (id, state) = (id.to_string(), state.name());
        flag(vec![("member", id.into()), ("state", state.into())])
    });
    samples.collect()
}

pub(super) fn waiting_for(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let data = replication_state(status(at));
    let ids = data.waiting_for.iter();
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

pub(super) fn preserved(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let samples = preserved_copies(at.server).into_iter().map(|copy| {
        let labels = vec![("copy", copy.name.into()), ("reason", copy.reason.into())];
        Sample::new("", labels, copy.bytes as f64)
    });
    samples.collect()
}

/// Reads the directories, so that a copy disappears as soon as an operator deletes it.
fn preserved_copies(server: &Server) -> Vec<PreservedData> {
    let copies = list_preserved(&OsFileSystem, &server.dirs).unwrap_or_default();
    let copies = copies.into_iter().filter_map(|copy| {
        let name = copy.path.file_name()?.to_str()?.to_owned();
        let reason = match name.starts_with(PRESERVED_DIR_PREFIX) {
            _ if copy.is_routine => "uncommitted",
            true => "replaced",
            false => "damaged",
        };
        let mut data = PreservedData::default();
        (data.name, data.reason, data.bytes) = (name, reason.to_owned(), copy.bytes);
        Some(data)
    });
    copies.collect()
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
