//! Locates the workspace's directories and creates commands that run in them.

use std::{
    ffi::{OsStr, OsString},
    path::{Path, PathBuf},
    process::Command,
};

use crate::runs::{Failure, output};

/// Returns the root directory of the workspace.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("xtask is a subdirectory of the workspace")
}

/// Returns the cargo that runs xtask.
pub(crate) fn cargo_program() -> OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

/// Returns the command `git LINE` in the workspace. `line` is split at spaces.
pub(crate) fn git(line: &str) -> Command {
    command("git", line)
}

/// Returns the command `cargo LINE` in the workspace. `line` is split at spaces.
pub(crate) fn cargo(line: &str) -> Command {
    command(cargo_program(), line)
}

/// Returns a command that runs `program` in the workspace, with an environment in which it can run cargo.
pub(crate) fn command(program: impl AsRef<OsStr>, line: &str) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root()).args(line.split_whitespace());
    // Remove the variables that cargo set for xtask. Build scripts that track them, such as that of `ring`, would
    // otherwise cause rebuilds on every switch between `cargo` and `cargo xtask`.
    let ours = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(ours) {
            command.env_remove(name);
        }
    }
    command
}

/// Returns the command `cargo LINE` in the workspace that compares the core with other Raft implementations.
pub(crate) fn peers(line: &str) -> Result<Command, Failure> {
    let mut command = cargo(line);
    command
        .current_dir(root().join("tests/peers"))
        .env("CARGO_TARGET_DIR", target_folder()?.join("peers"));
    Ok(command)
}

/// `cargo LINE`, in the workspace of the model checker.
pub(crate) fn model(line: &str) -> Result<Command, Failure> {
    let mut command = cargo(line);
    command
        .current_dir(root().join("tests/model"))
        .env("CARGO_TARGET_DIR", target_folder()?.join("model"));
    Ok(command)
}

/// Returns Cargo's configured target directory.
pub(crate) fn target_folder() -> Result<PathBuf, Failure> {
    let metadata = output(&mut cargo("metadata --no-deps --format-version 1"))?;
    json_text(&metadata, "target_directory")
        .map(PathBuf::from)
        .ok_or_else(|| {
            Failure::Other("cannot find target_directory in the output of `cargo metadata`".into())
        })
}

/// Returns the first string field with this name. It handles only the escapes that the project's paths need.
pub(crate) fn json_text(json: &str, name: &str) -> Option<String> {
    let (_, after) = json.split_once(&format!("\"{name}\":\""))?;
    let mut text = String::new();
    let mut letters = after.chars();
    loop {
        match letters.next()? {
            '"' => return Some(text),
            '\\' => text.push(letters.next()?),
            letter => text.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_with_its_escapes() {
        let json = r#"{"a":[1],"target_directory":"/with \"quotes\"\\","b":"c"}"#;
        assert_eq!(
            json_text(json, "target_directory").as_deref(),
            Some(r#"/with "quotes"\"#)
        );
        assert_eq!(json_text(json, "missing"), None);
        assert_eq!(json_text(r#"{"a":"cut"#, "a"), None);
    }
}
