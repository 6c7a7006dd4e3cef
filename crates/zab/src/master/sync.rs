//! The sending side of synchronisation: chooses between DIFF, TRUNC and SNAP, and sends the data.

use tracing::{debug, info};
use zooid_proto::quorum::LeaderPacket;
use zooid_proto::zxid::counter;

use crate::boot::LogSyncPolicy;
use crate::core::PeerContext;
use crate::io::{ConnId, Effect, Sid, SyncReport};
use crate::java::JavaQuirk;
use crate::mutations::RepairSafeguard;
use crate::storage::history::{SyncEntries, SyncPlan};

/// The protocol version in the FOLLOWERINFO or OBSERVERINFO of a learner that holds clients. Java
/// accepts any version from 0x10000.
pub(crate) const HOLDING_LEARNER_VERSION: i32 = 0x10002;

/// How many transactions such a learner gets from the log. It could not defer more, at 64 bytes each.
const MAX_HOLDING_DIFF_ENTRIES: u64 = 1 << 20;

/// The nodes of an empty tree: the root, `/zookeeper` and its two children.
const BUILT_IN_NODES: u64 = 4;

/// Chooses how to bring a learner from `position` to `last_committed`. A snapshot replaces a long
/// read from the log, but only a very long one if it would disconnect the learner's clients.
pub(crate) fn plan(
    core: &PeerContext,
    position: i64,
    last_committed: i64,
    holds_clients: bool,
) -> SyncPlan {
    let history = core.store.history();
    let java = core.model.has(JavaQuirk::SnapshotAtEpochStart)
        && position > last_committed
        && counter(position) == 0;
    // Zxid 0 is no common state: a restored `snapshot.0` has nodes that are in no log.
    let has_nodes = core.state_nodes > BUILT_IN_NODES && core.state_nodes != u64::MAX;
    let lacks_base = position == 0
        && (last_committed > 0 || has_nodes)
        && RepairSafeguard::ZeroGetsSnapshot.applies();
    if java || lacks_base || core.params.force_snapshot {
        return SyncPlan::Snap;
    }
    match history.plan(position, last_committed) {
        SyncPlan::Diff { after, .. } | SyncPlan::Trunc { zxid: after }
            if !is_cheaper_than_snapshot(
                core,
                &history.entries_between(after, last_committed),
                holds_clients,
            ) =>
        {
            SyncPlan::Snap
        }
        plan => plan,
    }
}

fn is_cheaper_than_snapshot(
    core: &PeerContext,
    feed: &SyncEntries<'_>,
    holds_clients: bool,
) -> bool {
    let nodes = core.state_nodes;
    feed.from_log.is_none()
        || match core.params.from_log {
            LogSyncPolicy::Usual | LogSyncPolicy::PerMille(_)
                if holds_clients && feed.entries <= MAX_HOLDING_DIFF_ENTRIES =>
            {
                true
            }
            LogSyncPolicy::Usual => {
                feed.entries <= (nodes / 3).max(core.params.history_entries as u64)
            }
            LogSyncPolicy::PerMille(entries) => {
                u128::from(feed.entries) * 1000 <= u128::from(nodes) * u128::from(entries)
            }
            LogSyncPolicy::Always => true,
            LogSyncPolicy::Never => false,
        }
}

/// Sends DIFF, TRUNC or SNAP, and the data up to `last_committed`. Returns the report to emit when
/// the synchronisation ends.
pub(crate) fn send(
    core: &mut PeerContext,
    plan: SyncPlan,
    conn: ConnId,
    sid: Sid,
    observer: bool,
    position: i64,
    last_committed: i64,
) -> SyncReport {
    let mut report = SyncReport {
        conn,
        learner: sid,
        observer,
        kind: "SNAP",
        from: position,
        back_to: None,
        to: last_committed,
        entries: 0,
        bytes: 0,
        ms: 0,
        done: false,
    };
    let (name, packet, after) = match plan {
        SyncPlan::Diff { zxid, after } => ("DIFF", LeaderPacket::Diff { zxid }, after),
        SyncPlan::Trunc { zxid } => ("TRUNC", LeaderPacket::Trunc { zxid }, zxid),
        SyncPlan::Snap => {
            send_snapshot(core, conn, sid, last_committed);
            return report;
        }
    };
    let feed = core.store.history().entries_between(after, last_committed);
    let (entries, from_log) = (feed.entries, feed.from_log);
    let mut bytes = Vec::new();
    for proposal in feed.from_memory {
        let zxid = proposal.zxid;
        let txn = proposal.bytes.as_ref().into();
        LeaderPacket::Proposal { zxid, txn }.encode(&mut bytes);
        LeaderPacket::Commit { zxid }.encode(&mut bytes);
    }
    core.diffs_sent += 1;
    core.send_to_learner(conn, &packet);
    debug!(
        sid = core.params.sid,
        from_log = from_log.is_some(),
        "sending server {sid} the transactions from 0x{after:x} to 0x{last_committed:x}"
    );
    report.kind = name;
    report.back_to = matches!(plan, SyncPlan::Trunc { .. }).then_some(after);
    report.entries = entries;
    report.bytes = bytes.len() as u64;
    if let Some((after, upto)) = from_log {
        core.out.push(Effect::SendLog { conn, after, upto });
    }
    if !bytes.is_empty() {
        core.out.send_coalesced(conn, bytes.into());
    }
    report
}

/// Sends a snapshot of exactly the committed transactions, so that forwarding continues directly
/// after it.
fn send_snapshot(core: &mut PeerContext, conn: ConnId, sid: Sid, last_committed: i64) {
    assert_eq!(
        core.store.applied(),
        last_committed,
        "a snapshot reflects the applied state"
    );
    // A large snapshot takes a while, so its start is logged as well as its result.
    info!(
        sid = core.params.sid,
        "sending server {sid} a snapshot at 0x{last_committed:x}"
    );
    core.snapshots_sent += 1;
    core.send_to_learner(
        conn,
        &LeaderPacket::Snap {
            zxid: last_committed,
        },
    );
    core.out.push(Effect::SendSnapshot {
        conn,
        zxid: last_committed,
    });
}
