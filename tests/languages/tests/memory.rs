//! No SDK keeps the data that passes through a host function.
//!
//! The folder `memory` has the same machine in each language; TypeScript uses the JavaScript SDK. Its methods are:
//!
//! - `perform` and `inspect`, a command and a query that run one `operation` on `size` bytes, and return the number of
//!   bytes that they have passed. An unknown operation is refused with a reason of `size` bytes.
//! - `echo` and `show`, a command and a query that return their `text`, and `reject`, which refuses with its `text`.
//! - `answered`, a callback that emits the body of a message's answer.

mod guest;

use std::fs;
use std::path::Path;

use coracle_languages::{Project, succeed};
use coracle_node::server::author_options;
use coracle_runtime::Engine;

use guest::{Case, Guest, Subject};

/// Each case passes this multiple of the memory limit through the guest.
const LIMIT_MULTIPLE: u64 = 10;
/// Just below the limits on one request for random bytes, on the log output of a call and on the body of an answer.
const LARGE_BYTES: usize = 60_000;
/// What an allocator may add to the memory after the first quarter of the large values.
const LARGE_SLACK_BYTES: u64 = 1 << 20;

const SMALL_BYTES: usize = 8;
const WARM_UP_CALLS: u64 = 500;
/// Enough for a leak of 16 bytes in each call to exceed one free page and the slack.
const SMALL_CALLS: u64 = 10_000;
/// One page of WebAssembly memory.
const SMALL_SLACK_BYTES: u64 = 64 << 10;
const LEAK: Case = Case::Command("leak");

/// The cases in the order in which they run: the reads use the rows of `put`, and `miss` needs an empty table.
fn cases(language: &str) -> [Case; 25] {
    // Typed tables have indexes. The other SDKs let the machine list its tables instead.
    let has_indexes = !matches!(language, "c" | "cpp" | "zig");
    [
        Case::Command("put"),
        Case::Command("get"),
        Case::Query("get"),
        Case::Command("scan"),
        Case::Query("scan"),
        Case::Command(if has_indexes { "lookup" } else { "tables" }),
        Case::Command("remove"),
        Case::Command("miss"),
        Case::Command("clear"),
        Case::Effect("emit"),
        Case::Effect("set_timer"),
        Case::Effect("cancel_timer"),
        Case::Effect("send"),
        Case::Command("log"),
        Case::Command("print"),
        Case::Command("random"),
        Case::Command("config"),
        Case::Command("caller"),
        Case::CommandReply,
        Case::QueryReply,
        Case::CommandRefusal,
        Case::QueryRefusal,
        Case::Timer,
        Case::Answer,
        Case::Snapshot,
    ]
}

fn check_large_values(subject: &Subject, language: &str) {
    let calls = (LIMIT_MULTIPLE * subject.memory_limit).div_ceil(LARGE_BYTES as u64);
    let mut guest = subject.start(LARGE_BYTES);
    for case in cases(language) {
        guest.run(case, 0..calls / 4);
        let before = guest.memory_bytes();
        guest.run(case, calls / 4..calls);
        let after = guest.memory_bytes();
        assert!(
            after <= before + LARGE_SLACK_BYTES,
            "{case:?} with large values grew the memory from {before} to {after} bytes"
        );
    }
}

fn check_small_values(subject: &Subject, language: &str) {
    let mut guest = subject.start(SMALL_BYTES);
    for case in cases(language) {
        let bytes = growth(&mut guest, language, case);
        assert!(
            bytes <= SMALL_SLACK_BYTES,
            "{case:?} leaked {bytes} bytes in {SMALL_CALLS} calls"
        );
    }
    let bytes = growth(&mut guest, language, LEAK);
    assert!(
        bytes > SMALL_SLACK_BYTES,
        "a deliberate leak was measured as only {bytes} bytes"
    );
}

/// Measures how much more memory is in use after [`SMALL_CALLS`] calls, to within a page.
fn growth(guest: &mut Guest, language: &str, case: Case) -> u64 {
    // Go's collector always keeps megabytes free, but knows the exact size of the heap.
    let measure = if language == "go" {
        Guest::reported_heap_bytes
    } else {
        // Free memory would hide a small leak, so it is used up first.
        let initial = guest.memory_bytes();
        let has_grown = (0..initial).any(|_| {
            guest.run(LEAK, 0..WARM_UP_CALLS);
            guest.memory_bytes() > initial
        });
        assert!(has_grown, "the deliberate leak uses no memory");
        |guest: &mut Guest| guest.memory_bytes()
    };
    // The first calls grow the memory for their temporary buffers.
    guest.run(case, 0..WARM_UP_CALLS);
    let before = measure(guest);
    guest.run(case, WARM_UP_CALLS..WARM_UP_CALLS + SMALL_CALLS);
    measure(guest).saturating_sub(before)
}

fn keeps_its_memory_flat(language: &str, main: &str, memory_mib: u64) {
    let Some(project) = Project::new("pipe", language, "counter") else {
        return;
    };
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("memory");
    let source = sources.join(language).join(main.trim_start_matches("src/"));
    fs::copy(source, project.folder().join(main)).expect("a copy");
    succeed(project.coracle(&["build"]));
    let component = fs::read(project.component()).expect("the built plugin");
    let engine = Engine::new(author_options()).expect("an engine");
    let subject = Subject {
        plugin: engine.stage(&component).expect("a valid plugin"),
        epoch: engine.newest(),
        memory_limit: memory_mib << 20,
    };

    check_large_values(&subject, language);
    check_small_values(&subject, language);
    // In Rust and C++, a machine with methods receives its snapshot whole.
    if !matches!(language, "rust" | "cpp") {
        subject.restore(LIMIT_MULTIPLE * subject.memory_limit);
    }
}

#[test]
fn rust() {
    keeps_its_memory_flat("rust", "src/lib.rs", 4);
}

#[test]
fn c() {
    keeps_its_memory_flat("c", "main.c", 4);
}

#[test]
fn cpp() {
    keeps_its_memory_flat("cpp", "main.cpp", 4);
}

#[test]
fn zig() {
    keeps_its_memory_flat("zig", "main.zig", 4);
}

#[test]
fn go() {
    keeps_its_memory_flat("go", "main.go", 24);
}

#[test]
fn javascript() {
    keeps_its_memory_flat("javascript", "main.js", 8);
}

#[test]
fn python() {
    keeps_its_memory_flat("python", "main.py", 20);
}
