//! Computes the digest used to compare trees (`DigestCalculator` in Java). It is the sum, over all
//! nodes, of a checksum of the path, data and persisted stat. ACLs are not covered.

use crc32fast::Hasher;
use std::sync::LazyLock;
use zooid_proto::records::StatPersisted;

/// Version of the digest algorithm, as recorded in transactions and snapshots.
pub const DIGEST_VERSION: i32 = 2;

/// Inputs up to this length are concatenated first: one checksum update is much faster than four
/// short ones.
const MAX_JOINED_LEN: usize = 512;

/// A smaller buffer size that fits most nodes. Zeroing the larger buffer costs as much as the
/// checksum itself.
const SMALL_JOINED_LEN: usize = 256;

/// Length of the encoded stat, which is the last part of the checksummed input.
const STAT_LEN: usize = 60;

/// A hasher to clone. Creating a new one would repeat CPU feature detection.
static HASHER: LazyLock<Hasher> = LazyLock::new(Hasher::new);

/// A hasher to clone whose CRC register is zero.
static ZERO_HASHER: LazyLock<Hasher> = LazyLock::new(|| Hasher::new_with_initial(u32::MAX));

/// Returns a node's contribution to the tree digest. The root's path may be `/` or empty.
pub fn node_digest(path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> u64 {
    if is_internal(path) {
        return 0;
    }
    let path = if path == "/" { "" } else { path };
    checksum(path, "", data.unwrap_or_default(), stat)
}

/// Returns a node's contribution after a change to only its stat, given its contribution `before`.
/// The cost is independent of the data length.
pub fn digest_after_stat_change(
    path: &str,
    before: u64,
    old: &StatPersisted,
    new: &StatPersisted,
) -> u64 {
    if is_internal(path) {
        return 0;
    }
    with_new_stat(before, old, new)
}

/// Like [`digest_after_stat_change`], for a node that is known to be covered by the digest.
pub(crate) fn with_new_stat(before: u64, old: &StatPersisted, new: &StatPersisted) -> u64 {
    // CRCs are linear: for inputs of equal length, the XOR of their CRCs is the CRC of their XOR,
    // computed from a zero register. Leading zero bytes do not change that register.
    let difference = StatPersisted {
        czxid: old.czxid ^ new.czxid,
        mzxid: old.mzxid ^ new.mzxid,
        ctime: old.ctime ^ new.ctime,
        mtime: old.mtime ^ new.mtime,
        version: old.version ^ new.version,
        cversion: old.cversion ^ new.cversion,
        aversion: old.aversion ^ new.aversion,
        ephemeral_owner: old.ephemeral_owner ^ new.ephemeral_owner,
        pzxid: old.pzxid ^ new.pzxid,
    };
    // Whole 16-byte blocks are the fastest input.
    let mut padded = [0; 4 + STAT_LEN];
    padded[4..].copy_from_slice(&stat_bytes(&difference));
    let mut crc = ZERO_HASHER.clone();
    crc.update(&padded);
    before ^ u64::from(!crc.finalize())
}

/// Like [`node_digest`], given the parent's path and the node's name and data as one slice.
pub(crate) fn child_digest(dir: &str, name_and_data: &[u8], stat: &StatPersisted) -> u64 {
    if is_internal_dir(dir) {
        return 0;
    }
    checksum(dir, "/", name_and_data, stat)
}

/// Returns whether a node is excluded from the digest because each server writes it locally.
fn is_internal(path: &str) -> bool {
    path.starts_with("/zookeeper/")
}

/// Returns whether the children of `dir` are excluded from the digest.
pub(crate) fn is_internal_dir(dir: &str) -> bool {
    dir == "/zookeeper" || is_internal(dir)
}

#[inline]
fn stat_bytes(stat: &StatPersisted) -> [u8; STAT_LEN] {
    let mut bytes = [0; STAT_LEN];
    let longs = [stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime];
    for (to, long) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(longs) {
        to.copy_from_slice(&long.to_be_bytes());
    }
    let ints = [stat.version, stat.cversion, stat.aversion];
    for (to, int) in bytes[40..52].as_chunks_mut::<4>().0.iter_mut().zip(ints) {
        to.copy_from_slice(&int.to_be_bytes());
    }
    bytes[52..].copy_from_slice(&stat.ephemeral_owner.to_be_bytes());
    bytes
}

/// Returns the checksum of the concatenation of `dir`, `slash`, `rest` and the encoded stat.
fn checksum(dir: &str, slash: &str, rest: &[u8], stat: &StatPersisted) -> u64 {
    let stat = stat_bytes(stat);
    let length = dir.len() + slash.len() + rest.len() + STAT_LEN;
    let mut crc = HASHER.clone();
    if length <= SMALL_JOINED_LEN {
        crc.update(join(&mut [0; SMALL_JOINED_LEN], dir, slash, rest, &stat));
    } else if length <= MAX_JOINED_LEN {
        crc.update(join(&mut [0; MAX_JOINED_LEN], dir, slash, rest, &stat));
    } else {
        let pieces = [dir.as_bytes(), slash.as_bytes(), rest, &stat];
        pieces.iter().for_each(|piece| crc.update(piece));
    }
    u64::from(crc.finalize())
}

fn join<'j>(
    joined: &'j mut [u8],
    dir: &str,
    slash: &str,
    rest: &[u8],
    stat: &[u8; STAT_LEN],
) -> &'j [u8] {
    joined[..dir.len()].copy_from_slice(dir.as_bytes());
    // If `slash` is empty, the next copy overwrites this byte.
    joined[dir.len()] = b'/';
    let start = dir.len() + slash.len();
    let end = start + rest.len();
    joined[start..end].copy_from_slice(rest);
    joined[end..end + STAT_LEN].copy_from_slice(stat);
    &joined[..end + STAT_LEN]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_values_of_java() {
        let fresh = StatPersisted::default();
        let root = node_digest("/", Some(b""), &fresh);
        assert_eq!(root, node_digest("", Some(b""), &fresh));
        assert_eq!(root, node_digest("", None, &fresh));
        assert_eq!(
            root + node_digest("/zookeeper", Some(b""), &fresh),
            0x51C6_D660
        );
        assert_eq!(node_digest("/zookeeper/config", Some(b""), &fresh), 0);
        assert_ne!(node_digest("/zookeepers", Some(b""), &fresh), 0);
        let t4 = StatPersisted {
            czxid: 2,
            mzxid: 2,
            pzxid: 2,
            ctime: 1_795_236_150_324,
            mtime: 1_795_236_150_324,
            ..fresh
        };
        let root_then = StatPersisted {
            cversion: 1,
            pzxid: 2,
            ..fresh
        };
        let sum = node_digest("/", Some(b""), &root_then)
            + node_digest("/zookeeper", Some(b""), &fresh)
            + node_digest("/t4", Some(b""), &t4);
        assert_eq!(sum, 0x7681_C339);
        assert_eq!(
            node_digest("/a/b", Some(b"x"), &t4),
            child_digest("/a", b"bx", &t4)
        );
    }

    #[test]
    fn the_checksum_is_correct_for_any_data_length() {
        let stat = StatPersisted {
            czxid: 7,
            ..StatPersisted::default()
        };
        let edges = [
            SMALL_JOINED_LEN - 64,
            SMALL_JOINED_LEN - 63,
            MAX_JOINED_LEN - 64,
            MAX_JOINED_LEN - 63,
            MAX_JOINED_LEN,
        ];
        for length in [0, 1, 100, 5000].into_iter().chain(edges) {
            let data = vec![b'd'; length];
            let mut bytes = [b"/a/b", &*data].concat();
            bytes.extend_from_slice(&[0, 0, 0, 0, 0, 0, 0, 7]);
            bytes.extend_from_slice(&[0; 52]);
            let whole = u64::from(crc32fast::hash(&bytes));
            assert_eq!(node_digest("/a/b", Some(&data), &stat), whole, "{length}");
            assert_eq!(child_digest("/a", &[b"b", &*data].concat(), &stat), whole);
        }
    }

    #[test]
    fn a_stat_only_update_does_not_need_the_data() {
        let old = StatPersisted {
            czxid: 7,
            pzxid: 0x5_0000_0009,
            cversion: 3,
            ..StatPersisted::default()
        };
        let created = StatPersisted {
            pzxid: 0x5_0000_000a,
            cversion: 4,
            ..old
        };
        let owned = StatPersisted {
            ephemeral_owner: i64::MIN,
            czxid: -1,
            ..old
        };
        for path in ["/", "/a", "/zookeeper", "/zookeeper/quota"] {
            for data in [None, Some(&[b'd'; 700][..])] {
                for new in [created, owned, old] {
                    let before = node_digest(path, data, &old);
                    let after = node_digest(path, data, &new);
                    assert_eq!(
                        digest_after_stat_change(path, before, &old, &new),
                        after,
                        "{path}"
                    );
                }
            }
        }
    }
}
