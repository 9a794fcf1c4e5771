//! `manual`: builds the manual as a searchable site, by running `packaging/book.py`.

use crate::{
    runs::{Failure, step},
    workspace::{command, target_folder},
};

/// Builds the site into `manual/` in Cargo's target directory, and checks its links.
pub(crate) fn build() -> Result<(), Failure> {
    let mut book = command("python3", "-B packaging/book.py");
    step("building the manual", book.arg(target_folder()?))
}
