//! Packs node names and data into contiguous slots, in size classes.
//!
//! A general-purpose allocator rounds 135 bytes up to 160, an overhead as large as the nodes'
//! entries in the index. This storage also compacts itself when values change size or nodes are
//! deleted: the last slot of a size class fills the freed one, and empty chunks are released.

use crate::allocation::allocated;
use crate::slab::{NodeId, Slab};

/// A handle to a node's name and data. Vacant arena slots have no payload.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Payload {
    /// Total length of the prefix (name length and a null-data flag), the name and the data. It is
    /// 0 only if there is no payload.
    len: u32,
    /// The chunk and slot numbers, or the index of a large payload.
    at: u32,
}

impl Payload {
    pub(crate) fn is_vacant(self) -> bool {
        self.len == 0
    }
}

/// A first byte below this value is the entire prefix. Otherwise a four-byte name length follows.
const LONG_NAME: u8 = 0xFE;

/// Up to this length, size classes are [`STEP`] apart. Above it they are the allocator's, so that
/// few chunks are partly filled.
const MAX_SMALL_LEN: usize = 508;

/// Longer payloads are allocated individually. They get whole pages, which any size can reuse.
const MAX_PACKED_LEN: usize = 14 << 10;

/// Each slot starts with its node's ID, to update the node when the slot moves, and with the node's
/// digest, so that a change need not checksum the old state again.
const HEADER: usize = size_of::<NodeId>() + size_of::<u32>();
const STEP: usize = 4;
/// Chunks are large because the allocator adds a page or more to each.
const CHUNK_BYTES: usize = 256 << 10;

/// Number of bits in a handle that select the slot within a chunk.
const SLOT_BITS: u32 = 12;
const SLOT_MASK: u32 = (1 << SLOT_BITS) - 1;
const MAX_SLOTS: usize = 1 << SLOT_BITS;

#[derive(Debug, Default)]
pub(crate) struct PayloadStore {
    /// The chunks of each size class, indexed by slot size divided by `STEP`.
    size_classes: Vec<Vec<Vec<u8>>>,
    large: Slab<LargePayload>,
    /// The sum of [`stored_bytes`] over all payloads.
    pub(crate) used_bytes: usize,
}

#[derive(Debug, Default)]
struct LargePayload {
    digest: u32,
    bytes: Box<[u8]>,
}

/// Records that a slot moved. The caller must update the owning node's handle.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub(crate) struct RelocatedPayload {
    pub(crate) owner: NodeId,
    at: u32,
}

impl RelocatedPayload {
    /// Points the owner's handle at the new slot.
    pub(crate) fn apply(&self, payload: &mut Payload) {
        payload.at = self.at;
    }
}

/// A borrowed view of a payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PayloadRef<'p> {
    pub(crate) name: &'p [u8],
    pub(crate) data: Option<&'p [u8]>,
}

impl PayloadStore {
    pub(crate) fn add(&mut self, owner: NodeId, name: &[u8], data: Option<&[u8]>) -> Payload {
        let (head, head_len) = head(name.len(), data.is_none());
        let pieces = [&head[..head_len], name, data.unwrap_or_default()];
        let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
        let len = u32::try_from(bytes).expect("a node is shorter than 4 GiB");
        self.used_bytes += stored_bytes(bytes);
        if bytes > MAX_PACKED_LEN {
            let bytes = pieces.concat().into();
            let at = self.large.insert(LargePayload { digest: 0, bytes });
            return Payload { len, at };
        }
        let slot = slot_len(bytes);
        let class = slot / STEP;
        if self.size_classes.len() <= class {
            self.size_classes.resize_with(class + 1, Vec::new);
        }
        let chunks = &mut self.size_classes[class];
        let slots = slots_per_chunk(slot);
        if chunks.last().is_none_or(|last| last.len() == slots * slot) {
            assert!(
                chunks.len() < 1 << (32 - SLOT_BITS),
                "a tree holds fewer than 2^20 chunks of payloads of one size"
            );
            chunks.push(Vec::with_capacity(slots * slot));
        }
        let number = chunks.len() - 1;
        let chunk = &mut chunks[number];
        let start = chunk.len();
        chunk.extend_from_slice(&owner.to_le_bytes());
        chunk.extend_from_slice(&[0; size_of::<u32>()]);
        pieces
            .iter()
            .for_each(|piece| chunk.extend_from_slice(piece));
        chunk.resize(start + slot, 0);
        let at = (number as u32) << SLOT_BITS | (start / slot) as u32;
        Payload { len, at }
    }

    /// Frees a payload. The last slot of its size class may move into the freed slot.
    pub(crate) fn remove(&mut self, payload: Payload) -> Option<RelocatedPayload> {
        assert!(!payload.is_vacant(), "a node is removed once");
        self.used_bytes -= stored_bytes(payload.len as usize);
        if payload.len as usize > MAX_PACKED_LEN {
            self.large.remove(payload.at);
            return None;
        }
        let slot = slot_len(payload.len as usize);
        let chunks = &mut self.size_classes[slot / STEP];
        let (number, start) = locate(payload.at, slot);
        let (last, others) = chunks.split_last_mut().expect("the slot is in one of them");
        let end = last.len() - slot;
        let owner = *last[end..].first_chunk().expect("a slot has an owner");
        let was_last = number == others.len() && start == end;
        match others.get_mut(number) {
            Some(chunk) => chunk[start..start + slot].copy_from_slice(&last[end..]),
            None if was_last => {}
            None => last.copy_within(end.., start),
        }
        last.truncate(end);
        if end == 0 {
            chunks.pop();
        }
        (!was_last).then_some(RelocatedPayload {
            owner: NodeId::from_le_bytes(owner),
            at: payload.at,
        })
    }

    /// Replaces a node's data. Returns the old data length, the node's new handle, and the slot
    /// that moved, if any.
    pub(crate) fn set_data(
        &mut self,
        owner: NodeId,
        payload: Payload,
        data: Option<&[u8]>,
    ) -> (usize, Payload, Option<RelocatedPayload>) {
        let bytes = self.slot_mut(payload);
        let (start, end) = name_range(bytes);
        let old_len = payload.len as usize;
        let before = old_len - end;
        let new = data.unwrap_or_default();
        let len = end + new.len();
        // Common case: the new value fits the same slot and is updated in place.
        if len == old_len || fits(len, old_len) {
            bytes[0] = bytes[0] & !1 | u8::from(data.is_none());
            bytes[end..len].copy_from_slice(new);
            let payload = Payload {
                len: len as u32,
                ..payload
            };
            return (before, payload, None);
        }
        let name = bytes[start..end].to_vec();
        let moved = self.remove(payload);
        (before, self.add(owner, &name, data), moved)
    }

    // Callers use only the name or the data, and a call would compute both.
    #[inline(always)]
    pub(crate) fn view(&self, payload: Payload) -> PayloadRef<'_> {
        let bytes = self.bytes(payload);
        let (start, end) = name_range(bytes);
        PayloadRef {
            name: &bytes[start..end],
            data: (bytes[0] & 1 == 0).then(|| &bytes[end..]),
        }
    }

    /// Returns the name and data as one slice.
    pub(crate) fn name_and_data(&self, payload: Payload) -> &[u8] {
        let bytes = self.bytes(payload);
        &bytes[name_range(bytes).0..]
    }

    /// Returns the digest last stored with [`PayloadStore::set_digest`] since the payload was added.
    #[inline]
    pub(crate) fn digest(&self, payload: Payload) -> u32 {
        if payload.len as usize > MAX_PACKED_LEN {
            return self.large[payload.at].digest;
        }
        let slot = slot_len(payload.len as usize);
        let (number, start) = locate(payload.at, slot);
        let digest = self.size_classes[slot / STEP][number][start..start + HEADER].last_chunk();
        u32::from_le_bytes(*digest.expect("a header ends with a digest"))
    }

    pub(crate) fn set_digest(&mut self, payload: Payload, digest: u32) {
        if payload.len as usize > MAX_PACKED_LEN {
            self.large[payload.at].digest = digest;
            return;
        }
        let slot = slot_len(payload.len as usize);
        let (number, start) = locate(payload.at, slot);
        let header = &mut self.size_classes[slot / STEP][number][start..start + HEADER];
        let kept = header
            .last_chunk_mut()
            .expect("a header ends with a digest");
        *kept = digest.to_le_bytes();
    }

    #[inline]
    pub(crate) fn name(&self, payload: Payload) -> &[u8] {
        let bytes = self.bytes(payload);
        let (start, end) = name_range(bytes);
        &bytes[start..end]
    }

    /// Returns the data length, or 0 for null data.
    #[inline]
    pub(crate) fn data_len(&self, payload: Payload) -> usize {
        payload.len as usize - name_range(self.bytes(payload)).1
    }

    // The bounds checks make it look too large to inline, but every lookup calls it several times.
    #[inline(always)]
    fn bytes(&self, payload: Payload) -> &[u8] {
        let len = payload.len as usize;
        if len > MAX_PACKED_LEN {
            return &self.large[payload.at].bytes;
        }
        let slot = slot_len(len);
        let (number, start) = locate(payload.at, slot);
        &self.size_classes[slot / STEP][number][start + HEADER..start + HEADER + len]
    }

    /// Returns a payload's bytes together with the spare capacity of its slot.
    fn slot_mut(&mut self, payload: Payload) -> &mut [u8] {
        let len = payload.len as usize;
        if len > MAX_PACKED_LEN {
            return &mut self.large[payload.at].bytes;
        }
        let slot = slot_len(len);
        let (number, start) = locate(payload.at, slot);
        &mut self.size_classes[slot / STEP][number][start + HEADER..start + slot]
    }
}

/// Encodes a payload's prefix, and returns it with its length.
fn head(name_len: usize, null: bool) -> ([u8; 5], usize) {
    if name_len < usize::from(LONG_NAME >> 1) {
        return ([(name_len as u8) << 1 | u8::from(null), 0, 0, 0, 0], 1);
    }
    let len = u32::try_from(name_len).expect("a name is shorter than 4 GiB");
    let [a, b, c, d] = len.to_le_bytes();
    ([LONG_NAME | u8::from(null), a, b, c, d], 5)
}

/// Returns the start and end offsets of the name.
#[inline]
fn name_range(bytes: &[u8]) -> (usize, usize) {
    let head = bytes[0];
    if head < LONG_NAME {
        return (1, 1 + usize::from(head >> 1));
    }
    let len = u32::from_le_bytes([bytes[1], bytes[2], bytes[3], bytes[4]]);
    (5, 5 + len as usize)
}

/// Returns the memory that a payload of the given length takes.
#[inline]
pub(crate) fn stored_bytes(payload: usize) -> usize {
    match payload > MAX_PACKED_LEN {
        true => size_of::<LargePayload>() + allocated(payload),
        false => slot_len(payload),
    }
}

/// Returns the slot size for a payload of the given length.
#[inline]
fn slot_len(payload: usize) -> usize {
    match payload > MAX_SMALL_LEN {
        true => HEADER + allocated(payload),
        false => HEADER + ((payload + STEP - 1) & !(STEP - 1)),
    }
}

/// Returns whether two payload lengths have the same slot size.
fn fits(one: usize, other: usize) -> bool {
    one.max(other) <= MAX_PACKED_LEN && slot_len(one) == slot_len(other)
}

fn slots_per_chunk(slot: usize) -> usize {
    (CHUNK_BYTES / slot).min(MAX_SLOTS)
}

/// Returns a slot's chunk number and its byte offset in that chunk.
fn locate(at: u32, slot: usize) -> (usize, usize) {
    ((at >> SLOT_BITS) as usize, (at & SLOT_MASK) as usize * slot)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view<'p>(name: &'p [u8], data: Option<&'p [u8]>) -> PayloadRef<'p> {
        PayloadRef { name, data }
    }

    #[test]
    fn payloads_keep_null_and_empty_apart_for_names_of_any_length() {
        for len in [0usize, 1, 126, 127, 128, 300, 503, 508, 14_330, 70_000] {
            let name = vec![b'n'; len];
            for data in [None, Some(&b""[..]), Some(b"d"), Some(b"data")] {
                let mut payloads = PayloadStore::default();
                let mut payload = payloads.add(7, &name, data);
                assert_eq!(payloads.view(payload), view(&name, data));
                for next in [
                    None,
                    Some(&b""[..]),
                    Some(b"x"),
                    None,
                    Some(b"xy"),
                    Some(b"zz"),
                ] {
                    let (before, moved);
                    let length = payloads.data_len(payload);
                    (before, payload, moved) = payloads.set_data(7, payload, next);
                    assert_eq!(before, length);
                    assert_eq!(moved, None, "it is alone");
                    assert_eq!(payloads.view(payload), view(&name, next));
                    assert_eq!(payloads.name(payload), name);
                    assert_eq!(payloads.data_len(payload), next.map_or(0, <[u8]>::len));
                    assert!(!payload.is_vacant());
                }
            }
        }
    }

    #[test]
    fn compaction_updates_the_owners_of_moved_slots() {
        let mut payloads = PayloadStore::default();
        let data =
            |owner: u32, round: usize| vec![owner as u8; owner as usize * 7 % 16_000 / (round + 1)];
        let name = |owner: u32| format!("n{owner}").into_bytes();
        let mut nodes: Vec<Payload> = (0..5000)
            .map(|owner| payloads.add(owner, &name(owner), Some(&data(owner, 0))))
            .collect();
        let apply_move = |nodes: &mut Vec<Payload>, moved: Option<RelocatedPayload>| {
            if let Some(moved) = moved {
                moved.apply(&mut nodes[moved.owner as usize]);
            }
        };
        for round in 1..4 {
            for owner in (0..5000u32).step_by(3) {
                let (_, payload, moved) =
                    payloads.set_data(owner, nodes[owner as usize], Some(&data(owner, round)));
                // Update in the same order as the tree does: the moved slot may belong to any other
                // node.
                nodes[owner as usize] = payload;
                apply_move(&mut nodes, moved);
            }
            for owner in 0..5000u32 {
                let round = if owner % 3 == 0 { round } else { 0 };
                let is = payloads.view(nodes[owner as usize]);
                assert_eq!(is, view(&name(owner), Some(&data(owner, round))), "{owner}");
            }
        }
        let chunks =
            |payloads: &PayloadStore| payloads.size_classes.iter().map(Vec::len).sum::<usize>();
        assert!(chunks(&payloads) > 100);
        for owner in (0..5000u32).map(|at| at * 1871 % 5000) {
            let payload = std::mem::take(&mut nodes[owner as usize]);
            let moved = payloads.remove(payload);
            apply_move(&mut nodes, moved);
        }
        assert_eq!(chunks(&payloads), 0);
    }
}
