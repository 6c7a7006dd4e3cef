//! Tests the codec against streams built from the description of Keeper's formats.

use zooid_node::keeper_codec::{Codec, CodecError};

const LIMIT: usize = 0xf_ffff;
const GET_DATA: i32 = 4;
const PING: i32 = 11;
const TRACE: &[u8] = b"\x01123e4567-e89b-12d3-a456-426614174000\n42\nvendor=a\\nb\n1\n";

/// The protocol version and its flag bytes.
type Format = (i32, &'static [u8]);

const COMPRESSED: Format = (10, &[]);
const WIDE: Format = (11, &[0]);
const TRACED: Format = (12, &[0, 0]);

fn frame(parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    [&(body.len() as i32).to_be_bytes()[..], &body].concat()
}

fn connect((version, flags): Format) -> Vec<u8> {
    let rest: Vec<u8> = (1..=41).collect();
    [&45_i32.to_be_bytes(), &version.to_be_bytes(), flags, &rest].concat()
}

fn block(method: u8, payload: &[u8], content_size: usize) -> Vec<u8> {
    let sizes = [payload.len() + 9, content_size].map(|size| (size as u32).to_le_bytes());
    let rest = [&[method][..], &sizes[0], &sizes[1], payload].concat();
    let hash = cityhash_rs::cityhash_102_128(&rest).rotate_left(64);
    [&hash.to_le_bytes()[..], &rest].concat()
}

fn lz4(content: &[u8]) -> Vec<u8> {
    block(0x82, &lz4_flex::block::compress(content), content.len())
}

fn decode(codec: &mut Codec, chunks: &[&[u8]]) -> Result<Vec<u8>, CodecError> {
    let (mut input, mut out) = (Vec::new(), Vec::new());
    for chunk in chunks {
        input.extend_from_slice(chunk);
        while let consumed @ 1.. = codec.decode(&input, &mut out)? {
            input.drain(..consumed);
        }
    }
    assert_eq!(input, [0; 0], "unconsumed input");
    Ok(out)
}

fn encode(codec: &mut Codec, frames: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    codec.encode(frames, &mut out);
    out
}

fn connected(format: Format) -> Codec {
    let mut codec = Codec::detect(&connect(format), LIMIT).unwrap();
    decode(&mut codec, &[&connect(format)]).unwrap();
    let response = encode(&mut codec, &frame(&[&[0; 4], &[7; 33]]));
    assert_eq!(response, frame(&[&format.0.to_be_bytes(), &[7; 33]]));
    codec
}

#[test]
fn other_clients_are_not_detected() {
    for version in [0, 9, 13, 42, -1] {
        assert!(Codec::detect(&connect((version, &[])), LIMIT).is_none());
    }
    assert!(Codec::detect(&frame(&[&10_i32.to_be_bytes(), &[0; 40]]), LIMIT).is_none());
    assert!(Codec::detect(&connect(COMPRESSED)[..7], LIMIT).is_none());
}

#[test]
fn every_format_decodes_when_split_at_any_byte() {
    let formats: [Format; 7] = [
        COMPRESSED,
        WIDE,
        (11, &[1]),
        TRACED,
        (12, &[0, 1]),
        (12, &[1, 0]),
        (12, &[1, 1]),
    ];
    let requests: [(i32, i32, &[u8], &[u8]); 3] = [
        (1, GET_DATA, b"\0\0\0\x02/a\0", TRACE),
        (-2, PING, b"", b"\0"),
        (2, GET_DATA, &[b'\n'; 90], b"\0"),
    ];
    for format @ (version, flags) in formats {
        let wide = version == 11 || version == 12 && flags[0] == 1;
        let (mut stream, mut expected) = (Vec::new(), connect((0, &[])));
        for (xid, opcode, body, trailer) in requests {
            let xid = i64::from(xid).to_be_bytes();
            let sent = if wide { &xid[..] } else { &xid[4..] };
            stream.extend(frame(&[sent, &opcode.to_be_bytes(), body]));
            stream.extend(if version == 12 { trailer } else { &[] });
            expected.extend(frame(&[&xid[4..], &opcode.to_be_bytes(), body]));
        }
        if flags.last() != Some(&0) {
            // The first block ends inside a header.
            let (first, second) = stream.split_at(6);
            stream = [block(0x02, first, first.len()), lz4(second)].concat();
        }
        let stream = [connect(format), stream].concat();
        for at in 0..stream.len() {
            let mut codec = Codec::detect(&stream, LIMIT).unwrap();
            let decoded = decode(&mut codec, &[&stream[..at], &stream[at..]]);
            assert_eq!(decoded.as_ref(), Ok(&expected), "{format:?} split at {at}");
        }
    }
}

#[test]
fn replies_carry_the_full_xid_of_their_request() {
    let mut codec = connected(WIDE);
    // Two share their low half, and two have a low half that is a reserved xid.
    let xids = [5, (1 << 32) + 5, u32::MAX.into(), (7 << 32) - 2, i64::MAX];
    let mut narrow = Vec::new();
    for xid in xids {
        let request = frame(&[&xid.to_be_bytes(), &GET_DATA.to_be_bytes()]);
        let decoded = decode(&mut codec, &[&request]).unwrap();
        assert!(decoded[4] < 0x80, "{xid} became negative");
        narrow.push(decoded[4..8].to_vec());
    }
    for (xid, narrow) in xids.iter().zip(narrow) {
        let replies = [frame(&[&[0xff; 4], b"event"]), frame(&[&narrow, b"reply"])];
        let expected = [
            frame(&[&[0xff; 8], b"event"]),
            frame(&[&xid.to_be_bytes(), b"reply"]),
        ];
        assert_eq!(encode(&mut codec, &replies.concat()), expected.concat());
    }
}

#[test]
fn the_checksum_matches_a_block_that_clickhouse_accepts() {
    let checksum = 0x00ed_6e0c_2fdd_328d_1616_c79f_b5f4_e856_u128.to_be_bytes();
    let reply = frame(&[&(-2_i32).to_be_bytes(), &1_i64.to_be_bytes(), &[0; 4]]);
    let sample = [&checksum[..], b"\x02\x1d\0\0\0\x14\0\0\0", &reply].concat();
    assert_eq!(decode(&mut connected(COMPRESSED), &[&sample]), Ok(reply));
}

#[test]
fn each_reply_is_compressed_in_blocks_of_its_own() {
    let (small, large) = (frame(&[&[1; 16]]), frame(&[&vec![2; 3 << 20]]));
    let separate = [&small, &large, &small].map(|one| encode(&mut connected(COMPRESSED), one));
    let replies = [&small[..], &large, &small].concat();
    let encoded = encode(&mut connected(COMPRESSED), &replies);
    assert_eq!(encoded, separate.concat());
    assert!(encoded.len() < replies.len() / 100);
    assert!(decode(&mut connected(COMPRESSED), &[&encoded]) == Ok(replies));
}

#[test]
fn an_incompressible_reply_uses_the_same_method() {
    let reply = frame(&[b"no repetition"]);
    assert_eq!(encode(&mut connected(COMPRESSED), &reply), lz4(&reply));
}

#[test]
fn malformed_blocks_are_rejected() {
    let ping = frame(&[&[0; 8]]);
    let mut damaged = lz4(&ping);
    damaged[0] ^= 1;
    // Only a header: the size alone must be refused.
    let huge_payload = [&[0; 16][..], b"\x82\xff\xff\xff\xff\x01\0\0\0"].concat();
    let too_large = |size| CodecError::BlockTooLarge {
        size,
        limit: 1 << 20,
    };
    let cases = [
        (damaged, CodecError::ChecksumMismatch),
        (block(0x90, &ping, 12), CodecError::UnknownMethod(0x90)),
        (block(0x82, &ping, 0xffff_ffff), too_large(0xffff_ffff)),
        (huge_payload, too_large(0xffff_ffff - 9)),
        (block(0x82, &ping, 1 << 20), CodecError::CorruptBlock),
        (block(0x82, &[0xff; 3], 12), CodecError::CorruptBlock),
        (block(0x02, &ping, 13), CodecError::CorruptBlock),
        (
            vec![2; 17].into_iter().chain([0; 8]).collect(),
            CodecError::CorruptBlock,
        ),
    ];
    for (input, error) in cases {
        assert_eq!(decode(&mut connected(COMPRESSED), &[&input]), Err(error));
    }
}

#[test]
fn malformed_requests_are_rejected() {
    let ping = frame(&[&[0; 8]]);
    let traced = |trailer: &[u8]| decode(&mut connected(TRACED), &[&ping, trailer]);
    assert_eq!(traced(&[2]), Err(CodecError::InvalidBool(2)));
    let limit = 32 << 10;
    let endless = traced(&vec![1; 2 * limit]);
    assert_eq!(endless, Err(CodecError::TraceContextTooLong { limit }));
    let narrow_xid = decode(&mut connected(WIDE), &[&ping, &ping]);
    assert_eq!(narrow_xid, Err(CodecError::ShortRequest(8)));
}
