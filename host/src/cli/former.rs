//! Flags of release 461fb13 that have become arguments. They keep working, and the help does not show them.
//!
//! Each is a hidden option that conflicts with its argument. The argument stays required, so that the usage line
//! says so: a conflict excuses it.

use std::path::{Path, PathBuf};

/// The path that was given as an argument or with its former flag, where the parser requires one of them.
pub(super) fn either<'a>(argument: &'a Option<PathBuf>, flag: &'a Option<PathBuf>) -> &'a Path {
    let given = argument.as_deref().or(flag.as_deref());
    given.expect("invariant: the parser requires one of them")
}
