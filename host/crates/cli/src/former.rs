//! What earlier releases called otherwise. It keeps working, and the help does not show it.
//!
//! A flag of 461fb13 that has become an argument is a hidden option that conflicts with it. The argument stays required, so
//! that the usage line says so: a conflict excuses it.

use std::path::{Path, PathBuf};

/// The path that was given as an argument or with its former flag, where the parser requires one of them.
pub(super) fn either<'a>(argument: &'a Option<PathBuf>, flag: &'a Option<PathBuf>) -> &'a Path {
    let given = argument.as_deref().or(flag.as_deref());
    given.expect("invariant: the parser requires the argument or its former flag")
}

/// What people read for a check of `coracle test`. Reports for programs keep its name.
pub(super) fn title(check: &str) -> &str {
    match check {
        "groups" => "batches",
        name => name,
    }
}
