//! The node names of queue items, which determine their order.

use std::cmp::Reverse;

use super::QueueKind;

/// The attributes that are encoded in an item's name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ItemAttributes<'a> {
    pub(super) id: Option<&'a str>,
    pub(super) priority: Option<i32>,
    pub(super) due_ms: Option<u64>,
}

/// kazoo's least urgent priority. The most urgent is 0.
const LOWEST_PRIORITY: i32 = 999;
/// kazoo's default priority.
const DEFAULT_PRIORITY: i32 = 100;

impl QueueKind {
    /// Returns the name prefix to which the server appends a sequence number. Fails if this kind
    /// does not support the attributes.
    pub(super) fn prefix(self, place: ItemAttributes<'_>) -> Result<String, &'static str> {
        let ItemAttributes {
            id,
            priority,
            due_ms,
        } = place;
        match self {
            QueueKind::Ids if id.is_none() => return Err("each item of this queue needs an ID"),
            QueueKind::Ids => {}
            _ if id.is_some() => {
                return Err("items of this queue have no IDs: use the queue kind `ids`");
            }
            QueueKind::Delay => {}
            _ if due_ms.is_some() => {
                return Err("items of this queue have no delay: use the queue kind `delay`");
            }
            QueueKind::Priority | QueueKind::Entries | QueueKind::Locking => {}
            _ if priority.is_some() => {
                return Err(
                    "items of this queue have no priorities: use the queue kind `priority`",
                );
            }
            _ => {}
        }
        Ok(match self {
            QueueKind::Simple => "qn-".to_owned(),
            QueueKind::Framed => "queue-".to_owned(),
            QueueKind::Ids => format!("queue-|{}|", clean(id.unwrap_or_default())),
            QueueKind::Priority => {
                let priority = priority.unwrap_or_default();
                format!("queue-{}{priority:08X}", u8::from(priority >= 0))
            }
            QueueKind::Delay => format!("queue-|{:08X}|", due_ms.unwrap_or_default()),
            QueueKind::Entries | QueueKind::Locking => {
                let priority = priority.unwrap_or(DEFAULT_PRIORITY);
                if !(0..=LOWEST_PRIORITY).contains(&priority) {
                    return Err("priorities of kazoo's queues are 0 to 999");
                }
                format!("entry-{priority:03}-")
            }
        })
    }

    /// Returns the text with which every item's name begins.
    pub(super) fn name_start(self) -> &'static str {
        match self {
            QueueKind::Simple => "qn-",
            QueueKind::Entries | QueueKind::Locking => "entry-",
            _ => "queue-",
        }
    }

    /// Returns an item's sort key, which is its due time and position, or `None` if `name` is not
    /// an item.
    pub(super) fn order(self, name: &str) -> Option<(u64, String)> {
        let rest = name.strip_prefix(self.name_start())?;
        let (between, number) = match self {
            QueueKind::Ids | QueueKind::Delay => match rest
                .strip_prefix('|')
                .and_then(|rest| rest.rsplit_once('|'))
            {
                Some(parts) => parts,
                None => ("", rest),
            },
            _ => ("", rest),
        };
        let due_ms = match self {
            // Items that Curator requeues have no due time and are due immediately.
            QueueKind::Delay => u64::from_str_radix(between, 16).unwrap_or_default(),
            _ => 0,
        };
        Some((due_ms, number.to_owned()))
    }

    /// Returns the items among `names` in reverse delivery order.
    pub(super) fn sorted(self, names: impl IntoIterator<Item = String>) -> Vec<(u64, String)> {
        let ordered = names.into_iter().filter_map(|name| {
            let (due_ms, place) = self.order(&name)?;
            Some(((due_ms, place), name))
        });
        let mut all: Vec<_> = ordered.collect();
        all.sort_unstable_by(|a, b| Reverse(a).cmp(&Reverse(b)));
        all.into_iter()
            .map(|((due_ms, _), name)| (due_ms, name))
            .collect()
    }
}

/// Escapes an ID for use in a node name, as Curator does.
pub(super) fn clean(id: &str) -> String {
    id.replace(['/', '|'], "_")
}

/// Returns the name of a claimed item. Sequence numbers restart after a queue has been empty for a
/// while, so the czxid is appended to keep names unique.
pub(super) fn claimed_name(name: &str, czxid: i64) -> String {
    format!("{name}@{czxid:016x}")
}

/// Returns the name that a claimed item had in the queue.
pub(super) fn original(held: &str) -> &str {
    match held.rsplit_once('@') {
        Some((name, zxid))
            if zxid.len() == 16 && zxid.bytes().all(|byte| byte.is_ascii_hexdigit()) =>
        {
            name
        }
        _ => held,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_curator_and_kazoo() {
        let place = ItemAttributes::default();
        let priority = |priority| ItemAttributes {
            priority: Some(priority),
            ..place
        };
        let id = Some("a/b|c");
        let due_ms = Some(0x1A3_185C_5000);
        for (kind, place, name) in [
            (QueueKind::Simple, place, "qn-"),
            (QueueKind::Framed, place, "queue-"),
            (
                QueueKind::Ids,
                ItemAttributes { id, ..place },
                "queue-|a_b_c|",
            ),
            (QueueKind::Priority, priority(5), "queue-100000005"),
            (QueueKind::Priority, priority(-1), "queue-0FFFFFFFF"),
            (
                QueueKind::Delay,
                ItemAttributes { due_ms, ..place },
                "queue-|1A3185C5000|",
            ),
            (QueueKind::Delay, place, "queue-|00000000|"),
            (QueueKind::Entries, place, "entry-100-"),
            (QueueKind::Locking, priority(7), "entry-007-"),
        ] {
            assert_eq!(kind.prefix(place).unwrap(), name);
        }
        assert!(QueueKind::Locking.prefix(priority(1000)).is_err());
        assert!(QueueKind::Simple.prefix(priority(1)).is_err());
        assert!(QueueKind::Ids.prefix(place).is_err());
    }

    #[test]
    fn a_held_item_keeps_its_place_and_finds_its_name() {
        for (kind, name) in [
            (QueueKind::Simple, "qn-0000000007"),
            (QueueKind::Ids, "queue-|me@home|0000000007"),
            (QueueKind::Delay, "queue-|1A3185C5000|0000000007"),
        ] {
            let held = claimed_name(name, 0x5_0000_001f);
            assert_eq!(held, format!("{name}@000000050000001f"));
            assert_eq!((original(&held), original(name)), (name, name));
            let due_ms = |name: &str| kind.order(name).unwrap().0;
            assert_eq!(due_ms(&held), due_ms(name));
        }
    }

    #[test]
    fn the_first_item_is_the_last_of_the_list() {
        let first = |kind: QueueKind, names: &[&str]| {
            let names = names.iter().map(|name| (*name).to_owned());
            kind.sorted(names).pop().map(|(_, name)| name)
        };
        for (kind, names, wanted) in [
            (
                QueueKind::Simple,
                ["qn-0000000002", "qn-0000000001", "a"],
                "qn-0000000001",
            ),
            (
                QueueKind::Framed,
                ["queue-0000000002", "qn-0000000001", "queue-0000000003"],
                "queue-0000000002",
            ),
            (
                QueueKind::Ids,
                ["queue-|z|0000000001", "queue-|a|0000000002", "x"],
                "queue-|z|0000000001",
            ),
            (
                QueueKind::Priority,
                [
                    "queue-1000000050000000001",
                    "queue-0FFFFFFFF0000000003",
                    "queue-1000000040000000002",
                ],
                "queue-0FFFFFFFF0000000003",
            ),
            (
                QueueKind::Delay,
                [
                    "queue-|1A3185C5000|0000000001",
                    "queue-|FFFFFFFF|0000000002",
                    "x",
                ],
                "queue-|FFFFFFFF|0000000002",
            ),
            (
                QueueKind::Entries,
                ["entry-100-0000000001", "entry-007-0000000002", "x"],
                "entry-007-0000000002",
            ),
        ] {
            assert_eq!(first(kind, &names).as_deref(), Some(wanted));
        }
        assert_eq!(first(QueueKind::Locking, &["lock"]), None);
    }
}
