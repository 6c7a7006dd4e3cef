//! Splits the input into frames, and detects a four-letter word in place of the first frame.

use super::{CloseReason, Conn, DriverAction, State};
use crate::clients::keeper::{self, Dialect};
use zooid_proto::words::is_word;

impl Conn {
    /// Returns the next complete frame of `input`, without its length prefix.
    pub(super) fn next_frame<'i>(&self, input: &'i [u8]) -> Result<Option<&'i [u8]>, DriverAction> {
        let Some((head, rest)) = input.split_first_chunk::<4>() else {
            return Ok(None);
        };
        let established = !matches!(self.state, State::Handshake);
        if !established && is_word(head) {
            return Err(DriverAction::Word(*head));
        }
        let length = i32::from_be_bytes(*head);
        if length <= 0 || length > self.max_frame_bytes() {
            return Err(DriverAction::Close(CloseReason::NotAFrame {
                length,
                established,
            }));
        }
        Ok(rest.get(..length as usize))
    }

    /// The size above which a frame closes the connection.
    #[inline]
    pub(super) fn max_frame_bytes(&self) -> i32 {
        match self.dialect {
            Dialect::Keeper => {
                keeper::max_request_bytes(self.settings.max_frame_bytes, &self.handle)
            }
            _ => self.settings.max_frame_bytes,
        }
    }
}
