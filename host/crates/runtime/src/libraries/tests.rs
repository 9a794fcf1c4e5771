use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::{MARK, MAX_LOOKUPS, MAX_NAME_BYTES, MIN_LIBRARY_BYTES, split};
use crate::compile::{CompileOptions, Compiled, STACK_BYTES, compile};
use crate::epoch::EPOCHS;
use crate::functions::{self, Function, Functions, Key, Store};
use crate::stage::Caps;

const MACHINE: &str = include_str!("../../tests/runtime/machine.wat");

/// What makes a library of a module.
fn mark() -> String {
    let padding = " ".repeat(MIN_LIBRARY_BYTES);
    format!(r#"(@custom "{MARK}" (before first) "{padding}")"#)
}

/// The numbers of the modules that are taken out of a component with this content.
fn taken(content: &str) -> Option<Vec<usize>> {
    let text = format!("(component {})", content.replace("MARK", &mark()));
    let bytes = wat::parse_str(text).unwrap();
    wasmparser::validate(&bytes).unwrap();
    split(&bytes, MAX_LOOKUPS).map(|split| {
        split
            .libraries
            .iter()
            .map(|library| library.number)
            .collect()
    })
}

#[test]
fn libraries_of_the_outer_component_become_imports_of_their_own_types() {
    let linked = r#"
        (component (core module MARK))
        (core module $A MARK
            (memory (export "m") 1) (table (export "t") 1 funcref)
            (global (export "g") (mut i64) (i64.const 0)) (func (export "f") (param f32)))
        (core module)
        (core module $B MARK
            (import "a" "m" (memory 1)) (import "a" "t" (table 1 funcref))
            (import "a" "g" (global (mut i64))) (import "a" "f" (func (param f32))))
        (core instance $a (instantiate $A))
        (core instance (instantiate $B (with "a" (instance $a))))"#;
    assert_eq!(taken(linked), Some(vec![1, 3]));
}

#[test]
fn a_component_with_core_types_or_without_large_libraries_stays_whole() {
    assert_eq!(taken("(core module MARK) (core type (module))"), None);
    assert_eq!(taken(r#"(core module (@custom "dylink.0" ""))"#), None);
    assert_eq!(taken("(core module)"), None);
}

#[test]
fn a_component_with_long_names_or_many_lookups_stays_whole() {
    let library = |name: &str| format!(r#"(core module $A MARK (func (export "{name}")))"#);
    assert_eq!(taken(&library(&"f".repeat(MAX_NAME_BYTES))), Some(vec![0]));
    assert_eq!(taken(&library(&"f".repeat(MAX_NAME_BYTES + 1))), None);
    let one_more = r#"(core instance $a (instantiate $A)) (func (canon lift (core func $a "f")))"#;
    assert_eq!(taken(&(library("f") + one_more)), None);
}

/// Keeps only libraries, and says that each took an hour.
#[derive(Default)]
struct Hours(Mutex<BTreeMap<Key, Vec<u8>>>);

impl Store for Hours {
    fn get(&self, key: &Key) -> Option<Function> {
        let code = self.0.lock().unwrap().get(key)?.clone();
        let micros = 3_600_000_000;
        Some(Function { micros, code })
    }

    fn put(&self, key: &Key, function: &Function) {
        if functions::is_library(key) {
            self.0.lock().unwrap().insert(*key, function.code.clone());
        }
    }
}

/// Compiles a machine whose main module is a library. Also says whether that was charged as a kept one.
fn compiled(text: &str, store: &Arc<Hours>) -> (Compiled, bool) {
    let main = "(core module $Main";
    let bytes = wat::parse_str(text.replace(main, &format!("{main} {}", mark()))).unwrap();
    let order = CompileOptions {
        epoch: *EPOCHS.last().unwrap(),
        caps: Caps::default(),
        optimiser: true,
        depth_counter: true,
    };
    let functions = Functions::new(Arc::<Hours>::clone(store));
    let compiled = compile(&order, &bytes, Some(Arc::clone(&functions)), STACK_BYTES).unwrap();
    (
        compiled,
        functions.uncached_cpu_time() >= Duration::from_hours(1),
    )
}

#[test]
fn a_library_is_reused_and_charged_until_it_changes() {
    let store = Arc::new(Hours::default());
    let (first, was_kept) = compiled(MACHINE, &store);
    assert!(!was_kept);
    assert_eq!(
        (first.libraries.codes.len(), first.libraries.memories),
        (1, 1)
    );

    let other_heap = MACHINE.replace(r#""memory") 2"#, r#""memory") 3"#);
    let (second, was_kept) = compiled(&other_heap, &store);
    assert!(was_kept && second.code != first.code);
    assert_eq!(second.libraries.codes, first.libraries.codes);

    let (third, was_kept) = compiled(&MACHINE.replace("fixture1", "fixture2"), &store);
    assert!(!was_kept);
    assert_eq!(third.version, "2.0.0");
}
