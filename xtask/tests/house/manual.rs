//! The manual is short, its index names every page, and its links lead somewhere.

use std::fs;
use std::path::Path;

use crate::files::{File, files, none};

/// Words of one page. Examples and tables do not count, so that none is ever cut for it.
const MAX_WORDS: usize = 2_500;

const INDEX: &str = "docs/README.md";

fn pages() -> Vec<File> {
    let mut pages = files(&[".md"]);
    pages.retain(|page| page.path == "README.md" || page.path.starts_with("docs/"));
    pages
}

/// The targets of a page's links within the repository.
fn links(text: &str) -> impl Iterator<Item = &str> {
    let prose = text.split("```").step_by(2);
    let prose = prose.flat_map(|part| part.split('`').step_by(2));
    let links = prose.flat_map(|part| part.split("](").skip(1));
    let targets = links.filter_map(|link| link.split(')').next());
    targets.filter(|target| !target.contains("://"))
}

/// The anchors of a page's headings, as GitHub makes them.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    let headings = text.lines().filter(|line| line.starts_with('#'));
    headings.map(|line| {
        let title = line.trim_start_matches(['#', ' ']).replace(' ', "-");
        let is_kept = |letter: &char| letter.is_alphanumeric() || "-_".contains(*letter);
        title.to_lowercase().chars().filter(is_kept).collect()
    })
}

#[test]
fn each_page_is_short() {
    let long = pages().into_iter().filter_map(|page| {
        let prose = page.text.split("```").step_by(2).flat_map(str::lines);
        let prose = prose.filter(|line| !line.starts_with('|'));
        let words = prose.flat_map(str::split_whitespace).count();
        (words > MAX_WORDS).then(|| format!("{}: {words} words, split it by topic", page.path))
    });
    none(long.collect());
}

#[test]
fn the_index_names_every_page() {
    let index = fs::read_to_string(crate::root().join(INDEX)).expect("the index");
    let unlisted = pages().into_iter().filter(|page| {
        let name = page.path.strip_prefix("docs/");
        // The pages of the languages have an index of their own.
        let name = name.filter(|name| !name.contains('/') && page.path != INDEX);
        name.is_some_and(|name| !links(&index).any(|link| link == name))
    });
    let unlisted = unlisted.map(|page| format!("{}: link to it in {INDEX}", page.path));
    none(unlisted.collect());
}

#[test]
fn links_lead_to_files_and_headings_that_exist() {
    let leads = |page: &Path, link: &str| {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let file = match file {
            "" => page.to_owned(),
            file => page.with_file_name(file),
        };
        let text = fs::read(file).map(|it| String::from_utf8_lossy(&it).into_owned());
        text.is_ok_and(|text| anchor.is_empty() || anchors(&text).any(|it| it == anchor))
    };
    let mut broken = Vec::new();
    for page in pages() {
        let path = crate::root().join(&page.path);
        let links = links(&page.text).filter(|link| !leads(&path, link));
        broken.extend(links.map(|link| format!("{}: {link} leads nowhere", page.path)));
    }
    none(broken);
}
