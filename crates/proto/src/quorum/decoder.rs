//! Splits a byte stream into quorum packets.

use super::QuorumPacket;
use crate::jute::{Jute, JuteError, Reader};

/// Java's default of `jute.maxbuffer`, bytes.
const MAX_BUFFER: usize = 0xF_FFFF;

/// The minimum that Java allows in addition to `jute.maxbuffer`, in bytes.
const MIN_EXTRA: usize = 1024;

/// Size limits for the fields of a packet. All members of an ensemble must use the same limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The maximum length of a buffer or string, in bytes.
    pub field: usize,
}

impl Limits {
    /// Derives the limits from `jute.maxbuffer` and the optional
    /// `zookeeper.jute.maxbuffer.extrasize`, both in bytes.
    pub fn new(max_buffer: usize, extra: Option<usize>) -> Limits {
        let extra = extra.unwrap_or(max_buffer).max(MIN_EXTRA);
        Limits {
            field: max_buffer.saturating_add(extra),
        }
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits::new(MAX_BUFFER, None)
    }
}

/// The packet stream is corrupt, and the rest of it cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// A field is longer than the limit, or its length is below -1.
    #[error("{what} of {length} bytes exceeds the limit of {limit} (jute.maxbuffer)")]
    Length {
        /// The name of the field.
        what: &'static str,
        /// Its length as declared.
        length: i64,
        /// The limit.
        limit: usize,
    },
    /// A packet is malformed.
    #[error("invalid quorum packet: {0}")]
    Jute(#[from] JuteError),
}

/// Splits a byte stream into packets.
///
/// The decoder buffers the bytes that were pushed and not yet consumed. It never allocates based on
/// a declared length, and it scans each byte once regardless of how the input is split.
#[derive(Debug, Clone)]
pub struct PacketDecoder {
    limits: Limits,
    bytes: Vec<u8>,
    /// The offset of the first unconsumed packet.
    begin: usize,
    /// The offset of that packet's first field that is not yet known to be complete.
    scanned: usize,
    field: PacketField,
    /// The size of the identities scanned so far in that packet, in bytes.
    authinfo: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PacketField {
    Data,
    IdCount,
    /// The number of strings that remain to be scanned.
    Strings(u64),
}

/// The size of the packet type and the zxid, in bytes.
const PACKET_HEADER_BYTES: usize = 12;

impl PacketDecoder {
    /// Creates a decoder at the start of a stream.
    pub fn new(limits: Limits) -> PacketDecoder {
        PacketDecoder {
            limits,
            bytes: Vec::new(),
            begin: 0,
            scanned: PACKET_HEADER_BYTES,
            field: PacketField::Data,
            authinfo: 0,
        }
    }

    /// Buffers received bytes.
    pub fn push(&mut self, arrived: &[u8]) {
        if self.begin > 0 {
            self.bytes.drain(..self.begin);
            self.scanned -= self.begin;
            self.begin = 0;
        }
        self.bytes.extend_from_slice(arrived);
    }

    /// Returns the next packet, or `None` if more input is needed.
    ///
    /// The field limit applies to all identities together, because Java does not bound their
    /// number.
    ///
    /// # Errors
    /// The stream is corrupt. Every later call also fails.
    #[inline]
    pub fn next_packet(&mut self) -> Result<Option<QuorumPacket<'_>>, StreamError> {
        if self.buffered() == 0 {
            return Ok(None);
        }
        let Some((kind, zxid, length)) = self.peek_without_identities() else {
            return self.scan_packet();
        };
        let start = self.begin + PACKET_HEADER_BYTES + 4;
        self.begin_at(start + length.unwrap_or(0) + 4);
        Ok(Some(QuorumPacket {
            kind,
            zxid,
            data: length.map(|length| self.bytes[start..start + length].into()),
            authinfo: None,
        }))
    }

    /// Returns the kind, zxid and data length of the next packet if it is complete, valid and has no
    /// identities. Proposals, acknowledgements and commits thus need only one pass.
    #[inline]
    fn peek_without_identities(&self) -> Option<(i32, i64, Option<usize>)> {
        let from = &mut Reader::new(&self.bytes[self.begin..]);
        let (kind, zxid) = (from.i32().ok()?, from.i64().ok()?);
        let length = from.raw().ok()?.map(<[u8]>::len);
        let fits = length.unwrap_or(0) <= self.limits.field;
        (fits && from.count().ok()?.is_none()).then_some((kind, zxid, length))
    }

    /// Decodes any packet, and resumes where the last call ran out of input.
    fn scan_packet(&mut self) -> Result<Option<QuorumPacket<'_>>, StreamError> {
        let Some(end) = self.find_end()? else {
            return Ok(None);
        };
        let begin = self.begin;
        self.begin_at(end);
        let from = &mut Reader::new(&self.bytes[begin..end]);
        let packet = QuorumPacket::read(from)?;
        assert_eq!(from.remaining(), 0, "the packet ends where its fields end");
        Ok(Some(packet))
    }

    #[inline]
    fn begin_at(&mut self, offset: usize) {
        self.begin = offset;
        self.scanned = offset + PACKET_HEADER_BYTES;
        self.field = PacketField::Data;
        self.authinfo = 0;
    }

    /// Removes and returns the bytes after the last packet, for when the stream changes format.
    ///
    /// The decoder is then empty and expects the start of a packet.
    pub fn take_rest(&mut self) -> Vec<u8> {
        let rest = self.bytes.split_off(self.begin);
        *self = PacketDecoder::new(self.limits);
        rest
    }

    /// Returns the number of bytes buffered after the last packet.
    pub fn buffered(&self) -> usize {
        self.bytes.len() - self.begin
    }

    /// Finds the end of the current packet, resuming where the previous call ran out of input.
    fn find_end(&mut self) -> Result<Option<usize>, StreamError> {
        loop {
            if self.field == PacketField::Strings(0) {
                return Ok(Some(self.scanned));
            }
            let Some(&length) = self
                .bytes
                .get(self.scanned..)
                .and_then(<[u8]>::first_chunk::<4>)
            else {
                return Ok(None);
            };
            let length = i32::from_be_bytes(length);
            let next = match self.field {
                PacketField::IdCount => {
                    self.scanned += 4;
                    // A negative count means an empty list.
                    self.field = PacketField::Strings(2 * u64::try_from(length).unwrap_or(0));
                    continue;
                }
                PacketField::Data => PacketField::IdCount,
                PacketField::Strings(left) => PacketField::Strings(left - 1),
            };
            let what = if next == PacketField::IdCount {
                "a body"
            } else {
                "an identity"
            };
            let size = self.field_size(what, length)?;
            if next != PacketField::IdCount && self.authinfo + size > self.limits.field {
                return Err(StreamError::Length {
                    what: "identities",
                    length: (self.authinfo + size) as i64,
                    limit: self.limits.field,
                });
            }
            if self.bytes.len() - self.scanned < size {
                return Ok(None);
            }
            if next != PacketField::IdCount {
                self.authinfo += size;
            }
            self.scanned += size;
            self.field = next;
        }
    }

    /// Returns the size of a field, including its length prefix.
    fn field_size(&self, what: &'static str, length: i32) -> Result<usize, StreamError> {
        match usize::try_from(length) {
            Ok(n) if n <= self.limits.field => Ok(4 + n),
            Err(_) if length == -1 => Ok(4),
            _ => Err(StreamError::Length {
                what,
                length: i64::from(length),
                limit: self.limits.field,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jute::Writer;
    use crate::records::Id;

    #[test]
    fn the_single_pass_agrees_with_the_scan_at_every_split() {
        let mut stream = Vec::new();
        for length in [None, Some(0), Some(8), Some(9)] {
            for authinfo in [None, Some(Vec::new()), Some(vec![Id::default()])] {
                let data = length.map(|length| vec![0xFF; length].into());
                QuorumPacket {
                    kind: 2,
                    zxid: 7,
                    data,
                    authinfo,
                }
                .write(&mut Writer::for_network(&mut stream));
            }
        }
        for split in 0..stream.len() {
            let mut decoder = PacketDecoder::new(Limits { field: 8 });
            let (mut scanner, mut packets) = (decoder.clone(), 0);
            for part in [&stream[..split], &stream[split..]] {
                decoder.push(part);
                scanner.push(part);
                loop {
                    let packet = decoder.next_packet();
                    assert_eq!(packet, scanner.scan_packet(), "{split}");
                    let Ok(Some(_)) = packet else { break };
                    packets += 1;
                }
            }
            assert_eq!(packets, 9, "all packets within the limit");
        }
    }
}
