//! A recursion without end has the same outcome on every replica, whatever the compiler does with it.

use coracle_hostile::{recursions, with};
use coracle_runtime::{EngineOptions, StageError};

use super::*;

/// What becomes of the command `r` of this machine, with and without the optimiser.
fn outcomes(text: &str) -> [Result<Vec<Reply>, Fault>; 2] {
    let bytes = component(text);
    [true, false].map(|optimiser| {
        let bytes = bytes.clone();
        on_guest_stack(move || {
            let engine = Engine::new(EngineOptions {
                optimiser,
                ..EngineOptions::default()
            });
            let plugin = engine.unwrap().stage(&bytes).unwrap();
            let mut spec = spec(NEWEST);
            spec.limits.command_fuel = u64::MAX / 4;
            let mut instance = plugin.start(&spec, &ENVIRONMENT, None, false).unwrap();
            instance.apply(&ENVIRONMENT, &frame(&[b"r"]))
        })
    })
}

fn recursed_too_deep(outcome: &Result<Vec<Reply>, Fault>) -> bool {
    let class = FailureClass::Stack;
    matches!(outcome, Err(Fault::Failed { class: found, .. }) if *found == class)
}

#[test]
fn every_known_recursion_ends_alike_with_and_without_the_optimiser() {
    for case in recursions() {
        for outcome in outcomes(&case.text) {
            assert!(recursed_too_deep(&outcome), "{}: {outcome:?}", case.tries);
        }
    }
}

/// Numbers that are the same in every run.
struct Dice(u64);

impl Dice {
    fn roll(&mut self, sides: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % sides
    }

    /// An expression over the function's parameter and locals.
    fn expression(&mut self, depth: u32) -> String {
        if depth == 0 || self.roll(4) == 0 {
            return match self.roll(3) {
                0 => format!("(i64.const {})", self.roll(1000)),
                1 => format!("(local.get {})", self.roll(4)),
                _ => format!("(i64.load (i32.const {}))", 1024 + 8 * self.roll(64)),
            };
        }
        let operators = ["add", "mul", "sub", "xor", "shl", "rotl", "and"];
        let operator = operators[self.roll(operators.len() as u64) as usize];
        let (left, right) = (self.expression(depth - 1), self.expression(depth - 1));
        format!("(i64.{operator} {left} {right})")
    }

    /// A function that calls one of its kind in the middle of other work.
    fn function(&mut self, number: u64, functions: u64) -> String {
        let mut body = String::new();
        let before = 1 + self.roll(60);
        for _ in 0..before {
            let (local, value) = (self.roll(4), self.expression(3));
            body += &format!("(local.set {local} {value})");
        }
        let again = body.clone();
        let (callee, value) = (self.roll(functions), self.expression(2));
        body += &format!("(local.set 1 (call $f{callee} {value}))");
        if self.roll(2) == 0 {
            body += &again;
        }
        format!(
            "(func $f{number} (param i64) (result i64) (local i64 i64 i64) {body} (local.get 1))\n"
        )
    }
}

#[test]
fn random_recursions_end_alike_with_and_without_the_optimiser() {
    // Raise it to search for longer.
    const MACHINES: u64 = 12;
    for seed in 1..=MACHINES {
        let mut dice = Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let functions = 1 + dice.roll(4);
        let all: String = (0..functions)
            .map(|index| dice.function(index, functions))
            .collect();
        let text = with(&all, "(drop (call $f0 (i64.const 1)))");
        for outcome in outcomes(&text) {
            assert!(
                recursed_too_deep(&outcome),
                "seed {seed}: {outcome:?}\n{all}"
            );
        }
    }
}

/// A machine whose command `r` passes a variant of so many cases between two components within it.
fn composed(cases: usize) -> String {
    let cases: String = (0..cases)
        .map(|index| format!("(case \"c{index}\" u32)"))
        .collect();
    let parts = format!(
        r#"(component $A
          (core module $m (func (export "f") (param i32 i32)))
          (core instance $i (instantiate $m))
          (type $v0 (variant {cases}))
          (export $v "v" (type $v0))
          (func (export "f") (param "x" $v) (canon lift (core func $i "f"))))
        (instance $a (instantiate $A))
        (component $B
          (import "a" (instance $a
            (type $v0 (variant {cases}))
            (export "v" (type $v (eq $v0)))
            (export "f" (func (param "x" $v)))))
          (core func $f (canon lower (func $a "f")))
          (core module $m
            (import "a" "f" (func $f (param i32 i32)))
            (func (export "go") (call $f (i32.const 1) (i32.const 5))))
          (core instance $i (instantiate $m (with "a" (instance (export "f" (func $f))))))
          (func (export "go") (canon lift (core func $i "go"))))
        (instance $b (instantiate $B (with "a" (instance $a))))
        (core func $go (canon lower (func $b "go")))
        (core module $Main
          (import "b" "go" (func $go))"#
    );
    with("", "(call $go)")
        .replacen("(core module $Main", &parts, 1)
        .replacen(
            "(instantiate $Main",
            "(instantiate $Main (with \"b\" (instance (export \"go\" (func $go))))",
            1,
        )
}

#[test]
fn components_that_call_each_other_fail_alike_or_are_refused() {
    on_guest_stack(|| {
        let plugin = engine().stage(&component(&composed(10))).unwrap();
        let mut instance = plugin
            .start(&spec(NEWEST), &ENVIRONMENT, None, false)
            .unwrap();
        // The outer component is at work, and may not be entered again from within.
        let outcome = instance.apply(&ENVIRONMENT, &frame(&[b"r"]));
        let class = FailureClass::Trap;
        assert!(matches!(outcome, Err(Fault::Failed { class: found, .. }) if found == class));

        // The engine's code for so many cases calls itself without end.
        let staged = engine().stage(&component(&composed(1100)));
        assert_eq!(staged.unwrap_err(), StageError::Composed);
    });
}

#[test]
fn recursion_in_what_the_host_calls_on_the_way_ends_alike() {
    const REALLOC: &str = "(local $at i32)";
    const POST: &str = "(func (export \"post\") (param i32) (call $reset))";
    let again = "(func $again (result i32) (i32.add (i32.const 1) (call $again)))";
    let realloc = MACHINE
        .replacen(REALLOC, "(local $at i32) (drop (call $again))", 1)
        .replacen(
            "(global $top (mut i32)",
            &format!("{again} (global $top (mut i32)"),
            1,
        );
    let post = format!("{again} (func (export \"post\") (param i32) (drop (call $again)))");
    let post = MACHINE.replacen(POST, &post, 1);
    for text in [realloc, post] {
        assert_ne!(text, MACHINE);
        let outcome = on_guest_stack(move || {
            let plugin = engine().stage(&component(&text)).unwrap();
            let mut instance = match plugin.start(&spec(NEWEST), &ENVIRONMENT, None, false) {
                Ok(instance) => instance,
                Err(fault) => return Err(fault),
            };
            instance.apply(&ENVIRONMENT, &frame(&[b"a"]))
        });
        assert!(recursed_too_deep(&outcome), "{outcome:?}");
    }
}

#[test]
fn a_resource_whose_end_makes_and_ends_another_one_is_a_recursion() {
    let parts = r#"(core module $Table (table (export "t") 2 funcref))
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
        (core func $new (canon resource.new $r))
        (core func $drop (canon resource.drop $r))
        (core instance $r (export "new" (func $new)) (export "drop" (func $drop)))
        (core module $Fill
          (import "t" "t" (table 2 funcref))
          (import "r" "new" (func $new (param i32) (result i32)))
          (import "r" "drop" (func $drop (param i32)))
          (elem (i32.const 0) func $new $drop))
        (core instance (instantiate $Fill (with "t" (instance $table)) (with "r" (instance $r))))
        (core module $Main
          (import "r" "new" (func $new (param i32) (result i32)))
          (import "r" "drop" (func $drop (param i32)))"#;
    let text = with("", "(call $drop (call $new (i32.const 1)))")
        .replacen("(core module $Main", parts, 1)
        .replacen(
            "(instantiate $Main",
            "(instantiate $Main (with \"r\" (instance $r))",
            1,
        );
    for outcome in outcomes(&text) {
        assert!(recursed_too_deep(&outcome), "{outcome:?}");
    }
}
