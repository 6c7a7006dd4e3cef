//! Fuzzes the codec for Keeper's stream formats. The input is a format byte and a series of chunks, each with a method
//! byte and two lengths. In a compressed format, each chunk becomes a block with a valid checksum.

#![no_main]

use zooid_fuzz::memory::Bound;
use zooid_fuzz::{Bytes, target};
use zooid_node::keeper_codec::Codec;

// LZ4 expands a byte up to 255 times, and the decoded frames are a growing copy of that.
const BOUND: Bound = Bound {
    fixed: 64 << 10,
    per_byte: 2 << 10,
};

target!(BOUND, |input: &[u8]| {
    let mut input = Bytes(input);
    let format = input.byte();
    let (wide_xids, compressed) = (format & 1, format >> 1 & 1);
    let (version, flags) = match format >> 2 & 3 {
        0 => (10, vec![]),
        1 => (11, vec![compressed]),
        _ => (12, vec![wide_xids, compressed]),
    };
    let mut stream = [&[0, 0, 0, 45, 0, 0, 0, version], &flags[..], &[0; 41]].concat();
    let mut codec = Codec::detect(&stream, 1 << 20).expect("the version is one of Keeper's");
    while !input.is_empty() {
        let (method, content_size, size) = (input.byte(), input.short(), input.short());
        let payload = input.take(size);
        if version == 10 || compressed == 1 {
            let sizes = [payload.len() + 9, content_size].map(|size| (size as u32).to_le_bytes());
            let block = [&[method][..], &sizes[0], &sizes[1], payload].concat();
            let checksum = cityhash_rs::cityhash_102_128(&block).rotate_left(64);
            stream.extend(checksum.to_le_bytes());
            stream.extend(block);
        } else {
            stream.extend(payload);
        }
        loop {
            match codec.decode(&stream, &mut Vec::new()) {
                Ok(0) => break,
                Ok(consumed) => drop(stream.drain(..consumed)),
                Err(_) => return,
            }
        }
    }
});
