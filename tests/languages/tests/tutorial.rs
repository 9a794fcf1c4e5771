//! `docs/getting-started/tutorial.md` works as it stands: one shell writes its files and runs its commands, which print
//! what it shows.
//!
//! That shell has a network of its own, where the ports of the page are free. The program and the library of this
//! repository stand in for the packages, whose installation `packaging/tests` tries.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use coracle_it::{binary, skip};
use coracle_languages::Project;

use crate::repository::{blocks, commands, root};

const PAGE: &str = include_str!("../../../docs/getting-started/tutorial.md");

/// The time that the page shows, which stands for any.
const TIME: &str = "19:45";

/// Makes curl retry, as a reader would while the web server starts or asks for a retry.
const CURL: &str =
    "silent\nshow-error\nnoproxy = *\nretry = 60\nretry-delay = 1\nretry-connrefused\n";

/// Applies hunks that only add lines.
fn patched(text: &str, diff: &str) -> String {
    diff.split("@@\n").fold(text.to_owned(), |text, hunk| {
        let lines = || hunk.split_inclusive('\n');
        let old: String = lines().filter_map(|line| line.strip_prefix(' ')).collect();
        let new: String = lines().map(|line| &line[1..]).collect();
        assert_eq!(text.matches(&old).count(), 1, "{old}");
        text.replace(&old, &new)
    })
}

/// Whether a printed line is the one that is shown, in which `...` stands for any text.
fn fits(shown: &str, printed: &str) -> bool {
    let Some((head, tail)) = shown.split_once("...") else {
        return shown == printed;
    };
    printed.strip_prefix(head).is_some_and(|rest| {
        let mut ends = (0..=rest.len()).filter_map(|at| rest.get(at..));
        ends.any(|end| fits(tail, end))
    })
}

/// The page as a script, and its commands. Each prints into the file of its number in `$OUTPUTS`.
fn script() -> (String, Vec<(&'static str, Vec<&'static str>)>) {
    let mut script = String::from("set -e\nip link set lo up\n");
    let (mut files, mut all) = (BTreeMap::<String, String>::new(), Vec::new());
    for block in blocks(PAGE).filter(|block| block.kind != "sh") {
        if block.kind == "console" {
            for (line, shown) in commands(block.text) {
                script += &format!("{{ {line}\n}} > \"$OUTPUTS/{}\" 2>&1\n", all.len());
                all.push((line, shown));
            }
            continue;
        }
        let file = block.file();
        let text = match block.kind {
            "diff" => patched(&files[file], block.text),
            _ => block.text.to_owned(),
        };
        script += &format!("cat > {file} <<'END'\n{text}END\n");
        files.insert(file.to_owned(), text);
    }
    (script, all)
}

/// Builds a command that runs in a private network namespace. Its child processes exit with it.
fn isolated() -> Command {
    let mut unshare = Command::new("unshare");
    unshare.args(["--map-root-user", "--net", "--pid"]);
    unshare.args(["--kill-child", "--mount-proc"]);
    unshare
}

fn has_tools() -> bool {
    let mut probe = isolated();
    probe.args(["sh", "-c", "ip link && curl --version && pytest --version"]);
    if !probe.output().is_ok_and(|output| output.status.success()) {
        skip("it takes `curl`, `pytest`, `ip`, `unshare`, and the right to make namespaces");
        return false;
    }
    Project::new("hall", "python", "counter").is_some()
}

fn play(script: &str, folder: &Path) -> Output {
    fs::write(folder.join(".curlrc"), CURL).expect("it can be written");
    let program = binary();
    let programs = program.parent().expect("a folder").display();
    let path = std::env::var("PATH").expect("a path");
    let mut shell = isolated();
    shell.args(["timeout", "30m", "bash", "-c", script]);
    for name in ["ENDPOINTS", "TOKEN", "CA", "CONTEXT"] {
        shell.env_remove(format!("CORACLE_{name}"));
    }
    shell.env("CORACLE_CONTEXTS", folder.join("contexts.toml"));
    shell.env("PATH", format!("{programs}:{path}"));
    shell.env("PYTHONPATH", root().join("clients/python"));
    shell.env("PYTHONDONTWRITEBYTECODE", "1");
    shell.envs([("OUTPUTS", folder), ("CURL_HOME", folder)]);
    shell.current_dir(folder).stdin(Stdio::null());
    shell.output().expect("a shell")
}

#[test]
fn it_installs_as_the_readme_does() {
    let install = "pip install ./coracle_cli-*_x86_64.whl clients/*.whl";
    assert!(include_str!("../../../README.md").contains(install));
    let unrun = Vec::from_iter(blocks(PAGE).filter(|block| block.kind == "sh"));
    assert!(matches!(unrun[..], [only] if only.text.contains(install)));
}

#[test]
fn its_commands_print_what_it_shows() {
    assert!(fits("a ... c...", "a b c") && !fits("a ... c", "a b c d"));
    if !has_tools() {
        return;
    }
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (script, commands) = script();
    let output = play(&script, folder.path());

    // A run takes minutes, so report all differences together.
    let (mut transcript, mut missing) = (String::new(), Vec::new());
    for (number, (line, shown)) in commands.into_iter().enumerate() {
        let Ok(printed) = fs::read_to_string(folder.path().join(number.to_string())) else {
            break;
        };
        transcript += &format!("$ {line}\n{printed}");
        let mut lines = printed.lines();
        let mut shown = shown.into_iter();
        let lost =
            shown.find(|expected| !lines.any(|line| fits(&expected.replace(TIME, "..."), line)));
        missing.extend(lost.map(|expected| format!("`{line}` has not printed `{expected}`")));
    }
    let web = fs::read_to_string(folder.path().join("web.log")).unwrap_or_default();
    assert!(
        output.status.success() && missing.is_empty(),
        "{transcript}\n{web}\n{output:?}\n{missing:#?}"
    );
}
