//! Ordinary plugins, as toolchains for JavaScript, Python and Go make them. These must work.

use crate::Expected::Works;
use crate::{Case, TRAP, beside, linked, machine, replaced, with};

/// What toolchains import of WASI, whether it is used or not.
const WASI: &str = include_str!("../../../host/crates/runtime/tests/runtime/wasi.wat");

/// The socket imports, which share resource types with the other WASI imports.
const SOCKETS: &str = r#"
  (import "wasi:sockets/network@0.2.6" (instance $network
    (export "network" (type (sub resource)))
    (type $code0 (enum "unknown" "access-denied")) (export "error-code" (type (eq $code0)))))
  (alias export $network "network" (type $network))
  (alias export $network "error-code" (type $socket-code))
  (import "wasi:sockets/instance-network@0.2.6" (instance
    (alias outer 1 $network (type $network0)) (export "network" (type $network (eq $network0)))
    (export "instance-network" (func (result (own $network))))))
  (import "wasi:sockets/tcp@0.2.6" (instance $tcp
    (alias outer 1 $socket-code (type $code0)) (export "error-code" (type $code (eq $code0)))
    (alias outer 1 $in (type $in0)) (export "input-stream" (type $in (eq $in0)))
    (alias outer 1 $out (type $out0)) (export "output-stream" (type $out (eq $out0)))
    (alias outer 1 $pollable (type $pollable0)) (export "pollable" (type $pollable (eq $pollable0)))
    (export "tcp-socket" (type $socket (sub resource)))
    (export "[method]tcp-socket.finish-connect" (func (param "self" (borrow $socket))
      (result (result (tuple (own $in) (own $out)) (error $code)))))
    (export "[method]tcp-socket.subscribe" (func (param "self" (borrow $socket)) (result (own $pollable))))))
  (alias export $tcp "tcp-socket" (type $socket))
  (import "wasi:sockets/tcp-create-socket@0.2.6" (instance
    (alias outer 1 $socket (type $socket0)) (export "tcp-socket" (type $socket (eq $socket0)))
    (alias outer 1 $socket-code (type $code0)) (export "error-code" (type $code (eq $code0)))
    (type $family0 (enum "ipv4" "ipv6")) (export "ip-address-family" (type $family (eq $family0)))
    (export "create-tcp-socket" (func (param "address-family" $family)
      (result (result (own $socket) (error $code)))))))
"#;

/// Returns the toolchain cases.
pub fn tools() -> Vec<Case> {
    let works = Case::works;
    let calls = |tries, interface, function, ty, instructions: &str| {
        Case::works(tries, calling(interface, function, ty, instructions))
    };
    vec![
        works("all of WASI imported, and nothing of it used", with_wasi(&plain())),
        calls("a clock", "wasi:clocks/monotonic-clock", "now", "(result i64)", "(drop (call $f))"),
        calls("the date", "wasi:clocks/wall-clock", "now", "(param i32)", "(call $f (i32.const 64))"),
        calls("random bytes", "wasi:random/random", "get-random-bytes", "(param i64 i32)", "(call $f (i64.const 32) (i32.const 64))"),
        calls("a seed for hash tables", "wasi:random/insecure-seed", "insecure-seed", "(param i32)", "(call $f (i32.const 64))"),
        calls("folders, of which there are none", "wasi:filesystem/preopens", "get-directories", "(param i32)", "(call $f (i32.const 64))"),
        calls("variables of the environment", "wasi:cli/environment", "get-environment", "(param i32)", "(call $f (i32.const 64))"),
        calls("standard output that is opened and left open", "wasi:cli/stdout", "get-stdout", "(result i32)", "(drop (call $f))"),
        calls("a pause", "wasi:clocks/monotonic-clock", "subscribe-duration", "(param i64) (result i32)", "(drop (call $f (i64.const 1000000000)))"),
        Case::fails(
            "a socket, which is not there",
            calling("wasi:sockets/tcp-create-socket", "create-tcp-socket", "(param i32 i32)", "(call $f (i32.const 0) (i32.const 64))"),
            TRAP,
        ),
        works("twelve modules with a memory each", modules(12, "(memory 1) (data (i32.const 0) \"text\")")),
        works("sixty small modules", modules(60, "(func (export \"f\"))")),
        works("a module with two memories", two_memories()),
        works(
            "exports that nobody asked for",
            with(
                "(func (export \"_start\")) (func (export \"_initialize\")) (func (export \"cabi_post_apply\") (param i32))
                 (func (export \"__wasm_call_ctors\")) (table (export \"__indirect_function_table\") 1 funcref)",
                "",
            ),
        ),
        works("a command line's entry point", run_exported()),
        works("components within a component, which call each other", composed()),
        works("a module that prepares itself", with("(func $begin (i32.store (i32.const 900) (i32.const 1))) (start $begin)", "")),
        works("instructions of newer compilers", with("(func $two (result i32 i64) (i32.const 1) (i64.const 2))", NEWER)),
        works("an interpreter's size", with(&interpreter(), "")),
        works("a plugin that is upgraded, and a node that ends", with_wasi(&plain()))
            .next(plain())
            .step("upgrade h $next", Works)
            .step("kill 2", Works)
            .step("start 2", Works)
            .step("apply h a", Works),
        Case::refused("an HTTP client, which no state machine has", with_http(), "wasi:http/types"),
    ]
}

/// A counter whose command `r` does nothing else.
fn plain() -> String {
    with("", "")
}

pub(crate) fn with_wasi(text: &str) -> String {
    replaced(
        text,
        "(component\n",
        &format!("(component\n{WASI}{SOCKETS}"),
    )
}

fn with_http() -> String {
    machine(
        "(component\n",
        "(component\n(import \"wasi:http/types@0.2.0\" (instance))\n",
    )
}

/// Returns a plugin whose command `r` calls this WASI function as `$f`.
fn calling(interface: &str, function: &str, ty: &str, instructions: &str) -> String {
    let lowered = format!(
        "(core func $f (canon lower (func $interface \"{function}\") (memory $memory) (realloc (core func $realloc))))"
    );
    let text = with_wasi(&linked(&lowered, &[("f", ty)], instructions));
    let named = text
        .replacen(" $seed\n", "\n", 1)
        .replacen(" $wall\n", "\n", 1);
    let import = format!("(import \"{interface}@0.2.6\" (instance");
    replaced(&named, &import, &format!("{import} $interface"))
}

fn modules(number: usize, parts: &str) -> String {
    let module = |index| {
        format!("(core module $m{index} {parts}) (core instance (instantiate $m{index}))\n")
    };
    let all: String = (0..number).map(module).collect();
    replaced(
        &plain(),
        "(core module $Heap",
        &format!("{all}(core module $Heap"),
    )
}

fn two_memories() -> String {
    with(
        "(memory $other 1)",
        "(i32.store $other (i32.const 8) (i32.load (i32.const 16)))",
    )
}

fn run_exported() -> String {
    let end = "(export \"coracle:fsm/machine@0.1.0\"";
    let run = "(core module $Run (func (export \"run\") (result i32) (i32.const 0)))
        (core instance $run (instantiate $Run))
        (func $run (result (result)) (canon lift (core func $run \"run\")))
        (instance $command (export \"run\" (func $run)))
        (export \"wasi:cli/run@0.2.0\" (instance $command))";
    replaced(&plain(), end, &format!("{run} {end}"))
}

fn composed() -> String {
    let library = r#"(core module $m (func (export "add") (param i32 i32) (result i32)
            (i32.add (local.get 0) (local.get 1))))
          (core instance $i (instantiate $m))
          (func (export "add") (param "a" u32) (param "b" u32) (result u32)
            (canon lift (core func $i "add")))"#;
    let import = r#"(import "library" (instance $library
            (export "add" (func (param "a" u32) (param "b" u32) (result u32)))))
          (core func $add (canon lower (func $library "add")))"#;
    let functions = [("add", "(param i32 i32) (result i32)")];
    let call = "(drop (call $add (i32.const 1) (i32.const 2)))";
    beside(library, &linked(import, &functions, call))
}

const NEWER: &str = "(drop (drop (call $two))) (drop (i32.extend8_s (i32.const 200)))
    (drop (i32.trunc_sat_f64_s (f64.const 1e300))) (memory.fill (i32.const 800) (i32.const 1) (i32.const 8))
    (memory.copy (i32.const 808) (i32.const 800) (i32.const 8))";

/// 12,000 functions and 4 MiB of data, as an interpreter and its library have them.
fn interpreter() -> String {
    let function = |index: usize| {
        format!(
            "(func $p{index} (param i32) (result i32) (local i32)
               (loop $l (local.set 1 (i32.add (i32.load (local.get 0)) (i32.const {index})))
                 (br_if $l (i32.lt_s (local.get 1) (i32.const 0))))
               (i32.mul (local.get 1) (i32.const {index})))\n"
        )
    };
    let functions: String = (0..12_000).map(function).collect();
    let data = format!("(data \"{}\")\n", "x".repeat(1 << 20)).repeat(4);
    functions + &data
}
