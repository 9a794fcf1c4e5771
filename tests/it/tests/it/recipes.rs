//! Runs the commands in the operator guides exactly as written.
//!
//! Each script in `tests/it/recipes` sets up a situation and checks the results. Scripts reference commands instead of
//! copying them: `{{ticket create}}` expands to the documented command that starts with `coracle ticket create`, and
//! `{{## Permissions}}` to the non-command block under that heading. A script runs in a private network namespace,
//! where the documented ports and addresses are free, with only the binary and three plugins.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use coracle_it::{binary, plugin, skip};

const PAGES: [&str; 8] = [
    "docs/operators/operating.md",
    "docs/operators/troubleshooting.md",
    "docs/operators/security.md",
    "docs/operators/access.md",
    "docs/operators/backups.md",
    "docs/reference/http.md",
    "docs/operators/rollback.md",
    "docs/operators/s3.md",
];

/// Placeholders in the guides, and their values in the scripts.
const BLANKS: &[(&str, &str)] = &[
    ("cra1...", "$TOKEN"),
    ("crc1qf3...", "$TICKET"),
    (" KEY", " $KEY"),
    (" DIR", " $DIR"),
    ("select NAME", "select $NAME"),
    ("resume NAME", "resume $NAME"),
    ("6f1c02ab77d0e3c5", "$ID"),
    ("20260301T020000.000Z-1a2b", "$BACKUP"),
    ("c-57508239/218f1e", "$CLUSTER"),
    ("/etc/coracle/backup.key", "$PWD/backup.key"),
    ("=...", "=dummy"),
    // No template has a query that waits.
    ("jobs/call/result", "probe/call/reached"),
    (r#"{"job":7}"#, r#"{"total":7}"#),
];

/// Commands that need a fault, old data or downloaded packages, each with the test file that covers it.
const ELSEWHERE: &[(&str, &str)] = &[
    (
        "coracle failed list",
        "tests/it/tests/it/messages/failed_work.rs",
    ),
    (
        "coracle token enable",
        "tests/releases/tests/releases/tokenless.rs",
    ),
    (
        "coracle fsm skip kv --index 7",
        "tests/it/tests/it/hostile.rs",
    ),
    (
        "coracle replay n3/data/diverged/g9-12",
        "tests/it/tests/it/divergence.rs",
    ),
    (
        "coracle config set storage.use_reserve true --all-nodes",
        "tests/it/tests/it/disks/volumes.rs",
    ),
    (
        "coracle config unset storage.use_reserve --all-nodes",
        "tests/it/tests/it/disks/volumes.rs",
    ),
    ("coracle fsm unlink", "tests/it/tests/it/messages/queues.rs"),
    ("coracle fsm trust kv n2", "tests/it/tests/it/divergence.rs"),
    ("## What a plan shows", "tests/it/tests/it/rollback.rs"),
    (
        "## With tables",
        "tests/it/tests/it/schema_changes/rollbacks.rs",
    ),
    (
        "openapi-python-client generate --path jobs.json",
        "tests/it/tests/it/openapi.rs",
    ),
    (
        "npx openapi-typescript jobs.json -o jobs.ts",
        "tests/it/tests/it/openapi.rs",
    ),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

/// All commands of the pages: those in blocks, and those in the text.
fn commands() -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for page in PAGES.map(read) {
        for (number, part) in page.split("```").enumerate() {
            let found: Vec<&str> = match number % 2 {
                0 => part
                    .split('`')
                    .skip(1)
                    .step_by(2)
                    .filter(|span| {
                        span.starts_with("coracle") && span.contains(char::is_whitespace)
                    })
                    .collect(),
                _ if part.starts_with("console") => part
                    .lines()
                    .filter_map(|line| line.trim_start().strip_prefix("$ "))
                    .collect(),
                _ => part
                    .lines()
                    .filter(|line| line.starts_with("coracle "))
                    .collect(),
            };
            let plain = |line: &str| {
                line.split(" # ")
                    .next()
                    .unwrap()
                    .split_whitespace()
                    .collect::<Vec<_>>()
                    .join(" ")
            };
            all.extend(found.into_iter().map(plain));
        }
    }
    all
}

/// The blocks that have no commands, each with its heading.
fn listings() -> Vec<(String, String)> {
    let mut all = Vec::new();
    for page in PAGES.map(read) {
        let mut heading = "";
        for (number, part) in page.split("```").enumerate() {
            if number % 2 == 0 {
                heading = part
                    .lines()
                    .rfind(|line| line.starts_with('#'))
                    .unwrap_or(heading);
                continue;
            }
            let (language, text) = part.split_once('\n').unwrap();
            if language != "console" && !text.lines().all(|line| line.starts_with("coracle ")) {
                all.push((heading.to_owned(), text.trim_end().to_owned()));
            }
        }
    }
    all
}

/// Expands the references in a script, and returns the script and the commands used.
fn expand(script: &str) -> (String, Vec<String>) {
    let (all, mut used) = (commands(), Vec::new());
    let listings = listings();
    let mut parts = script.split("{{");
    let mut text = parts.next().unwrap().to_owned();
    for part in parts {
        let (beginning, rest) = part.split_once("}}").unwrap();
        if let Some((heading, listing)) = listings.iter().find(|listing| listing.0 == beginning) {
            text += listing;
            text += rest;
            used.push(heading.clone());
            continue;
        }
        let short = |command: &str| {
            command
                .strip_prefix("coracle ")
                .unwrap_or(command)
                .to_owned()
        };
        let fitting: Vec<_> = all
            .iter()
            .filter(|command| short(command).starts_with(beginning))
            .collect();
        let is_meant = |command: &&&String| fitting.len() == 1 || short(command) == beginning;
        let command = fitting.iter().find(is_meant);
        let command = *command.unwrap_or_else(|| {
            panic!("{beginning:?} is not one command of the pages, but {fitting:?}")
        });
        text += &BLANKS.iter().fold(command.clone(), |text, (blank, name)| {
            text.replace(blank, name)
        });
        text += rest;
        used.push(command.clone());
    }
    (text, used)
}

fn run(name: &str) {
    let unshare = || {
        let mut unshare = Command::new("unshare");
        // The namespace kills all of the script's processes when the script exits.
        unshare.args([
            "--map-root-user",
            "--net",
            "--pid",
            "--kill-child",
            "--mount-proc",
        ]);
        unshare
    };
    if !unshare()
        .args(["ip", "link"])
        .output()
        .is_ok_and(|output| output.status.success())
    {
        return skip("it takes `unshare`, `ip`, and the right to make namespaces");
    }
    if name == "s3" && Command::new("weed").arg("version").output().is_err() {
        return skip("SeaweedFS (`weed`) is not installed");
    }
    let folder = tempfile::tempdir().unwrap();
    for file in ["probe", "queue", "teller"].map(plugin) {
        std::fs::copy(&file, folder.path().join(file.file_name().unwrap())).unwrap();
    }
    let script =
        ["prelude", name].map(|recipe| expand(&read(format!("tests/it/recipes/{recipe}.txt"))).0);
    let path = format!(
        "{}:{}",
        binary().parent().unwrap().display(),
        std::env::var("PATH").unwrap()
    );
    let output = unshare()
        .args(["timeout", "10m", "bash", "-c", &script.concat()])
        .current_dir(&folder)
        .env_clear()
        .envs([("PATH", Path::new(&path)), ("HOME", folder.path())])
        .stdin(Stdio::null())
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

macro_rules! recipes {
    ($($name:ident)*) => {
        const SCRIPTS: &[&str] = &[$(stringify!($name)),*];
        $(
            #[test]
            fn $name() {
                run(stringify!($name));
            }
        )*
    };
}

recipes! { daily_work several_machines lost_quorum strangers backups s3 rollbacks requests }

#[test]
fn no_command_of_the_pages_is_left_out() {
    let scripts = SCRIPTS
        .iter()
        .chain(&["prelude"])
        .map(|name| read(format!("tests/it/recipes/{name}.txt")));
    let mut run: Vec<String> = scripts.flat_map(|script| expand(&script).1).collect();
    for (command, file) in ELSEWHERE {
        assert!(root().join(file).exists(), "{file}");
        run.push((*command).to_owned());
    }
    // Prose may refer to a command by its first words.
    let is_run = |command: &String| {
        run.iter()
            .any(|whole| format!("{whole} ").starts_with(&format!("{command} ")))
    };
    let mut headings = BTreeSet::new();
    for (heading, _) in listings() {
        assert!(
            !headings.contains(&heading),
            "a script cannot tell the blocks under {heading:?} apart"
        );
        headings.insert(heading);
    }
    let left: Vec<_> = commands()
        .into_iter()
        .chain(headings)
        .filter(|command| !is_run(command) && !command.ends_with("--help"))
        .collect();
    assert!(
        left.is_empty(),
        "put these into a script in tests/it/recipes: {left:#?}"
    );
}
