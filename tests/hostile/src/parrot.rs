//! A plugin with methods that echoes its arguments, including values that the Rust SDK cannot produce.

use crate::{DESCRIBE, linked, replaced};

const METHODS: &str = r#"
  (import "coracle:fsm/methods@0.1.0" (instance $methods (export "declare" (func (param "schema" (list u8))))))
  (core func $declare (canon lower (func $methods "declare") (memory $memory)))"#;

/// `$add` appends the arguments of a call and their length to the output, and returns its new end.
const CALLS: &str = r#"
    (func $add (param $end i32) (param $call i32) (param $len i32) (result i32)
      (local.set $len (i32.sub (local.get $len) (i32.const 4)))
      (i32.store (local.get $end) (local.get $len))
      (local.set $end (i32.add (local.get $end) (i32.const 4)))
      (memory.copy (local.get $end) (i32.add (local.get $call) (i32.const 4)) (local.get $len))
      (i32.add (local.get $end) (local.get $len)))
    (data (i32.const 4000) "\01\00\00\00\00\04\00\00\00said")
    (data (i32.const 4096) "\01\00\00\00\00")
    (func (export "apply") (param $call i32) (param $len i32) (result i32)
      (local $end i32)
      (local.set $call (i32.add (local.get $call) (i32.const 8)))
      (local.set $len (i32.sub (local.get $len) (i32.const 8)))
      (local.set $end (call $add (i32.const 4101) (local.get $call) (local.get $len)))
      (memory.copy (local.get $end) (i32.const 4000) (i32.const 13))
      (local.set $end (call $add (i32.add (local.get $end) (i32.const 13)) (local.get $call) (local.get $len)))
      (i32.store (i32.const 32) (i32.const 4096))
      (i32.store (i32.const 36) (i32.sub (local.get $end) (i32.const 4096)))
      (i32.const 32))
    (func (export "query") (param i32 i32) (result i32)
      (i32.store (i32.const 36) (i32.const 4105))
      (i32.store (i32.const 40) (i32.load (i32.const 4101)))
      (call $ok))"#;

/// A plugin that declares this schema, of at most 32 KiB. A command has a name of three letters and comes alone; its
/// arguments are its result, and an event on the topic `said`. A query answers the arguments of the last command.
pub fn parrot(schema: &str) -> String {
    let text = linked(METHODS, &[("declare", "(param i32 i32)")], "");
    let text = replaced(&text, "(func (export \"apply\")", "(func");
    let text = replaced(&text, "(func (export \"query\")", "(func");
    let bytes: Vec<_> = schema.bytes().map(|byte| format!("\\{byte:02x}")).collect();
    let (data, len) = (bytes.concat(), bytes.len());
    let declaring = format!(
        "{CALLS} (data (i32.const 32768) \"{data}\") {DESCRIBE} (call $declare (i32.const 32768) (i32.const {len}))"
    );
    replaced(&text, DESCRIBE, &declaring)
}
