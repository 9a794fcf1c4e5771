//! A public type of the client or the guest SDK either can grow, or never does.
//!
//! Programs build structs by literals and match enums exhaustively, unless a type is `#[non_exhaustive]`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use coracle_releases::kept;

const CRATES: [(&str, &str); 2] = [
    ("client", "../../host/crates/client/src"),
    ("guest", "../../guest-sdk/rust/src"),
];

/// Types whose name in 944e5cb is an alias today: that one, and their own. `former_names.rs` uses the aliases.
const RENAMED: [(&str, &str); 5] = [
    ("CreateToken", "CreateTicket"),
    ("TokenCreated", "TicketCreated"),
    ("TokenInfo", "TicketInfo"),
    ("TokenRevoked", "TicketRevoked"),
    ("ImageReceived", "UploadReceived"),
];

/// The closed types of a formatted source, each on one line with all its fields or variants.
fn closed(source: &str) -> Vec<String> {
    let lines = source.lines().map(str::trim);
    let mut lines = lines.filter(|line| !line.starts_with("//"));
    let (mut found, mut can_grow) = (Vec::new(), false);
    while let Some(line) = lines.next() {
        can_grow |= line == "#[non_exhaustive]";
        if !line.contains("struct ") && !line.contains("enum ") {
            continue;
        }
        let is_public = line.starts_with("pub struct ") || line.starts_with("pub enum ");
        if std::mem::take(&mut can_grow) || !is_public {
            continue;
        }
        let mut shape = line.to_owned();
        while !is_whole(&shape) {
            let mut line = lines.next().unwrap().to_owned();
            while line.starts_with("#[") && !line.ends_with(")]") && line.contains('(') {
                line += lines.next().unwrap();
            }
            if !line.starts_with("#[") {
                shape = format!("{shape} {line}");
            }
        }
        if shape.starts_with("pub enum ") || shape.matches("pub ").count() > 1 {
            found.push(shape);
        }
    }
    found
}

fn is_whole(shape: &str) -> bool {
    let count = |letters: [char; 2]| shape.matches(letters).count();
    shape.ends_with(['}', ';']) && count(['{', '(']) == count(['}', ')'])
}

fn closed_in(path: &Path) -> Vec<String> {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flat_map(|it| closed_in(&it.unwrap().path()))
            .collect(),
        Err(_) => closed(&fs::read_to_string(path).unwrap()),
    }
}

#[test]
fn new_types_are_non_exhaustive_and_old_ones_keep_their_shape() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let today = CRATES.iter().flat_map(|(name, folder)| {
        let shapes = closed_in(&here.join(folder)).into_iter();
        shapes.map(move |shape| format!("{name}: {shape}"))
    });
    // It is of 461fb13, and a macro makes it.
    let today: BTreeSet<_> = today
        .filter(|it| !it.contains(" LimitOverrides "))
        .collect();
    let released = fs::read_to_string(kept("944e5cb").join("closed-types.txt")).unwrap();
    let renamed = |text: String, (old, new): &(&str, &str)| text.replace(old, new);
    let released = RENAMED.iter().fold(released, renamed);
    // Authors and their macros build and match these, so they cannot grow either.
    let released = released + include_str!("../../later-closed-types.txt");
    let released: BTreeSet<_> = released.lines().map(str::to_owned).collect();
    let changed: Vec<_> = released.difference(&today).collect();
    assert!(
        changed.is_empty(),
        "programs rely on these as they were: {changed:#?}"
    );
    let new: Vec<_> = today.difference(&released).collect();
    assert!(new.is_empty(), "these need #[non_exhaustive]: {new:#?}");
}

#[test]
fn closed_types_are_told_from_others() {
    let source = r#"
        #[non_exhaustive]
        #[derive(Debug)]
        pub enum Grows {
            A,
        }
        pub struct Private {
            pub(crate) a: u8,
        }
        pub struct Tuple(pub u8);
        pub enum Closed {
            /// The first.
            #[error(
                "{a}"
            )]
            A {
                a: u8,
            },
        }
    "#;
    let expected = [
        "pub struct Tuple(pub u8);",
        "pub enum Closed { A { a: u8, }, }",
    ];
    assert_eq!(closed(source), expected);
}
