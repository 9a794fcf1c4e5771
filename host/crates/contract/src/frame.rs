//! The packed formats in which commands go into a guest and outcomes come out.
//!
//! ```text
//! commands:  n u32 | n x (len u32 | bytes)                       little-endian, unpadded
//! outcomes:  n u32 | n x (0 ok, 1 refused: u8 | len u32 | bytes)
//! ```

use std::ops::Range;

use bytes::Bytes;

use crate::{Limits, Reply};

/// The size of an outcome's status and length fields.
pub const OUTCOME_HEADER: usize = 5;

/// The minimum size of an encoded command, which is its length field.
const MIN_COMMAND: usize = 4;

/// A frame that violates the contract.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The frame ends too early.
    #[error("frame: ends inside the field at offset {offset}")]
    Short {
        /// The offset of the truncated field.
        offset: usize,
    },
    /// The frame has trailing bytes.
    #[error("frame: {extra} bytes after its end")]
    Trailing {
        /// The number of trailing bytes.
        extra: usize,
    },
    /// The number of outcomes differs from the number of commands.
    #[error("frame: {outcomes} outcomes for {commands} commands")]
    Count {
        /// The number of outcomes in the frame.
        outcomes: u32,
        /// The number of commands that were applied.
        commands: usize,
    },
    /// An outcome is neither ok nor refused.
    #[error("frame: outcome {ordinal} has status {status}")]
    Status {
        /// The outcome's position in the frame.
        ordinal: usize,
        /// The invalid status.
        status: u8,
    },
    /// One reply, or all together, are larger than the limit.
    #[error("frame: replies of {bytes} bytes, the limit is {limit}")]
    TooLarge {
        /// The size of the reply or replies.
        bytes: u64,
        /// The limit.
        limit: u64,
    },
    /// An effect is of a kind that this build does not know.
    #[error("frame: outcome {ordinal} has an effect of kind {kind}")]
    Effect {
        /// The outcome's position in the frame.
        ordinal: usize,
        /// The unknown kind.
        kind: u8,
    },
    /// A topic is empty, too long, or not printable text.
    #[error(
        "frame: outcome {ordinal} has a topic that is not printable text of 1 to {} bytes",
        crate::MAX_TOPIC_BYTES
    )]
    Topic {
        /// The outcome's position in the frame.
        ordinal: usize,
    },
}

/// Appends the frame of these commands, each below 4 GiB.
pub fn write_commands<'a>(out: &mut Vec<u8>, commands: impl ExactSizeIterator<Item = &'a [u8]>) {
    out.extend((commands.len() as u32).to_le_bytes());
    for command in commands {
        out.extend((command.len() as u32).to_le_bytes());
        out.extend(command);
    }
}

/// Validates a frame of commands and returns each command's byte range.
///
/// # Errors
/// Fails if the frame is truncated or has trailing bytes.
pub fn read_commands(frame: &[u8]) -> Result<Vec<Range<usize>>, FrameError> {
    let mut reader = Reader { frame, at: 0 };
    let count = reader.u32()?;
    // Cap the allocation, because the count is untrusted.
    let mut commands = Vec::with_capacity((count as usize).min(frame.len() / MIN_COMMAND));
    for _ in 0..count {
        let len = reader.u32()? as usize;
        commands.push(reader.at..reader.at + len);
        reader.take(len)?;
    }
    reader.end()?;
    Ok(commands)
}

/// Decodes the answer to a frame of `commands` and checks it against `limits`. The replies share the frame's memory.
///
/// # Errors
/// Fails if the guest violated the contract, which makes the call a bad result.
pub fn read_outcomes(
    frame: &Bytes,
    commands: usize,
    limits: &Limits,
) -> Result<Vec<Reply>, FrameError> {
    let mut reader = Reader { frame, at: 0 };
    let outcomes = reader.u32()?;
    if outcomes as usize != commands {
        return Err(FrameError::Count { outcomes, commands });
    }
    let mut replies = Vec::with_capacity(commands);
    let mut total = 0;
    for ordinal in 0..commands {
        let [status] = reader.array()?;
        let len = reader.u32()?;
        let reply = reader.take(len as usize)?;
        check_reply_size(u64::from(len), limits.reply_bytes)?;
        total += u64::from(len);
        check_reply_size(total, limits.group_reply_bytes)?;
        replies.push(match status {
            0 => Reply::Ok(frame.slice_ref(reply)),
            1 => Reply::Refused(frame.slice_ref(reply)),
            status => return Err(FrameError::Status { ordinal, status }),
        });
    }
    reader.end()?;
    Ok(replies)
}

pub(crate) fn check_reply_size(bytes: u64, limit: u64) -> Result<(), FrameError> {
    if bytes > limit {
        return Err(FrameError::TooLarge { bytes, limit });
    }
    Ok(())
}

pub(crate) struct Reader<'a> {
    frame: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(frame: &'a [u8]) -> Self {
        Self { frame, at: 0 }
    }

    /// Reads a length-prefixed byte string.
    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], FrameError> {
        let len = self.u32()?;
        self.take(len as usize)
    }

    fn rest(&self) -> &'a [u8] {
        &self.frame[self.at..]
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], FrameError> {
        let offset = self.at;
        let taken = self.rest().get(..len).ok_or(FrameError::Short { offset })?;
        self.at += len;
        Ok(taken)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], FrameError> {
        let offset = self.at;
        let taken = self
            .rest()
            .first_chunk()
            .ok_or(FrameError::Short { offset })?;
        self.at += N;
        Ok(*taken)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, FrameError> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn end(&self) -> Result<(), FrameError> {
        match self.rest().len() {
            0 => Ok(()),
            extra => Err(FrameError::Trailing { extra }),
        }
    }
}

#[cfg(test)]
mod tests;
