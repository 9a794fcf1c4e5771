//! With `-o json`, today's command line prints every field that the last release printed, with the same type and exit
//! code, except for approved breaks.
//!
//! A release's `json-output.txt` is a session on three nodes. `$ LINE` runs a command once. `~ LINE` repeats a command
//! that changes nothing, because some fields appear only when the nodes have caught up. The argument `@POINTER` is a
//! value from the previous output. The indented lines below a command list its exit code and its fields.
//!
//! To record these lines for a new release, set `CORACLE_BINARY` to its program and `CORACLE_RECORD` to its commit.

use std::collections::BTreeSet;
use std::{env, fs};

use coracle_it::release::{LAST, V0_2_0, V0_3_0, unapproved};
use coracle_it::{Cluster, eventually};
use coracle_releases::cli::{ok, run};
use coracle_releases::kept;
use serde_json::{Value, json};

/// Adds `PATH TYPE` for a value and everything in it. The path alone stands for null, and matches any later type.
fn add_fields(path: &str, value: &Value, fields: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => "",
        Value::Bool(_) => " boolean",
        Value::Number(number) if number.is_f64() => " float",
        Value::Number(_) => " integer",
        Value::String(_) => " string",
        Value::Array(items) => {
            for item in items {
                add_fields(&format!("{path}[]"), item, fields);
            }
            " array"
        }
        Value::Object(members) => {
            for (name, member) in members {
                add_fields(&format!("{path}.{name}"), member, fields);
            }
            " object"
        }
    };
    fields.insert(format!("{path}{kind}"));
}

/// Returns the released fields that today's output lacks, or has with another type.
fn missing<'a>(released: &[&'a str], today: &BTreeSet<String>) -> Vec<&'a str> {
    let paths: BTreeSet<_> = today
        .iter()
        .filter_map(|field| field.split(' ').next())
        .collect();
    let is_missing = |field: &&str| !today.contains(*field) && !paths.contains(field);
    released.iter().copied().filter(is_missing).collect()
}

struct Session {
    cluster: Cluster,
    previous: Value,
}

impl Session {
    fn start() -> Self {
        let cluster = Cluster::start(3);
        let folder = cluster.folder();
        for release in [V0_2_0, V0_3_0] {
            for plugin in fs::read_dir(kept(release).join("plugins")).unwrap() {
                let plugin = plugin.unwrap();
                fs::copy(plugin.path(), folder.join(plugin.file_name())).unwrap();
            }
        }
        for (name, text) in [
            ("commands.txt", "put a 1\nput b 2\n"),
            ("names.txt", "first\nsecond\n"),
            ("script.txt", "apply put a 1\nquery get a\n  = 1\n"),
        ] {
            fs::write(folder.join(name), text).unwrap();
        }
        let previous = Value::Null;
        Self { cluster, previous }
    }

    /// Runs a CLI command, and returns its exit code and the fields of the documents on both of its output streams.
    fn fields_of(&mut self, line: &str) -> BTreeSet<String> {
        let resolve = |word: &str| match word.strip_prefix('@') {
            Some(pointer) => self
                .previous
                .pointer(pointer)
                .expect(line)
                .to_string()
                .replace('"', ""),
            None => word.to_owned(),
        };
        let words: Vec<String> = line.split(' ').map(resolve).collect();
        let output = run(&self.cluster, &format!("{} -o json", words.join(" ")));
        println!("coracle {line}: {output:?}");
        let mut fields = BTreeSet::from([format!("exit {}", output.status.code().unwrap())]);
        for (stream, bytes) in [("err", output.stderr), ("out", output.stdout)] {
            // Progress messages are plain text, and so is the output of a few commands.
            let text = String::from_utf8_lossy(&bytes);
            for document in text.lines().filter_map(|line| line.parse().ok()) {
                add_fields(stream, &document, &mut fields);
                self.previous = document;
            }
        }
        fields
    }
}

/// Splits a session into its commands, each with its indented lines.
fn steps(text: &str) -> Vec<(&str, Vec<&str>)> {
    let mut steps: Vec<(&str, Vec<&str>)> = Vec::new();
    for line in text.lines() {
        match line.strip_prefix("  ") {
            Some(field) => steps.last_mut().unwrap().1.push(field),
            None => steps.push((line, Vec::new())),
        }
    }
    steps
}

/// Returns the session with the fields that the release prints. If a command already has fields, only those that appear
/// again are kept, so recording several times removes the fields that depend on timing.
fn record(text: &str) -> String {
    let mut session = Session::start();
    let version = ok(&session.cluster, "--version");
    assert!(version.contains(&LAST[..7]), "{version} is not {LAST}");
    let mut lines = Vec::new();
    for (command, earlier) in steps(text) {
        let mut fields = session.fields_of(&command[2..]);
        fields.retain(|field| earlier.is_empty() || earlier.contains(&field.as_str()));
        lines.push(format!("{command}\n"));
        lines.extend(fields.iter().map(|field| format!("  {field}\n")));
    }
    lines.concat()
}

#[test]
fn the_fields_of_the_last_release_are_printed() {
    let file = kept(LAST).join("json-output.txt");
    let text = fs::read_to_string(&file).unwrap();
    if env::var("CORACLE_RECORD").is_ok_and(|commit| commit == LAST) {
        return fs::write(file, record(&text)).unwrap();
    }
    let mut session = Session::start();
    let mut errors = Vec::new();
    for (command, released) in steps(&text) {
        assert!(!released.is_empty(), "`{command}` was never recorded");
        let mut compare = || {
            let line = &command[2..];
            let lost = missing(&released, &session.fields_of(line));
            let lost = lost.iter().map(|field| format!("{line} => {field}"));
            let lost = unapproved("json-output.txt", lost);
            lost.is_empty().then_some(()).ok_or(lost.join("\n"))
        };
        match command.starts_with('~') {
            true => eventually("the released fields", compare),
            false => errors.extend(compare().err()),
        }
    }
    assert!(
        errors.is_empty(),
        "no longer printed:\n{}",
        errors.join("\n")
    );
}

#[test]
fn a_removed_or_retyped_field_is_reported_and_an_added_field_is_not() {
    let [released, today] = [
        json!({"fsms": [{"name": "a", "index": 1, "leader": null, "zone": null}], "ok": true}),
        json!({"fsms": [{"name": "b", "index": "1", "leader": 2, "added": 3}], "ok": null}),
    ]
    .map(|document| {
        let mut fields = BTreeSet::new();
        add_fields("out", &document, &mut fields);
        fields
    });
    let released: Vec<&str> = released.iter().map(String::as_str).collect();
    let expected = [
        "out.fsms[].index integer",
        "out.fsms[].zone",
        "out.ok boolean",
    ];
    assert_eq!(missing(&released, &today), expected);
}
