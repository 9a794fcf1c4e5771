//! Constructors of [`LogError`], and the guard against panics of redb.

use std::cell::Cell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use coracle_driver::LogError;

pub(crate) fn io_error(context: impl Into<String>) -> impl FnOnce(io::Error) -> LogError {
    move |source| LogError::Io {
        context: context.into(),
        source,
    }
}

/// Creates a corruption error that is not specific to a group.
pub(crate) fn damaged(reason: impl Into<String>) -> LogError {
    LogError::Damaged {
        group: 0,
        index: 0,
        reason: reason.into(),
    }
}

pub(crate) fn lost(reason: impl Into<String>) -> LogError {
    LogError::Lost {
        reason: reason.into(),
    }
}

pub(crate) fn refused(context: &str, reason: impl Into<String>) -> LogError {
    LogError::Engine {
        context: context.to_owned(),
        reason: reason.into(),
    }
}

thread_local! {
    /// The number of panics inside the current [`catch_engine_panic`] call, or `None` outside such a call.
    static PANICS: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Returns whether redb panicked again while unwinding from a panic on a corrupt log. The process then aborts, so only
/// the panic hook can report the cause. The hook must call this once per panic.
pub fn engine_cannot_unwind() -> bool {
    PANICS.with(|panics| {
        let now = panics.get().map(|before| before + 1);
        panics.set(now);
        now.is_some_and(|now| now > 1)
    })
}

/// Runs a redb operation and converts a panic into an error. redb panics on some corrupt files (measured: 87 of 200
/// seeds on a disk that ignores syncs).
pub(crate) fn catch_engine_panic<T>(
    context: &str,
    work: impl FnOnce() -> Result<T, LogError>,
) -> Result<T, LogError> {
    let outer = PANICS.replace(Some(0));
    let result = catch_unwind(AssertUnwindSafe(work));
    PANICS.set(outer);
    result.unwrap_or_else(|panic| {
        let message = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| panic.downcast_ref::<&str>().copied())
            .unwrap_or("no message");
        Err(damaged(format!(
            "{context}: the storage engine panicked: {message}"
        )))
    })
}

/// Returns the error that a store reports for all calls after `error` has stopped it.
pub(crate) fn stopped_error(error: &LogError) -> LogError {
    match error {
        LogError::Io { context, source } => LogError::Io {
            context: format!("stopped by an earlier error: {context}"),
            source: io::Error::new(source.kind(), source.to_string()),
        },
        LogError::Damaged {
            group,
            index,
            reason,
        } => LogError::Damaged {
            group: *group,
            index: *index,
            reason: reason.clone(),
        },
        LogError::Lost { reason } => lost(reason.clone()),
        LogError::Compacted { group, index } => LogError::Compacted {
            group: *group,
            index: *index,
        },
        LogError::Engine { context, reason } => refused(context, reason.clone()),
    }
}
