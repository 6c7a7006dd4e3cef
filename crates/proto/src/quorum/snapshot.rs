//! Encodes and decodes the snapshot stream that follows a SNAP packet.
//!
//! The stream contains sessions, ACLs, nodes (parents first), an end marker and a signature. It
//! matches a snapshot file without the header and the checksum seals.

use super::decoder::Limits;
use super::{StreamError, Touch};
use crate::jute::{Buf, Jute, JuteError, List, Reader, Writer};
use crate::records::{Acl, StatPersisted};
use std::borrow::Cow;

/// The path that terminates the node list. No node has it, because the root's path is empty.
const END: &str = "/";

/// The string that follows the snapshot. Java fails the synchronisation without it.
const SIGNATURE: &str = "BenWasHere";

/// An item of a snapshot stream. The variants are in stream order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SnapshotItem<'a> {
    /// A session and its timeout.
    Session(Touch),
    /// An entry of the ACL table.
    Acl {
        /// Its id, which nodes refer to.
        id: i64,
        /// The list.
        acl: Vec<Acl<'a>>,
    },
    /// A node.
    Node(StreamedNode<'a>),
    /// The end marker and the signature. Packets resume after this item.
    End,
}

records! {
    /// A node of a snapshot stream.
    StreamedNode<'a> {
        /// Its path; the root is the empty path.
        path: Cow<'a, str>,
        /// Its data; null and empty differ.
        data: Buf<'a>,
        /// Id in the table of ACLs, -1 for world:anyone with all permissions.
        acl_id: i64,
        /// The node's stat.
        stat: StatPersisted,
    }
}

/// The snapshot stream is malformed, so the synchronisation fails.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotStreamError {
    /// A field is longer than the limit, or its length is below -1, or null where it must not be.
    #[error(transparent)]
    Stream(#[from] StreamError),
    /// The signature after the end marker is incorrect.
    #[error("the snapshot ends with {0:?} instead of the signature {SIGNATURE:?}")]
    Signature(String),
}

/// Splits a byte stream into snapshot items.
///
/// The decoder buffers the bytes that were pushed and not yet consumed. It never allocates based on
/// a declared length or count.
#[derive(Debug, Clone)]
pub struct SnapshotDecoder {
    limits: Limits,
    bytes: Vec<u8>,
    begin: usize,
    /// A lower bound on the current item's size. The item is not rescanned until that much is
    /// buffered.
    needed_bytes: usize,
    part: SnapshotSection,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SnapshotSection {
    SessionCount,
    Sessions(i32),
    AclCount,
    Acls(i32),
    Nodes,
    Signature,
    Done,
}

impl SnapshotDecoder {
    /// Creates a decoder for the bytes that follow a SNAP packet.
    pub fn new(limits: Limits) -> SnapshotDecoder {
        SnapshotDecoder {
            limits,
            bytes: Vec::new(),
            begin: 0,
            needed_bytes: 0,
            part: SnapshotSection::SessionCount,
        }
    }

    /// Buffers received bytes.
    pub fn push(&mut self, arrived: &[u8]) {
        self.bytes.drain(..self.begin);
        self.begin = 0;
        self.bytes.extend_from_slice(arrived);
    }

    /// Returns the next item, or `None` if more input is needed or the snapshot has ended with
    /// [`SnapshotItem::End`].
    ///
    /// # Errors
    /// The stream is corrupt. Every later call also fails.
    pub fn next_item(&mut self) -> Result<Option<SnapshotItem<'_>>, SnapshotStreamError> {
        // Scan first and decode second, because a decoded item borrows the buffer until it is
        // dropped.
        if self.complete_item()?.is_none() {
            return Ok(None);
        }
        let from = &mut Reader::new(&self.bytes[self.begin..]);
        let item = match &mut self.part {
            SnapshotSection::Sessions(left) => {
                *left -= 1;
                SnapshotItem::Session(read(from)?)
            }
            SnapshotSection::Acls(left) => {
                *left -= 1;
                let id = read(from)?;
                let acl = read::<List<Acl<'_>>>(from)?;
                let acl = acl.ok_or(StreamError::Jute(JuteError::Null {
                    what: "access control list",
                    at: 8,
                }))?;
                SnapshotItem::Acl { id, acl }
            }
            SnapshotSection::Nodes => SnapshotItem::Node(read(from)?),
            SnapshotSection::Signature => {
                let signature: Cow<'_, str> = read(from)?;
                if signature != SIGNATURE {
                    return Err(SnapshotStreamError::Signature(signature.into_owned()));
                }
                self.part = SnapshotSection::Done;
                SnapshotItem::End
            }
            SnapshotSection::SessionCount | SnapshotSection::AclCount | SnapshotSection::Done => {
                unreachable!("counts and the end marker are not snapshot items")
            }
        };
        self.begin += from.position();
        Ok(Some(item))
    }

    /// Skips the buffered items, and returns whether the snapshot has ended. It reports the same errors
    /// as [`SnapshotDecoder::next_item`], but decodes no node.
    pub fn skip_items(&mut self) -> Result<bool, SnapshotStreamError> {
        while let Some(len) = self.complete_item()? {
            // A complete node is invalid only if its path is null.
            let has_path = self.bytes[self.begin] != 0xFF;
            if self.part == SnapshotSection::Nodes && has_path {
                self.begin += len;
            } else if self.next_item()? == Some(SnapshotItem::End) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes and returns the bytes after the end of the snapshot.
    pub fn take_rest(&mut self) -> Vec<u8> {
        self.bytes.split_off(self.begin)
    }

    /// Returns the number of buffered bytes that no returned item has consumed.
    pub fn buffered(&self) -> usize {
        self.bytes.len() - self.begin
    }

    /// Returns the length of the next item, if it is complete. Consumes counts and the end marker on the way.
    fn complete_item(&mut self) -> Result<Option<usize>, SnapshotStreamError> {
        loop {
            if self.bytes.len() - self.begin < self.needed_bytes
                || self.part == SnapshotSection::Done
            {
                return Ok(None);
            }
            let scan = &mut ItemScanner {
                bytes: &self.bytes[self.begin..],
                at: 0,
                limit: self.limits.field,
            };
            let scanned = match self.part {
                SnapshotSection::SessionCount | SnapshotSection::AclCount => {
                    scan.int().map(|_| false)
                }
                SnapshotSection::Sessions(0) | SnapshotSection::Acls(0) => Ok(false),
                SnapshotSection::Sessions(_) => scan.skip(12).map(|()| true),
                SnapshotSection::Acls(_) => scan.acl_entry().map(|()| true),
                SnapshotSection::Nodes => scan.node(),
                SnapshotSection::Signature => scan.field("a signature").map(|_| true),
                SnapshotSection::Done => unreachable!("Part::Done returns early"),
            };
            let at = scan.at;
            match scanned {
                Ok(true) => {
                    self.needed_bytes = 0;
                    return Ok(Some(at));
                }
                Err(ScanStopReason::Incomplete(wanted)) => {
                    self.needed_bytes = wanted;
                    return Ok(None);
                }
                Err(ScanStopReason::Broken(error)) => return Err(error.into()),
                Ok(false) => {}
            }
            // Java loops while the count is positive, so a negative count means no entries.
            let count = Reader::new(&self.bytes[self.begin..]).i32().unwrap_or(0);
            self.needed_bytes = 0;
            self.begin += at;
            self.part = match self.part {
                SnapshotSection::SessionCount => SnapshotSection::Sessions(count.max(0)),
                SnapshotSection::Sessions(_) => SnapshotSection::AclCount,
                SnapshotSection::AclCount => SnapshotSection::Acls(count.max(0)),
                SnapshotSection::Acls(_) => SnapshotSection::Nodes,
                SnapshotSection::Nodes => SnapshotSection::Signature,
                SnapshotSection::Signature | SnapshotSection::Done => {
                    unreachable!("the signature and the end have no successor")
                }
            };
        }
    }
}

/// Writes a snapshot stream: sessions, ACLs, nodes and the end marker, in that order.
///
/// Strings use standard UTF-8, as in files, because Java cannot read back its own encoding of
/// characters outside the Basic Multilingual Plane.
#[derive(Debug, Clone, Copy, Default)]
pub struct SnapshotEncoder;

impl SnapshotEncoder {
    /// Appends the number of sessions; as many [`session`](Self::session)s must follow.
    pub fn sessions(self, count: usize, out: &mut Vec<u8>) {
        Writer::disk(out).count(Some(count));
    }

    /// Appends a session.
    pub fn session(self, session: Touch, out: &mut Vec<u8>) {
        session.write(&mut Writer::disk(out));
    }

    /// Appends the number of ACLs; as many [`acl`](Self::acl)s must follow.
    pub fn acls(self, count: usize, out: &mut Vec<u8>) {
        Writer::disk(out).count(Some(count));
    }

    /// Appends an entry of the ACL table.
    pub fn acl(self, id: i64, acl: &[Acl<'_>], out: &mut Vec<u8>) {
        let to = &mut Writer::disk(out);
        to.i64(id);
        to.count(Some(acl.len()));
        acl.iter().for_each(|entry| entry.write(to));
    }

    /// Appends a node. Its parent must already have been written.
    pub fn node(self, node: &StreamedNode<'_>, out: &mut Vec<u8>) {
        node.write(&mut Writer::disk(out));
    }

    /// Appends the end marker and the signature.
    pub fn end(self, out: &mut Vec<u8>) {
        let to = &mut Writer::disk(out);
        to.str(Some(END));
        to.str(Some(SIGNATURE));
    }
}

fn read<'a, T: Jute<'a>>(from: &mut Reader<'a>) -> Result<T, StreamError> {
    T::read(from).map_err(StreamError::Jute)
}

/// Why a scan stops.
enum ScanStopReason {
    /// The scan needs this many bytes, counted from the start of the item.
    Incomplete(usize),
    Broken(StreamError),
}

/// Finds the end of an item without decoding it.
struct ItemScanner<'b> {
    bytes: &'b [u8],
    at: usize,
    limit: usize,
}

impl ItemScanner<'_> {
    fn skip(&mut self, n: usize) -> Result<(), ScanStopReason> {
        let end = self.at + n;
        if end > self.bytes.len() {
            return Err(ScanStopReason::Incomplete(end));
        }
        self.at = end;
        Ok(())
    }

    fn int(&mut self) -> Result<i32, ScanStopReason> {
        let begin = self.at;
        self.skip(4)?;
        Ok(Reader::new(&self.bytes[begin..])
            .i32()
            .expect("skip checked that four bytes remain"))
    }

    /// Skips a string or buffer and returns its contents.
    fn field(&mut self, what: &'static str) -> Result<&[u8], ScanStopReason> {
        let length = self.int()?;
        let n = match usize::try_from(length) {
            Ok(n) if n <= self.limit => n,
            Err(_) if length == -1 => 0,
            _ => return Err(self.too_long(what, i64::from(length))),
        };
        let begin = self.at;
        self.skip(n)?;
        Ok(&self.bytes[begin..self.at])
    }

    /// Applies the field limit to the whole ACL, because Java does not bound the number of entries.
    fn acl_entry(&mut self) -> Result<(), ScanStopReason> {
        self.skip(8)?;
        let count = self.int()?;
        for _ in 0..count {
            self.skip(4)?;
            self.field("a scheme")?;
            self.field("an identity")?;
            if self.at > 12 + self.limit {
                return Err(self.too_long("an access control list", self.at as i64));
            }
        }
        Ok(())
    }

    /// Skips a node. Returns `false` for the end marker.
    fn node(&mut self) -> Result<bool, ScanStopReason> {
        if self.field("a path")? == END.as_bytes() {
            return Ok(false);
        }
        self.field("the data of a node")?;
        self.skip(8 + StatPersisted::MIN_BYTES)?;
        Ok(true)
    }

    fn too_long(&self, what: &'static str, length: i64) -> ScanStopReason {
        ScanStopReason::Broken(StreamError::Length {
            what,
            length,
            limit: self.limit,
        })
    }
}
