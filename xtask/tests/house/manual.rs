//! Checks the manual's index and links, and that its generated references match the code.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::Command;

use crate::files::{File, files, files_in, none};

const INDEX: &str = "docs/README.md";

/// Returns whether a page only points to the new location of its contents.
fn is_forwarding_page(page: &File) -> bool {
    page.text.contains("\nThis page has moved to [")
}

fn pages() -> Vec<File> {
    let mut pages = files(&[".md"]);
    pages.retain(|page| !page.path.contains('/') || page.path.starts_with("docs/"));
    pages
}

fn index() -> String {
    fs::read_to_string(crate::root().join(INDEX)).expect("the index")
}

/// Returns the targets of a page's links within the repository.
fn links(text: &str) -> impl Iterator<Item = &str> {
    let prose = text.split("```").step_by(2);
    let prose = prose.flat_map(|part| part.split('`').step_by(2));
    let links = prose.flat_map(|part| part.split("](").skip(1));
    let targets = links.filter_map(|link| link.split(')').next());
    targets.filter(|target| !target.contains("://"))
}

/// Returns the anchors of a page's headings, as GitHub makes them.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    let headings = text.lines().filter(|line| line.starts_with('#'));
    headings.map(|line| {
        let title = line.trim_start_matches(['#', ' ']).replace(' ', "-");
        let is_kept = |letter: &char| letter.is_alphanumeric() || "-_".contains(*letter);
        title.to_lowercase().chars().filter(is_kept).collect()
    })
}

/// Returns the links in `pages` whose file or heading does not exist.
fn dead_links(folder: &Path, pages: &[File]) -> Vec<String> {
    let leads = |page: &Path, link: &str| {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let file = match file {
            "" => page.to_owned(),
            file => page.with_file_name(file),
        };
        let text = fs::read(file).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        text.is_ok_and(|text| anchor.is_empty() || anchors(&text).any(|heading| heading == anchor))
    };
    let mut dead = Vec::new();
    for page in pages {
        let path = folder.join(&page.path);
        let links = links(&page.text).filter(|link| !leads(&path, link));
        dead.extend(links.map(|link| format!("{}: {link} leads nowhere", page.path)));
    }
    dead
}

/// Runs a script of the repository, which must succeed. Returns false if Python is missing outside CI.
fn python(script: &str, argument: impl AsRef<Path>) -> bool {
    let mut python = Command::new("python3");
    python.args(["-B", script]).arg(argument.as_ref());
    let output = python.current_dir(crate::root()).output();
    if output.is_err() && std::env::var_os("CI").is_none() {
        // The test harness hides the output of `eprintln!` when a test passes.
        let _ = writeln!(std::io::stderr(), "skipped {script}: python3 is missing");
        return false;
    }
    let output = output.expect("the repository checks need python3");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
    true
}

#[test]
fn the_index_names_every_page() {
    let index = index();
    // The site's navigation consists of the first link of each list item.
    let items = index
        .lines()
        .filter(|line| line.trim_start().starts_with("- ["));
    let listed: Vec<_> = items.filter_map(|item| links(item).next()).collect();
    let unlisted = pages().into_iter().filter(|page| {
        let name = page.path.strip_prefix("docs/");
        // The pages of the commands have their own index.
        let name = name
            .filter(|name| !name.starts_with("reference/commands/") && !is_forwarding_page(page));
        name.is_some_and(|name| page.path != INDEX && !listed.contains(&name))
    });
    let unlisted =
        unlisted.map(|page| format!("{}: add a list item for this page to {INDEX}", page.path));
    none(unlisted.collect());
}

#[test]
fn links_lead_to_files_and_headings_that_exist() {
    none(dead_links(crate::root(), &pages()));
}

#[test]
fn the_packaged_manual_holds_all_that_it_links_to() {
    let folder = tempfile::tempdir().expect("a folder");
    if !python("packaging/manual.py", folder.path()) {
        return;
    }
    let packaged = files_in(folder.path(), &[".md"]);
    assert!(packaged.len() >= pages().len());
    none(dead_links(folder.path(), &packaged));
}

/// Also fails if a page lacks a public name; see `xtask/reference/completeness.py`.
#[test]
fn the_references_of_sdks_and_libraries_are_those_of_the_code() {
    python("xtask/reference/generate.py", "--check");
}

/// The generator reads sources without a compiler, so it could overlook what is written in a new way.
#[test]
fn the_reference_of_the_rust_client_has_each_public_function() {
    let page = crate::root().join("docs/reference/rust-client.md");
    let page = fs::read_to_string(page).expect("the page");
    let mut missing = Vec::new();
    for file in files_in(&crate::root().join("host/crates/client/src"), &[".rs"]) {
        let shown = file.text.split("\n\n");
        let shown = shown.filter(|item| !item.contains("#[doc(hidden)]"));
        let lines = shown.flat_map(str::lines).map(str::trim_start);
        let functions = lines.filter(|line| line.starts_with("pub ") && line.contains(" fn "));
        let heads = functions.filter_map(|line| line.split_inclusive(['(', '<']).next());
        let lost = heads.filter(|head| !page.contains(head));
        missing.extend(lost.map(|head| format!("{}: {head}", file.path)));
    }
    none(missing);
}

/// Returns the Coracle package that a line would fetch from a public registry, if any.
///
/// Coracle's packages are unpublished and installed from files, so a third party could own that name.
fn fetched_by_our_name(line: &str) -> Option<&str> {
    const INSTALLERS: &[&str] = &[
        "pip install ",
        "pip3 install ",
        "pipx install ",
        "uv add ",
        "uv tool install ",
        "npm install ",
        "npm i ",
        "npm add ",
        "yarn add ",
        "npx ",
        "cargo add ",
        "cargo install ",
        "go get ",
        "go install ",
        "apt install ",
        "apt-get install ",
    ];
    let commands = INSTALLERS
        .iter()
        .filter_map(|installer| line.split_once(installer));
    let commands = commands.filter_map(|(_, rest)| rest.split(['`', '#', ';', '&']).next());
    let commands =
        commands.filter(|command| !command.contains("--git ") && !command.contains("--path "));
    let words = commands.flat_map(str::split_whitespace);
    let mut words = words.map(|word| word.trim_start_matches(['\'', '"']));
    words.find(|word| {
        let is_file = [".whl", ".tgz", ".deb"]
            .iter()
            .any(|suffix| word.contains(suffix));
        // A placeholder could expand to any name.
        let is_filled_in = word.starts_with('{') && word.contains('}');
        (word.starts_with("coracle") || is_filled_in) && !is_file
    })
}

#[test]
fn nothing_advises_installing_one_of_our_names_from_a_registry() {
    for line in [
        "pip install coracle",
        "run `npm install -g coracle-cli`",
        "pip install 'coracle-client[asyncio]'",
        "go get coracle.dev/client",
        "\".venv/bin/pip install {module}\"",
    ] {
        assert!(fetched_by_our_name(line).is_some(), "{line}");
    }
    let endings = [".md", ".rs", ".py", ".js", ".ts", ".go", ".txt", ".html"];
    let mut found = Vec::new();
    for file in files(&endings) {
        if !file
            .path
            .split('/')
            .any(|part| ["tests", "xtask"].contains(&part))
        {
            let names = file.text.lines().filter_map(fetched_by_our_name);
            found.extend(names.map(|name| format!("{}: name a file, not {name}", file.path)));
        }
    }
    none(found);
}
