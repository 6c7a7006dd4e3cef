//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use crate::{ConnId, WatchUsage, Watches};

pub fn bytes_of(watches: &Watches, conn: ConnId) -> usize {
    watches.bytes_of(conn)
}

pub fn holders(watches: &Watches) -> impl Iterator<Item = (ConnId, usize, usize, &WatchUsage)> {
    watches.holders()
}
