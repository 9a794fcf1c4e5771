//! Determines which commit is being built, for `coracle --version`, and lists the files of the console.

use std::path::{Path, PathBuf};
use std::{env, fs, io, process::Command};

/// The environment variable that specifies the commit when the sources have no git history.
const COMMIT_VARIABLE: &str = "CORACLE_BUILD_COMMIT";

/// `git archive` puts the commit here (`.gitattributes`).
const ARCHIVED_COMMIT: &str = "$Format:%H$";

/// The number of digits of the commit hash that the version shows.
const COMMIT_DIGITS: usize = 7;

/// The console's directory, and the extensions of the files that are served.
const PAGES: (&str, [&str; 4]) = ("ui", ["html", "js", "css", "svg"]);

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-env-changed={COMMIT_VARIABLE}");
    println!("cargo::rerun-if-changed=build.rs");
    let archived = || (!ARCHIVED_COMMIT.starts_with('$')).then(|| ARCHIVED_COMMIT.to_owned());
    let commit = env::var(COMMIT_VARIABLE)
        .ok()
        .or_else(archived)
        .or_else(packaged_commit)
        .or_else(checked_out_commit);
    let commit: String = commit.map_or_else(
        || "unknown commit".into(),
        |commit| commit.chars().take(COMMIT_DIGITS).collect(),
    );
    println!("cargo::rustc-env=BUILT_FROM={commit}");
    list_pages()
}

/// Writes `pages.rs`: the name and the bytes of each file, sorted so that builds are reproducible.
fn list_pages() -> io::Result<()> {
    let (root, extensions) = PAGES;
    println!("cargo::rerun-if-changed={root}");
    let (mut folders, mut rows) = (vec![PathBuf::from(root)], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let extension = path.extension().unwrap_or_default();
            if path.is_dir() {
                folders.push(path);
            } else if extensions.iter().any(|served| extension == *served) {
                let name = format!("/{}", path.display());
                let file = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), {name:?})");
                rows.push(format!("({name:?}, include_bytes!({file})),\n"));
            }
        }
    }
    rows.sort();
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    fs::write(out.join("pages.rs"), format!("&[\n{}]", rows.concat()))
}

/// Returns the commit that `cargo package` recorded, if the sources are from a package.
fn packaged_commit() -> Option<String> {
    let vcs_info = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    Some(
        vcs_info
            .split_once("\"sha1\"")?
            .1
            .split('"')
            .nth(1)?
            .to_owned(),
    )
}

fn checked_out_commit() -> Option<String> {
    // Sources that were unpacked inside another repository must not name its commit.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        // Skip missing files, because cargo treats them as changed and would rebuild every time.
        let path = git(&["rev-parse", "--git-path", name]);
        if let Some(path) = path.filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let printed = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| printed.trim().to_owned())
}
