//! Parses the uncompressed content of a snapshot incrementally. The parser performs no I/O and
//! reports how many bytes it consumed or needs, so it works for both files and sockets.

use super::{SnapshotDigest, SnapshotNode, encode::MAGIC};
use simd_adler32::Adler32;
use zooid_proto::records::{Acl, StatPersisted};
use zooid_proto::{Jute, JuteError, Reader};

/// Maximum length of a string, buffer or vector element. Java's limit is `jute.maxbuffer` plus its
/// extra size (2 MiB by default), but operators change that setting, and existing files should
/// remain readable.
pub const MAX_FIELD: usize = 64 << 20;

/// Maximum length in bytes of the sections after the first seal.
pub const MAX_TAIL: usize = 4096;

const SEAL_LEN: usize = 13;

/// Parses content into items, one per step, and verifies its checksums.
pub struct SnapshotParser {
    state: State,
    at: u64,
    adler: Adler32,
    meta: SnapshotMeta,
}

#[derive(Debug, Clone, Copy)]
enum State {
    Header,
    SessionCount,
    Sessions { left: i32 },
    Acls { left: i32 },
    Nodes,
    Tail,
}

/// The result of one parser step.
#[derive(Debug)]
pub enum ParseStep<'a> {
    /// An item was parsed from the first `consumed` bytes.
    Item {
        /// The parsed item.
        item: SnapshotItem<'a>,
        /// Number of bytes that the caller can discard.
        consumed: usize,
    },
    /// The parser needs more input.
    More {
        /// Number of bytes needed, counted from the current position.
        want: usize,
    },
    /// All nodes have been read and their seal verified. Pass the remaining content (or
    /// [`MAX_TAIL`] bytes of it) to [`SnapshotParser::finish`].
    Tail,
}

/// One part of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SnapshotItem<'a> {
    /// A structural item without a value: the header, a count or the end-of-nodes marker.
    Header,
    /// A session.
    Session {
        /// The session ID.
        id: i64,
        /// The negotiated session timeout.
        timeout_ms: i32,
    },
    /// An entry of the ACL table.
    Acl {
        /// The ID by which nodes refer to this ACL.
        id: i64,
        /// The ACL's entries.
        acl: Vec<Acl<'a>>,
    },
    /// A node.
    Node(SnapshotNode<'a>),
}

/// A summary of a parsed snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// Number of sessions.
    pub sessions: u64,
    /// Number of entries in the ACL table.
    pub acls: u64,
    /// Number of nodes, the root included.
    pub nodes: u64,
    /// The highest zxid in any node. The state includes effects up to this zxid.
    pub max_zxid: i64,
    /// The digest section, if there is one.
    pub digest: Option<SnapshotDigest>,
    /// The last-zxid section, if there is one.
    pub last_zxid: Option<i64>,
    /// The seals, in file order.
    pub seals: Vec<ChecksumTrailer>,
    /// Number of unparsed bytes after the last section.
    pub trailing: usize,
    /// Number of content bytes parsed.
    pub content_len: u64,
}

/// A running checksum in the content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChecksumTrailer {
    /// Offset of the checksum.
    pub offset: u64,
    /// Adler-32 of all content before it.
    pub adler: u32,
}

impl Default for SnapshotParser {
    fn default() -> Self {
        SnapshotParser::new()
    }
}

impl SnapshotMeta {
    /// Returns the highest zxid whose effects the snapshot may include. This is `zxid`, the one in
    /// the file name, or higher if the snapshot is fuzzy.
    pub fn end_of_window(&self, zxid: i64) -> i64 {
        let digest = self.digest.map_or(0, |digest| digest.zxid);
        zxid.max(self.max_zxid)
            .max(digest)
            .max(self.last_zxid.unwrap_or(0))
    }
}

impl SnapshotParser {
    /// Creates a parser positioned at the start of the content.
    pub fn new() -> SnapshotParser {
        SnapshotParser {
            state: State::Header,
            at: 0,
            adler: Adler32::new(),
            meta: SnapshotMeta::default(),
        }
    }

    /// Returns the number of content bytes consumed so far.
    pub fn position(&self) -> u64 {
        self.at
    }

    /// Parses the next item from `bytes`, which must start at the current position.
    pub fn step<'a>(&mut self, bytes: &'a [u8]) -> Result<ParseStep<'a>, String> {
        let mut from = Reader::new(bytes);
        let item = match self.item(&mut from) {
            Ok(Some(item)) => item,
            Ok(None) => return Ok(ParseStep::Tail),
            Err(ParseError::Jute(JuteError::Truncated { at, wanted, .. }))
                if wanted <= MAX_FIELD =>
            {
                return Ok(ParseStep::More { want: at + wanted });
            }
            Err(ParseError::Jute(error)) => return Err(error.to_string()),
            Err(ParseError::Content(what)) => return Err(what),
        };
        let consumed = from.position();
        if matches!(self.state, State::Tail) {
            let end = consumed.checked_sub(SEAL_LEN).expect("the seal was read");
            self.consume(&bytes[..end]);
            self.check_seal(&bytes[end..consumed])?;
        } else {
            self.consume(&bytes[..consumed]);
        }
        Ok(ParseStep::Item { item, consumed })
    }

    fn item<'a>(&mut self, from: &mut Reader<'a>) -> Result<Option<SnapshotItem<'a>>, ParseError> {
        // Each arm updates the state only after all its reads succeed, so that a step on truncated
        // input can be retried with more bytes.
        let item = match self.state {
            State::Header => {
                let magic = from.take(16)?;
                if magic[..4] != MAGIC {
                    let found = &magic[..4];
                    return Err(ParseError::Content(format!(
                        "starts with {found:02x?}, not with ZKSN"
                    )));
                }
                self.state = State::SessionCount;
                SnapshotItem::Header
            }
            State::SessionCount => {
                self.state = State::Sessions { left: from.i32()? };
                SnapshotItem::Header
            }
            State::Sessions { left } if left > 0 => {
                let (id, timeout_ms) = (from.i64()?, from.i32()?);
                self.state = State::Sessions { left: left - 1 };
                self.meta.sessions += 1;
                SnapshotItem::Session { id, timeout_ms }
            }
            State::Sessions { .. } => {
                self.state = State::Acls { left: from.i32()? };
                SnapshotItem::Header
            }
            State::Acls { left } if left > 0 => {
                let id = from.i64()?;
                let acl = Option::<Vec<Acl<'a>>>::read(from)?
                    .ok_or_else(|| ParseError::Content(format!("the ACL with id {id} is null")))?;
                self.state = State::Acls { left: left - 1 };
                self.meta.acls += 1;
                SnapshotItem::Acl { id, acl }
            }
            State::Acls { .. } | State::Nodes => {
                let item = self.node(from)?;
                self.state = if item.is_some() {
                    State::Nodes
                } else {
                    State::Tail
                };
                item.map_or(SnapshotItem::Header, SnapshotItem::Node)
            }
            State::Tail => return Ok(None),
        };
        Ok(Some(item))
    }

    /// Reads a node. At the path `/`, which ends the nodes, reads the seal and returns `None`.
    fn node<'a>(&mut self, from: &mut Reader<'a>) -> Result<Option<SnapshotNode<'a>>, ParseError> {
        let Some(path) = from.str()? else {
            return Err(ParseError::Content("a path is null".to_string()));
        };
        if path == "/" {
            from.take(SEAL_LEN)?;
            return Ok(None);
        }
        let data = from.raw()?;
        let acl_id = from.i64()?;
        let stat = StatPersisted::read(from)?;
        let zxids = stat.czxid.max(stat.mzxid).max(stat.pzxid);
        self.meta.max_zxid = self.meta.max_zxid.max(zxids);
        self.meta.nodes += 1;
        Ok(Some(SnapshotNode {
            path,
            data,
            acl_id,
            stat,
        }))
    }

    /// Parses the sections after the nodes from `tail`, the remaining content.
    ///
    /// The sections are untagged, so the length of `tail` determines which are present. (Java
    /// expects the sections that its own configuration implies, and so cannot read a snapshot
    /// written with a different configuration.)
    pub fn finish(mut self, tail: &[u8]) -> Result<SnapshotMeta, String> {
        assert!(
            matches!(self.state, State::Tail),
            "the nodes were not read to their end"
        );
        let mut from = Reader::new(tail);
        let version = tail
            .get(8..12)
            .map(|v| i32::from_be_bytes([v[0], v[1], v[2], v[3]]));
        let (digest, last_zxid) = match (tail.len(), version) {
            (0, _) => (false, false),
            (21, _) => (false, true),
            (33, Some(2..)) => (true, false),
            (54.., Some(2..)) => (true, true),
            // Before version 2, the digest is text: 1 to 16 hexadecimal digits.
            (30..=45, Some(..2)) => (true, false),
            (46.., Some(..2)) => (true, true),
            (n, _) => {
                return Err(format!(
                    "{n} bytes after the nodes are not a known snapshot section"
                ));
            }
        };
        self.sections(&mut from, tail, digest, last_zxid)
            .map_err(|error| match error {
                ParseError::Jute(error) => error.to_string(),
                ParseError::Content(what) => what,
            })?;
        self.meta.trailing = from.remaining();
        self.meta.content_len = self.at;
        Ok(self.meta)
    }

    fn sections(
        &mut self,
        from: &mut Reader<'_>,
        tail: &[u8],
        digest: bool,
        last_zxid: bool,
    ) -> Result<(), ParseError> {
        if digest {
            let (zxid, version) = (from.i64()?, from.i32()?);
            let value = if version < 2 {
                let text = from.str()?.unwrap_or_default();
                u64::from_str_radix(&text, 16).unwrap_or(0).cast_signed()
            } else {
                from.i64()?
            };
            self.meta.digest = Some(SnapshotDigest {
                zxid,
                version,
                value,
            });
            self.section_seal(from, tail, 0)?;
        }
        if last_zxid {
            let start = from.position();
            self.meta.last_zxid = Some(from.i64()?);
            self.section_seal(from, tail, start)?;
        }
        Ok(())
    }

    fn section_seal(
        &mut self,
        from: &mut Reader<'_>,
        tail: &[u8],
        start: usize,
    ) -> Result<(), ParseError> {
        self.consume(&tail[start..from.position()]);
        let seal = from.take(SEAL_LEN)?;
        self.check_seal(seal).map_err(ParseError::Content)
    }

    fn check_seal(&mut self, seal: &[u8]) -> Result<(), String> {
        let adler = self.adler.finish();
        let stored = seal[..8]
            .try_into()
            .map(u64::from_be_bytes)
            .expect("the checksum slice has eight bytes");
        if stored != u64::from(adler) {
            let at = self.at;
            return Err(format!(
                "checksum mismatch at byte {at}: stored {stored:08x}, computed {adler:08x}"
            ));
        }
        if seal[8..] != [0, 0, 0, 1, b'/'] {
            return Err(format!(
                "the checksum trailer at byte {} does not end with \"/\"",
                self.at
            ));
        }
        self.meta.seals.push(ChecksumTrailer {
            offset: self.at,
            adler,
        });
        self.consume(seal);
        Ok(())
    }

    fn consume(&mut self, bytes: &[u8]) {
        self.adler.write(bytes);
        self.at += bytes.len() as u64;
    }
}

enum ParseError {
    Jute(JuteError),
    Content(String),
}

impl From<JuteError> for ParseError {
    fn from(error: JuteError) -> Self {
        ParseError::Jute(error)
    }
}
