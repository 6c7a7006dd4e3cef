//! One test for each election rule, followed by regression tests for known defects.

use std::collections::BTreeMap;

use super::*;
use crate::election::fixtures::{config, notification, params, read_frame, vote};
use PeerState::{Following, Leading, Looking, Observing};

/// One election state machine, with a record of the notifications that it sends.
struct Server {
    fle: FastLeaderElection,
    now: u64,
    sent: Vec<(Sid, PeerState, Vote)>,
    events: Vec<ElectionEvent>,
}

impl Server {
    fn new(
        params: &PeerSettings,
        committed: Arc<QuorumVerifier>,
        seen: Option<Arc<QuorumVerifier>>,
    ) -> Server {
        Server {
            fle: FastLeaderElection::new(params, committed, seen),
            now: 0,
            sent: Vec::new(),
            events: Vec::new(),
        }
    }

    /// Server `sid` of three, looking, with last zxid 0x100000005 in epoch 1.
    fn of_three(sid: Sid) -> Server {
        let mut server = Server::new(&params(sid), config(3, 0, 0), None);
        server.look(0x1_0000_0005, 1);
        server
    }

    fn act(&mut self, act: impl FnOnce(&mut FastLeaderElection, u64, &mut ElectionOutput)) {
        let mut step = ElectionOutput::default();
        act(&mut self.fle, self.now, &mut step);
        for (to, frame) in step.sends {
            let (state, vote) = read_frame(&frame);
            self.sent.push((to, state, vote));
        }
        self.events.extend(step.events);
    }

    fn look(&mut self, zxid: i64, current_epoch: i64) {
        let candidacy = Candidacy {
            zxid,
            current_epoch,
            observer: false,
        };
        self.act(|fle, now, step| fle.start(candidacy, now, step));
        self.sent.clear();
    }

    fn receive(&mut self, from: Sid, state: PeerState, vote: Vote) {
        self.receive_raw(from, &notification(state, vote), false);
    }

    fn receive_raw(&mut self, from: Sid, n: &Notification<'_>, first: bool) {
        self.act(|fle, now, step| fle.on_notification(from, n, first, now, step));
    }

    fn disconnect(&mut self, sid: Sid) {
        self.act(|fle, now, step| fle.link_down(sid, now, step));
    }

    /// Advances the clock, firing timers on the way.
    fn wait(&mut self, ms: u64) {
        let end = self.now + ms;
        let mut turns = 0;
        while let Some(at) = self.fle.next_timeout().filter(|&at| at <= end) {
            turns += 1;
            assert!(turns < 10_000, "it keeps a processor busy");
            self.now = at.max(self.now);
            self.act(|fle, now, step| fle.tick(now, step));
        }
        self.now = end;
    }

    fn sent(&mut self) -> Vec<(Sid, PeerState, Vote)> {
        std::mem::take(&mut self.sent)
    }

    fn decision(&self) -> Option<(PeerState, Vote)> {
        self.events.iter().find_map(|event| match event {
            ElectionEvent::Decided { state, vote } => Some((*state, *vote)),
            _ => None,
        })
    }
}

const ZXID: i64 = 0x1_0000_0005;

#[test]
fn initial_vote_is_for_self_and_goes_to_all_voters() {
    let mut server = Server::new(&params(2), config(3, 1, 0), None);
    let candidacy = Candidacy {
        zxid: ZXID,
        current_epoch: 1,
        observer: false,
    };
    server.act(|fle, now, step| fle.start(candidacy, now, step));
    let own = vote(2, ZXID, 1, 1);
    assert_eq!(server.sent(), [(1, Looking, own), (3, Looking, own)]);
}

#[test]
fn votes_are_ordered_by_epoch_then_zxid_then_server_id() {
    let cases = [
        (vote(1, 3, 1, 2), true),
        (vote(1, ZXID + 1, 1, 1), true),
        (vote(3, ZXID, 1, 1), true),
        (vote(1, ZXID, 1, 1), false),
        (vote(3, ZXID - 1, 1, 1), false),
        (vote(3, ZXID + 9, 1, 0), false),
    ];
    for (other, better) in cases {
        let mut server = Server::of_three(2);
        server.receive(other.leader, Looking, other);
        let expected: Vec<_> = [1, 3].into_iter().map(|to| (to, Looking, other)).collect();
        let expected = if better { expected } else { Vec::new() };
        assert_eq!(server.sent(), expected, "{other:?}");
    }
}

#[test]
fn a_vote_for_a_server_without_weight_is_never_better() {
    let text = "server.1=h:1:2\nserver.2=h:3:4\nserver.3=h:5:6\ngroup.1=1:2:3\nweight.3=0";
    let config = Arc::new(QuorumVerifier::parse(text).unwrap());
    let mut server = Server::new(&params(2), config, None);
    server.look(ZXID, 1);
    server.receive(3, Looking, vote(3, ZXID + 9, 1, 1));
    assert_eq!(server.sent(), []);
}

#[test]
fn vote_from_older_round_is_answered_but_not_counted() {
    let mut server = Server::of_three(2);
    server.look(ZXID, 1);
    server.receive(1, Looking, vote(2, ZXID, 1, 1));
    assert_eq!(server.sent(), [(1, Looking, vote(2, ZXID, 2, 1))]);
    server.disconnect(3);
    assert_eq!(server.decision(), None);
}

#[test]
fn vote_for_a_joining_server_ends_the_round_once() {
    // Server 1 may or may not have logged the proposal that adds server 3.
    for proposed in [None, Some(config(3, 0, ZXID))] {
        let mut server = Server::new(&params(1), config(2, 0, 1), proposed);
        server.look(ZXID, 1);
        server.receive(2, Looking, vote(3, ZXID, 4, 1));
        assert_eq!(
            server.sent().first(),
            Some(&(2, Looking, vote(1, ZXID, 5, 1)))
        );
        server.receive(2, Looking, vote(3, ZXID, 5, 1));
        assert!(server.sent().iter().all(|(_, _, vote)| vote.round == 5));
    }
}

#[test]
fn newer_round_discards_old_votes() {
    let mut server = Server::of_three(2);
    server.receive(3, Looking, vote(3, ZXID, 1, 1));
    server.sent.clear();
    // This vote is worse than the initial one, so the server votes for itself again instead of 3.
    server.receive(1, Looking, vote(1, ZXID, 7, 1));
    let own = vote(2, ZXID, 7, 1);
    assert_eq!(server.sent(), [(1, Looking, own), (3, Looking, own)]);
    server.disconnect(3);
    assert_eq!(
        server.decision(),
        None,
        "the vote of 3 was of the old round"
    );
    server.receive(1, Looking, own);
    assert_eq!(server.decision(), Some((Leading, own)));
}

#[test]
fn follower_from_older_round_is_not_counted_in_newer_round() {
    let mut server = Server::new(&params(1), config(5, 0, 0), None);
    server.look(ZXID, 1);
    server.receive(2, Following, vote(5, ZXID, 1, 1));
    server.receive(3, Looking, vote(3, ZXID, 7, 1));
    server.receive(5, Leading, vote(5, ZXID, 7, 2));
    server.receive(4, Following, vote(5, ZXID, 7, 2));
    assert_eq!(server.decision(), None);
    server.receive(2, Following, vote(5, ZXID, 7, 1));
    assert_eq!(server.decision().map(|(_, vote)| vote.leader), Some(5));
}

#[test]
fn a_server_that_may_have_lost_its_data_neither_votes_nor_is_voted_for() {
    let mut server = Server::of_three(2);
    server.receive(3, Looking, vote(3, -1, 1, 9));
    assert_eq!(server.sent(), []);
    let mut lost = Server::new(&params(2), config(3, 0, 0), None);
    lost.look(-1, 1);
    for sid in [1, 3] {
        lost.receive(sid, Looking, vote(3, ZXID, 1, 1));
    }
    lost.wait(150);
    assert_eq!((lost.sent(), lost.decision()), (vec![], None));
    lost.receive(1, Following, vote(3, ZXID, 1, 1));
    lost.receive(3, Leading, vote(3, ZXID, 1, 1));
    let joins = Some((Following, vote(3, ZXID, 1, 1)));
    assert_eq!(
        lost.decision(),
        joins,
        "it may follow a leader that there is"
    );
}

#[test]
fn quorum_waits_while_a_better_vote_can_arrive() {
    let mut server = Server::of_three(2);
    server.receive(1, Looking, vote(2, ZXID, 1, 1));
    server.wait(199);
    assert_eq!(server.decision(), None);
    server.wait(1);
    assert_eq!(server.decision(), Some((Leading, vote(2, ZXID, 1, 1))));
}

#[test]
fn a_better_vote_ends_the_wait() {
    let mut server = Server::of_three(2);
    server.receive(1, Looking, vote(2, ZXID, 1, 1));
    server.wait(150);
    let better = vote(3, ZXID + 1, 1, 1);
    server.receive(3, Looking, better);
    server.wait(100);
    server.receive(1, Looking, better);
    assert_eq!(server.decision(), Some((Following, better)));
}

#[test]
fn finalize_wait_is_skipped_if_all_voters_agree_or_are_down() {
    let own = vote(2, ZXID, 1, 1);
    let decided = Some((Leading, own));
    let mut server = Server::of_three(2);
    server.receive(1, Looking, own);
    server.receive(3, Looking, own);
    assert_eq!(server.decision(), decided, "all agree");
    let mut server = Server::of_three(2);
    server.disconnect(3);
    server.receive(1, Looking, own);
    assert_eq!(server.decision(), decided, "the third is not there");
    let mut server = Server::of_three(2);
    server.receive(1, Looking, own);
    server.disconnect(3);
    assert_eq!(server.decision(), decided, "and is seen to be gone later");
    let mut server = Server::of_three(2);
    server.disconnect(3);
    server.fle.link_up(3);
    server.receive(1, Looking, own);
    assert_eq!(server.decision(), None, "it has come back");
}

#[test]
fn first_notification_on_a_connection_does_not_skip_finalize_wait() {
    let own = vote(2, ZXID, 1, 1);
    let mut server = Server::of_three(2);
    server.disconnect(3);
    server.receive_raw(1, &notification(Looking, own), true);
    assert_eq!(server.decision(), None);
    server.wait(200);
    assert_eq!(server.decision(), Some((Leading, own)));
}

#[test]
fn redundant_notifications_do_not_extend_finalize_wait() {
    let mut server = Server::of_three(2);
    server.receive(1, Looking, vote(2, ZXID, 1, 1));
    for _ in 0..20 {
        server.receive(3, Looking, vote(1, 3, 1, 0));
        server.wait(10);
    }
    assert_eq!(server.decision().map(|(state, _)| state), Some(Leading));
}

#[test]
fn proposal_is_retransmitted_with_exponential_backoff() {
    let mut server = Server::of_three(2);
    let mut times = Vec::new();
    for _ in 0..11 {
        let at = server.fle.next_timeout().expect("the election continues");
        server.wait(at - server.now);
        assert_eq!(server.sent().len(), 2);
        times.push(at);
    }
    let java = [
        200, 600, 1400, 3000, 6200, 12_600, 25_400, 51_000, 102_200, 162_200, 222_200,
    ];
    assert_eq!(times, java);
}

#[test]
fn established_leader_is_joined_in_any_round() {
    let mut server = Server::of_three(1);
    let theirs = vote(3, 7, 12, 4);
    server.receive(2, Following, theirs);
    assert_eq!(server.decision(), None, "3 does not say that it leads");
    server.receive(3, Leading, theirs);
    assert_eq!(server.decision(), Some((Following, theirs)));
    assert_eq!(server.fle.cx.round.number, 12);
}

/// Java would wait for other followers, and the leader would wait for `initLimit`.
#[test]
fn leader_is_joined_if_this_server_completes_its_quorum() {
    let mut server = Server::of_three(1);
    let theirs = vote(3, ZXID, 4, 1);
    server.receive(3, Leading, theirs);
    assert_eq!(server.decision(), None, "others go first");
    server.wait(200);
    server.receive(3, Leading, vote(3, ZXID - 1, 4, 1));
    assert_eq!(server.decision(), None, "its log is behind this server's");
    server.receive(3, Leading, theirs);
    assert_eq!(server.decision(), Some((Following, theirs)));
    let mut server = Server::new(&params(1), config(5, 0, 0), None);
    server.look(ZXID, 1);
    server.wait(200);
    server.receive(3, Leading, theirs);
    assert_eq!(server.decision(), None, "two of five");
    server.receive(4, Following, theirs);
    server.receive(3, Leading, theirs);
    assert_eq!(server.decision(), Some((Following, theirs)));
}

#[test]
fn election_needs_quorum_of_proposed_configuration() {
    let mut server = Server::new(&params(1), config(3, 0, 1), Some(config(5, 0, 2)));
    server.look(ZXID, 1);
    let theirs = vote(3, ZXID, 1, 1);
    server.disconnect(2);
    server.disconnect(5);
    server.receive(3, Looking, theirs);
    server.wait(1000);
    assert_eq!(server.decision(), None, "two of five");
    server.receive(4, Looking, theirs);
    assert_eq!(server.decision(), Some((Following, theirs)));
}

/// The server was partitioned with a proposed configuration of itself and one other server. It does
/// not count itself when it joins an existing leader.
#[test]
fn proposed_configuration_does_not_block_joining_a_leader() {
    let mut server = Server::new(&params(1), config(3, 0, 1), Some(config(2, 0, 2)));
    server.look(ZXID, 1);
    let theirs = vote(3, 7, 12, 4);
    server.receive(2, Following, theirs);
    assert_eq!(server.decision(), None, "3 does not say that it leads");
    server.receive(3, Leading, theirs);
    assert_eq!(server.decision(), Some((Following, theirs)));
    // To become leader itself, the server needs both quorums.
    let mut server = Server::new(&params(1), config(3, 0, 1), Some(config(7, 0, 2)));
    server.look(ZXID, 1);
    let mine = vote(1, ZXID, 1, 1);
    server.receive(2, Following, mine);
    server.receive(3, Following, mine);
    assert_eq!(server.decision(), None, "three of seven");
}

#[test]
fn non_voter_is_answered_but_not_counted() {
    let mut server = Server::new(&params(2), config(3, 1, 0), None);
    server.look(ZXID, 1);
    // A server that is about to join names no candidate.
    let asking = vote(i64::MIN, 9, 1, 0);
    server.receive(5, Looking, asking);
    // Java replies with its previous vote but the current round.
    assert_eq!(server.sent(), [(5, Looking, vote(2, ZXID, 1, 1))]);
    let mut odd = notification(Looking, asking);
    odd.state = None;
    server.receive_raw(4, &odd, false);
    assert_eq!(server.sent().len(), 1, "also with a state that is none");
    server.receive_raw(3, &odd, false);
    assert_eq!(server.sent(), [], "that of a voter is dropped");
    server.receive(5, Following, asking);
    server.receive(5, Looking, asking);
    assert_eq!(
        server.sent(),
        [],
        "answers are not answered, nor all questions"
    );
    server.wait(20);
    server.receive(5, Looking, asking);
    assert_eq!(server.sent().len(), 1);
}

#[test]
fn observer_is_notified_when_a_leader_is_elected() {
    let mut observer = Server::new(&params(4), config(3, 1, 0), None);
    let candidacy = Candidacy {
        zxid: ZXID,
        current_epoch: 1,
        observer: true,
    };
    observer.act(|fle, now, step| fle.start(candidacy, now, step));
    let asking = vote(i64::MIN, i64::MIN, 1, i64::MIN);
    let sent: Vec<_> = (1..=3).map(|to| (to, Looking, asking)).collect();
    assert_eq!(observer.sent(), sent);
    // Voters that are looking still reply with the old leader.
    let old = vote(2, 5, 1, 1);
    for sid in 1..=3 {
        observer.receive(sid, Looking, old);
    }
    observer.wait(2000);
    assert_eq!(observer.decision(), None);
    observer.receive(1, Following, vote(3, ZXID, 2, 1));
    observer.receive(3, Leading, vote(3, ZXID, 2, 1));
    assert_eq!(observer.decision(), Some((Observing, vote(3, ZXID, 2, 1))));

    let mut voter = Server::of_three(2);
    voter.receive(4, Looking, asking);
    voter.sent();
    voter.disconnect(3);
    voter.receive(1, Looking, vote(2, ZXID, 1, 1));
    assert_eq!(voter.sent(), [(4, Leading, vote(2, ZXID, 1, 1))]);
}

#[test]
fn newer_configuration_is_adopted_only_while_looking() {
    let members = config(5, 0, 9).text();
    let mut n = notification(Looking, vote(1, 3, 1, 1));
    n.config = Some(members.clone().into());
    let mut server = Server::of_three(2);
    server.receive_raw(1, &n, false);
    assert_eq!(server.events, [ElectionEvent::NewerConfig(members)]);
    server.receive(3, Looking, vote(3, ZXID, 1, 1));
    assert_eq!(
        server.sent(),
        [],
        "nothing is sent before the configuration is active"
    );
    assert!(server.fle.reconfigure(config(5, 0, 9), None));
    server.look(ZXID, 1);
    assert_eq!(server.fle.cx.round.number, 1, "the round number restarts");

    let mut settled = Server::of_three(2);
    settled.act(|fle, _, step| fle.publish(Following, vote(3, ZXID, 1, 1), step));
    settled.receive_raw(1, &n, false);
    assert_eq!(settled.events, []);

    let mut fixed = params(2);
    fixed.reconfig = false;
    let mut fixed = Server::new(&fixed, config(3, 0, 0), None);
    fixed.look(ZXID, 1);
    fixed.receive_raw(1, &n, false);
    assert_eq!(fixed.events.len(), 1, "the peer checks its own address");
    fixed.sent();
    fixed.receive(3, Looking, vote(3, ZXID, 1, 1));
    assert_ne!(fixed.sent(), [], "the election continues");

    for text in ["server.1=", "\\u00", "server.1=h:1:2\nversion=-1"] {
        let mut server = Server::of_three(1);
        let mut n = notification(Looking, vote(3, ZXID, 1, 1));
        n.config = Some(text.into());
        server.receive_raw(3, &n, false);
        assert_eq!(server.events, []);
        assert_eq!(server.sent().len(), 2, "the vote counts without {text:?}");
    }
}

#[test]
fn newer_version_of_same_membership_does_not_suspend_election() {
    let mut server = Server::of_three(2);
    server.disconnect(3);
    let mut n = notification(Looking, vote(2, ZXID, 1, 1));
    n.config = Some(config(3, 0, 9).text().into());
    server.receive_raw(1, &n, false);
    assert!(matches!(server.events[0], ElectionEvent::NewerConfig(_)));
    assert_eq!(server.decision().map(|(state, _)| state), Some(Leading));
    assert!(!server.fle.reconfigure(config(3, 0, 9), None));
}

#[test]
fn inquirers_are_notified_of_the_established_epoch() {
    let mut server = Server::of_three(2);
    server.disconnect(3);
    server.receive(1, Looking, vote(2, ZXID, 1, 1));
    server.sent();
    server.receive(3, Looking, vote(3, ZXID - 1, 1, 1));
    assert_eq!(server.sent(), [(3, Leading, vote(2, ZXID, 1, 1))]);
    let established = vote(2, ZXID, 1, 2);
    server.act(|fle, _, step| fle.publish(Leading, established, step));
    assert_eq!(server.sent(), [(3, Leading, established)]);
    server.act(|fle, _, step| fle.publish(Leading, established, step));
    assert_eq!(server.sent(), []);
}

#[test]
fn proposal_is_resent_to_a_voter_that_starts_looking() {
    let mut server = Server::of_three(2);
    server.receive(1, Following, vote(3, 0, 0, 1));
    server.receive(1, Looking, vote(1, ZXID, 1, 1));
    assert_eq!(server.sent(), [(1, Looking, vote(2, ZXID, 1, 1))]);
    server.receive(1, Looking, vote(1, ZXID, 1, 1));
    assert_eq!(server.sent(), [], "once is enough");
}

#[test]
fn early_votes_are_replayed() {
    let better = vote(3, ZXID, 1, 1);
    let mut server = Server::new(&params(2), config(3, 0, 0), None);
    server.receive(3, Looking, better);
    server.receive(1, Looking, vote(1, ZXID, 1, 1));
    server.look(ZXID, 1);
    assert_eq!(server.fle.cx.round.proposal, better);
    server.wait(200);
    assert_eq!(server.decision(), Some((Following, better)));
    // An early vote is dropped if its sender disconnects or finds a leader.
    for gone in [true, false] {
        let round = server.fle.cx.round.number + 1;
        server.receive(3, Looking, vote(3, ZXID, round, 1));
        if gone {
            server.disconnect(3);
        } else {
            server.receive(3, Following, vote(1, ZXID, round, 1));
        }
        server.look(ZXID, 1);
        assert_eq!(server.fle.cx.round.proposal.leader, 2);
        server.act(|fle, _, step| fle.publish(Following, better, step));
    }
}

#[test]
fn vote_received_between_roles_counts_as_fresh() {
    for resting in [true, false] {
        let mut server = Server::of_three(1);
        server.act(|fle, _, step| fle.publish(Following, vote(3, ZXID, 1, 1), step));
        if resting {
            server.fle.suspend();
        }
        server.sent.clear();
        let next = vote(2, ZXID, 2, 1);
        server.receive(2, Looking, next);
        // A server that still has its role replies, which makes the sender repeat its vote.
        assert_eq!(server.sent().is_empty(), resting);
        server.disconnect(3);
        server.look(ZXID, 1);
        let decided = resting.then_some((Following, next));
        assert_eq!(server.decision(), decided, "resting: {resting}");
    }
}

#[test]
fn new_connection_starts_with_the_current_proposal() {
    let mut server = Server::of_three(2);
    let frame = server.fle.link_up(1).expect("a proposal");
    assert_eq!(read_frame(&frame), (Looking, vote(2, ZXID, 1, 1)));
    assert_eq!(server.fle.link_up(7), None, "it has no vote");
    server.act(|fle, _, step| fle.publish(Following, vote(3, ZXID, 1, 1), step));
    assert_eq!(server.fle.link_up(1), None, "the election is over");
}

#[test]
fn single_voter_elects_itself() {
    let mut server = Server::new(&params(1), config(1, 0, 0), None);
    server.look(ZXID, 1);
    assert_eq!(server.decision(), Some((Leading, vote(1, ZXID, 1, 1))));
}

/// A rejoining server receives votes that name the same leader but differ in zxid and round,
/// because their senders joined at different times (ZOOKEEPER-1732, 1805, 1808, 1810, 1817, 1818).
#[test]
fn zookeeper_1732_settled_votes_are_compared_by_leader_and_epoch() {
    let mut server = Server::new(&params(1), config(5, 0, 0), None);
    server.look(ZXID, 1);
    server.receive(5, Leading, vote(5, 40, 3, 6));
    server.receive(2, Following, vote(5, 41, 9, 6));
    assert_eq!(server.decision(), None);
    server.receive(3, Following, vote(5, i64::MIN, -1, 6));
    assert_eq!(
        server.decision().map(|(state, v)| (state, v.leader)),
        Some((Following, 5))
    );
}

#[test]
fn zookeeper_1818_releases_that_send_no_version_agree_on_the_leader() {
    let old = |vote: Vote| Notification {
        version: 0,
        ..notification(Following, vote)
    };
    let mut server = Server::of_three(1);
    server.receive_raw(2, &old(vote(3, 0, 7, -1)), false);
    assert_eq!(server.decision(), None);
    server.receive(3, Leading, vote(3, 5, 9, 6));
    assert_eq!(server.decision().map(|(_, v)| v.leader), Some(3));
}

/// A restarted server must not lead just because others still follow it from an earlier round.
#[test]
fn zookeeper_1514_a_server_does_not_lead_by_votes_of_another_round() {
    let mut server = Server::of_three(3);
    for sid in [1, 2] {
        server.receive(sid, Following, vote(3, ZXID, 4, 1));
    }
    assert_eq!(server.decision(), None);
}

/// A restarted server must not follow a leader that only other servers report.
#[test]
fn zookeeper_975_leader_is_joined_only_if_it_reports_leading() {
    let mut server = Server::new(&params(1), config(5, 0, 0), None);
    server.look(ZXID, 1);
    for sid in [2, 3, 4] {
        server.receive(sid, Following, vote(5, ZXID, 1, 1));
    }
    server.wait(1000);
    assert_eq!(server.decision(), None);
}

/// Votes from a finished election do not count in the next one.
#[test]
fn zookeeper_3537_replayed_votes_of_an_old_election_are_not_counted() {
    let mut server = Server::of_three(3);
    server.look(ZXID, 1);
    server.receive_raw(1, &notification(Looking, vote(2, ZXID + 5, 1, 1)), true);
    server.receive_raw(2, &notification(Looking, vote(2, ZXID + 5, 1, 1)), true);
    server.wait(1000);
    assert_eq!(server.decision(), None);
}

#[test]
fn zookeeper_3109_leader_detects_that_its_supporter_is_looking() {
    let mut server = Server::of_three(2);
    server.disconnect(3);
    server.receive(1, Looking, vote(2, ZXID, 1, 1));
    server.events.clear();
    server.receive(3, Looking, vote(3, 1, 1, 1));
    assert_eq!(server.events, [], "3 had not voted for it");
    server.receive(1, Looking, vote(2, ZXID, 1, 1));
    server.receive(1, Looking, vote(1, ZXID, 1, 1));
    assert_eq!(server.events, [], "what 1 said before it went over");
    server.receive(1, Looking, vote(1, ZXID, 2, 1));
    server.receive(1, Looking, vote(1, ZXID, 2, 1));
    assert_eq!(server.events, [ElectionEvent::SupporterLooking { sid: 1 }]);
}

#[test]
fn follower_detects_that_its_elected_leader_is_looking() {
    let mut server = Server::of_three(1);
    let theirs = vote(3, ZXID, 1, 1);
    server.receive(3, Looking, theirs);
    server.disconnect(2);
    assert_eq!(server.decision(), Some((Following, theirs)));
    server.events.clear();
    server.receive(3, Looking, theirs);
    server.receive(2, Looking, vote(2, ZXID, 2, 1));
    assert_eq!(server.events, [], "old words, and those of another one");
    server.receive(3, Looking, vote(3, ZXID, 2, 1));
    assert_eq!(server.events, [ElectionEvent::LeaderLooking { to: None }]);
    // The leader is handing over and sends a probe.
    server.events.clear();
    server.receive(3, Looking, vote(3, i64::MIN, 0, i64::MIN));
    assert_eq!(server.events, [ElectionEvent::LeaderLooking { to: None }]);
}

/// Server 3 of three, a former leader that is handing over.
fn handing_over() -> Server {
    let mut server = Server::new(&params(3), config(3, 0, 0), None);
    server.fle.begin_hand_over();
    server.look(ZXID, 1);
    server
}

#[test]
fn hand_over_endorses_first_up_to_date_candidate() {
    let mut server = handing_over();
    server.wait(1000);
    let sent = server.sent();
    let probe = vote(3, i64::MIN, 0, i64::MIN);
    let asks = |sent: &(Sid, PeerState, Vote)| (sent.1, sent.2) == (Looking, probe);
    assert!(!sent.is_empty() && sent.iter().all(asks), "{sent:?}");
    server.receive(1, Looking, vote(1, ZXID - 1, 9, 1));
    assert_eq!(server.decision(), None, "server 1 is behind");
    let theirs = vote(2, ZXID, 9, 1);
    server.receive(2, Looking, theirs);
    assert_eq!(server.decision(), Some((Following, theirs)));
    // The endorsement and its own vote give server 2 a quorum, so it leads at once.
    assert!(server.sent().contains(&(2, Following, theirs)));
    let mut other = Server::of_three(2);
    other.receive(3, Following, vote(2, ZXID, 1, 1));
    assert_eq!(other.decision(), Some((Leading, vote(2, ZXID, 1, 1))));
}

#[test]
fn hand_over_ends_without_a_reachable_quorum() {
    let mut server = handing_over();
    server.disconnect(1);
    assert_eq!(server.events, [ElectionEvent::HandOverDone]);
    let mut server = Server::new(&params(5), config(5, 0, 0), None);
    server.fle.begin_hand_over();
    server.look(ZXID, 1);
    server.disconnect(1);
    assert_eq!(server.events, [], "there is a quorum without it");
    server.disconnect(2);
    assert_eq!(server.events, [ElectionEvent::HandOverDone]);
}

#[test]
fn probe_is_answered_but_not_counted() {
    let probe = vote(3, i64::MIN, 0, i64::MIN);
    let mut server = Server::of_three(1);
    server.receive(3, Looking, probe);
    let own = vote(1, ZXID, 1, 1);
    assert_eq!(server.sent(), [(3, Looking, own)]);
    server.receive(2, Looking, own);
    server.disconnect(3);
    assert_eq!(server.decision(), Some((Leading, own)));
    server.sent.clear();
    server.events.clear();
    server.receive(3, Looking, probe);
    assert_eq!(server.sent(), [(3, Leading, own)]);
    assert_eq!(server.events, []);
}

#[test]
fn hand_over_answers_early_voters() {
    let mut server = Server::of_three(3);
    let own = vote(3, ZXID, 1, 1);
    server.receive(1, Looking, own);
    server.receive(2, Looking, own);
    assert_eq!(server.decision(), Some((Leading, own)));
    server.events.clear();
    server.fle.begin_hand_over();
    server.fle.suspend();
    let (first, second) = (vote(1, ZXID, 2, 1), vote(2, ZXID, 2, 1));
    server.receive(1, Looking, first);
    server.receive(2, Looking, second);
    server.act(|fle, now, step| {
        let candidacy = Candidacy {
            zxid: ZXID,
            current_epoch: 1,
            observer: false,
        };
        fle.start(candidacy, now, step);
    });
    assert_eq!(server.decision(), Some((Following, second)));
    let sent = server.sent();
    for to in [1, 2] {
        assert!(sent.contains(&(to, Following, second)), "{sent:?}");
    }
}

/// An early endorsement would make a Java server lead after it has switched its vote. See
/// `ENDORSE_DELAY_MS`.
#[test]
fn hand_over_delays_endorsement_for_a_better_candidate() {
    let mut server = handing_over();
    server.receive(1, Looking, vote(1, ZXID, 2, 1));
    server.wait(199);
    let better = vote(2, ZXID, 2, 1);
    server.receive(2, Looking, better);
    assert_eq!(server.decision(), Some((Following, better)));
    let sent = server.sent();
    let mut helped = sent.iter().filter(|sent| sent.1 == Following);
    assert!(helped.all(|sent| sent.2 == better), "{sent:?}");
}

#[test]
fn hand_over_tracks_a_candidate_that_switches_its_vote() {
    let mut server = handing_over();
    server.receive(1, Looking, vote(1, ZXID, 2, 1));
    assert_eq!(server.decision(), None, "2 may vote at the same time");
    server.wait(200);
    assert_eq!(server.decision().map(|(_, vote)| vote.leader), Some(1));
    server.events.clear();
    server.receive(2, Looking, vote(2, ZXID, 2, 1));
    assert_eq!(server.events, [], "the first one leads");
    let better = vote(2, ZXID, 2, 1);
    server.receive(1, Looking, better);
    assert_eq!(
        server.events,
        [ElectionEvent::LeaderLooking { to: Some(better) }]
    );
    // The new candidate may itself have switched already.
    let mut server = Server::new(&params(5), config(5, 0, 0), None);
    server.fle.begin_hand_over();
    server.look(ZXID, 1);
    server.receive(1, Looking, vote(1, ZXID, 2, 1));
    server.wait(200);
    server.events.clear();
    let best = vote(4, ZXID, 2, 1);
    server.receive(2, Looking, best);
    server.receive(1, Looking, better);
    assert_eq!(
        server.events,
        [ElectionEvent::LeaderLooking { to: Some(best) }]
    );
}

/// A membership change resets the round, so the round that elected this server can recur.
#[test]
fn hand_over_ignores_stale_followers() {
    let mut server = handing_over();
    for from in [1, 2] {
        server.receive(from, Following, vote(3, ZXID, 1, 1));
    }
    assert_eq!(server.decision(), None);
}

#[test]
fn hand_over_starts_new_connections_with_a_probe() {
    let mut server = handing_over();
    let frame = server.fle.link_up(2).expect("it is looking");
    let probe = vote(3, i64::MIN, 0, i64::MIN);
    assert_eq!(read_frame(&frame), (Looking, probe));
}

#[test]
fn hand_over_ends_at_once_if_successor_is_a_quorum_by_weight() {
    let text =
        "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\ngroup.1=1:2:3\nweight.1=3\nversion=0\n";
    let weights = Arc::new(QuorumVerifier::parse(text).unwrap());
    let mut server = Server::new(&params(3), weights, None);
    server.fle.begin_hand_over();
    server.look(ZXID, 1);
    server.disconnect(2);
    server.receive(1, Looking, vote(1, ZXID, 2, 1));
    assert_eq!(server.decision().map(|(_, vote)| vote.leader), Some(1));
    server.events.clear();
    server.act(|fle, _, step| fle.publish(Following, vote(1, ZXID, 2, 5), step));
    server.act(|fle, now, step| fle.confirm_hand_over(now, step));
    assert_eq!(server.events, [ElectionEvent::HandOverDone]);
}

/// During the endorsement delay, the only candidate switches to a server that is not eligible.
#[test]
fn hand_over_clears_timer_when_no_candidate_is_eligible() {
    let mut server = handing_over();
    server.receive(1, Looking, vote(1, ZXID, 2, 1));
    server.receive(1, Looking, vote(2, ZXID - 1, 2, 1));
    server.wait(200);
    assert_eq!(server.decision(), None);
    assert!(server.fle.next_timeout().is_some_and(|at| at > server.now));
}

#[test]
fn hand_over_ends_when_a_quorum_follows_the_successor() {
    let mut server = handing_over();
    server.receive(1, Looking, vote(1, ZXID, 2, 1));
    server.wait(200);
    server.events.clear();
    server.sent.clear();
    let established = vote(1, ZXID, 2, 5);
    server.act(|fle, _, step| fle.publish(Following, established, step));
    server.sent.clear();
    server.act(|fle, now, step| fle.confirm_hand_over(now, step));
    let asked: Vec<_> = server.sent().iter().map(|sent| (sent.0, sent.1)).collect();
    assert_eq!(asked, [(2, Looking)], "not the leader");
    server.receive(2, Following, vote(1, ZXID, 2, 1));
    server.receive(2, Following, vote(3, ZXID, 1, 5));
    assert_eq!(server.events, [], "2 is on its way to the leader");
    server.wait(249);
    assert_eq!(server.sent(), [], "each word prolongs an election of Java");
    server.wait(1);
    assert_eq!(server.sent().len(), 1);
    server.receive(2, Following, established);
    assert_eq!(server.events, [], "2 may have decided only just now");
    server.wait(100);
    assert_eq!(server.sent().len(), 1);
    server.receive(2, Following, established);
    assert_eq!(server.events, [ElectionEvent::HandOverDone]);
    server.wait(1000);
    assert_eq!(server.sent(), []);
}

#[test]
fn extreme_values_in_votes_do_not_panic() {
    let numbers = [i64::MIN, -1, 0, 1, 2, 3, i64::MAX];
    let mut decided = BTreeMap::new();
    for state in [Looking, Following, Leading, Observing] {
        let mut server = Server::of_three(2);
        for number in numbers.iter().flat_map(|&a| numbers.map(|b| (a, b))) {
            for from in [1, 3, 4, i64::MIN] {
                let odd = vote(number.0, number.1, number.1, number.0);
                server.receive(from, state, odd);
                server.receive(from, state, vote(3, number.0, number.1, 1));
            }
            server.wait(300);
            if server.decision().is_some() {
                server.events.clear();
                server.look(number.0, number.1);
                *decided.entry(state.to_wire()).or_insert(0) += 1;
            }
        }
    }
    assert!(!decided.is_empty(), "elections end in spite of it");
}
