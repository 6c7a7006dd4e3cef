//! Represents a reader's position in the change stream.

use super::encode::Encode as _;
use std::fmt;
use std::str::FromStr;
use zooid_model::id::parse_id;
use zooid_proto::zxid::counter;

/// The position after a change: `0x1a` after that whole transaction, `0x1a.2` after its second change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cursor {
    pub(super) zxid: i64,
    /// The number of the transaction's changes that were read.
    changes_read: u32,
}

const ALL: u32 = u32::MAX;

impl Cursor {
    /// The cursor after a whole transaction.
    pub(super) const fn end_of(zxid: i64) -> Cursor {
        Cursor {
            zxid,
            changes_read: ALL,
        }
    }

    /// The cursor after change `index` of a transaction that has `count` changes.
    pub(super) fn at(zxid: i64, index: usize, count: usize) -> Cursor {
        let seen = u32::try_from(index + 1).unwrap_or(ALL);
        let is_last = index + 1 == count;
        Cursor {
            zxid,
            changes_read: if is_last { ALL } else { seen },
        }
    }

    /// Whether the transaction is complete.
    pub(super) fn is_end(self) -> bool {
        self.changes_read == ALL
    }

    /// The last transaction that was read completely.
    pub(super) fn after(self) -> i64 {
        match self.changes_read {
            ALL => self.zxid,
            _ => self.zxid - 1,
        }
    }

    /// Whether the cursor names a transaction strictly between two zxids. The initial zxid of an epoch names none.
    pub(super) fn is_between(self, first: i64, last: i64) -> bool {
        counter(self.zxid) != 0 && first < self.zxid && self.zxid < last
    }

    fn put(self, to: &mut Vec<u8>) {
        to.hex(self.zxid);
        if !self.is_end() {
            to.raw(".").number(self.changes_read);
        }
    }
}

/// A cursor as readers see it: `0x1a.2@1767225600000` also has the time of the transaction. Zxids repeat after a restore
/// or a start with empty disks, and the time tells the histories apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StampedCursor(pub(super) Cursor, pub(super) Option<i64>);

impl StampedCursor {
    /// Appends the text form.
    pub(super) fn put(self, to: &mut Vec<u8>) {
        self.0.put(to);
        if let Some(time_ms) = self.1 {
            to.raw("@").number(time_ms);
        }
    }
}

impl FromStr for StampedCursor {
    type Err = ();

    fn from_str(text: &str) -> Result<StampedCursor, ()> {
        Ok(match text.trim().split_once('@') {
            Some((cursor, time_ms)) => {
                StampedCursor(cursor.parse()?, Some(time_ms.parse().map_err(drop)?))
            }
            None => StampedCursor(text.parse()?, None),
        })
    }
}

impl fmt::Display for StampedCursor {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = Vec::new();
        self.put(&mut text);
        to.write_str(&String::from_utf8_lossy(&text))
    }
}

impl FromStr for Cursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Cursor, ()> {
        let text = text.trim();
        let (zxid, changes_read) = match text.split_once('.') {
            Some((zxid, seen)) => (zxid, seen.parse().map_err(drop)?),
            None => (text, ALL),
        };
        let zxid = parse_id(zxid).filter(|zxid| *zxid >= 0).ok_or(())?;
        Ok(Cursor { zxid, changes_read })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_round_trip_and_sort_in_stream_order() {
        let parts = (0..3).map(|index| Cursor::at(0x1a, index, 3));
        let all: Vec<Cursor> = parts.chain([Cursor::end_of(0x1b)]).collect();
        assert!(all.is_sorted());
        let texts: Vec<String> = all
            .iter()
            .map(|it| StampedCursor(*it, None).to_string())
            .collect();
        assert_eq!(texts, ["0x1a.1", "0x1a.2", "0x1a", "0x1b"]);
        for (cursor, text) in all.iter().zip(&texts) {
            assert_eq!(text.parse(), Ok(StampedCursor(*cursor, None)));
            let stamped = StampedCursor(*cursor, Some(77));
            assert_eq!(
                (stamped.to_string(), format!("{text}@77").parse()),
                (format!("{text}@77"), Ok(stamped))
            );
        }
        assert_eq!([all[0].after(), all[2].after()], [0x19, 0x1a]);
        for wrong in [
            "",
            "0x",
            "12",
            "0x1.",
            "0x1.x",
            "0x1@",
            "0x-1",
            "0xfffffffffffffffff",
        ] {
            assert_eq!(wrong.parse::<StampedCursor>(), Err(()), "{wrong}");
        }
    }
}
