//! Every format is in the table of `docs/internals/formats.md`, with its golden file.

use std::fs;

use crate::files::{files, none};

/// Sources whose encodings are stored, replicated or sent.
const PRODUCT: &[&str] = &["host/", "proto/src/"];

/// The source patterns that identify an encoding.
const MARKS: &[&str] = &["postcard::", "fn decode("];

fn page() -> String {
    fs::read_to_string(crate::root().join("docs/internals/formats.md")).expect("docs")
}

#[test]
fn every_encoding_is_in_the_table_of_formats() {
    let page = page();
    let sources = files(&[".rs"]).into_iter().filter(|file| {
        let product = PRODUCT.iter().any(|folder| file.path.starts_with(folder));
        let is_test = ["/tests/", "/tests.rs", "golden.rs"];
        let is_test = is_test.iter().any(|part| file.path.contains(part));
        product && file.path.contains("/src/") && !is_test
    });
    let unlisted = sources.filter(|file| {
        let product = file.text.split("#[cfg(test)]").next().unwrap_or_default();
        MARKS.iter().any(|mark| product.contains(mark)) && !page.contains(&file.path)
    });
    none(
        unlisted
            .map(|file| {
                format!(
                    "{}: list its format in docs/internals/formats.md",
                    file.path
                )
            })
            .collect(),
    );
}

#[test]
fn every_golden_file_is_in_the_table_of_formats() {
    let page = page();
    let golden = files(&[".hex", ".json", ".toml", ".txt"]).into_iter();
    let golden = golden.filter(|file| file.path.contains("/golden/") && file.path.contains(".v"));
    let unlisted = golden.filter(|file| !page.contains(&file.path));
    none(
        unlisted
            .map(|file| format!("{}: name it in docs/internals/formats.md", file.path))
            .collect(),
    );
}
