//! An incremental parser for commands in packed frames.
//!
//! *Packed* is the binary batch format, in which each command is prefixed with its length.

use bytes::{Buf as _, Bytes, BytesMut};
use coracle_client::Code;

use crate::api::ApiError;
use crate::api::http::request::bad_request;

#[derive(Debug, Default)]
pub(super) struct Packed {
    /// The maximum size of a command.
    limit: usize,
    buffer: BytesMut,
    /// The number of commands remaining in the current frame.
    left: u32,
    taken: u64,
}

impl Packed {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            ..Self::default()
        }
    }

    pub(super) fn push(&mut self, piece: &[u8]) {
        self.buffer.extend_from_slice(piece);
    }

    /// Returns the number of buffered bytes.
    pub(super) fn waiting(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the next complete command and its number.
    pub(super) fn take(&mut self, has_ended: bool) -> Result<Option<(u64, Bytes)>, ApiError> {
        const START: usize = size_of::<u32>();
        while self.left == 0
            && let Ok(count) = self.buffer.try_get_u32_le()
        {
            self.left = count;
        }
        let length = (&self.buffer[..]).try_get_u32_le().unwrap_or(0) as usize;
        if length > self.limit {
            let detail = format!("line {} has more than {} bytes", self.taken + 1, self.limit);
            return Err(ApiError::new(Code::TooLarge, detail));
        }
        if self.buffer.len() < START + length {
            return match has_ended && (self.left > 0 || !self.buffer.is_empty()) {
                true => Err(bad_request(
                    "the request body ends in the middle of a packed frame".into(),
                )),
                false => Ok(None),
            };
        }
        (self.taken, self.left) = (self.taken + 1, self.left.saturating_sub(1));
        let command = self.buffer.split_to(START + length).freeze();
        Ok(Some((self.taken, command.slice(START..))))
    }
}
