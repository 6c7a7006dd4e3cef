//! Defines the handshake and the vote notifications on the election port.
//!
//! The connecting member sends one [`InitialMessage`], which has no reply. Both sides then send frames
//! ([`FrameDecoder`]) that each contain one [`Notification`].

use std::borrow::Cow;

/// A hello with one address (3.5 and later).
const HELLO_V1: i64 = -65536;

/// A hello with several addresses (3.6 and later, with multiAddress).
const HELLO_V2: i64 = -65535;

/// The maximum size of the addresses in a hello, in bytes, as in `QuorumCnxManager`.
pub const MAX_HELLO_ADDRESSES: usize = 2048;

/// The maximum size of a frame, in bytes, as in `QuorumCnxManager`.
pub const MAX_FRAME: usize = 512 << 10;

/// The minimum size of a notification, in bytes, as sent by releases before 3.4.
const MIN_NOTIFICATION_BYTES: usize = 28;

/// The notification version with a configuration in it.
const VERSION_WITH_CONFIG: i32 = 2;

/// The address on which a member accepts election connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ElectionAddress {
    /// Host name or address, IPv6 without brackets.
    pub host: String,
    /// Port.
    pub port: u16,
}

/// The first message on a connection, which identifies the connecting member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialMessage {
    /// The member's server ID.
    pub sid: i64,
    /// The member's election addresses. 3.4 sends none. Wildcard addresses are dropped, because
    /// another host cannot connect to them.
    pub addresses: Vec<ElectionAddress>,
}

/// A malformed hello. Java closes the connection.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InitialMessageError {
    /// The protocol version is unknown.
    #[error("unknown election protocol version {0}")]
    Version(i64),
    /// The addresses are empty or too long.
    #[error(
        "invalid election handshake: {0} bytes of addresses, expected 1 to {MAX_HELLO_ADDRESSES}"
    )]
    Length(i32),
    /// An address is malformed.
    #[error("address {0:?}: expected host:port")]
    Address(String),
}

impl InitialMessage {
    /// Reads a hello from the start of `bytes` and returns it with its length, or `None` if more
    /// input is needed.
    ///
    /// # Errors
    /// The hello is malformed. This is reported as soon as the invalid field has arrived.
    pub fn read(bytes: &[u8]) -> Result<Option<(InitialMessage, usize)>, InitialMessageError> {
        let Some(first) = long(bytes, 0) else {
            return Ok(None);
        };
        if first >= 0 {
            // 3.4 sends only its server ID.
            let hello = InitialMessage {
                sid: first,
                addresses: Vec::new(),
            };
            return Ok(Some((hello, 8)));
        }
        if first != HELLO_V1 && first != HELLO_V2 {
            return Err(InitialMessageError::Version(first));
        }
        let (Some(sid), Some(length)) = (long(bytes, 8), int(bytes, 16)) else {
            return Ok(None);
        };
        let end = match usize::try_from(length) {
            Ok(n @ 1..=MAX_HELLO_ADDRESSES) => 20 + n,
            _ => return Err(InitialMessageError::Length(length)),
        };
        let Some(text) = bytes.get(20..end) else {
            return Ok(None);
        };
        // Java also splits at `|` in a version 1 hello.
        let mut addresses = Vec::new();
        for text in split(&String::from_utf8_lossy(text), '|') {
            let address = ElectionAddress::parse(text)
                .ok_or_else(|| InitialMessageError::Address(text.to_owned()))?;
            if !address.is_wildcard() {
                addresses.push(address);
            }
        }
        Ok(Some((InitialMessage { sid, addresses }, end)))
    }

    /// Appends the hello with its first address. With `multi`, it includes all addresses, in a
    /// format that releases before 3.6 cannot read.
    ///
    /// # Panics
    /// There is no address, or the addresses exceed [`MAX_HELLO_ADDRESSES`] bytes.
    pub fn encode(&self, multi: bool, out: &mut Vec<u8>) {
        let shown = if multi { self.addresses.len() } else { 1 };
        let text: Vec<String> = self.addresses[..shown]
            .iter()
            .map(ElectionAddress::to_string)
            .collect();
        let text = text.join("|");
        assert!(
            (1..=MAX_HELLO_ADDRESSES).contains(&text.len()),
            "{} bytes of addresses are not a greeting",
            text.len()
        );
        let version = if multi { HELLO_V2 } else { HELLO_V1 };
        out.extend_from_slice(&version.to_be_bytes());
        out.extend_from_slice(&self.sid.to_be_bytes());
        out.extend_from_slice(&(text.len() as i32).to_be_bytes());
        out.extend_from_slice(text.as_bytes());
    }
}

impl ElectionAddress {
    fn parse(text: &str) -> Option<ElectionAddress> {
        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => rest.split_once("]:")?,
            None => text.split_once(':')?,
        };
        // Java's `split` drops trailing empty parts, so trailing colons are ignored.
        let port = port.trim_end_matches(':');
        Some(ElectionAddress {
            host: host.to_owned(),
            port: port.parse().ok()?,
        })
    }

    /// Whether it is `0.0.0.0` or `::`.
    pub fn is_wildcard(&self) -> bool {
        use std::net::IpAddr;
        self.host == "0"
            || self
                .host
                .parse()
                .is_ok_and(|ip: IpAddr| ip.is_unspecified())
    }
}

/// `host:port`, IPv6 in brackets.
impl std::fmt::Display for ElectionAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// A member's state in the election protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum PeerState {
    /// Electing a leader.
    Looking,
    /// Following a leader.
    Following,
    /// Leading the ensemble.
    Leading,
    /// Replicating as an observer.
    Observing,
}

impl PeerState {
    /// Returns the wire value.
    pub fn to_wire(self) -> i32 {
        match self {
            PeerState::Looking => 0,
            PeerState::Following => 1,
            PeerState::Leading => 2,
            PeerState::Observing => 3,
        }
    }

    /// Converts a wire value.
    pub fn from_wire(number: i32) -> Option<PeerState> {
        Some(match number {
            0 => PeerState::Looking,
            1 => PeerState::Following,
            2 => PeerState::Leading,
            3 => PeerState::Observing,
            _ => return None,
        })
    }
}

/// A vote, and the state of the member that sends it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notification<'a> {
    /// The sender's state, or `None` for an unknown value. Java drops such a notification from a
    /// voter, but replies to a non-voter before it checks the state.
    pub state: Option<PeerState>,
    /// The server ID of the proposed or current leader.
    pub leader: i64,
    /// Last zxid of that leader.
    pub zxid: i64,
    /// The sender's round.
    pub election_epoch: i64,
    /// currentEpoch of that leader.
    pub peer_epoch: i64,
    /// The format version: 2 since 3.5, or 0 if the notification has none.
    pub version: i32,
    /// The sender's committed configuration, or `None` before 3.5. It is not parsed here, and an
    /// invalid configuration does not invalidate the vote.
    pub config: Option<Cow<'a, str>>,
}

/// A malformed notification. Java drops it and keeps the connection open.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotificationError {
    /// The body is truncated.
    #[error("truncated election notification of {0} bytes")]
    Short(usize),
    /// The configuration's declared length is negative or exceeds the body.
    #[error("an election notification of {length} bytes declares a membership of {declared} bytes")]
    Config {
        /// As declared.
        declared: i32,
        /// Bytes of the body.
        length: usize,
    },
}

impl<'a> Notification<'a> {
    /// Decodes a frame body in the format of any release.
    ///
    /// # Errors
    /// The body is malformed, and the caller should drop it.
    pub fn read(body: &'a [u8]) -> Result<Notification<'a>, NotificationError> {
        let length = body.len();
        let short = || NotificationError::Short(length);
        if length < MIN_NOTIFICATION_BYTES {
            return Err(short());
        }
        let int = |at| int(body, at).ok_or_else(short);
        let long = |at| long(body, at).ok_or_else(short);
        let zxid = long(12)?;
        let (peer_epoch, version) = match length {
            // Before 3.4.
            MIN_NOTIFICATION_BYTES => (crate::zxid::epoch(zxid), 0),
            // 3.4.6 and later 3.4 releases send a version, which is ignored.
            40 => (long(28)?, 0),
            _ => (long(28)?, int(36)?),
        };
        let config = if version >= VERSION_WITH_CONFIG {
            let declared = int(40)?;
            let wrong = NotificationError::Config { declared, length };
            let declared = usize::try_from(declared).map_err(|_| wrong)?;
            let text = body[44..].get(..declared).ok_or(wrong)?;
            Some(String::from_utf8_lossy(text))
        } else {
            None
        };
        Ok(Notification {
            state: PeerState::from_wire(int(0)?),
            leader: long(4)?,
            zxid,
            election_epoch: long(20)?,
            peer_epoch,
            version,
            config,
        })
    }

    /// Appends a frame with the notification. With a configuration it uses version 2, like 3.5 and
    /// later. Without one it uses the 40-byte version 1, like 3.4.6.
    ///
    /// # Panics
    /// There is no state, or the frame is longer than [`MAX_FRAME`].
    pub fn encode_frame(&self, out: &mut Vec<u8>) {
        let begin = out.len();
        out.extend_from_slice(&[0; 4]);
        let state = self.state.expect("a member has a state");
        out.extend_from_slice(&state.to_wire().to_be_bytes());
        for field in [self.leader, self.zxid, self.election_epoch, self.peer_epoch] {
            out.extend_from_slice(&field.to_be_bytes());
        }
        match &self.config {
            Some(config) => {
                out.extend_from_slice(&VERSION_WITH_CONFIG.to_be_bytes());
                let length = i32::try_from(config.len()).expect("a configuration is short");
                out.extend_from_slice(&length.to_be_bytes());
                out.extend_from_slice(config.as_bytes());
            }
            None => out.extend_from_slice(&1i32.to_be_bytes()),
        }
        let length = out.len() - begin - 4;
        assert!(
            length <= MAX_FRAME,
            "a notification of {length} bytes is refused by its readers"
        );
        out[begin..begin + 4].copy_from_slice(&(length as i32).to_be_bytes());
    }

    /// Copies all borrowed data.
    pub fn into_owned(self) -> Notification<'static> {
        Notification {
            config: self.config.map(|text| Cow::Owned(text.into_owned())),
            ..self
        }
    }
}

/// A frame with a length outside 1 to [`MAX_FRAME`]. Java closes the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid election frame length: {length} bytes, expected 1 to {MAX_FRAME}{}", FrameError::hint(*.0), length = .0)]
pub struct FrameError(pub i32);

impl FrameError {
    /// Returns a hint if the invalid length is the start of a known message.
    fn hint(length: i32) -> &'static str {
        match length.to_be_bytes() {
            // `QuorumAuth.QUORUM_AUTH_MAGIC_NUMBER`
            [0x5f, 0x24, 0x35, 0x01] => {
                ": the peer is attempting SASL authentication, see quorum.auth.enableSasl and \
                 quorum.auth.learnerRequireSasl"
            }
            _ => "",
        }
    }
}

/// Splits a byte stream into frames. The decoder buffers the bytes that were pushed and not yet
/// consumed, and never allocates based on a declared length.
#[derive(Debug, Clone, Default)]
pub struct FrameDecoder {
    bytes: Vec<u8>,
    begin: usize,
}

impl FrameDecoder {
    /// Creates a decoder for the bytes that follow the hello.
    pub fn new() -> FrameDecoder {
        FrameDecoder::default()
    }

    /// Buffers received bytes.
    pub fn push(&mut self, arrived: &[u8]) {
        self.bytes.drain(..self.begin);
        self.begin = 0;
        self.bytes.extend_from_slice(arrived);
    }

    /// Returns the body of the next frame, or `None` if more input is needed.
    ///
    /// # Errors
    /// The stream is corrupt. Every later call also fails.
    pub fn next_frame(&mut self) -> Result<Option<&[u8]>, FrameError> {
        let Some(length) = int(&self.bytes, self.begin) else {
            return Ok(None);
        };
        let size = match usize::try_from(length) {
            Ok(n @ 1..=MAX_FRAME) => n,
            _ => return Err(FrameError(length)),
        };
        let begin = self.begin + 4;
        let Some(body) = self.bytes.get(begin..begin + size) else {
            return Ok(None);
        };
        self.begin = begin + size;
        Ok(Some(body))
    }
}

fn int(bytes: &[u8], at: usize) -> Option<i32> {
    let field = bytes.get(at..)?.first_chunk()?;
    Some(i32::from_be_bytes(*field))
}

fn long(bytes: &[u8], at: usize) -> Option<i64> {
    let field = bytes.get(at..)?.first_chunk()?;
    Some(i64::from_be_bytes(*field))
}

/// Splits like Java's `String.split`, which drops trailing empty parts.
fn split(text: &str, by: char) -> impl Iterator<Item = &str> {
    text.trim_end_matches(by).split(by)
}
