//! Configures Cargo for a release build that does not depend on the paths of the build machine.
//!
//! Cargo's `trim-paths` option is unstable, and `RUSTFLAGS` would override the project's own flags. A wrapper around
//! rustc can add flags for each package instead.

use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use tempfile::NamedTempFile;

use crate::BuildError;

const WRAPPER: &str = include_str!("rustc-wrapper.sh");

/// Adds the profile and the wrapper to a `cargo build` command.
pub(crate) fn configure(cargo: &mut Command, project: &Path) -> Result<(), BuildError> {
    // Install the wrapper in the project, because the system's temporary directory may forbid running programs.
    let folder = project.join("target");
    let wrapper = folder.join("coracle-rustc");
    install(&folder, &wrapper).map_err(BuildError::file("write", &wrapper))?;
    let inner = std::env::var_os("RUSTC_WRAPPER").unwrap_or_default();
    cargo
        .env("CORACLE_INNER_WRAPPER", inner)
        .env("RUSTC_WRAPPER", wrapper);
    // Remove inherited variables that the wrapper would mistake for a description of the crate being compiled.
    cargo.env_remove("CARGO_CRATE_NAME").env_remove("OUT_DIR");
    // Cargo does not rebuild when the wrapper changes, so the artifacts of `cargo build --release` must stay separate.
    cargo.args([
        "--profile=coracle",
        "--config=profile.coracle.inherits='release'",
        // An overflow fails the call, as in unit tests. Otherwise it would wrap around and be stored.
        "--config=profile.coracle.overflow-checks=true",
    ]);
    Ok(())
}

/// Replaces the wrapper atomically, because another build may be running it.
fn install(folder: &Path, wrapper: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    let mut file = NamedTempFile::new_in(folder)?;
    file.write_all(WRAPPER.as_bytes())?;
    file.as_file()
        .set_permissions(Permissions::from_mode(0o755))?;
    Ok(file.into_temp_path().persist(wrapper)?)
}
