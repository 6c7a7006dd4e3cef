//! Applies the stream format that a ClickHouse Keeper client selected to a connection's input and
//! output.

use crate::net::filtered_socket::{FilteredSocket, MAX_IDLE_BUFFER_BYTES};
use bytes::{Buf, BytesMut};
use std::io;
use zooid_node::keeper_codec::{Codec, DETECTION_BYTES};
use zooid_proto::filter::FilterError;

/// The stream format of one client connection.
pub(super) enum StreamFormat {
    /// Too few bytes have arrived to tell.
    Undetected {
        max_request_bytes: usize,
    },
    /// ZooKeeper's frames, unchanged.
    Plain,
    Keeper(Box<KeeperStream>),
}

pub(super) struct KeeperStream {
    codec: Codec,
    /// Received bytes that are not decoded yet: at most one block and one read.
    encoded: BytesMut,
}

impl StreamFormat {
    /// Appends input in ZooKeeper's format, and returns `false` at the end of the stream. This
    /// method is cancel safe.
    pub(super) async fn read(
        &mut self,
        wire: &mut FilteredSocket,
        input: &mut BytesMut,
    ) -> io::Result<bool> {
        loop {
            let target = match self {
                StreamFormat::Keeper(stream) => {
                    if stream.decode(input)? {
                        return Ok(true);
                    }
                    &mut stream.encoded
                }
                _ => &mut *input,
            };
            if wire.read(target).await? == 0 {
                return Ok(false);
            }
            // No frame is shorter than the detection prefix, so `input` still starts with the
            // connection's first byte.
            if let StreamFormat::Undetected { max_request_bytes } = *self
                && input.len() >= DETECTION_BYTES
            {
                *self =
                    Codec::detect(input, max_request_bytes).map_or(StreamFormat::Plain, |codec| {
                        let encoded = input.split();
                        StreamFormat::Keeper(Box::new(KeeperStream { codec, encoded }))
                    });
            }
            if !matches!(self, StreamFormat::Keeper(_)) {
                return Ok(true);
            }
        }
    }

    /// Converts complete frames to the client's format.
    pub(super) fn encode(&mut self, output: &mut Vec<u8>) {
        if let StreamFormat::Keeper(stream) = self {
            let frames = std::mem::take(output);
            stream.codec.encode(&frames, output);
        }
    }
}

impl KeeperStream {
    /// Decodes buffered bytes until some output results, and returns whether any did.
    fn decode(&mut self, input: &mut BytesMut) -> io::Result<bool> {
        let mut decoded = Vec::new();
        while decoded.is_empty() {
            // The connection logs the reason of a `FilterError`.
            let consumed = (self.codec.decode(&self.encoded, &mut decoded))
                .map_err(|error| io::Error::other(FilterError::new(error.to_string())))?;
            if consumed == 0 {
                return Ok(false);
            }
            self.encoded.advance(consumed);
            if consumed > MAX_IDLE_BUFFER_BYTES {
                // Release the allocation of a large block.
                self.encoded = BytesMut::from(&self.encoded[..]);
            }
        }
        input.extend_from_slice(&decoded);
        Ok(true)
    }
}
