//! Memory that a node might fail to account for, because no fsm limit covers it or it is short-lived.

use crate::Expected::{Answered, Fails, Works};
use crate::{BAD_RESULT, Case, Expected, SNAPSHOT, STACK, TRAP, at, counter, machine, with};

/// Returns the base plugin with an initial memory of `pages` pages of 64 KiB.
pub fn with_memory(pages: u32) -> String {
    let memory = format!("(memory (export \"memory\") {pages})");
    machine("(memory (export \"memory\") 2)", &memory)
}

/// Returns the memory cases.
pub fn memories() -> Vec<Case> {
    let refused = Case::refused;
    vec![
        refused(
            "240 empty memories in four modules",
            instances(60, "(memory 0) (memory 0) (memory 0) (memory 0)"),
            "memories",
        ),
        refused(
            "100,000 globals in each of 60 instances",
            instances(60, &"(global (mut i64) (i64.const 1))".repeat(100_000)),
            "too large",
        ),
        refused(
            "50,000 functions in each of 60 instances",
            instances(60, &every_function(50_000)),
            "too large",
        ),
        refused("300 tables", instances(60, &"(table 1 funcref)".repeat(5)), "table count too high"),
        several("six fsms with 6 MiB of data each", with(&data(6), ""), Works),
        several("six fsms with 40 MiB of memory each, all of it in use", in_use(40), Works),
        several("six fsms that recurse as deep as they may", with("", "(drop (drop (call $wide (i64.const 60000))))"), STACK),
        Case::created("a snapshot in pieces of 200 MiB", large_pieces())
            .step("snapshot save h $image", Answered)
            .step("apply h a", Works),
        Case::created("traps of a machine with 40 MiB of state", in_use(40))
            .step("apply h r", Works)
            .step("40 times apply h p", Answered)
            .step("apply h a", Works),
        Case::created("queries that trap, with 40 MiB of state", in_use(40))
            .step("apply h r", Works)
            .step("40 times query h p", Answered)
            .step("query h g", Works),
        Case::created("replies of a megabyte, to many clients", large_reply())
            .step("apply h --lines 400*r --concurrency 64 --timeout 60s", Answered)
            .step("apply h a", Works),
        Case::created("a reply of a megabyte that is asked for again and again", large_reply())
            .step("apply h --key again r", Works)
            .step("60 times apply h --key again r --timeout 60s", Works)
            .step("apply h a", Works),
        Case::created("many replies that are remembered", large_reply())
            .step("40 times apply h r", Works)
            .step("snapshot h", Works),
        Case::created("a reply of 8 MiB that is zeros", counter())
            .step("apply h g", BAD_RESULT)
            .step("apply h a", Works),
        Case::new("replies as large as they can be had", large_reply())
            .step("fsm create h $plugin --limit reply_bytes=16711680 --limit group_reply_bytes=1073741824", Answered),
        Case::created("memory that grows by a page in each command", with("", "(drop (memory.grow (i32.const 16)))"))
            .step("apply h --lines 300*r --concurrency 16", Answered)
            .step("apply h p", TRAP),
        Case::created("much memory that is wanted and not used", with_memory(4000))
            .step("snapshot h", Works)
            .step("query h g", Works),
        Case::new("more memory from the beginning than an fsm may have", with_memory(5000))
            .step("fsm create h $plugin", Fails("invalid-plugin", "memory")),
    ]
}

/// Six fsms of the same plugin, each of which does its worst, and answers a query.
fn several(tries: &'static str, text: String, how: Expected) -> Case {
    let names = ["h1", "h2", "h3", "h4", "h5", "h6"];
    names.iter().fold(Case::new(tries, text), |case, name| {
        case.step(&format!("fsm create {name} $plugin"), Works)
            .step(&format!("apply {name} r"), how)
            .step(&format!("query {name} g"), Works)
    })
}

/// Returns a plugin that instantiates a module made of `parts` the given number of times.
fn instances(times: usize, parts: &str) -> String {
    let started = "(core instance (instantiate $m))\n".repeat(times);
    machine(
        "(core module $Heap",
        &format!("(core module $m {parts})\n{started}\n(core module $Heap"),
    )
}

/// Returns a plugin whose functions all have references, which are allocated at instantiation.
fn every_function(functions: usize) -> String {
    let names: String = (0..functions).map(|index| format!(" {index}")).collect();
    format!(
        "{} (table {functions} funcref) (elem (i32.const 0) func {names})",
        "(func)".repeat(functions)
    )
}

fn data(mib: usize) -> String {
    let piece = format!("(data \"{}\")\n", "x".repeat(1 << 20));
    piece.repeat(mib)
}

/// Returns a plugin whose command `r` writes to `mib` MiB of memory and keeps them.
fn in_use(mib: usize) -> String {
    let pages = mib * 16;
    with(
        "",
        &format!(
            "(memory.fill (i32.shl (memory.grow (i32.const {pages})) (i32.const 16)) (i32.const 7) (i32.const {}))",
            mib << 20
        ),
    )
}

fn large_pieces() -> String {
    let write = "(drop (memory.grow (i32.const 3200)))
        (loop $more (call $write (local.get $sink) (i32.const 0) (i32.const 200000000)) (br $more))";
    at(SNAPSHOT, write)
}

/// Returns a plugin whose command `r` replies with nearly a megabyte when it is alone in its batch.
fn large_reply() -> String {
    with(
        "",
        "(drop (memory.grow (i32.const 0)))
         (local.set $out (call $alloc (i32.const 0) (i32.const 0) (i32.const 8) (i32.const 1000009)))
         (i32.store (i32.const 32) (local.get $out)) (i32.store (i32.const 36) (i32.const 1000009))
         (i32.store (local.get $out) (i32.const 1)) (i32.store8 offset=4 (local.get $out) (i32.const 0))
         (i32.store offset=5 (local.get $out) (i32.const 1000000))
         (return (i32.const 32))",
    )
}
