//! Recognises the node names of Curator's and kazoo's recipes. Zooid's recipes use the same names.

use std::collections::HashMap;

use zooid_model::api::recipes::RecipeKind;
use zooid_recipes::internal::{Namings, OverlapDetector};

/// The role of a participant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Lock,
    Write,
    Read,
    Leader,
    Lease,
    Item,
    Member,
}

/// The libraries that define the names.
const CURATOR: &str = "Curator";
const KAZOO: &str = "kazoo";

/// The marker between a name's unique prefix and its counter. A marker that contains another one comes first.
const MARKERS: [(&str, Role, &str); 8] = [
    ("__rlock__", Role::Read, KAZOO),
    ("__lock__", Role::Lock, KAZOO),
    ("__party__", Role::Member, KAZOO),
    ("__WRIT__", Role::Write, CURATOR),
    ("__READ__", Role::Read, CURATOR),
    ("latch-", Role::Leader, CURATOR),
    ("lease-", Role::Lease, CURATOR),
    ("lock-", Role::Lock, CURATOR),
];

/// The prefixes of queue items.
const ITEMS: [(&str, &str); 3] = [("qn-", CURATOR), ("queue-", CURATOR), ("entry-", KAZOO)];

/// Digits that the server adds to a name.
const SEQUENCE_DIGITS: usize = 10;

/// A node that takes part in a recipe.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    /// The sort key. Curator and kazoo compare it as text.
    sort_key: String,
    name: String,
    role: Role,
    by: &'static str,
    czxid: i64,
}

impl Entry {
    fn read(name: &str, czxid: i64) -> Option<Entry> {
        let entry = |place: &str, role, by| Entry {
            sort_key: place.to_owned(),
            name: name.to_owned(),
            role,
            by,
            czxid,
        };
        for (start, by) in ITEMS {
            if let Some(rest) = name.strip_prefix(start)
                && ends_with_number(rest)
            {
                // An ID or a due time may stand between two `|`.
                let number = rest.rsplit_once('|').map_or(rest, |(_, number)| number);
                return Some(entry(number, Role::Item, by));
            }
        }
        let rest = unprotected(name);
        let (mark, role, by) = MARKERS.iter().find(|(mark, ..)| rest.starts_with(mark))?;
        let number = &rest[mark.len()..];
        let fits = match role {
            Role::Member => number.is_empty(),
            _ => ends_with_number(number) && number.len() <= SEQUENCE_DIGITS + 1,
        };
        fits.then(|| entry(number, *role, by))
    }
}

fn ends_with_number(text: &str) -> bool {
    let digits = text.bytes().rev().take_while(u8::is_ascii_digit);
    digits.count() >= SEQUENCE_DIGITS
}

/// A name without its unique prefix: `_c_UUID-` or 32 hexadecimal digits.
fn unprotected(name: &str) -> &str {
    let is_uuid = |text: &str| {
        let mut letters = text.bytes();
        letters.all(|letter| letter.is_ascii_hexdigit() || letter == b'-')
    };
    if let Some(rest) = name.strip_prefix("_c_")
        && let Some((uuid, rest)) = rest.split_at_checked(36)
        && let Some(rest) = rest.strip_prefix('-')
        && is_uuid(uuid)
    {
        return rest;
    }
    match name.split_at_checked(32) {
        Some((hex, rest)) if is_uuid(hex) => rest,
        _ => name,
    }
}

/// The nodes of one recipe, in their order.
#[derive(Debug, Default)]
pub(in crate::api::views) struct WaitQueue {
    entries: Vec<Entry>,
    /// Entries that [`WaitQueue::truncate`] has dropped.
    dropped: usize,
    has_reader: bool,
    /// The names of a lock's participants, by `czxid`. One transaction creates both nodes of one of Zooid's.
    namings: HashMap<i64, Namings>,
    /// The number of participants with two nodes.
    pairs: usize,
}

/// A participant and its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::api::views) struct Participant<'l> {
    pub(in crate::api::views) name: &'l str,
    /// Whether it holds the lock, lease or leadership; `None` in recipes without waiting.
    pub(in crate::api::views) holds: Option<bool>,
    /// Whether it should wait, but its library does not recognise the earlier nodes.
    pub(in crate::api::views) overlaps: bool,
}

impl WaitQueue {
    /// Adds a child, and returns whether it takes part. `counts`: the parent holds a number, as that of kazoo's semaphores does, whose
    /// leases have no mark.
    pub(in crate::api::views) fn add(&mut self, name: &str, czxid: i64, counts: bool) -> bool {
        let lease = || {
            let is_lease = counts && name.len() == 32 && unprotected(name).is_empty();
            is_lease.then(|| Entry {
                sort_key: String::new(),
                name: name.to_owned(),
                role: Role::Lease,
                by: KAZOO,
                czxid,
            })
        };
        let Some(entry) = Entry::read(name, czxid).or_else(lease) else {
            return false;
        };
        if matches!(
            entry.role,
            Role::Lock | Role::Write | Role::Read | Role::Leader
        ) {
            let own = self.namings.entry(czxid).or_default();
            let before = *own;
            *own = own.with(name);
            self.pairs += usize::from(own.is_pair() && !before.is_pair());
        }
        self.has_reader |= entry.role == Role::Read;
        self.entries.push(entry);
        true
    }

    /// Upper bound of the memory that the entry for a name takes, bytes.
    pub(super) fn entry_bytes(name: &str) -> usize {
        size_of::<Entry>() + 2 * name.len()
    }

    /// Keeps at least the first `participants`, and only counts the others.
    pub(super) fn truncate(&mut self, participants: usize) {
        let count = 2 * participants;
        self.sort();
        self.dropped += self.entries.len().saturating_sub(count);
        self.entries.truncate(count);
    }

    /// Puts them in order. A child that was listed twice counts once.
    pub(in crate::api::views) fn sort(&mut self) {
        self.entries.sort_unstable();
        self.entries.dedup();
    }

    pub(in crate::api::views) fn len(&self) -> usize {
        self.entries.len() + self.dropped - self.pairs
    }

    /// The kind of recipe and its library; `None` without participants.
    pub(in crate::api::views) fn kind(&self) -> Option<(RecipeKind, &'static str)> {
        let first = self.entries.first()?;
        let kind = match first.role {
            Role::Lock if self.has_reader => RecipeKind::ReadWriteLock,
            Role::Lock => RecipeKind::Lock,
            Role::Write | Role::Read => RecipeKind::ReadWriteLock,
            Role::Leader => RecipeKind::Election,
            Role::Lease => RecipeKind::Semaphore,
            Role::Item => RecipeKind::Queue,
            Role::Member => RecipeKind::Group,
        };
        Some((kind, first.by))
    }

    /// The participants, in order.
    pub(in crate::api::views) fn participants(&self) -> impl Iterator<Item = Participant<'_>> {
        let (mut has_writer, mut detector) = (false, OverlapDetector::default());
        let namings = |one: &Entry| self.namings.get(&one.czxid).copied();
        let firsts = (self.entries.iter())
            .filter(move |one| one.by == CURATOR || !namings(one).is_some_and(Namings::is_pair));
        firsts.enumerate().map(move |(at, one)| {
            let holds = match one.role {
                Role::Lock | Role::Write | Role::Leader => Some(at == 0),
                Role::Read => Some(!has_writer),
                Role::Lease => Some(true),
                Role::Item | Role::Member => None,
            };
            has_writer |= matches!(one.role, Role::Lock | Role::Write);
            Participant {
                name: &one.name,
                holds,
                overlaps: namings(one).is_some_and(|own| detector.add(own, one.role == Role::Read)),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UUID: &str = "0a1b2c3d-0000-4000-8000-0123456789ab";
    const HEX: &str = "0a1b2c3d000040008000012345678ab0";

    fn queue(names: &[String]) -> WaitQueue {
        let mut queue = WaitQueue::default();
        for (czxid, name) in (1..).zip(names) {
            queue.add(name, czxid, false);
        }
        queue.sort();
        queue
    }

    fn holders(queue: &WaitQueue) -> Vec<Option<bool>> {
        queue.participants().map(|place| place.holds).collect()
    }

    #[test]
    fn recipes_are_known_by_their_names() {
        for (name, kind, by) in [
            (
                format!("_c_{UUID}-lock-0000000001"),
                RecipeKind::Lock,
                CURATOR,
            ),
            (format!("{HEX}__lock__0000000001"), RecipeKind::Lock, KAZOO),
            (
                format!("{HEX}__rlock__0000000001"),
                RecipeKind::ReadWriteLock,
                KAZOO,
            ),
            (
                format!("_c_{UUID}-__WRIT__0000000001"),
                RecipeKind::ReadWriteLock,
                CURATOR,
            ),
            (
                format!("_c_{UUID}-latch-0000000001"),
                RecipeKind::Election,
                CURATOR,
            ),
            (
                format!("_c_{UUID}-lease-0000000001"),
                RecipeKind::Semaphore,
                CURATOR,
            ),
            (format!("{HEX}__party__"), RecipeKind::Group, KAZOO),
            ("qn-0000000001".to_owned(), RecipeKind::Queue, CURATOR),
            (
                "queue-1000000050000000001".to_owned(),
                RecipeKind::Queue,
                CURATOR,
            ),
            (
                "queue-|a b|0000000001".to_owned(),
                RecipeKind::Queue,
                CURATOR,
            ),
            ("entry-100-0000000001".to_owned(), RecipeKind::Queue, KAZOO),
        ] {
            assert_eq!(
                queue(std::slice::from_ref(&name)).kind(),
                Some((kind, by)),
                "{name}"
            );
        }
        for name in [
            "lock-1",
            "lock",
            "queue-x",
            "locks",
            "entry-100",
            "",
            "0000000001",
            "é",
            HEX,
        ] {
            assert_eq!(queue(&[name.to_owned()]).kind(), None, "{name}");
        }
    }

    #[test]
    fn two_nodes_of_one_transaction_are_one_participant() {
        let mut queue = WaitQueue::default();
        for (name, czxid) in [
            (format!("_c_{UUID}-lock-0000000001"), 1),
            (format!("{HEX}__lock__0000000002"), 2),
            (format!("{HEX}__lock__0000000004"), 3),
            (format!("_c_{UUID}-lock-0000000003"), 3),
            (format!("{HEX}__lock__0000000005"), 4),
        ] {
            queue.add(&name, czxid, false);
        }
        queue.sort();
        let found = queue
            .participants()
            .map(|it| (&it.name[it.name.len() - 1..], it.overlaps));
        assert_eq!(
            Vec::from_iter(found),
            [("1", false), ("2", true), ("3", false), ("5", false)]
        );
        assert_eq!(queue.len(), 4);
    }

    #[test]
    fn the_first_holds_and_readers_hold_together() {
        let lock = [3, 1, 2].map(|n| format!("_c_{UUID}-lock-000000000{n}"));
        let lock = queue(&lock);
        assert!(lock.participants().next().unwrap().name.ends_with('1'));
        assert_eq!(holders(&lock), [Some(true), Some(false), Some(false)]);
        let both = [(1, "READ"), (2, "READ"), (3, "WRIT"), (4, "READ")];
        let both = both.map(|(n, side)| format!("_c_{UUID}-__{side}__000000000{n}"));
        let expected = [Some(true), Some(true), Some(false), Some(false)];
        assert_eq!(holders(&queue(&both)), expected);
        let writer = [(1, "lock"), (2, "rlock")];
        let writer = queue(&writer.map(|(n, side)| format!("{HEX}__{side}__000000000{n}")));
        assert_eq!(writer.kind(), Some((RecipeKind::ReadWriteLock, KAZOO)));
        assert_eq!(holders(&writer), [Some(true), Some(false)]);
    }
}
