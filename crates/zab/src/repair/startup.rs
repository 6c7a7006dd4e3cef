//! Reconciles the stored provenance with the data that was recovered.
//!
//! The provenance is written lazily, and not at all while Java uses the data.
//! Whatever the data does not bear out is dropped, so that it cannot exclude a correct member.

use zooid_proto::provenance::{Position, Provenance, RecoveryCause};
use zooid_proto::timeline::Timeline;
use zooid_proto::zxid::{counter, epoch, follows};

use crate::boot::RecoveredPeerState;
use crate::mutations::RepairSafeguard;

/// Returns the provenance of the data in `boot`, and lowers its epoch if that data is incomplete.
pub fn reconcile(stored: &Provenance, boot: &mut RecoveredPeerState) -> Provenance {
    let mut provenance = stored.clone();
    let last = boot.last_zxid.max(0);
    // Without `db.autocreate`, the last zxid is -1, and the member abstains unconditionally.
    if boot.last_zxid >= 0 && std::mem::take(&mut boot.may_have_lost_data) {
        provenance.recovery.get_or_insert(RecoveryCause::Damaged);
    }
    if boot.current_epoch > provenance.committed.epoch || last == 0 && provenance.is_unreplicated()
    {
        (provenance.voters, provenance.standalone_after) = (None, None);
    }
    if is_stale(&provenance, boot) && RepairSafeguard::StaleProvenanceDropped.applies() {
        provenance.timeline = forks_of(&provenance.timeline);
        for txn in &boot.recent {
            // The replay has found no proof of this epoch's predecessor.
            if stored.timeline.predecessor(txn.zxid, &txn.bytes) == Some(txn.zxid - 1) {
                provenance
                    .timeline
                    .observe(txn.zxid - 1, txn.zxid, &txn.bytes);
            }
        }
        provenance.committed = Position::default();
        provenance.witnessed.clear();
    }
    provenance.timeline.truncate(last);
    if last == 0 {
        provenance.timeline = Timeline::default();
    }
    observe_log(&mut provenance.timeline, boot);

    // A member is its own witness for commits that it has lost, until it has them again.
    let (sid, committed) = (boot.params.sid, &mut provenance.committed);
    if let Some(lost) = provenance.witnessed.remove(&sid) {
        *committed = lost.max(*committed);
    }
    let has_commits = last >= committed.zxid;
    if provenance.recovery.is_some() && RepairSafeguard::DamagedEpochLowered.applies() {
        // The data has the initial history only of the epochs that it can show.
        let served = if has_commits { committed.epoch } else { 0 };
        boot.current_epoch = epoch(last).max(served);
        boot.accepted_epoch = boot.accepted_epoch.max(boot.current_epoch);
    }
    if !has_commits {
        // The end of an older log may be a transaction that was never committed.
        let lost = std::mem::take(committed);
        if provenance.recovery.is_some() {
            provenance.witnessed.insert(sid, lost);
            // An epoch that began right here is lost too, and may be lost on all members.
            provenance.timeline.truncate(last - 1);
        }
    }
    let has_written_alone = provenance.standalone_after.is_some_and(|zxid| zxid < last);
    if !has_written_alone {
        provenance.standalone_after = None;
    }
    if has_written_alone || provenance.is_unreplicated() && counter(last) != 0 {
        provenance.committed.zxid = last;
    }
    provenance
}

/// Whether a crash has kept a proposed membership's transaction out of the log. The server has then not
/// acknowledged it, and must not wait for its voters, which may be ahead and yet unable to lead.
pub fn is_unlogged_proposal(version: i64, last_zxid: i64, provenance: &Provenance) -> bool {
    version > last_zxid && counter(version) != 0 && provenance.recovery.is_none()
}

/// Whether the data contradicts the provenance, or has moved on further than its log can show.
fn is_stale(provenance: &Provenance, boot: &RecoveredPeerState) -> bool {
    let mut logged = Timeline::default();
    observe_log(&mut logged, boot);
    let (timeline, committed) = (&provenance.timeline, provenance.committed);
    let known_epoch = committed.epoch.max(timeline.last_epoch().unwrap_or(0));
    let oldest = (boot.recent.first()).map_or(boot.last_zxid, |txn| txn.zxid);
    epoch(oldest) > known_epoch
        || logged.conflicts_with(timeline)
        || logged.has_abandoned(committed.zxid)
}

fn observe_log(timeline: &mut Timeline, boot: &RecoveredPeerState) {
    let mut previous = None;
    for txn in &boot.recent {
        let known = previous.filter(|&previous| follows(previous, txn.zxid));
        timeline.observe(known.unwrap_or(txn.zxid - 1), txn.zxid, &txn.bytes);
        previous = Some(txn.zxid);
    }
}

/// No log shows a fork, so it could not be learned again.
fn forks_of(timeline: &Timeline) -> Timeline {
    let mut forks = Timeline::default();
    for (last_zxid, epoch) in timeline.forks() {
        forks.record_fork(last_zxid, epoch);
    }
    forks
}
