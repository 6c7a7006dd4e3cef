//! Ensembles under faults, scenario by scenario of the protocol's specification, and what makes the
//! simulator worth believing: the same seed is the same run, and a guard that is missing is found.
//! `docs/internals/zab.md` lists those that are tested elsewhere.

use std::path::Path;

use zooid_sim::ensemble::plan::{Fault, FaultKind, Plan};
use zooid_sim::ensemble::run::{run, shrink};
use zooid_sim::ensemble::scenarios::{DriverGuarantee, SCENARIOS, Safeguard, scenario};

/// A shorter storm than the part `simulation` has: these run unoptimised.
const STORM_US: u64 = 2_000_000;
/// With reconfiguration, empty members first wait this long for voters that they do not list.
const FOUNDING_US: u64 = 2_750_000;

fn short(number: u8, seed: u64) -> Plan {
    let mut plan = scenario(number).plan(seed);
    plan.storm_us = plan.storm_us.min(STORM_US);
    plan.faults.retain(|fault| fault.at_us < STORM_US);
    if plan.reconfig {
        plan.storm_us += FOUNDING_US;
        plan.faults
            .iter_mut()
            .for_each(|it| it.at_us += FOUNDING_US);
    }
    plan
}

fn survives(number: u8) {
    survives_with(number, short(number, 1));
}

fn survives_with(number: u8, plan: Plan) {
    let outcome = run(&plan, false);
    if let Some(why) = outcome.failure {
        let failure = shrink(&plan, &why, 20);
        println!("{}", run(&failure.plan, true).story.join("\n"));
        panic!(
            "scenario {number}: {}\n{}\n{:#?}",
            failure.why,
            failure.plan.summary(),
            failure.plan.faults
        );
    }
    assert!(outcome.tally.answered > 0, "no client got a reply");
}

macro_rules! scenarios {
    ($($number:literal $name:ident)*) => {
        $(#[test] fn $name() { survives($number); })*

        #[test]
        fn every_scenario_has_a_test() {
            let named = [$($number),*];
            let all: Vec<u8> = SCENARIOS.iter().map(|scenario| scenario.number).collect();
            assert_eq!(named.as_slice(), all);
        }
    };
}

scenarios! {
    1 s01_power_loss_after_the_acknowledgement_of_a_history
    2 s02_crash_between_history_and_epoch
    3 s03_transactions_under_way_while_a_learner_joins
    4 s04_commit_between_newleader_and_uptodate
    5 s05_a_state_that_breaks_off
    6 s06_a_truncation_and_a_lost_connection
    7 s07_a_tail_that_nobody_else_has
    8 s08_a_truncation_to_where_the_log_was_purged
    9 s09_power_loss_after_a_truncation
    10 s10_a_log_with_a_state_in_the_middle
    11 s11_a_follower_that_leads_without_a_restart
    13 s13_role_changes_while_the_disk_is_busy
    14 s14_a_disk_that_fails
    15 s15_two_candidates_with_one_epoch
    16 s16_learners_that_promised_more
    17 s17_observers_in_discovery
    18 s18_an_observer_becomes_a_voter
    19 s19_split_lost_and_late_votes
    20 s20_votes_without_end
    21 s21_a_voter_changes_its_mind
    22 s22_a_leader_in_a_minority
    23 s23_a_paused_follower
    24 s24_the_numbers_of_an_epoch_run_out
    25 s25_members_change
    26 s26_the_leader_is_removed
    27 s27_epochs_survive_power_loss
    28 s28_sessions_move_and_expire
    29 s29_syncs_while_leaders_change
    30 s30_slow_acknowledgements
    31 s31_members_of_java
}

/// Some of them become voters, and then their disks count (`syncEnabled=false`).
#[test]
fn observers_that_write_no_log() {
    for number in [17, 18] {
        let mut plan = short(number, 1);
        plan.observers_log = false;
        if number == 18 {
            // One of the observers changes its role again and again.
            let first = plan.voters as u64;
            let servers = (plan.voters + plan.observers) as u64;
            let joins = (1 << 32 | 1 << 34..).find(|choice| choice % servers == first);
            plan.faults.extend((2..=9).map(|half| Fault {
                at_us: FOUNDING_US + half * 500_000,
                kind: FaultKind::Reconfig(joins.expect("one of them")),
                lasts_us: 0,
            }));
            let story = run(&plan, true).story;
            let kept = |line: &&String| line.contains("durable 4: Keep");
            assert!(
                story.iter().filter(kept).count() > 1,
                "no server joined the election"
            );
        }
        survives_with(number, plan);
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    let plan = short(25, 7);
    let (one, other) = (run(&plan, true), run(&plan, true));
    assert_eq!(one.trace, other.trace);
    assert_eq!(one.story, other.story);
    assert_ne!(one.trace, run(&short(25, 8), false).trace);
}

#[test]
fn a_failure_is_found_again_with_fewer_faults() {
    let found = (1..=20).find_map(|seed| {
        let mut plan = short(14, seed);
        plan.without = Some(Safeguard::Driver(DriverGuarantee::DiskErrorEnds));
        let why = run(&plan, false).failure?;
        Some((plan, why))
    });
    let (plan, why) = found.expect("the simulator detects an ignored disk error");
    let smaller = shrink(&plan, &why, 12);
    assert!(smaller.plan.faults.len() < plan.faults.len());
    assert!(run(&smaller.plan, false).failure.is_some());
    assert!(!smaller.story.is_empty());
}

/// The test and its file in a row of the list.
fn named(row: &str) -> Option<(&str, &str)> {
    let mut cells = row.split('|').map(str::trim).rev().skip(1);
    let file = cells.next()?.strip_prefix('`')?.strip_suffix('`')?;
    let test = cells.next()?.strip_prefix('`')?.strip_suffix('`')?;
    file.ends_with(".rs").then_some((test, file))
}

#[test]
fn every_scenario_is_simulated_or_listed_with_its_test() {
    let repo = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |path: &Path| std::fs::read_to_string(path).expect("a file of the repository");
    let module = read(&repo.join("crates/sim/src/ensemble/scenarios.rs"));
    let rows = || module.lines().filter_map(|line| line.strip_prefix("//! "));
    let is_simulated = |number: &u8| SCENARIOS.iter().any(|it| it.number == *number);
    for number in (1..=31).filter(|number| !is_simulated(number)) {
        let row = rows().find(|row| row.starts_with(&format!("| {number} |")));
        let row = row.unwrap_or_else(|| panic!("scenario {number} is not in the list"));
        assert!(named(row).is_some(), "scenario {number} has no test");
    }
    for (test, file) in rows().filter_map(named) {
        let source = read(&repo.join(file));
        let definition = format!("fn {test}(");
        assert!(source.contains(&definition), "{file} has no {test}");
    }
}

/// Members behind `sslQuorum`: handshakes are cut, held up and broken off like all else.
#[test]
fn members_talk_through_tls() {
    let dir = tempfile::TempDir::new().expect("a temporary directory");
    let mut plan = short(22, 1);
    plan.tls = Some(members_tls(dir.path(), plan.servers()));
    let (one, other) = (run(&plan, false), run(&plan, false));
    assert!(one.tally.marks["a handshake of TLS"] > 10);
    assert_eq!(one.trace, other.trace, "the same seed is the same run");
    survives_with(22, plan);
}

/// One certificate for all members, with a key whose signatures have one length.
fn members_tls(dir: &Path, servers: usize) -> zooid_tls::Context {
    let names: Vec<String> = (1..=servers).map(|number| format!("s{number}")).collect();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).expect("a key");
    let mut params = rcgen::CertificateParams::new(names).expect("good names");
    params.serial_number = Some(7.into());
    let certificate = params.self_signed(&key).expect("a certificate");
    let file = dir.join("members.pem");
    let text = key.serialize_pem() + &certificate.pem();
    std::fs::write(&file, text).expect("it can be written");
    let store = Some(zooid_tls::StoreFile::at(file));
    let settings = zooid_tls::Settings {
        keys: store.clone(),
        trust: store,
        ..zooid_tls::Settings::default()
    };
    zooid_tls::Context::load(settings).expect("good settings")
}
