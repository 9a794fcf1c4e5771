//! Whatever a guest hands over and is no value of its type fails alike on every replica.

use coracle_hostile::{beside, linked, with};

use super::*;

/// How the command `r` of this machine fails, and what the engine said.
fn failure(text: &str) -> Result<(FailureClass, String), String> {
    let bytes = component(text);
    on_guest_stack(move || {
        let plugin = engine().stage(&bytes).map_err(|error| error.to_string())?;
        let started = plugin.start(&spec(NEWEST), &ENVIRONMENT, None, false);
        match started.and_then(|mut instance| instance.apply(&ENVIRONMENT, &frame(&[b"r"]))) {
            Err(Fault::Failed { class, detail }) => Ok((class, detail.to_string())),
            other => Err(format!("no failure of the guest: {other:?}")),
        }
    })
}

/// All of them fail in this way, each for its reason.
fn all_fail(expected: FailureClass, cases: &[(&str, String)]) {
    let mut wrong = Vec::new();
    for (reason, text) in cases {
        match failure(text) {
            Ok((class, detail)) if class == expected && detail.contains(reason) => {}
            other => wrong.push(format!("{reason}: {other:?}")),
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Passes a value of this type to the host, to a function that no fsm may call.
fn to_the_host(ty: &str, core: &str, instructions: &str) -> String {
    to_the_host_as("utf8", ty, core, instructions)
}

fn to_the_host_as(encoding: &str, ty: &str, core: &str, instructions: &str) -> String {
    let definitions = format!(
        r#"(import "wasi:sockets/network@0.2.0" (instance $network
            (type $t0 {ty}) (export "t" (type $t (eq $t0)))
            (export "f" (func (param "x" $t)))))
          (core func $f (canon lower (func $network "f")
            (memory $memory) (realloc (core func $realloc)) string-encoding={encoding}))"#
    );
    linked(
        &definitions,
        &[("f", &format!("(param {core})"))],
        instructions,
    )
}

#[test]
fn malformed_arguments_of_imports_are_traps() {
    let pair = "i32 i32";
    all_fail(
        FailureClass::Trap,
        &[
            (
                "converted integer out of range for `char`",
                to_the_host("char", "i32", "(call $f (i32.const 0xd800))"),
            ),
            (
                "discriminant 2 out of range",
                to_the_host("(enum \"a\" \"b\")", "i32", "(call $f (i32.const 2))"),
            ),
            (
                "discriminant 3 out of range",
                to_the_host("(option u8)", pair, "(call $f (i32.const 3) (i32.const 0))"),
            ),
            (
                "invalid utf-8",
                to_the_host(
                    "string",
                    pair,
                    "(i32.store8 (i32.const 900) (i32.const 255))
                     (call $f (i32.const 900) (i32.const 1))",
                ),
            ),
            (
                "unpaired surrogate",
                to_the_host_as(
                    "utf16",
                    "string",
                    pair,
                    "(i32.store16 (i32.const 900) (i32.const 0xd800))
                     (call $f (i32.const 900) (i32.const 1))",
                ),
            ),
            (
                "string pointer not aligned to 2",
                to_the_host_as(
                    "utf16",
                    "string",
                    pair,
                    "(call $f (i32.const 901) (i32.const 1))",
                ),
            ),
            (
                "string pointer/length out of bounds",
                to_the_host_as(
                    "latin1+utf16",
                    "string",
                    pair,
                    "(call $f (i32.const 900) (i32.const -1))",
                ),
            ),
            (
                "list pointer is not aligned",
                to_the_host("(list u64)", pair, "(call $f (i32.const 1) (i32.const 1))"),
            ),
            (
                "list pointer/length out of bounds",
                to_the_host("(list u64)", pair, "(call $f (i32.const 8) (i32.const -1))"),
            ),
            (
                "pointer not aligned",
                with("", "(call $random (i32.const 8) (i32.const 65))"),
            ),
            (
                "pointer out of bounds",
                with("", "(call $random (i32.const 8) (i32.const -8))"),
            ),
            (
                "list pointer/length out of bounds",
                with(
                    "",
                    "(call $write_log (i32.const 2) (i32.const -8) (i32.const 9))",
                ),
            ),
            (
                "unknown handle index 9",
                with("", "(call $drop_sink (i32.const 9))"),
            ),
        ],
    );
}

/// Passes a value of this type to another component, which returns one of another type.
fn to_a_component(ty: &str, core: &str, instructions: &str) -> String {
    let library = format!(
        r#"(core module $M (memory (export "memory") 1)
            (func (export "realloc") (param i32 i32 i32 i32) (result i32) (i32.const 1024))
            (func (export "f") (param {core})))
          (core instance $m (instantiate $M))
          (type $t0 {ty}) (export $t "t" (type $t0))
          (func (export "f") (param "x" $t) (canon lift (core func $m "f")
            (memory (core memory $m "memory")) (realloc (core func $m "realloc"))))"#
    );
    let definitions = format!(
        r#"(import "library" (instance $library
            (type $t0 {ty}) (export "t" (type $t (eq $t0)))
            (export "f" (func (param "x" $t)))))
          (core func $f (canon lower (func $library "f")
            (memory $memory) (realloc (core func $realloc))))"#
    );
    let ty = format!("(param {core})");
    beside(&library, &linked(&definitions, &[("f", &ty)], instructions))
}

#[test]
fn malformed_values_between_components_are_traps() {
    let pair = "i32 i32";
    all_fail(
        FailureClass::Trap,
        &[
            (
                "invalid `char` bit pattern",
                to_a_component("char", "i32", "(call $f (i32.const 0xd800))"),
            ),
            (
                "invalid variant discriminant",
                to_a_component("(enum \"a\" \"b\")", "i32", "(call $f (i32.const 2))"),
            ),
            (
                "list content out-of-bounds",
                to_a_component(
                    "(list u64)",
                    pair,
                    "(call $f (i32.const 8) (i32.const 0x7ffffff))",
                ),
            ),
            (
                "unaligned pointer",
                to_a_component("(list u64)", pair, "(call $f (i32.const 1) (i32.const 1))"),
            ),
        ],
    );
}

#[test]
fn handles_that_are_not_what_they_should_be_are_traps() {
    const LIBRARY: &str = r#"(core module $M
            (import "r" "new" (func $new (param i32) (result i32)))
            (func (export "make") (param i32) (result i32) (call $new (local.get 0)))
            (func (export "take") (param i32 i32)))
          (type $r0 (resource (rep i32))) (export $r "r" (type $r0))
          (core func $new (canon resource.new $r0))
          (core instance $m (instantiate $M (with "r" (instance (export "new" (func $new))))))
          (func (export "make") (param "rep" u32) (result (own $r)) (canon lift (core func $m "make")))
          (func (export "take") (param "seen" (borrow $r)) (param "r" (own $r))
            (canon lift (core func $m "take")))"#;
    const IMPORT: &str = r#"(import "library" (instance $library
            (export "r" (type $r (sub resource)))
            (export "make" (func (param "rep" u32) (result (own $r))))
            (export "take" (func (param "seen" (borrow $r)) (param "r" (own $r))))))
          (core func $make (canon lower (func $library "make")))
          (core func $take (canon lower (func $library "take")))"#;
    const FUNCTIONS: [(&str, &str); 2] = [
        ("make", "(param i32) (result i32)"),
        ("take", "(param i32 i32)"),
    ];
    let machine = |instructions| beside(LIBRARY, &linked(IMPORT, &FUNCTIONS, instructions));
    all_fail(
        FailureClass::Trap,
        &[
            (
                "unknown handle index 5",
                machine("(call $take (i32.const 5) (i32.const 5))"),
            ),
            (
                "used with the wrong type",
                machine("(call $drop_sink (call $make (i32.const 1)))"),
            ),
            (
                "cannot remove owned resource while borrowed",
                machine(
                    "(drop (call $make (i32.const 1))) (call $take (i32.const 1) (i32.const 1))",
                ),
            ),
            (
                "store handle limit exceeded",
                machine("(loop $more (drop (call $make (i32.const 1))) (br $more))"),
            ),
        ],
    );
}

#[test]
fn malformed_results_are_bad_results() {
    const ADDRESS: &str = "(local.get $at))\n    (func (export \"reset\")";
    let nowhere = MACHINE.replacen(
        ADDRESS,
        &ADDRESS.replacen("(local.get $at)", "(i32.const -1)", 1),
        1,
    );
    all_fail(
        FailureClass::BadResult,
        &[
            (
                "return pointer not aligned",
                with("", "(return (i32.const 33))"),
            ),
            (
                "pointer out of bounds of memory",
                with("", "(return (i32.const -4))"),
            ),
            ("realloc return: beyond end of memory", nowhere),
        ],
    );
}

#[test]
fn what_the_host_calls_on_the_way_may_call_nobody() {
    let leaving = MACHINE
        .replacen(
            "(core module $Post",
            "(core module $Post (import \"host\" \"time\" (func $time (result i64)))",
            1,
        )
        .replacen(
            "(param i32) (call $reset)",
            "(param i32) (drop (call $time)) (call $reset)",
            1,
        )
        .replacen(
            "(instantiate $Post",
            "(instantiate $Post (with \"host\" (instance (export \"time\" (func $time))))",
            1,
        );
    all_fail(
        FailureClass::Trap,
        &[("cannot leave component instance", leaving)],
    );
}
