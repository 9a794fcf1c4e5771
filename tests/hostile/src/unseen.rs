//! Miscellaneous cases: host functions that are slow for their fuel cost, misbehaving guest allocators, and badly timed
//! operations.

use crate::Expected::{Answered, Fails, Works};
use crate::tools::with_wasi;
use crate::{
    BAD_RESULT, Case, FUEL, SNAPSHOT, STACK, TRAP, counter, linked, machine, replaced, with,
};

/// The start of the guest's allocator, where `$new` is the requested size.
const REALLOC: &str = "(result i32)\n      (local $at i32)";

/// A value longer than anything else that the host passes to the guest.
const LONG: &str = "a=6000*x";

/// Returns the miscellaneous cases.
pub fn unseen() -> Vec<Case> {
    let asked = |tries, answer: &str, how| {
        let text = machine(
            REALLOC,
            &format!("{REALLOC} (if (i32.gt_u (local.get $new) (i32.const 5000)) (then {answer}))"),
        );
        Case::created(tries, text)
            .step(&format!("apply h {LONG}"), how)
            .step("apply h a", Works)
            .step(&format!("query h {LONG}"), how)
            .step("query h g", Works)
    };
    vec![
        Case::fails(
            "a wait for 90,000 things at once, again and again",
            waits(90_000),
            FUEL,
        ),
        Case::fails("products that are nearly nothing", tiny_products(), FUEL),
        Case::created(
            "20 million bytes for a function that is not there, in a snapshot",
            odd_bytes(20_000_000),
        )
        .step("snapshot save h $image", Fails("checkpoint-failed", ""))
        .step("apply h a", Works),
        Case::refused(
            "a list of flags for a function that is not there",
            many_flags(),
            "a list of flags",
        ),
        Case::new("log lines of a byte each", short_lines())
            .step("fsm create h $plugin --limit command_fuel=5000000", Works)
            .step("8 times apply h r --timeout 60s", FUEL)
            .step("apply h a", Works),
        asked(
            "a machine that computes when it is asked for memory",
            "(loop $spin (br $spin))",
            FUEL,
        ),
        asked(
            "a machine that gives memory which it does not have",
            "(return (i32.const -8))",
            BAD_RESULT,
        ),
        asked(
            "a machine that gives memory at an odd place, over its own data",
            "(return (i32.const 1))",
            Answered,
        ),
        Case::fails("recursion with 1,000 results", many_results(1000), STACK),
        Case::new(
            "a table of ten million functions in each command, which then fails",
            large_table(),
        )
        .step(
            "fsm create h $plugin --limit table_elements=10000000",
            Works,
        )
        .step("8 times apply h r --timeout 60s", TRAP)
        .step("apply h a", Works),
        Case::new(
            "an import whose address gives the terminal orders",
            strange_import(),
        )
        .step("plugin add $plugin", Fails("invalid-plugin", "")),
        Case::new("a setting whose name gives the terminal orders", counter())
            .step("fsm create h $plugin --config \u{1b}[2J\u{7}=a", Answered)
            .step("fsm show h", Answered),
        Case::new("twenty who create the same fsm at once", counter())
            .step("20 times fsm create h $plugin", Answered)
            .step("apply h a", Works),
        Case::created(
            "upgrades, snapshots and a removal at the same time",
            counter(),
        )
        .next(with("", ""))
        .step("4 times snapshot h &", Answered)
        .step("3 times upgrade h $next &", Answered)
        .step("8 times apply h a &", Answered)
        .step("fsm remove h", Works)
        .step("fsm create h $plugin", Works)
        .step("apply h a", Works),
        Case::created("entries that are skipped without a reason", counter())
            .step("apply h a", Works)
            .step("fsm skip h --index 2", Fails("conflict", ""))
            .step("fsm skip h --index 2 --force", Fails("conflict", ""))
            .step(
                "fsm skip h --index 18446744073709551615 --force",
                Fails("conflict", ""),
            )
            .step("apply h a", Works),
        Case::created(
            "a snapshot of another plugin, which it does not understand",
            counter(),
        )
        .step("snapshot save kv $image", Works)
        .step("snapshot restore h $image", Fails("restore-failed", ""))
        .step("apply h a", Works),
        Case::created("one key for many commands at once", counter())
            .step("20 times apply h --key k R", Works)
            .step("apply h --key k a", Fails("key-reused", ""))
            .step("apply h a", Works),
        Case::works(
            "two versions of the same interface",
            with_wasi(&replaced(
                &with("", ""),
                "(component\n",
                "(component\n(import \"wasi:io/error@0.2.0\" (instance (export \"error\" (type (sub resource)))))\n",
            )),
        ),
    ]
}

/// Returns a plugin whose command `r` polls `number` items that are all ready.
fn waits(number: u32) -> String {
    const FROM: u32 = 1 << 20;
    let to = FROM + 4 * number;
    let functions = "(core module $Fixed
          (func (export \"realloc\") (param i32 i32 i32 i32) (result i32) (i32.const 0x200000)))
        (core instance $fixed (instantiate $Fixed))
        (core func $ready (canon lower (func $poll \"poll\") (memory $memory)
          (realloc (core func $fixed \"realloc\"))))
        (core func $pause (canon lower (func $clock \"subscribe-duration\")))";
    let instructions = format!(
        "(drop (memory.grow (i32.const 64)))
         (local.set $i (call $pause (i64.const 0)))
         (local.set $at (i32.const {FROM}))
         (loop $fill
           (i32.store (local.get $at) (local.get $i))
           (local.set $at (i32.add (local.get $at) (i32.const 4)))
           (br_if $fill (i32.lt_u (local.get $at) (i32.const {to}))))
         (loop $again (call $ready (i32.const {FROM}) (i32.const {number}) (i32.const 64)) (br $again))"
    );
    let imports = [
        ("ready", "(param i32 i32 i32)"),
        ("pause", "(param i64) (result i32)"),
    ];
    let text = with_wasi(&linked(functions, &imports, &instructions));
    let clock = "(import \"wasi:clocks/monotonic-clock@0.2.6\" (instance";
    replaced(&text, clock, &format!("{clock} $clock"))
}

/// Returns a plugin that multiplies subnormal numbers, which can be a hundred times slower.
fn tiny_products() -> String {
    let product = "(local.set $x (f32.mul (local.get $x) (local.get $one)))".repeat(64);
    let function = format!(
        "(func $tiny (local $x f32) (local $one f32)
           (f32.store (i32.const 4096) (f32.const 1))
           (local.set $one (f32.load (i32.const 4096)))
           (local.set $x (f32.const 0x1p-130))
           (loop $spin {product} (f32.store (i32.const 4100) (local.get $x)) (br $spin)))"
    );
    with(&function, "(call $tiny)")
}

/// Returns a plugin whose snapshot function passes `number` bytes to an unsupported host function.
fn odd_bytes(number: u32) -> String {
    let function = "(import \"wasi:sockets/udp@0.2.0\" (instance $udp (export \"f\" (func (param \"x\" (list u8))))))
        (core func $odd (canon lower (func $udp \"f\") (memory $memory)))";
    let text = linked(function, &[("odd", "(param i32 i32)")], "");
    let call = format!(
        "(drop (memory.grow (i32.const 320))) (call $odd (i32.const 0) (i32.const {number}))"
    );
    replaced(&text, SNAPSHOT, &format!("{SNAPSHOT} {call}"))
}

/// Returns a plugin that passes many flags. The engine converts each set flag to a string.
fn many_flags() -> String {
    let names: String = (0..32).map(|number| format!("\"f{number}\" ")).collect();
    let function = format!(
        "(import \"wasi:sockets/udp@0.2.0\" (instance $udp (type $t0 (flags {names}))
          (export \"t\" (type $t (eq $t0))) (export \"f\" (func (param \"x\" (list $t))))))
        (core func $odd (canon lower (func $udp \"f\") (memory $memory)))"
    );
    linked(
        &function,
        &[("odd", "(param i32 i32)")],
        "(call $odd (i32.const 0) (i32.const 9))",
    )
}

fn short_lines() -> String {
    let line = "(call $write_log (i32.const 4) (i32.const 200) (i32.const 1))";
    with("", &format!("(loop $more {line} (br $more))"))
}

fn many_results(number: usize) -> String {
    let function = format!(
        "(func $many (param i64) (result {}) (call $many (i64.add (local.get 0) (i64.const 1))))",
        "i64 ".repeat(number)
    );
    with(
        &function,
        &format!("(call $many (i64.const 0)) {}", "drop ".repeat(number)),
    )
}

fn large_table() -> String {
    with(
        "(table $large 0 funcref)",
        "(drop (table.grow $large (ref.null func) (i32.const 9000000))) unreachable",
    )
}

fn strange_import() -> String {
    machine(
        "(component\n",
        "(component\n(import \"url=<https://a/\\1b[2J\\07>\" (func))\n",
    )
}
