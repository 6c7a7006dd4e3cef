//! Tests the decisions of the state machine one at a time, without a host. The simulation tests them together.

use super::findings::Findings;
use super::head::TimelineHead;
use super::host::ClockReading;
use super::inventory::Inventory;
use super::lease::{RELEASED, released_checkpoint};
use super::machine::{Machine, SearchResult};
use super::member::{ArchiverOptions, BackupMember, Relation};
use super::tracked::{RoundStep, TrackedTimeline, log_start_of_new_timeline};
use super::writer::TimelineWriter;
use crate::checkpoint::{CheckpointDetails, Predecessor, StoredCheckpoint};
use crate::coverage::Gap;
use crate::key_history::KeyHistory;
use crate::keys::EncryptionKeys;
use crate::lineage::{HistoryPosition, TxnFingerprint};
use crate::names::Timeline;

const OWN_ID: i64 = 7;
const OTHER_ID: i64 = 8;
const OPTIONS: ArchiverOptions = ArchiverOptions {
    interval_ms: 5000,
    snapshot_interval_ms: 300_000,
    writer_id: OWN_ID,
};

fn name(text: &str) -> Timeline {
    text.parse().unwrap()
}

/// A member that may write, and whose log has the transactions 1 to 10.
fn member() -> BackupMember {
    BackupMember {
        may_write: true,
        committed: 10,
        last_transaction: Some(10),
        first_logged: Some(1),
        ..BackupMember::default()
    }
}

fn head(timeline: &str, zxid: i64, relation: Relation, writer_id: i64) -> TimelineHead {
    let checkpoint = StoredCheckpoint {
        writer_id: Some(writer_id),
        ..released_checkpoint(zxid.into(), 1000)
    };
    TimelineHead::stored(
        name(timeline),
        checkpoint,
        CheckpointDetails::default(),
        relation,
    )
}

/// The checkpoint of the timeline `a`, which has all transactions of [`member`].
fn written_by(writer_id: i64) -> TimelineHead {
    head("a", 10, Relation::Own, writer_id)
}

fn choose(
    machine: &mut Machine,
    heads: &[TimelineHead],
    member: &BackupMember,
    now_ms: i64,
) -> SearchResult {
    let now = ClockReading {
        mono_ms: now_ms,
        wall_ms: now_ms,
    };
    machine.choose(heads, member, now)
}

fn on_standby() -> Machine {
    let mut machine = Machine::new(OPTIONS);
    let result = choose(&mut machine, &[written_by(RELEASED)], &member(), 0);
    assert_eq!(result, SearchResult::Found);
    machine
}

fn writing() -> Machine {
    let mut machine = on_standby();
    let checkpoint = written_by(OWN_ID).checkpoint;
    let writer = TimelineWriter::after(&checkpoint, KeyHistory::default(), OPTIONS, 0);
    tracked(&mut machine).on_claimed();
    tracked(&mut machine).on_resumed(writer);
    machine
}

fn tracked(machine: &mut Machine) -> &mut TrackedTimeline {
    machine.tracked_mut().unwrap().0
}

/// Does what a round does between reading the checkpoint and performing its step. The last round may not write.
fn step_of(
    machine: &mut Machine,
    head: &TimelineHead,
    member: &BackupMember,
    now_ms: i64,
) -> RoundStep {
    let (tracked, findings) = machine.tracked_mut().unwrap();
    tracked.check_for_rollback(head.stored_checkpoint());
    tracked.next_step(head, member, !member.may_write, findings, now_ms)
}

fn step(machine: &mut Machine, head: &TimelineHead) -> RoundStep {
    step_of(machine, head, &member(), 0)
}

#[test]
fn a_search_chooses_the_oldest_of_the_longest_own_timelines() {
    let heads = [
        head("a", 8, Relation::Own, RELEASED),
        head("b", 9, Relation::Own, RELEASED),
        head("c", 9, Relation::Own, RELEASED),
        head("d", 10, Relation::Foreign, RELEASED),
    ];
    let mut machine = Machine::new(OPTIONS);
    choose(&mut machine, &heads, &member(), 0);
    assert_eq!(machine.status(0).timeline, Some(name("b")));
}

#[test]
fn a_member_begins_in_its_turn_which_restarts_while_it_may_lag() {
    let second = BackupMember {
        rank: 1,
        ..member()
    };
    let ahead = [head("a", 11, Relation::Ahead, OTHER_ID)];
    let mut machine = Machine::new(OPTIONS);
    let searches = [
        (&[][..], 0),
        (&ahead, 10_000),
        (&[], 11_000),
        (&[], 20_999),
        (&[], 21_000),
    ];
    let begins = searches
        .map(|(heads, now_ms)| choose(&mut machine, heads, &second, now_ms) == SearchResult::Begin);
    assert_eq!(begins, [false, false, false, false, true]);
}

#[test]
fn a_member_claims_an_expired_lease_and_writes_only_after_reading_it_back() {
    let mut machine = on_standby();
    let held = written_by(OTHER_ID);
    assert!(matches!(
        step(&mut machine, &held),
        RoundStep::Watch { until_ms: 7500 }
    ));
    assert!(matches!(
        step_of(&mut machine, &held, &member(), 7500),
        RoundStep::Claim
    ));
    tracked(&mut machine).on_claimed();
    assert!(matches!(
        step(&mut machine, &written_by(OWN_ID)),
        RoundStep::Resume
    ));
    assert!(!machine.status(0).writes);
    assert!(matches!(step(&mut machine, &held), RoundStep::Watch { .. }));
}

#[test]
fn a_writer_keeps_a_deleted_checkpoint_and_yields_to_another_writer() {
    let mut machine = writing();
    let deleted = tracked(&mut machine).head_without_checkpoint();
    assert!(matches!(step(&mut machine, &deleted), RoundStep::Write));
    assert!(machine.status(0).writes);
    assert!(matches!(
        step(&mut machine, &written_by(OTHER_ID)),
        RoundStep::Watch { .. }
    ));
    assert!(!machine.status(0).writes);
}

#[test]
fn a_writer_resumes_after_new_keys_or_an_older_checkpoint() {
    let mut machine = writing();
    machine.on_new_keys();
    assert!(matches!(
        step(&mut machine, &written_by(OWN_ID)),
        RoundStep::Resume
    ));

    let mut older = written_by(OWN_ID);
    older.checkpoint.progress.time_ms -= 1;
    assert!(matches!(step(&mut writing(), &older), RoundStep::Resume));

    let mut machine = on_standby();
    machine.on_new_keys();
    assert!(matches!(
        step(&mut machine, &older),
        RoundStep::Watch { .. }
    ));
}

#[test]
fn a_writer_that_has_closed_its_timeline_leaves_it_whatever_the_checkpoint_says() {
    let mut machine = writing();
    tracked(&mut machine).on_closed();
    assert!(matches!(
        step(&mut machine, &written_by(OWN_ID)),
        RoundStep::Leave { .. }
    ));
}

#[test]
fn a_writer_releases_the_lease_when_an_election_leaves_it_without_evidence() {
    let mut machine = writing();
    assert!(matches!(
        step(&mut machine, &written_by(OWN_ID)),
        RoundStep::Write
    ));
    let without_log = BackupMember {
        committed: 1 << 32,
        first_logged: None,
        ..member()
    };
    let step = step_of(&mut machine, &written_by(OWN_ID), &without_log, 0);
    assert!(matches!(step, RoundStep::ReleaseLease(_)));
    assert!(!machine.status(0).writes);
}

#[test]
fn a_stopping_member_uploads_the_rest_unless_the_checkpoint_is_ahead() {
    let stopping = BackupMember {
        may_write: false,
        ..member()
    };
    let mut machine = on_standby();
    let behind = head("a", 9, Relation::Own, OTHER_ID);
    assert!(matches!(
        step_of(&mut machine, &behind, &stopping, 0),
        RoundStep::UploadRest
    ));
    assert!(tracked(&mut machine).has_rest_to_upload(&behind, &stopping));
    assert!(!tracked(&mut machine).has_rest_to_upload(&written_by(OTHER_ID), &stopping));
    let ahead = head("a", 11, Relation::Ahead, OTHER_ID);
    assert!(matches!(
        step_of(&mut machine, &ahead, &stopping, 0),
        RoundStep::Wait
    ));
}

#[test]
fn a_member_that_leaves_remembers_the_end_and_ignores_shorter_timelines() {
    let mut machine = writing();
    machine.tracked_mut().unwrap().1.restorable_ms = 900;
    machine.leave(11);
    let end = Predecessor::new(&name("a"), 10, 900);
    assert_eq!(machine.findings().previous_timeline, Some(end));
    let status = machine.status(0);
    assert_eq!(
        (status.timeline, status.writes, status.restorable_ms),
        (None, false, 0)
    );
    let result = choose(&mut machine, &[written_by(OTHER_ID)], &member(), 0);
    assert_eq!(result, SearchResult::Begin);
}

#[test]
fn a_restorable_time_beyond_ordinary_clock_skew_is_unknown() {
    let mut machine = on_standby();
    machine.tracked_mut().unwrap().1.restorable_ms = 301_000;
    assert_eq!(machine.status(1000).restorable_ms, 301_000);
    assert_eq!(machine.status(999).restorable_ms, 0);
}

#[test]
fn only_a_standalone_server_abandons_its_timeline_when_its_tree_is_replaced() {
    let results = [false, true].map(|is_standalone| {
        let replaced = BackupMember {
            is_standalone,
            state_replacements: 1,
            ..member()
        };
        let mut machine = writing();
        machine.start_round(&replaced);
        choose(&mut machine, &[written_by(OWN_ID)], &replaced, 0)
    });
    assert_eq!(results, [SearchResult::Found, SearchResult::Begin]);
}

#[test]
fn listings_back_off_and_a_new_gap_is_reported_after_the_third() {
    let mut machine = writing();
    let (tracked, findings) = machine.tracked_mut().unwrap();
    tracked.inventory.add_gap(Gap {
        after: 2,
        after_ms: 20,
        upto: 4,
        upto_ms: 40,
    });
    let mut listings = Vec::new();
    for round in 0..8 {
        if tracked.start_write(None, &member()) {
            tracked.on_others_listed(&[], &member(), 0, findings);
            listings.push((round, findings.gap_end_ms));
        }
    }
    assert_eq!(
        listings,
        [(0, None), (1, None), (3, Some(40)), (7, Some(40))]
    );
}

#[test]
fn a_standby_keeps_its_log_while_the_timeline_may_be_a_clones() {
    let mut machine = on_standby();
    let (tracked, keys) = (tracked(&mut machine), EncryptionKeys::default());
    let (own, unknown) = (
        written_by(OTHER_ID),
        head("a", 10, Relation::Unknown, OTHER_ID),
    );
    assert_eq!(tracked.confirmed_restorable_ms(&own, &keys), Some(0));
    assert_eq!(tracked.confirmed_restorable_ms(&unknown, &keys), None);
    tracked.inventory.has_conflict = true;
    assert_eq!(tracked.confirmed_restorable_ms(&own, &keys), None);
}

#[test]
fn a_new_timeline_includes_its_first_transaction_only_if_the_log_has_it() {
    let fingerprint = Some(TxnFingerprint {
        time_ms: 1,
        checksum: 2,
    });
    let logged = HistoryPosition {
        zxid: 10,
        fingerprint,
    };
    assert_eq!([logged, 10.into()].map(log_start_of_new_timeline), [9, 10]);
}

#[test]
fn routine_listings_skip_old_timelines() {
    let names = Vec::from_iter((0..10).map(|it| name(&it.to_string())));
    let mut findings = Findings::default();
    assert_eq!(findings.keep_newest(names.clone()), names[2..]);
    assert_eq!(findings.keep_newest(names[2..].to_vec()), names[2..]);
    assert_eq!(findings.list_after, Some(name("1")));
}

#[test]
fn a_predecessor_is_forgotten_only_if_a_listing_would_have_shown_it() {
    let is_kept = |listed: &[Timeline], after: &str| {
        let mut inventory = Inventory::new(name("c"), 10);
        inventory.contents.predecessor = Some(Predecessor::new(&name("b"), 5, 0));
        inventory.forget_deleted_predecessor(listed, Some(&name(after)));
        inventory.contents.predecessor.is_some()
    };
    assert!(is_kept(&[name("b")], "a"));
    assert!(is_kept(&[], "b"));
    assert!(!is_kept(&[], "a"));
}
