//! Reads and writes ClickHouse's compressed blocks.
//!
//! A block is a CityHash128 (version 1.0.2) of the remaining bytes, a method byte, the size of the
//! header and payload, the size of the contents, and the payload. Numbers are little-endian.

use crate::keeper_codec::error::CodecError;
use lz4_flex::block::{compress, decompress_into, get_maximum_output_size};

const CHECKSUM_BYTES: usize = 16;
/// The method byte and the two sizes.
const HEADER_BYTES: usize = 9;
const LZ4: u8 = 0x82;
const STORED: u8 = 0x02;

/// ClickHouse fills a block with up to this many bytes, whatever the server's request limit is.
pub(super) const BLOCK_BYTES: usize = 1 << 20;

/// One byte of an LZ4 payload yields at most this many bytes.
const MAX_LZ4_RATIO: usize = 255;

/// Decodes the first block of `input`. Returns its contents and its encoded size, or `None` if the
/// block is incomplete.
pub(super) fn read(input: &[u8], limit: usize) -> Result<Option<(Vec<u8>, usize)>, CodecError> {
    let Some((expected, rest)) = input.split_first_chunk::<CHECKSUM_BYTES>() else {
        return Ok(None);
    };
    let Some(&[method, a, b, c, d, ref content_size @ ..]) = rest.first_chunk::<HEADER_BYTES>()
    else {
        return Ok(None);
    };
    if method != LZ4 && method != STORED {
        return Err(CodecError::UnknownMethod(method));
    }
    // Both sizes are checked before the payload is awaited, which bounds the caller's buffer too.
    let size = u32::from_le_bytes([a, b, c, d]) as usize;
    let content_size = u32::from_le_bytes(*content_size) as usize;
    let payload_size = size.saturating_sub(HEADER_BYTES);
    if content_size > limit || payload_size > get_maximum_output_size(limit) {
        let size = content_size.max(payload_size);
        return Err(CodecError::BlockTooLarge { size, limit });
    }
    if size < HEADER_BYTES || content_size > payload_size.saturating_mul(MAX_LZ4_RATIO) {
        return Err(CodecError::CorruptBlock);
    }
    let Some(block) = rest.get(..size) else {
        return Ok(None);
    };
    if checksum(block) != *expected {
        return Err(CodecError::ChecksumMismatch);
    }
    let payload = &block[HEADER_BYTES..];
    let content = if method == STORED {
        payload.to_vec()
    } else {
        let mut content = vec![0; content_size];
        let written = decompress_into(payload, &mut content).or(Err(CodecError::CorruptBlock))?;
        content.truncate(written);
        content
    };
    if content.len() != content_size {
        return Err(CodecError::CorruptBlock);
    }
    Ok(Some((content, CHECKSUM_BYTES + size)))
}

/// Appends `content` as one or more blocks.
pub(super) fn write(content: &[u8], out: &mut Vec<u8>) {
    for chunk in content.chunks(BLOCK_BYTES) {
        // Even if it expands the chunk: ClickHouse rejects a stream that mixes methods.
        let payload = compress(chunk);
        let start = out.len();
        out.extend_from_slice(&[0; CHECKSUM_BYTES]);
        out.push(LZ4);
        out.extend_from_slice(&((HEADER_BYTES + payload.len()) as u32).to_le_bytes());
        out.extend_from_slice(&(chunk.len() as u32).to_le_bytes());
        out.extend_from_slice(&payload);
        let (slot, block) = out[start..].split_at_mut(CHECKSUM_BYTES);
        slot.copy_from_slice(&checksum(block));
    }
}

fn checksum(block: &[u8]) -> [u8; CHECKSUM_BYTES] {
    // The library returns the first half of the hash in the high bits.
    let hash = cityhash_rs::cityhash_102_128(block);
    hash.rotate_left(64).to_le_bytes()
}
