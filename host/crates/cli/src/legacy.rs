//! Support for names from earlier releases, which still work but are hidden from the help.
//!
//! Each flag of the first release that became a positional argument is now a hidden option that conflicts with that
//! argument. The argument is declared as required so that the usage line shows it. clap waives the requirement when a
//! conflicting option is present.

use std::path::{Path, PathBuf};

/// Returns the path from the positional argument or from its former flag. The parser requires one of the two.
pub(super) fn either<'a>(argument: &'a Option<PathBuf>, flag: &'a Option<PathBuf>) -> &'a Path {
    let given = argument.as_deref().or(flag.as_deref());
    given.expect("invariant: the parser requires the argument or its former flag")
}

/// Returns the display name of a `coracle test` check. Machine-readable reports keep the original name.
pub(super) fn title(check: &str) -> &str {
    match check {
        "groups" => "batches",
        name => name,
    }
}
