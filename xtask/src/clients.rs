//! Builds an installable package of each client library.

use std::{
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    runs::{Failure, output, say},
    workspace::{root, target_folder},
};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The top-level directory of the Go archive, which a `replace` directive points to.
const GO_FOLDER: &str = "coracle-client-go";

/// The build artifacts to omit when copying a source directory.
const LEFT_BEHIND: &[&str] = &["__pycache__", "dist", "node_modules"];

/// Builds the Python, TypeScript and Go packages, and returns a directory that contains only them.
pub(crate) fn build() -> Result<PathBuf, Failure> {
    let target = target_folder()?;
    let (folder, work) = (target.join("clients"), target.join("clients-build"));
    for made in [&folder, &work] {
        emptied(made)
            .map_err(|error| Failure::io(format_args!("empty {}", made.display()), &error))?;
    }
    // Build from copies, because the tools write into the source tree and do not package symbolic links.
    let copied = |language: &str, name: &str| {
        let copy = work.join(name);
        let done = copy_folder(&root().join("clients").join(language), &copy);
        done.map_err(|error| Failure::io(format_args!("copy clients/{language}"), &error))?;
        Ok(copy)
    };

    say("building the client for Python");
    let python = copied("python", "python")?;
    output(at(&python, "python3 -m pip wheel --no-deps . --wheel-dir").arg(&folder))?;

    say("building the client for TypeScript");
    let typescript = copied("typescript", "typescript")?;
    let install = "npm install --include=dev --prefer-offline --no-audit";
    output(&mut at(&typescript, install))?;
    output(at(&typescript, "npm pack --pack-destination").arg(&folder))?;

    say("packing the client for Go");
    copied("go", GO_FOLDER)?;
    let archive = folder.join(format!("{GO_FOLDER}-{VERSION}.tar.gz"));
    output(at(&work, "tar -czf").arg(archive).arg(GO_FOLDER))?;

    readable(&folder).map_err(|error| Failure::io("make the packages readable", &error))?;
    say(&format!("the packages are in {}", folder.display()));
    Ok(folder)
}

fn at(folder: &Path, line: &str) -> Command {
    let (program, arguments) = line.split_once(' ').unwrap_or((line, ""));
    let mut command = Command::new(program);
    command.current_dir(folder).args(arguments.split(' '));
    command
}

fn emptied(folder: &Path) -> io::Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    fs::create_dir_all(folder)
}

/// Makes the packages readable by all users. The wheel is created with owner-only permissions.
fn readable(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        fs::set_permissions(entry?.path(), fs::Permissions::from_mode(0o644))?;
    }
    Ok(())
}

fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let text = name.to_string_lossy();
        let (from, to) = (from.join(&name), to.join(&name));
        match from.is_dir() {
            _ if text.starts_with('.') || LEFT_BEHIND.contains(&&*text) => {}
            true => copy_folder(&from, &to)?,
            false => drop(fs::copy(from, to)?),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_packages_have_the_version_of_the_release() {
        for (file, line) in [
            ("python/pyproject.toml", format!("version = \"{VERSION}\"")),
            (
                "typescript/package.json",
                format!("\"version\": \"{VERSION}\""),
            ),
        ] {
            let text = fs::read_to_string(root().join("clients").join(file)).expect(file);
            assert!(text.contains(&line), "clients/{file}: want {line}");
        }
    }
}
