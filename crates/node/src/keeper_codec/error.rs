//! Defines the errors of a malformed client stream.

/// A malformed stream. The connection must be closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CodecError {
    /// A flag byte is neither 0 nor 1.
    #[error("invalid boolean {0} in a Keeper handshake or tracing context")]
    InvalidBool(u8),
    /// A request's length leaves no room for its xid and opcode.
    #[error("request length {0} is too short for an xid and an opcode")]
    ShortRequest(i32),
    /// A tracing context exceeds its size limit.
    #[error("a request's tracing context is longer than {limit} bytes")]
    TraceContextTooLong {
        /// The limit, in bytes.
        limit: usize,
    },
    /// A block uses a compression method other than LZ4 or none.
    #[error("unsupported compression method {0:#04x}: expected LZ4 (0x82) or none (0x02)")]
    UnknownMethod(u8),
    /// A block declares more bytes than one request may have.
    #[error("a compressed block declares {size} bytes, but the limit is {limit} (jute.maxbuffer)")]
    BlockTooLarge {
        /// The declared size, in bytes.
        size: usize,
        /// The limit, in bytes.
        limit: usize,
    },
    /// A block does not match its checksum.
    #[error("checksum mismatch in a compressed block")]
    ChecksumMismatch,
    /// A block's payload does not decompress to the declared size.
    #[error("a compressed block does not decompress to its declared size")]
    CorruptBlock,
}
