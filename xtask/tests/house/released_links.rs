//! Checks that the links in released programs, SDKs, client libraries and alerts still lead to the right page.

use std::fs;

use crate::files::{File, files_in};
use crate::manual::{anchors, links};

/// The pages below `docs/` that a release refers to, with the anchors that it uses. Never remove an entry.
#[rustfmt::skip]
const RELEASED: &[(&str, &[&str])] = &[
    ("alerts.md", &[
        "availability", "backlogs", "backups", "clocks-and-certificates", "disks", "dormant-answers", "dormant-timers",
        "dropped-work", "failed-probations", "failing-commands", "fsms", "held-links", "network", "nodes",
        "overdue-timers", "slow-commands", "stalled-moves", "states-near-a-limit",
    ]),
    ("authors/messages-javascript.md", &[]),
    ("authors/tables-rust.md", &[]),
    ("authors/unit-tests.md", &["machines-of-two-projects"]),
    ("clients.md", &[]),
    ("configuration.md", &[]),
    ("contract.md", &[]),
    ("contract-messages.md", &[]),
    ("contract-tables.md", &[]),
    ("deploying.md", &[]),
    ("determinism.md", &[]),
    ("generated-clients.md", &[]),
    ("http.md", &[]),
    ("images.md", &[]),
    ("limits.md", &[]),
    ("operating.md", &[]),
    ("placement.md", &["salvage-an-fsm"]),
    ("s3.md", &[]),
    ("state-form.md", &[]),
    ("testing.md", &[]),
    ("troubleshooting.md", &[]),
    ("upgrading.md", &[]),
    ("wire-format.md", &[]),
];

/// Returns whether a page only points to the new location of its contents.
pub(crate) fn is_forwarding_page(page: &File) -> bool {
    page.text.contains("\nThis page has moved to [")
}

#[test]
fn released_links_lead_to_pages_and_headings_that_exist() {
    for &(path, released_anchors) in RELEASED {
        let text = fs::read_to_string(crate::root().join("docs").join(path)).expect(path);
        for &anchor in released_anchors {
            let exists = anchors(&text).any(|heading| heading == anchor);
            assert!(
                exists,
                "a release links to docs/{path}#{anchor}: keep that heading"
            );
        }
    }
}

#[test]
fn forwarding_pages_serve_only_released_links() {
    let docs = crate::root().join("docs");
    let pages = files_in(&docs, &[".md"]);
    let mut forwarding = Vec::new();
    for page in pages.iter().filter(|page| is_forwarding_page(page)) {
        let is_released = RELEASED.iter().any(|(path, _)| *path == page.path);
        assert!(
            is_released,
            "no release links to docs/{}: remove it",
            page.path
        );
        forwarding.push(
            docs.join(&page.path)
                .canonicalize()
                .expect("the page exists"),
        );
    }
    for page in &pages {
        for link in links(&page.text) {
            let file = link.split_once('#').map_or(link, |(file, _)| file);
            let target = docs.join(&page.path).with_file_name(file).canonicalize();
            let is_forwarded = target.is_ok_and(|target| forwarding.contains(&target));
            assert!(
                !is_forwarded,
                "docs/{}: link to the new location of {link}",
                page.path
            );
        }
    }
}
