//! Infinite recursion in every exported function, in forms that the depth counter might miss. Also covers other
//! unexpected ways to end a call, which could halt the fsm.

use crate::Expected::{Fails, Works};
use crate::{
    Case, DESCRIBE, FUEL, INIT, QUERY, RESTORE, SNAPSHOT, STACK, TRAP, at, counter, linked,
    machine, with,
};

/// Returns the cases that recurse in the command `r`.
pub fn recursions() -> Vec<Case> {
    let fails = |tries, text| Case::fails(tries, text, STACK);
    vec![
        fails(
            "recursion without a frame",
            with("", "(drop (call $bare (i32.const 0)))"),
        ),
        // The stack frames are as small as estimated, so the fuel runs out first.
        Case::fails(
            "values that only the optimiser remembers",
            forgetful(),
            FUEL,
        ),
        fails("recursion through a table", through_a_table()),
        fails("a ring of 200 functions", ring(200)),
        fails("recursion with 900 parameters", wide(900)),
        fails("50 instances that call each other", relays(50)),
    ]
}

/// Returns all stack cases.
pub fn stacks() -> Vec<Case> {
    const RECURSE: &str = "(drop (call $bare (i32.const 0)))";
    const AGAIN: &str = "(func $again (result i32) (i32.add (i32.const 1) (call $again)))";
    let more = [
        Case::refused("recursion in describe", at(DESCRIBE, RECURSE), "(stack)"),
        Case::new("recursion in init", at(INIT, RECURSE))
            .step("fsm create h $plugin", Fails("init-failed", "stack")),
        Case::created("recursion in query", at(QUERY, RECURSE))
            .step("query h g", STACK)
            .step("apply h a", Works),
        Case::created("recursion in snapshot", at(SNAPSHOT, RECURSE))
            .step("snapshot save h $image", Fails("checkpoint-failed", "too deep"))
            .step("apply h a", Works),
        Case::created("recursion in restore", at(RESTORE, RECURSE)).logical()
            .step("snapshot h", Fails("restore-failed", "too deep"))
            .step("apply h a", Works),
        Case::created("an upgrade to a plugin that recurses in restore", counter())
            .next(at(RESTORE, RECURSE))
            .step("upgrade h $next", Fails("restore-failed", "too deep"))
            .step("upgrade h $next --force", Fails("restore-failed", "too deep"))
            .step("apply h a", Works),
        Case::new(
            "recursion where a module starts",
            with(&format!("{AGAIN} (func $begin (drop (call $again))) (start $begin)"), ""),
        )
        .step("fsm create h $plugin", Fails("invalid-plugin", "(stack)")),
        Case::new(
            "recursion after the answer is given",
            machine(
                "(func (export \"post\") (param i32) (call $reset))",
                &format!("{AGAIN} (func (export \"post\") (param i32) (drop (call $again)))"),
            ),
        )
        .step("fsm create h $plugin", Fails("init-failed", "stack")),
        Case::fails("a resource whose end makes another one", endless_resource(), STACK),
        Case::fails("a letter that is none, for a function that is not there", odd_value("char", "i32", "(i32.const 0x110000)"), TRAP),
        Case::fails("a case that a variant does not have", odd_value("(enum \"a\" \"b\")", "i32", "(i32.const 77)"), TRAP),
        Case::fails("an option that is neither", odd_value("(option u8)", "i32 i32", "(i32.const 5) (i32.const 0)"), TRAP),
        Case::fails("a resource that nobody gave it", odd_handle(), TRAP),
        Case::fails("as many resources as it can make", many_resources(), TRAP),
        Case::fails("a function that pretends to be the one that ends recursions", impostor(), STACK),
        Case::fails(
            "a name for the one that ends recursions",
            with("", RECURSE).replacen(
                "(core module $Main",
                "(core module $Main (@custom \"name\" (after last) \"\\01\\06\\01\\ff\\00\\01\\41\")",
                1,
            ),
            STACK,
        ),
    ];
    let mut all = recursions();
    all.extend(more);
    all
}

fn forgetful() -> String {
    let product = |by| {
        format!(
            "(local.set $sum (i64.xor (i64.rotl (local.get $sum) (i64.const 1))
               (i64.mul (local.get $n) (i64.const {by}))))"
        )
    };
    let products: String = (0..1500).map(|index| product(2 * index + 1001)).collect();
    let function = format!(
        "(func $forgetful (param $n i64) (result i64) (local $sum i64)
           {products}
           (local.set $sum (i64.add (local.get $sum)
             (call $forgetful (i64.add (local.get $n) (i64.const 1)))))
           {products} (local.get $sum))"
    );
    with(&function, "(drop (call $forgetful (i64.const 1)))")
}

fn through_a_table() -> String {
    with(
        "(table $again 1 funcref) (elem (table $again) (i32.const 0) func $round)
         (type $round (func (param i32) (result i32)))
         (func $round (type $round)
           (i32.add (i32.const 1)
             (call_indirect $again (type $round) (local.get 0) (i32.const 0))))",
        "(drop (call $round (i32.const 0)))",
    )
}

fn ring(functions: usize) -> String {
    let function = |index: usize| {
        let next = (index + 1) % functions;
        format!("(func $f{index} (result i32) (i32.add (i32.const 1) (call $f{next})))\n")
    };
    let all: String = (0..functions).map(function).collect();
    with(&all, "(drop (call $f0))")
}

fn wide(parameters: usize) -> String {
    let own: String = (0..parameters)
        .map(|index| format!("(local.get {index})"))
        .collect();
    let zeros = "(i64.const 0)".repeat(parameters);
    let function = format!(
        "(func $stretched (param {}) (result i64) (i64.add (call $stretched {own}) (local.get 7)))",
        "i64 ".repeat(parameters)
    );
    with(&function, &format!("(drop (call $stretched {zeros}))"))
}

fn relays(instances: usize) -> String {
    let relay = |index: usize| {
        let next = index + 1;
        format!(
            "(core instance $r{index} (instantiate $Relay (with \"next\" (instance $r{next}))))\n"
        )
    };
    let relays: String = (0..instances).rev().map(relay).collect();
    let parts = format!(
        r#"(core module $Table (table (export "t") 1 funcref))
        (core instance $table (instantiate $Table))
        (core module $Last
          (import "t" "t" (table 1 funcref))
          (type $f (func (param i32)))
          (func (export "f") (param i32) (call_indirect (type $f) (local.get 0) (i32.const 0))))
        (core instance $r{instances} (instantiate $Last (with "t" (instance $table))))
        (core module $Relay
          (import "next" "f" (func $next (param i32)))
          (func (export "f") (param i32) (call $next (local.get 0))))
        {relays}
        (core module $Close
          (import "t" "t" (table 1 funcref)) (import "r" "f" (func $f (param i32)))
          (elem (i32.const 0) func $f))
        (core instance (instantiate $Close (with "t" (instance $table)) (with "r" (instance $r0))))
        (alias core export $r0 "f" (core func $relay))"#
    );
    linked(
        &parts,
        &[("relay", "(param i32)")],
        "(call $relay (i32.const 0))",
    )
}

/// A resource type defined by the plugin, with functions that create and drop a handle.
const RESOURCE: &str =
    "(core func $new (canon resource.new $r)) (core func $drop (canon resource.drop $r))";
const MAKE_AND_END: &[(&str, &str)] =
    &[("new", "(param i32) (result i32)"), ("drop", "(param i32)")];

fn endless_resource() -> String {
    let parts = format!(
        r#"(core module $Table (table (export "t") 2 funcref))
        (core instance $table (instantiate $Table))
        (core module $End
          (import "t" "t" (table 2 funcref))
          (type $new (func (param i32) (result i32))) (type $drop (func (param i32)))
          (func (export "end") (param i32)
            (call_indirect (type $drop)
              (call_indirect (type $new) (i32.const 1) (i32.const 0)) (i32.const 1))))
        (core instance $end (instantiate $End (with "t" (instance $table))))
        (alias core export $end "end" (core func $end))
        (type $r (resource (rep i32) (dtor (core func $end))))
        {RESOURCE}
        (core instance $own (export "new" (func $new)) (export "drop" (func $drop)))
        (core module $Fill
          (import "t" "t" (table 2 funcref))
          (import "r" "new" (func $new (param i32) (result i32)))
          (import "r" "drop" (func $drop (param i32)))
          (elem (i32.const 0) func $new $drop))
        (core instance (instantiate $Fill (with "t" (instance $table)) (with "r" (instance $own))))"#
    );
    linked(
        &parts,
        MAKE_AND_END,
        "(call $drop (call $new (i32.const 1)))",
    )
}

fn many_resources() -> String {
    let parts = format!("(type $r (resource (rep i32))) {RESOURCE}");
    let forever = "(loop $more (drop (call $new (i32.const 1))) (br $more))";
    linked(&parts, MAKE_AND_END, forever)
}

/// Returns a plugin that calls an unsupported WASI function with a value that is invalid for its type.
fn odd_value(of: &str, types: &str, values: &str) -> String {
    let function = format!(
        "(import \"wasi:sockets/udp@0.2.0\" (instance $udp
           (type $t0 {of}) (export \"t\" (type $t (eq $t0))) (export \"f\" (func (param \"x\" $t)))))
         (core func $odd (canon lower (func $udp \"f\")))"
    );
    linked(
        &function,
        &[("odd", &format!("(param {types})"))],
        &format!("(call $odd {values})"),
    )
}

fn odd_handle() -> String {
    with(
        "",
        "(call $write (i32.const 12345) (i32.const 0) (i32.const 8))",
    )
}

fn impostor() -> String {
    with(
        "(func $impostor (@name \"coracle: stack exhausted\") unreachable)",
        "(call $impostor)",
    )
}
