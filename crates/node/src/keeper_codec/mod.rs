//! Translates the stream formats of ClickHouse's Keeper client to and from ZooKeeper's frames.
//!
//! The `protocolVersion` of the connect request selects the format: 10 adds compression, 11 adds
//! 64-bit xids, and 12 adds a tracing context after each request. A [`Codec`] sits between the
//! socket and the connection's state machine, which sees an ordinary ZooKeeper client. Tracing
//! contexts are discarded. This crate performs no I/O.

mod block;
mod error;
mod frames;

pub use error::CodecError;

use frames::{FrameTranslator, boolean, i32_at};

/// The number of leading bytes that [`Codec::detect`] needs: a length and a protocol version.
pub const DETECTION_BYTES: usize = 8;

/// The length of an ordinary connect request. Keeper's client declares it for every version.
const CONNECT_REQUEST_BYTES: usize = 45;

const VERSION_COMPRESSED: i32 = 10;
const VERSION_WIDE_XIDS: i32 = 11;
const VERSION_TRACING: i32 = 12;

/// The server's end of one connection.
pub struct Codec {
    version: i32,
    max_block_bytes: usize,
    compressed: bool,
    /// `None` until the connect request has been decoded.
    frames: Option<FrameTranslator>,
    sent_connect_response: bool,
}

impl Codec {
    /// Returns a codec if `input`, the start of a connection, selects one of Keeper's formats.
    pub fn detect(input: &[u8], max_request_bytes: usize) -> Option<Codec> {
        let head = input.get(..DETECTION_BYTES)?;
        let (length, version) = (i32_at(head, 0) as usize, i32_at(head, 4));
        if !(VERSION_COMPRESSED..=VERSION_TRACING).contains(&version) {
            return None;
        }
        let actual = CONNECT_REQUEST_BYTES + flag_count(version);
        (length == CONNECT_REQUEST_BYTES || length == actual).then(|| Codec {
            version,
            max_block_bytes: max_request_bytes.max(block::BLOCK_BYTES),
            compressed: false,
            frames: None,
            sent_connect_response: false,
        })
    }

    /// Appends ZooKeeper frames, or parts of them, to `out`. Returns the number of bytes consumed,
    /// which is 0 if more input is needed.
    ///
    /// One call decompresses at most one block. A caller bounds memory by processing the output
    /// before it calls again.
    pub fn decode(&mut self, input: &[u8], out: &mut Vec<u8>) -> Result<usize, CodecError> {
        let Some(frames) = &mut self.frames else {
            return self.decode_connect_request(input, out);
        };
        if !self.compressed {
            frames.requests(input, out)?;
            return Ok(input.len());
        }
        let Some((content, consumed)) = block::read(input, self.max_block_bytes)? else {
            return Ok(0);
        };
        frames.requests(&content, out)?;
        Ok(consumed)
    }

    fn decode_connect_request(
        &mut self,
        input: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<usize, CodecError> {
        let flags = flag_count(self.version);
        let Some(request) = input.get(..4 + CONNECT_REQUEST_BYTES + flags) else {
            return Ok(0);
        };
        let (flags, rest) = request[DETECTION_BYTES..].split_at(flags);
        let (wide_xids, compressed) = match *flags {
            [wide_xids, compressed] => (boolean(wide_xids)?, boolean(compressed)?),
            [compressed] => (true, boolean(compressed)?),
            _ => (false, true),
        };
        self.compressed = compressed;
        let tracing = self.version == VERSION_TRACING;
        self.frames = Some(FrameTranslator::new(wide_xids, tracing));
        out.extend_from_slice(&(CONNECT_REQUEST_BYTES as i32).to_be_bytes());
        out.extend_from_slice(&0_i32.to_be_bytes());
        out.extend_from_slice(rest);
        Ok(request.len())
    }

    /// Appends the server's `frames` in the client's format.
    ///
    /// # Panics
    ///
    /// If `frames` ends inside a frame, or the connect request has not been decoded.
    pub fn encode(&mut self, mut frames: &[u8], out: &mut Vec<u8>) {
        let mut reply = Vec::new();
        while !frames.is_empty() {
            let translator = self.frames.as_mut().expect("the client speaks first");
            let frame;
            (frame, frames) = frames.split_at(4 + i32_at(frames, 0) as usize);
            if !self.sent_connect_response {
                // The response is never compressed, and accepts the format by repeating its version.
                self.sent_connect_response = true;
                out.extend_from_slice(&frame[..4]);
                out.extend_from_slice(&self.version.to_be_bytes());
                out.extend_from_slice(&frame[8..]);
            } else if self.compressed {
                // Each frame starts a new block, as in Keeper. A client that polls the socket
                // between replies would not notice a second reply in a block it has already read.
                reply.clear();
                // Only the header changes, so the rest of a large reply is not copied.
                let (head, rest) = frame.split_at(frame.len().min(block::BLOCK_BYTES));
                translator.reply(head, &mut reply);
                block::write(&reply, out);
                block::write(rest, out);
            } else {
                translator.reply(frame, out);
            }
        }
    }
}

/// The number of flag bytes between the protocol version and the rest of the connect request.
fn flag_count(version: i32) -> usize {
    match version {
        VERSION_WIDE_XIDS => 1,
        VERSION_TRACING => 2,
        _ => 0,
    }
}
