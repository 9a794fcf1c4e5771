//! Plugin-controlled text that is shown to users, or that could fill disks and logs.

use crate::Expected::{Answered, Fails, Works};
use crate::{Case, FUEL, INIT, QUERY, SNAPSHOT, at, counter, machine, with};

/// Clears the screen and begins a line of its own.
const ORDERS: &str = "\\1b[2J\\0ano";

/// Returns the text cases.
pub fn texts() -> Vec<Case> {
    const SPEAK: &str =
        "(loop $more (call $write_log (i32.const 4) (i32.const 200) (i32.const 1024)) (br $more))";
    let label = |tries, name: &str| {
        let text = machine("\"fixture1.0.0mode", &format!("\"{name}1.0.0mode"));
        Case::new(tries, text)
    };
    vec![
        label("a name that gives the terminal orders", "\\1b[2J\\07ok").step(
            "plugin add $plugin",
            Fails("invalid-plugin", "returned an invalid name"),
        ),
        label("a name that is no text", "\\ff\\fe\\fd\\fc\\fb\\fa\\f9").step(
            "plugin add $plugin",
            Fails("invalid-plugin", "returned an invalid name"),
        ),
        label("a name that turns the line around", "\\e2\\80\\aeabcd").step(
            "plugin add $plugin",
            Fails("invalid-plugin", "returned an invalid name"),
        ),
        label("a name that nobody can see", "\\e2\\80\\8b\\e2\\80\\8b ")
            .step("plugin add $plugin", Answered),
        Case::new("a name of a megabyte", long_name())
            .step("plugin add $plugin", Fails("invalid-plugin", "describe")),
        Case::created("a refusal that gives the terminal orders", refusal())
            .step("query h x", Fails("refused", "no")),
        Case::new("an init whose error gives the terminal orders", refusal()).step(
            "fsm create h $plugin --config mode=e",
            Fails("init-failed", "no"),
        ),
        Case::new(
            "a snapshot whose error gives the terminal orders",
            refusal(),
        )
        .step("fsm create h $plugin --config mode=r", Works)
        .step("snapshot save h $image", Fails("checkpoint-failed", "no")),
        Case::new("a setting that gives the terminal orders", counter())
            .step("fsm create h $plugin --config a=\u{1b}[2J\u{7}", Answered)
            .step("fsm show h", Answered),
        Case::new("a name of an fsm that gives the terminal orders", counter())
            .step("fsm create h\u{1b}[2J $plugin", Fails("usage", "name")),
        Case::new(
            "an export that gives the terminal orders, twice",
            with(
                &format!(
                    "(func $f) (export \"{ORDERS}\" (func $f)) (export \"{ORDERS}\" (func $f))"
                ),
                "",
            ),
        )
        .step(
            "plugin add $plugin",
            Fails("invalid-plugin", "not a valid component"),
        ),
        Case::fails(
            "a function with a name that gives the terminal orders",
            with(
                &format!("(func $f (@name \"{ORDERS}\") unreachable)"),
                "(call $f)",
            ),
            crate::TRAP,
        ),
        Case::new("log lines without end", with("", SPEAK))
            .step("fsm create h $plugin --limit command_fuel=2000000", Works)
            .step("8 times apply h r", FUEL)
            .step("apply h a", Works),
        Case::new("log lines without end, in queries", at(QUERY, SPEAK))
            .step("fsm create h $plugin --limit query_fuel=2000000", Works)
            .step("8 times query h g", FUEL)
            .step("apply h a", Works),
        Case::created(
            "log lines that give the terminal orders",
            orders_in_the_log(),
        )
        .step("apply h r", Works),
        Case::new("log lines without end while it starts", at(INIT, SPEAK)).step(
            "fsm create h $plugin --limit start_fuel=20000000",
            Fails("init-failed", "fuel"),
        ),
        Case::new("the same plugin, uploaded by many", counter())
            .step("12 times plugin add $plugin", Works),
        Case::new("a large plugin that nobody will use", with(&junk(6), ""))
            .step("plugin add $plugin", Works),
        Case::new(
            "a large upload that is no plugin",
            format!("(module {})", junk(6)),
        )
        .step(
            "4 times plugin add $plugin",
            Fails("invalid-plugin", "core module"),
        ),
        Case::created("a state that grows with every snapshot", endless_snapshot())
            .logical()
            .step("snapshot h", Fails("checkpoint-failed", "too large"))
            .step("snapshot h", Fails("checkpoint-failed", "too large"))
            .step("apply h a", Works),
    ]
}

fn long_name() -> String {
    machine(
        "(i32.store (i32.const 32) (i32.const 200)) (i32.store (i32.const 36) (i32.const 7))",
        "(drop (call $alloc (i32.const 0) (i32.const 0) (i32.const 8) (i32.const 2000000)))
         (memory.fill (i32.const 65536) (i32.const 65) (i32.const 1000000))
         (i32.store (i32.const 32) (i32.const 65536)) (i32.store (i32.const 36) (i32.const 1000000))",
    )
}

/// Returns a plugin whose refusal text contains terminal control sequences.
fn refusal() -> String {
    machine("moderefused\"", &format!("mode{ORDERS}\""))
}

fn orders_in_the_log() -> String {
    with(
        &format!("(data (i32.const 300) \"{ORDERS}\")"),
        "(call $write_log (i32.const 4) (i32.const 300) (i32.const 7))",
    )
}

fn junk(mib: usize) -> String {
    format!("(data \"{}\")\n", "x".repeat(1 << 20)).repeat(mib)
}

fn endless_snapshot() -> String {
    at(
        SNAPSHOT,
        "(loop $more (call $write (local.get $sink) (i32.const 0) (i32.const 65536)) (br $more))",
    )
}
