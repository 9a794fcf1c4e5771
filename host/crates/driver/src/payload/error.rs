//! The errors of payload decoding.

use coracle_contract::FrameError;

use super::STAMPED_VERSION;

/// An error from decoding a payload.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PayloadError {
    /// The payload ends too early.
    #[error("truncated payload: expected {needs} bytes at offset {offset}, found {has}")]
    Short {
        /// The offset of the failed read.
        offset: usize,
        /// The number of bytes needed.
        needs: usize,
        /// The number of bytes remaining.
        has: usize,
    },
    /// The payload has trailing bytes.
    #[error("invalid payload: {extra} trailing bytes")]
    Trailing {
        /// The number of trailing bytes.
        extra: usize,
    },
    /// The payload's version is unsupported.
    #[error("unsupported payload: version {version}, but this build reads up to {STAMPED_VERSION}")]
    Version {
        /// The version found.
        version: u8,
    },
    /// The payload's kind is unknown.
    #[error("invalid payload: unknown kind {kind}")]
    Kind {
        /// The kind found.
        kind: u8,
    },
    /// A command has flags this build does not know.
    #[error("invalid payload: unknown flags {flags:#04x} at offset {offset}")]
    Flags {
        /// The flags found.
        flags: u8,
        /// The offset of the flags.
        offset: usize,
    },
    /// The host's section and the frame disagree, or there is no command at all.
    #[error("invalid payload: {headers} command headers and {bodies} command bodies")]
    Count {
        /// The number of commands in the host's section.
        headers: usize,
        /// The number of commands in the frame.
        bodies: usize,
    },
    /// A run is empty, longer than its batch, or has another run or a key inside.
    #[error("invalid payload: the run at command {ordinal} is malformed")]
    Run {
        /// The position of the offending command.
        ordinal: usize,
    },
    /// The frame is malformed.
    #[error("payload: {0}")]
    Frame(#[from] FrameError),
    /// The settings of a state machine do not decode.
    #[error("invalid payload: machine settings: {reason}")]
    Spec {
        /// The decoder's error message.
        reason: String,
    },
}
