//! Invariant violations, which occur only if a replica lost acknowledged data or runs different code.

/// A contradiction of committed or durable state, reported as [`Effect::Fatal`](crate::Effect::Fatal). Messages that
/// are merely malformed are dropped instead.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Violation(pub(crate) String);

macro_rules! violation {
    ($($arg:tt)*) => {
        Err($crate::violation::Violation(format!($($arg)*)))
    };
}

pub(crate) use violation;
