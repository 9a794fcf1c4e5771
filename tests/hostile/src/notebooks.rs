//! Machines whose state is the text of their last command, so that a test chooses what they save.

use crate::{RESTORE, SNAPSHOT, counter, replaced};

/// The state: a length at address 1020, followed by the text, which is initially `{}`.
const STATE: &str = r#"(data (i32.const 1020) "\02\00\00\00{}")"#;

const NOTE: &str = "(memory.copy (i32.const 1020) (local.get $frame) (i32.add (i32.load (local.get $frame)) (i32.const 4)))";

const WRITE: &str = "
    (if (i32.eq (i32.load8_u (i32.const 1024)) (i32.const 0x23)) (then (return (call $refused))))
    (call $write (local.get $sink) (i32.const 1024) (i32.load (i32.const 1020)))
    (call $drop_sink (local.get $sink))
    (return (call $ok))";

const READ: &str = "
    (local $at i32)
    (call $read (local.get $source) (i32.const 4096) (i32.const 64))
    (call $drop_source (local.get $source))
    (i32.store (i32.const 1020) (i32.load (i32.const 68)))
    (memory.copy (i32.const 1024) (i32.load (i32.const 64)) (i32.load (i32.const 68)))
    (if (i32.eq (i32.load8_u (i32.const 1024)) (i32.const 0x21)) (then (return (call $refused))))
    (loop $next
      (if (i32.eq (i32.load8_u offset=1024 (local.get $at)) (i32.const 0x37))
        (then (i32.store8 offset=1024 (local.get $at) (i32.const 0x38))))
      (local.set $at (i32.add (local.get $at) (i32.const 1)))
      (br_if $next (i32.lt_u (local.get $at) (i32.load (i32.const 1020)))))
    (return (call $ok))";

/// Returns a plugin that cannot save a text starting with `#`, cannot restore one starting with `!`, and restores each
/// 7 as an 8.
pub fn notebook() -> String {
    restoring(READ)
}

/// Returns a variant of `notebook` that restores every state as `{}`.
pub fn forgetful_notebook() -> String {
    restoring("(call $drop_source (local.get $source)) (return (call $ok))")
}

fn restoring(instructions: &str) -> String {
    const EACH: &str = "(call $one (local.get $op))";
    const FIRST: &str = "(func $mode (result i32)";
    let text = replaced(&counter(), FIRST, &format!("{STATE} {FIRST}"));
    let more = [(EACH, NOTE), (SNAPSHOT, WRITE), (RESTORE, instructions)];
    more.iter().fold(text, |text, (place, more)| {
        replaced(&text, place, &format!("{place} {more}"))
    })
}
