//! Finds out which commit is being built, for `coracle --version`, and lists the files of the console.

use std::path::{Path, PathBuf};
use std::{env, fs, io, process::Command};

/// Names the commit where the sources came without their history.
const GIVEN: &str = "CORACLE_BUILD_COMMIT";

/// `git archive` puts the commit here (`.gitattributes`).
const ARCHIVED: &str = "$Format:%H$";

/// Digits of a commit that are shown.
const DIGITS: usize = 7;

/// The folder of the console's pages, and the endings of the files in it that are served.
const PAGES: (&str, [&str; 4]) = ("ui", ["html", "js", "css", "svg"]);

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-env-changed={GIVEN}");
    println!("cargo::rerun-if-changed=build.rs");
    let archived = || (!ARCHIVED.starts_with('$')).then(|| ARCHIVED.to_owned());
    let commit = env::var(GIVEN)
        .ok()
        .or_else(archived)
        .or_else(packaged)
        .or_else(checked_out);
    let commit: String = commit.map_or_else(
        || "unknown commit".into(),
        |commit| commit.chars().take(DIGITS).collect(),
    );
    println!("cargo::rustc-env=BUILT_FROM={commit}");
    list_pages()
}

/// Writes `pages.rs`: the name and the bytes of each file, sorted so that builds are reproducible.
fn list_pages() -> io::Result<()> {
    let (root, endings) = PAGES;
    println!("cargo::rerun-if-changed={root}");
    let (mut folders, mut rows) = (vec![PathBuf::from(root)], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let ending = path.extension().unwrap_or_default();
            if path.is_dir() {
                folders.push(path);
            } else if endings.iter().any(|it| ending == *it) {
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

/// `cargo package` notes the commit in a file.
fn packaged() -> Option<String> {
    let noted = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    Some(
        noted
            .split_once("\"sha1\"")?
            .1
            .split('"')
            .nth(1)?
            .to_owned(),
    )
}

fn checked_out() -> Option<String> {
    // Sources that were unpacked inside another repository must not name its commit.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        // A missing file counts as changed, and everything would be built again each time.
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
