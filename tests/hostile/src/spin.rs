//! Infinite loops over instructions that may take longer than their fuel cost suggests.

use crate::Expected::Works;
use crate::{Case, FUEL, with};

/// The unroll factor, which makes the loop overhead negligible.
const UNROLLED: usize = 16;

/// Named instruction sequences. They may use `$i`, `$size` and 128 MiB of memory.
pub const SEQUENCES: &[(&str, &str)] = &[
    ("nothing", ""),
    ("jump", "(block (br 0))"),
    (
        "jump by table",
        "(block (block (br_table 0 1 (local.get $i))))",
    ),
    (
        "add",
        "(local.set $i (i32.add (local.get $i) (i32.const 7)))",
    ),
    (
        "multiply",
        "(local.set $i (i32.mul (local.get $i) (i32.const 7)))",
    ),
    (
        "divide",
        "(local.set $i (i32.div_u (i32.const -5) (i32.or (local.get $i) (i32.const 3))))",
    ),
    (
        "divide 64",
        "(local.set $i (i32.wrap_i64 (i64.rem_s (i64.const -5000000000000) (i64.or (i64.extend_i32_u (local.get $i)) (i64.const 3)))))",
    ),
    (
        "square root",
        "(local.set $i (i32.trunc_sat_f64_u (f64.sqrt (f64.convert_i32_u (local.get $i)))))",
    ),
    (
        "divide floats",
        "(local.set $i (i32.trunc_sat_f64_u (f64.div (f64.convert_i32_u (local.get $i)) (f64.const 3))))",
    ),
    (
        "round",
        "(local.set $i (i32.trunc_sat_f64_u (f64.nearest (f64.convert_i32_u (local.get $i)))))",
    ),
    // Intel processors are about a hundred times slower on subnormal numbers.
    (
        "multiply floats that are nearly nothing",
        "(global.set $tiny (f32.mul (global.get $tiny) (global.get $one)))",
    ),
    (
        "divide floats that are nearly nothing",
        "(global.set $tiny (f32.div (global.get $tiny) (global.get $one)))",
    ),
    (
        "add floats that are nearly nothing",
        "(drop (f32.add (global.get $tiny) (global.get $tiny)))",
    ),
    (
        "shorten floats that are nearly nothing",
        "(global.set $tiny (f32.demote_f64 (f64.promote_f32 (global.get $tiny))))",
    ),
    (
        "multiply floats",
        "(global.set $large (f32.mul (global.get $large) (global.get $one)))",
    ),
    ("count bits", "(local.set $i (i32.popcnt (local.get $i)))"),
    (
        "load",
        "(local.set $i (i32.load (i32.and (local.get $i) (i32.const 4095))))",
    ),
    ("store", "(i32.store (i32.const 4096) (local.get $i))"),
    (
        "load that misses the caches",
        "(local.set $i (i32.add (i32.const 1013904223) (i32.mul (i32.const 1664525) (i32.add (local.get $i) (i32.load8_u (i32.and (local.get $i) (i32.const 0x7ffffff)))))))",
    ),
    (
        "global",
        "(global.set $sp (i32.add (global.get $sp) (i32.const 1)))",
    ),
    ("call", "(call $nothing)"),
    (
        "call through a table",
        "(call_indirect (type $nothing) (i32.const 0))",
    ),
    ("size of memory", "(local.set $i (memory.size))"),
    (
        "grow memory by nothing",
        "(local.set $i (memory.grow (i32.const 0)))",
    ),
    (
        "grow memory too far",
        "(local.set $i (memory.grow (i32.const 60000)))",
    ),
    (
        "fill a byte",
        "(memory.fill (i32.const 4096) (i32.const 1) (i32.const 1))",
    ),
    (
        "copy a byte",
        "(memory.copy (i32.const 4096) (i32.const 5000) (i32.const 1))",
    ),
    (
        "copy nothing",
        "(memory.copy (i32.const 4096) (i32.const 5000) (i32.const 0))",
    ),
    (
        "copy 64 KiB",
        "(memory.copy (i32.const 4096) (i32.const 4500) (i32.const 60000))",
    ),
    (
        "copy a byte of data",
        "(memory.init $bytes (i32.const 4096) (i32.const 0) (i32.const 1))",
    ),
    ("drop data", "(data.drop $gone)"),
    ("drop elements", "(elem.drop $dropped)"),
    ("read a table", "(drop (table.get $table (i32.const 0)))"),
    (
        "write a table",
        "(table.set $table (i32.const 0) (ref.null func))",
    ),
    (
        "grow a table by nothing",
        "(drop (table.grow $table (ref.null func) (i32.const 0)))",
    ),
    (
        "copy an element",
        "(table.copy $table $table (i32.const 0) (i32.const 1) (i32.const 1))",
    ),
    (
        "fill an element",
        "(table.fill $table (i32.const 0) (ref.null func) (i32.const 1))",
    ),
    ("name a function", "(drop (ref.func $nothing))"),
    ("ask the host for the time", "(drop (call $time))"),
    (
        "ask the host for a byte",
        "(call $random (i32.const 1) (i32.const 64))",
    ),
];

/// The definitions that the sequences refer to.
const PARTS: &str = r#"(type $nothing (func))
    (func $nothing (type $nothing))
    (global $tiny (mut f32) (f32.const 0x1p-130))
    (global $large (mut f32) (f32.const 3))
    (global $one (mut f32) (f32.const 1))
    (table $table 4 funcref)
    (elem (table $table) (i32.const 0) func $nothing)
    (elem $dropped func $nothing)
    (data $bytes "12345678") (data $gone "1")"#;

/// Returns a plugin whose command `r` repeats `sequence` forever.
pub fn spinning(sequence: &str) -> String {
    let body = sequence.repeat(UNROLLED);
    with(
        PARTS,
        &format!("(drop (memory.grow (i32.const 2048))) (loop $spin {body} (br $spin))"),
    )
}

/// Returns the infinite loop cases.
pub fn spins() -> Vec<Case> {
    // Host calls are slow in a debug build.
    const CREATE: &str = "fsm create h $plugin --limit command_fuel=5000000";
    let case = |(tries, sequence): &(&'static str, &str)| {
        Case::new(tries, spinning(sequence))
            .step(CREATE, Works)
            .step("apply h r", FUEL)
            .step("apply h a", Works)
    };
    SEQUENCES.iter().map(case).collect()
}
