//! The change feed in an ensemble: every member delivers the same committed transactions across
//! leader changes, and never a truncated one.

use crate::ensemble::{ClientId, MemberIndex, NEW, World, create, settings};
use std::collections::BTreeMap;
use zooid_node::feed::{CommitFeedReader, Event};
use zooid_proto::ErrorCode;

/// A reader of one member's feed, with everything that it has received.
pub(crate) struct FeedReader {
    changes: CommitFeedReader,
    /// Payloads by zxid.
    seen: BTreeMap<i64, Vec<u8>>,
    /// The missing ranges, each as `(after, upto]`.
    gaps: Vec<(i64, i64)>,
}

impl FeedReader {
    pub(crate) fn new(world: &World, at: MemberIndex) -> FeedReader {
        FeedReader {
            changes: world.follow(at, Some(0)),
            seen: BTreeMap::new(),
            gaps: Vec::new(),
        }
    }

    pub(crate) fn read(&mut self) {
        while let Some(event) = self.changes.next_event().expect("memory does not fail") {
            match event {
                Event::Transaction(append) => {
                    let last = self.seen.last_key_value().map_or(0, |(zxid, _)| *zxid);
                    let gap = self.gaps.last().map_or(0, |gap| gap.1);
                    assert!(
                        append.zxid > last.max(gap),
                        "0x{:x} comes again",
                        append.zxid
                    );
                    self.seen.insert(append.zxid, append.payload.to_vec());
                }
                Event::Gap { after, upto } => self.gaps.push((after, upto)),
                Event::LogClosed { .. } => {}
            }
        }
    }
}

/// Asserts that all readers received the same transactions, apart from their gaps.
pub(crate) fn compare(followers: &[FeedReader]) {
    let mut all = BTreeMap::new();
    for follower in followers {
        for (zxid, payload) in &follower.seen {
            let known = all.entry(*zxid).or_insert(payload);
            assert!(*known == payload, "0x{zxid:x} is not the same everywhere");
        }
    }
    for (at, follower) in followers.iter().enumerate() {
        for zxid in all.keys() {
            let gap = |(after, upto): &(i64, i64)| zxid > after && zxid <= upto;
            let known = follower.seen.contains_key(zxid) || follower.gaps.iter().any(gap);
            assert!(known, "0x{zxid:x} is missing on {at}");
        }
    }
}

fn write(world: &mut World, client: ClientId, name: &str) {
    let replies = world.ask(client, &[create(name, 0)]);
    assert!(matches!(replies[..], [(_, ErrorCode::Ok)]), "{replies:?}");
}

#[test]
fn the_feed_is_the_same_on_every_member_and_in_every_term() {
    let mut world = World::new(&settings());
    let mut followers: Vec<_> = (0..3).map(|at| FeedReader::new(&world, at)).collect();
    for round in 0..3 {
        let leader = world.leader().unwrap();
        for at in 0..3 {
            let (client, _) = world.client(at, NEW);
            write(&mut world, client, &format!("/{round}-{at}"));
        }
        // A transaction that only the leader has logged is never committed.
        let (client, _) = world.client(leader, NEW);
        world.isolate(leader);
        let lost = format!("/lost-{round}");
        assert_eq!(world.ask(client, &[create(&lost, 0)]), []);
        followers.iter_mut().for_each(FeedReader::read);
        world.pass(10_000);
        let (client, _) = world.client((leader + 1) % 3, NEW);
        write(&mut world, client, &format!("/{round}-without"));
        world.heal();
        world.until_all_serve();
    }
    followers.iter_mut().for_each(FeedReader::read);
    compare(&followers);
    for follower in &followers {
        assert_eq!(follower.gaps, [], "all was logged");
        let of = |text: &[u8]| {
            let payloads = follower.seen.values();
            payloads
                .filter(|payload| payload.windows(text.len()).any(|part| part == text))
                .count()
        };
        assert_eq!((of(b"-without"), of(b"/lost-")), (3, 0));
    }
}

#[test]
fn a_snapshot_of_the_leader_leaves_a_gap() {
    let mut world = World::new(&settings());
    let leader = world.leader().unwrap();
    let away = (leader + 1) % 3;
    let (client, _) = world.client(leader, NEW);
    write(&mut world, client, "/before");
    let mut follower = FeedReader::new(&world, away);
    follower.read();
    let last = *follower.seen.last_key_value().unwrap().0;
    world.isolate(away);
    for name in ["/a", "/b", "/c"] {
        write(&mut world, client, name);
    }
    let newest = world.newest();
    world.purge(leader);
    world.heal();
    world.until_all_serve();
    write(&mut world, client, "/after");
    follower.read();
    assert_eq!(follower.gaps, [(last, newest)]);
    assert!(follower.seen.contains_key(&(newest + 1)));
}
