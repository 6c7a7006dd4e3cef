//! Who counts as a voter while the members change.

use std::collections::BTreeSet;

use zooid_proto::members::Member;
use zooid_proto::provenance::Provenance;
use zooid_zab::{ConnId, DataState, Input, PeerSettings, Port, Sid};

use crate::members::{member, reconfig, request};
use crate::world::{Disk, World};

/// Adds a server with the default extensions, on a machine that has none of the listed names.
fn add(world: &mut World, sid: Sid, lines: &[String]) {
    let mut params = PeerSettings::of(sid);
    params.reconfig = true;
    world.add(params, lines.join("\n") + "\nversion=0");
    let server = world.servers.get_mut(&sid).unwrap();
    (server.params.fast_failover, server.origin.provenance) = (true, Some(Provenance::default()));
    server.params.is_local = Some(|_| false);
}

fn serving(lines: &[String]) -> (World, Sid) {
    let mut world = World::empty();
    (1..=lines.len() as Sid).for_each(|sid| add(&mut world, sid, lines));
    world.start_all();
    let leader = world.settle(10_000);
    world.propose(leader);
    world.pass(2_000);
    (world, leader)
}

#[test]
pub(crate) fn server_exits_if_its_id_belongs_to_another_host() {
    let (mut world, leader) = serving(&[1, 2, 3].map(member));
    world.crash(1);
    let stored = world.servers[&1].disk.config.clone();
    let successor = member(1).replace("127.0.0.1", "successor");
    for change in [request(None, Some("1")), request(Some(&successor), None)] {
        reconfig(&mut world, leader, &change);
        world.pass(1_000);
    }
    world.start(1);
    for _ in 0..50 {
        world.deliver();
        world.skip(100);
    }
    let former = &world.servers[&1];
    let error = former.fatal.as_deref().expect("it exits");
    assert!(error.contains("server.1=successor"), "{error}");
    assert_eq!(former.disk.config, stored);
}

#[test]
fn server_exits_if_its_stored_membership_is_that_of_another_host() {
    let (mut world, _) = serving(&[1, 2, 3].map(member));
    world.crash(1);
    let line = Member::parse(1, "former:2888:3888", false).ok();
    world.servers.get_mut(&1).unwrap().params.configured_line = line;
    world.start(1);
    world.deliver();
    let error = world.servers[&1].fatal.as_deref().expect("it exits");
    assert!(error.contains("not an address of this host"), "{error}");
}

/// Whether server 1 keeps a connection from a host that announces the ID 3 and another address.
fn admits_second_host(world: &mut World) -> bool {
    let (conn, address) = (ConnId::accepted(1 << 20), b"elsewhere:3888");
    let length = (address.len() as i32).to_be_bytes();
    let (version, sid) = ((-65536i64).to_be_bytes(), 3i64.to_be_bytes());
    let bytes = &[&version[..], &sid, &length, address].concat();
    world.ends.insert((1, conn), (3, conn));
    world.port.insert((1, conn), Port::Election);
    let port = Port::Election;
    world.input(1, Input::Accepted { conn, port });
    world.input(1, Input::Received { conn, bytes });
    world.ends.contains_key(&(1, conn))
}

#[test]
pub(crate) fn second_host_with_an_id_is_admitted_only_once_the_first_is_gone() {
    let (mut world, _) = serving(&[1, 2, 3].map(member));
    assert!(!admits_second_host(&mut world));
    world.crash(3);
    world.pass(1_000);
    assert!(admits_second_host(&mut world));
}

#[test]
fn voter_that_only_the_leader_has_proposed_helps_to_elect_it() {
    let (mut world, _) = serving(&[member(1)]);
    add(&mut world, 2, &[member(1), member(2)]);
    world.start(2);
    world.until(30_000, |world| world.serves(2));
    world.servers.get_mut(&2).unwrap().hold = true;
    let zxid = reconfig(&mut world, 1, &request(Some(&member(2)), None));
    (1..=2).for_each(|sid| world.crash(sid));
    world.servers.get_mut(&2).unwrap().hold = false;
    world.start_all();
    world.settle(10_000);
    let version = format!("version={zxid:x}");
    assert!(world.servers[&2].disk.config.ends_with(&version));
}

#[test]
fn proposal_that_only_the_joining_voter_has_logged_is_discarded() {
    let (mut world, _) = serving(&[member(1)]);
    add(&mut world, 2, &[member(1), member(2)]);
    world.start(2);
    world.until(30_000, |world| world.serves(2));
    world.servers.get_mut(&1).unwrap().hold = true;
    reconfig(&mut world, 1, &request(Some(&member(2)), None));
    world.deliver();
    (1..=2).for_each(|sid| world.crash(sid));
    let proposed = world.servers[&2].disk.next.clone();
    let leader = world.servers.get_mut(&1).unwrap();
    (leader.hold, leader.disk.next) = (false, Some(proposed.expect("it was sent")));
    world.start_all();
    world.until(10_000, |world| world.serves(1));
    let disk = &world.servers[&1].disk;
    assert_eq!(disk.next.as_ref(), Some(&disk.config));
}

#[test]
fn leader_steps_down_if_only_an_observer_could_complete_a_quorum() {
    let observer = member(3).replace("participant", "observer");
    let (mut world, leader) = serving(&[member(1), member(2), observer.clone()]);
    // The new quorum needs server 4, which fails before it has the proposal.
    add(&mut world, 4, &[member(1), member(2), observer, member(4)]);
    world.start(4);
    world.until(30_000, |world| world.serves(4));
    let joining = [member(3), member(4)].join(",");
    let zxid = reconfig(&mut world, leader, &request(Some(&joining), None));
    world.crash(4);
    world.until(30_000, |world| {
        let version = format!("version={zxid:x}");
        world.leader().is_some() && world.servers[&3].disk.config.ends_with(&version)
    });
}

#[test]
fn removed_server_passes_on_only_a_committed_membership() {
    let (mut world, leader) = serving(&[1, 2, 3, 4, 5].map(member));
    world.crash(1);
    let zxid = reconfig(&mut world, leader, &request(None, Some("2")));
    world.pass(1_000);
    (2..=5).for_each(|sid| world.crash(sid));
    let removed = world.servers.get_mut(&2).unwrap();
    let (committed, own) = (
        removed.disk.config.clone(),
        member(2).replace("participant", "observer"),
    );
    removed.origin.stored_membership = Some(committed.clone());
    let listed = format!("{own}\nversion={:x}", zxid - 1);
    removed.disk.config = committed.replace(&format!("version={zxid:x}"), &listed);
    assert_ne!(removed.disk.config, committed);
    (1..=2).for_each(|sid| world.start(sid));
    world.pass(5_000);
    assert_eq!(world.servers[&1].disk.config, committed);
}

/// Restarts all servers after only the leader has logged a proposal, and wipes some of them.
fn restart_during(world: &mut World, leader: Sid, joining: &str, wiped: &[Sid]) {
    let all = Vec::from_iter(world.servers.keys().copied());
    world.until(30_000, |world| all.iter().all(|&sid| world.serves(sid)));
    (world.servers.iter_mut()).for_each(|(&sid, server)| server.hold = sid != leader);
    reconfig(world, leader, &request(Some(joining), None));
    for sid in all {
        world.crash(sid);
        let server = world.servers.get_mut(&sid).unwrap();
        server.hold = false;
        if wiped.contains(&sid) {
            let lines = BTreeSet::from([1, leader, sid].map(member));
            let config = Vec::from_iter(lines).join("\n") + "\nversion=0";
            server.disk = Disk {
                config,
                ..Disk::default()
            };
            server.origin.provenance = Some(Provenance::default());
        }
    }
}

#[test]
fn joining_voters_that_were_wiped_find_each_other() {
    let (mut world, _) = serving(&[member(1)]);
    for sid in [2, 3] {
        add(&mut world, sid, &[member(1), member(sid)]);
        world.start(sid);
    }
    restart_during(&mut world, 1, &[2, 3].map(member).join(","), &[2, 3]);
    world.start_all();
    assert_eq!(world.settle(10_000), 1);
}

#[test]
fn former_holder_of_an_id_does_not_stand_in_for_the_joining_voter() {
    let (mut world, leader) = serving(&[1, 2].map(member));
    let observer = member(3).replace("participant", "observer");
    add(&mut world, 3, &[member(1), member(2), observer.clone()]);
    world.start(3);
    restart_during(&mut world, leader, &member(3), &[1]);
    let former = observer.replace("127.0.0.1", "former");
    world.servers.get_mut(&3).unwrap().disk.config = [member(1), member(2), former].join("\n");
    world.start_all();
    world.pass(30_000);
    let status = crate::repair::status(&mut world, 1);
    assert!(matches!(status.state, DataState::Recovering(_)));
    assert_eq!(status.waiting_for, [3]);
}

#[test]
fn no_record_names_a_sole_voter_as_the_only_copy_once_it_has_a_learner() {
    let (world, _) = serving(&[member(1), member(2).replace("participant", "observer")]);
    for server in world.servers.values() {
        let recorded = &server.origin.provenance.as_ref().unwrap().voters;
        assert_ne!(*recorded, Some([1].into()));
    }
}

#[test]
fn static_members_exit_if_a_survivor_has_left_their_quorum_behind() {
    let mut world = World::new(3, 0);
    world.servers.get_mut(&3).unwrap().disk.config = member(3) + "\nversion=500000000";
    world.start_all();
    for _ in 0..50 {
        world.deliver();
        world.skip(100);
    }
    for sid in [1, 2] {
        let error = world.servers[&sid].fatal.as_deref().expect("it exits");
        assert!(error.contains("zooid member add"), "{error}");
    }
}

#[test]
fn serving_quorum_stands_down_once_it_reaches_the_survivor_that_has_left_it_behind() {
    // A host that serves another ensemble under another line has no say.
    for (host, stands_down) in [("127.0.0.1", true), ("elsewhere", false)] {
        let (mut world, _) = serving(&[1, 2, 3].map(member));
        world.crash(1);
        let survivor = world.servers.get_mut(&1).unwrap();
        let line = member(1).replace("127.0.0.1", host);
        survivor.disk.config = format!("{line}\nversion=900000000");
        (survivor.disk.accepted, survivor.disk.current) = (9, 9);
        survivor.origin.provenance = None;
        world.start(1);
        world.pass(10_000);
        for sid in [2, 3] {
            let config = world.servers[&sid].peer.as_ref().unwrap().config();
            assert_eq!(
                !config.contains("server.2="),
                stands_down,
                "{host}: {config}"
            );
        }
    }
}

#[test]
fn new_host_does_not_undo_the_edit_that_adds_it() {
    let (mut world, _) = serving(&[1, 2, 3].map(member));
    let lines = [1, 2, 3, 4].map(member);
    add(&mut world, 4, &lines);
    let stored = world.servers[&1].disk.config.clone();
    let new = &mut world.servers.get_mut(&4).unwrap().disk;
    new.config = member(4).replace("participant", "observer") + "\n" + &stored;
    world.start(4);
    for sid in 1..=3 {
        world.crash(sid);
        world.servers.get_mut(&sid).unwrap().disk.config = lines.join("\n");
    }
    for sid in 1..=3 {
        world.start(sid);
        world.pass(3_000);
    }
    world.settle(10_000);
    assert!(!world.servers[&1].disk.config.contains("observer"));
}

#[test]
fn empty_member_does_not_adopt_the_membership_of_a_foreign_one() {
    let lines = [1, 2, 3, 4, 5].map(member);
    let (mut world, leader) = serving(&lines);
    reconfig(&mut world, leader, &request(None, Some("2")));
    world.pass(2_000);
    // The ensemble is rebuilt, and server 1 keeps its old volume. Server 5 dials it first.
    (1..=5).for_each(|sid| world.crash(sid));
    (2..=5).for_each(|sid| add(&mut world, sid, &lines));
    for _ in 0..2 {
        (2..=4).for_each(|sid| world.crash(sid));
        (2..=4).for_each(|sid| world.start(sid));
        world.settle(30_000);
    }
    world.propose(world.leader().unwrap());
    world.pass(2_000);
    world.start(1);
    world.pass(5_000);
    assert_eq!(
        crate::repair::status(&mut world, 1).state,
        DataState::Foreign
    );
    world.start(5);
    world.until(30_000, |world| world.serves(5));
}

#[test]
fn wiped_founders_wait_for_the_voters_that_were_added() {
    let lines = [1, 2, 3, 4, 5].map(member);
    let (mut world, _) = serving(&lines);
    (1..=3).for_each(|sid| world.crash(sid));
    world.pass(30_100);
    (1..=3).for_each(|sid| add(&mut world, sid, &lines[..3]));
    (1..=3).for_each(|sid| world.start(sid));
    assert!(world.settle(10_000) > 3);
}

#[test]
fn a_new_line_needs_no_client_port_if_another_has_none() {
    let (world, leader) = serving(&[member(1), member(2), "server.3=127.0.0.1:3:4".to_owned()]);
    let peer = world.servers[&leader].peer.as_ref().unwrap();
    let change = request(Some("server.4=127.0.0.1:1:2"), None);
    assert_eq!(
        peer.reconfigure(&change, world.next_zxid(leader)).err(),
        None
    );
}

#[test]
fn an_emptied_founder_awaits_the_voters_that_another_member_lists() {
    let (mut world, lines) = (World::empty(), [1, 2, 3].map(member));
    for (sid, listed) in [(1, 1), (2, 3), (3, 3)] {
        add(&mut world, sid, &lines[..listed]);
        world
            .servers
            .get_mut(&sid)
            .unwrap()
            .params
            .awaits_all_voters = true;
    }
    world.start(2);
    world.start(1);
    world.pass(100_000);
    assert!(!world.serves(1) && !world.serves(2));
}
