//! The room that a member, or a quorum, has for more data.

use zooid_proto::{JuteError, Reader, Writer};

/// The room that a member, or a quorum, has for more data. The default is unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Headroom {
    /// The size of the largest tree that fits in memory.
    pub max_tree_bytes: u64,
    /// Whether only the disk's reserve is left.
    pub is_disk_full: bool,
    /// The size of the tree beyond which the member would run out of memory, whatever is configured.
    pub measured_tree_bytes: u64,
}

impl Default for Headroom {
    fn default() -> Headroom {
        Headroom::new(u64::MAX, false)
    }
}

impl Headroom {
    /// Creates a value without a measurement.
    #[inline]
    pub fn new(max_tree_bytes: u64, is_disk_full: bool) -> Headroom {
        Headroom {
            max_tree_bytes,
            is_disk_full,
            measured_tree_bytes: u64::MAX,
        }
    }
}

/// A part of a member's data report.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct HeadroomReport {
    pub(crate) own: Headroom,
    /// What the sender's current or last leader has found for a quorum.
    pub(crate) quorum: Headroom,
}

impl HeadroomReport {
    pub(crate) fn encode(&self, to: &mut Writer<'_>) {
        for headroom in [self.own, self.quorum] {
            to.i64(headroom.max_tree_bytes.cast_signed());
            to.bool(headroom.is_disk_full);
        }
    }

    /// A member that has no capacity alarms sends nothing, and counts as unlimited.
    pub(crate) fn decode(from: &mut Reader<'_>) -> Result<HeadroomReport, JuteError> {
        let mut report = HeadroomReport::default();
        if from.remaining() > 0 {
            for headroom in [&mut report.own, &mut report.quorum] {
                *headroom = Headroom::new(from.i64()?.cast_unsigned(), from.bool()?);
            }
        }
        Ok(report)
    }
}
