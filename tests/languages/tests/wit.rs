//! Follows `docs/authors/wit.md` in an empty directory: saves its listings, runs its commands and checks their output.

use std::fs;
use std::process::Command;

use coracle_it::{Cluster, skip};

use crate::repository::{blocks, commands, read};
use crate::stubs::Place;

fn follow_guide(toolchain_heading: &str) {
    let page = read("docs/authors/wit.md");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let cluster = Cluster::start(1);
    let place = Place {
        cluster: &cluster,
        folder: directory.path().join("counter"),
        client: "",
    };
    fs::create_dir(&place.folder).expect("the project directory is created");
    for heading in ["Set up the project", toolchain_heading, "Test and deploy"] {
        let section = page.split("\n## ").find(|text| text.starts_with(heading));
        for block in blocks(section.expect(heading)) {
            if block.kind == "console" {
                run_commands(&place, block.text);
            } else {
                let file = place.folder.join(block.file());
                fs::create_dir_all(file.with_file_name("")).expect("the directory is created");
                fs::write(file, block.text).expect("the listing is saved");
            }
        }
    }
    assert_eq!(place.run("coracle apply counter increment").trim(), "2");
}

fn run_commands(place: &Place<'_>, console: &str) {
    for (line, expected) in commands(console) {
        // The guide relies on cargo's default target directory.
        let output = place.run(&format!("unset CARGO_TARGET_DIR; {line}"));
        if !expected.is_empty() {
            assert_eq!(Vec::from_iter(output.lines()), expected, "{line}");
        }
    }
}

#[test]
fn the_wit_bindgen_example_runs_on_a_node() {
    follow_guide("Rust with wit-bindgen");
}

#[test]
fn the_jco_example_runs_on_a_node() {
    if Command::new("npm").arg("--version").output().is_err() {
        skip("npm is not installed");
        return;
    }
    follow_guide("JavaScript with jco");
}
