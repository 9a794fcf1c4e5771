//! Checks the dependencies' licences and advisories, and looks for patch releases of Wasmtime.

use std::{fs, process::Command};

use crate::{
    runs::{Failure, answers, output, skip, step},
    workspace::{cargo, root},
};

/// Runs the checks and returns warnings. Findings that depend on the network, or can change without a commit, are
/// warnings instead of errors.
pub(crate) fn check() -> Result<Vec<String>, Failure> {
    Ok([deny()?, newer_wasmtime()?].into_iter().flatten().collect())
}

fn deny() -> Result<Option<String>, Failure> {
    let deny = |what: &[&str]| {
        let mut deny = Command::new("cargo-deny");
        deny.current_dir(root()).arg("check").args(what);
        deny
    };
    if !answers(Command::new("cargo-deny").arg("--version")) {
        skip("cargo-deny", "cargo install --locked cargo-deny")?;
        let unchecked = "licences and advisories were not checked: cargo-deny is missing";
        return Ok(Some(unchecked.into()));
    }
    step(
        "checking licences, bans and sources",
        &mut deny(&["licenses", "bans", "sources"]),
    )?;
    let unreachable = deny(&["advisories"]).output().is_ok_and(|output| {
        !output.status.success()
            && String::from_utf8_lossy(&output.stderr).contains("failed to fetch advisory database")
    });
    if unreachable {
        let unchecked = "advisories were not checked: cannot fetch the advisory database";
        return Ok(Some(unchecked.into()));
    }
    step("checking advisories", &mut deny(&["advisories"])).map(|()| None)
}

fn newer_wasmtime() -> Result<Option<String>, Failure> {
    let lock = fs::read_to_string(root().join("Cargo.lock"))
        .map_err(|error| Failure::io("read Cargo.lock", &error))?;
    let ours = between(&lock, "name = \"wasmtime\"\nversion = \"", &['"']);
    let (series, patch) = ours.and_then(split).ok_or_else(|| {
        Failure::Other("cannot find the version of wasmtime in Cargo.lock".into())
    })?;
    // Inside the workspace, cargo would report the version in the lock file.
    let mut info = cargo(&format!("info --color never wasmtime@{series}"));
    let info = output(info.current_dir(std::env::temp_dir())).unwrap_or_default();
    Ok(judge(series, patch, &info))
}

/// Returns a warning if the output of `cargo info` shows a newer patch release or cannot be parsed.
fn judge(series: &str, patch: u32, info: &str) -> Option<String> {
    match between(info, "\nversion: ", &[' ', '\n']).and_then(split) {
        None => Some("wasmtime patch releases were not checked: cannot reach the registry".into()),
        Some((_, newest)) => (newest > patch).then(|| {
            format!(
                "wasmtime {series}.{newest} is out, and we use {series}.{patch}. Patch releases fix security and \
                 critical bugs: see docs/internals/dependencies.md"
            )
        }),
    }
}

fn between<'a>(text: &'a str, before: &str, ends: &[char]) -> Option<&'a str> {
    text.split_once(before)?.1.split(ends).next()
}

/// Splits a version such as `48.0.12` into its series and its patch number.
fn split(version: &str) -> Option<(&str, u32)> {
    let (series, patch) = version.rsplit_once('.')?;
    Some((series, patch.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_patch_is_reported_and_so_is_that_nobody_knows() {
        let info = "wasmtime\nversion: 48.0.12 (latest 52.0.1)\nrust-version: 1.95.0\n";
        assert_eq!(judge("48.0", 12, info), None);
        let newer = judge("48.0", 8, info).expect("a report");
        assert!(newer.starts_with("wasmtime 48.0.12 is out, and we use 48.0.8."));
        assert!(judge("48.0", 12, "").is_some_and(|warning| warning.contains("not checked")));
    }
}
