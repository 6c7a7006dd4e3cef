//! The layout of a transaction log file, shared by its writer and its reader.

/// Magic number at the start of a log file.
pub const MAGIC: [u8; 4] = *b"ZKLG";

/// Length of the file header in bytes.
pub const HEADER_LEN: u64 = 16;

/// Length of an entry's checksum and length fields in bytes.
pub const ENTRY_HEADER_BYTES: usize = 12;

/// The byte that terminates an entry.
pub const END_BYTE: u8 = b'B';

/// Length in bytes of the transaction header that starts every payload.
pub const TXN_HEADER_BYTES: usize = 32;

/// Returns the zxid in a payload, or `None` if the payload is shorter than a transaction header.
pub fn payload_zxid(payload: &[u8]) -> Option<i64> {
    let bytes = payload.get(..TXN_HEADER_BYTES)?.get(12..20)?;
    Some(i64::from_be_bytes(bytes.try_into().ok()?))
}

/// Returns a transaction's Unix time in milliseconds, or `None` if the payload is too short.
#[inline]
pub fn payload_time(payload: &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(*payload.get(20..)?.first_chunk()?))
}
