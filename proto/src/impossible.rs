//! Invariant violations, which occur only if a replica lost acknowledged data or runs different code.

/// A contradiction of committed or durable state, reported as [`Effect::Fatal`](crate::Effect::Fatal). Messages that
/// are merely malformed are dropped instead.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Impossible(pub(crate) String);

macro_rules! impossible {
    ($($arg:tt)*) => {
        Err($crate::impossible::Impossible(format!($($arg)*)))
    };
}

pub(crate) use impossible;
