//! Converts frames with 64-bit xids and tracing contexts to and from ZooKeeper's frames.

use crate::keeper_codec::error::CodecError;
use std::collections::VecDeque;

/// A tracing context has a trace ID, a span ID, a trace state and flags, one per line.
const TRACE_LINES: u8 = 4;
/// The W3C limits on a trace state allow about 16 KiB.
const MAX_TRACE_BYTES: usize = 32 << 10;

const PING_OPCODE: i32 = 11;

/// The part of a request that the next input byte belongs to.
enum RequestPart {
    /// The length, xid and opcode.
    Header,
    Body {
        remaining: usize,
    },
    /// The flag that says whether a tracing context follows.
    TraceFlag,
    TraceContext {
        lines: u8,
        bytes: usize,
    },
}

/// Translates the frames of one connection.
///
/// Request bodies are passed on as they arrive, so the server's limits on request size and memory
/// apply as for any other client.
pub(super) struct FrameTranslator {
    wide_xids: bool,
    tracing: bool,
    part: RequestPart,
    /// The received bytes of an incomplete header.
    header: Vec<u8>,
    /// The 64-bit xids of unanswered requests, oldest first.
    unanswered: VecDeque<i64>,
}

impl FrameTranslator {
    pub(super) fn new(wide_xids: bool, tracing: bool) -> FrameTranslator {
        FrameTranslator {
            wide_xids,
            tracing,
            part: RequestPart::Header,
            header: Vec::new(),
            unanswered: VecDeque::new(),
        }
    }

    /// Consumes all of `input`, which may start and end anywhere in a request.
    pub(super) fn requests(
        &mut self,
        mut input: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        while let Some(&byte) = input.first() {
            let mut used = 1;
            self.part = match self.part {
                RequestPart::Header => {
                    let size = if self.wide_xids { 16 } else { 12 };
                    used = input.len().min(size - self.header.len());
                    self.header.extend_from_slice(&input[..used]);
                    if self.header.len() < size {
                        return Ok(());
                    }
                    let remaining = self.translate_header(out)?;
                    self.body(remaining)
                }
                RequestPart::Body { remaining } => {
                    used = input.len().min(remaining);
                    out.extend_from_slice(&input[..used]);
                    self.body(remaining - used)
                }
                RequestPart::TraceFlag if boolean(byte)? => {
                    RequestPart::TraceContext { lines: 0, bytes: 0 }
                }
                RequestPart::TraceFlag => RequestPart::Header,
                RequestPart::TraceContext {
                    bytes: MAX_TRACE_BYTES,
                    ..
                } => {
                    let limit = MAX_TRACE_BYTES;
                    return Err(CodecError::TraceContextTooLong { limit });
                }
                RequestPart::TraceContext { lines, bytes } => {
                    match lines + u8::from(byte == b'\n') {
                        TRACE_LINES => RequestPart::Header,
                        lines => RequestPart::TraceContext {
                            lines,
                            bytes: bytes + 1,
                        },
                    }
                }
            };
            input = &input[used..];
        }
        Ok(())
    }

    fn body(&self, remaining: usize) -> RequestPart {
        match remaining {
            0 if self.tracing => RequestPart::TraceFlag,
            0 => RequestPart::Header,
            _ => RequestPart::Body { remaining },
        }
    }

    /// Appends the buffered header in ZooKeeper's form, and returns the size of the body.
    fn translate_header(&mut self, out: &mut Vec<u8>) -> Result<usize, CodecError> {
        let size = self.header.len();
        let length = i32_at(&self.header, 0);
        let opcode = i32_at(&self.header, size - 4);
        let body = length.saturating_sub(size as i32 - 4);
        if body < 0 {
            return Err(CodecError::ShortRequest(length));
        }
        let mut xid = i32_at(&self.header, 4);
        if self.wide_xids {
            let wide = i64::from(xid) << 32 | i64::from(i32_at(&self.header, 8) as u32);
            xid = narrow(wide);
            // A ping is always answered with the xid -2, so its entry would never be removed.
            if opcode != PING_OPCODE && xid >= 0 {
                self.unanswered.push_back(wide);
            }
        }
        out.extend([body + 8, xid, opcode].iter().flat_map(|n| n.to_be_bytes()));
        self.header.clear();
        Ok(body as usize)
    }

    /// Appends a reply or event, or its first part, in the client's form.
    pub(super) fn reply(&mut self, frame: &[u8], out: &mut Vec<u8>) {
        if !self.wide_xids {
            return out.extend_from_slice(frame);
        }
        let xid = i32_at(frame, 4);
        // Replies follow the order of requests, so the match is normally the first entry. Events
        // and other reserved xids are negative and have no entry.
        let position = (xid >= 0).then(|| self.unanswered.iter().position(|x| narrow(*x) == xid));
        let wide = position.flatten().and_then(|at| self.unanswered.remove(at));
        out.extend_from_slice(&(i32_at(frame, 0) + 4).to_be_bytes());
        out.extend_from_slice(&wide.unwrap_or(xid.into()).to_be_bytes());
        out.extend_from_slice(&frame[8..]);
    }
}

/// Maps an xid to 32 bits. Only an xid that is negative in 32 bits stays negative: the low half of
/// a large xid must not turn into a reserved one, such as -1 for events.
fn narrow(xid: i64) -> i32 {
    i32::try_from(xid).unwrap_or(xid as i32 & i32::MAX)
}

pub(super) fn i32_at(bytes: &[u8], at: usize) -> i32 {
    i32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

pub(super) fn boolean(byte: u8) -> Result<bool, CodecError> {
    match byte {
        0 | 1 => Ok(byte == 1),
        _ => Err(CodecError::InvalidBool(byte)),
    }
}
