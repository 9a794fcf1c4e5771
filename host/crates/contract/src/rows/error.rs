//! Why rows cannot be read or written.

use std::io;

use super::{MAX_KEY_BYTES, MAX_NAME_BYTES, MAX_TABLES, MAX_VALUE_BYTES, MAX_VERSIONS};
use crate::Fault;

/// A local storage failure. Guests never see it.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("cannot access the fsm's table files: {0}")]
    Io(#[from] io::Error),
    #[error("the fsm's table files are damaged: {0}")]
    Damaged(String),
}

/// An error from writing or loading a row. All variants except `Store` are the same on every replica.
#[derive(Debug, thiserror::Error)]
pub enum RowsError {
    #[error(
        "the name of a table must be 1 to {MAX_NAME_BYTES} bytes of UTF-8 without control characters"
    )]
    Name,
    #[error("a key has {0} bytes, and may have {MAX_KEY_BYTES}")]
    Key(usize),
    #[error("a row has {0} bytes, and may have {MAX_VALUE_BYTES}: split it into several")]
    Value(usize),
    #[error("an fsm may have {MAX_TABLES} tables and indexes: clear one first")]
    Tables,
    #[error("a table may have rows of {MAX_VERSIONS} versions: write the oldest rows again first")]
    Versions,
    #[error(
        "the tables would have {needed} bytes, and may have {limit}: delete rows, or raise `store_bytes`"
    )]
    Full { needed: u64, limit: u64 },
    #[error("the rows in the file are malformed: {0}")]
    Malformed(&'static str),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl StoreError {
    /// Returns true for a transient shortage of disk space, memory or file descriptors.
    pub fn is_lack(&self) -> bool {
        /// `ENFILE` and `EMFILE` have no `ErrorKind`.
        const TOO_MANY_FILES: [Option<i32>; 2] = [Some(23), Some(24)];
        use io::ErrorKind::{OutOfMemory, QuotaExceeded, StorageFull};
        matches!(self, Self::Io(error) if TOO_MANY_FILES.contains(&error.raw_os_error())
            || matches!(error.kind(), OutOfMemory | QuotaExceeded | StorageFull))
    }
}

impl From<&StoreError> for Fault {
    fn from(error: &StoreError) -> Self {
        match error.is_lack() {
            true => Self::NoRoom(error.to_string()),
            false => Self::Host(error.to_string()),
        }
    }
}
