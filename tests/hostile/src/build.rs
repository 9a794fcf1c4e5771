//! Components that are hard to read or to compile.

use crate::Expected::{Answered, Fails};
use crate::{Case, machine, with};

/// The expected error text for a component that exceeds a size limit.
const TOO_LARGE: &str = "too large";

/// Returns the cases that stress parsing and compilation.
pub fn builds() -> Vec<Case> {
    let refused = Case::refused;
    let answered = |tries, text| Case::new(tries, text).step("fsm create h $plugin", Answered);
    vec![
        refused(
            "types within types, 3,000 deep",
            nested_types(3000),
            "not a valid component",
        ),
        refused(
            "components that start each other twice, 40 deep",
            doubling(40, "(core module $m) (core instance (instantiate $m))"),
            TOO_LARGE,
        ),
        refused(
            "the same without anything in them",
            doubling(40, ""),
            TOO_LARGE,
        ),
        refused(
            "components within components, 60 deep",
            nested_components(60),
            TOO_LARGE,
        ),
        refused(
            "40 memories",
            in_component(&"(core module (memory 1))\n".repeat(40)),
            TOO_LARGE,
        ),
        refused(
            "200 modules",
            in_component(&"(core module)\n".repeat(200)),
            TOO_LARGE,
        ),
        refused("one module started 100 times", started(100), TOO_LARGE),
        refused(
            "a function of more than 2 MiB",
            with(&long_function(210_000), ""),
            TOO_LARGE,
        ),
        refused(
            "a function with 49,000 locals",
            with(&wide_function(49_000), ""),
            TOO_LARGE,
        ),
        answered(
            "a function in which 2,000 values meet 100 times",
            with(&meetings(2000, 100), ""),
        ),
        answered(
            "20 tables of 20,000 branches",
            with(&branch_tables(20, 20_000), ""),
        ),
        answered(
            "200 calls of 900 parameters",
            with(&wide_calls(200, 900), ""),
        ),
        answered(
            "30,000 globals",
            with(&"(global (mut i32) (i32.const 0))\n".repeat(30_000), ""),
        ),
        answered("30,000 functions", with(&"(func)\n".repeat(30_000), "")),
        answered(
            "30,000 pieces of data",
            with(&"(data \"1\")\n".repeat(30_000), ""),
        ),
        answered(
            "blocks within blocks, 9,000 deep",
            with(&nested_blocks(9000), ""),
        ),
        answered("10,000 functions of a file system", many_imports(10_000)),
        answered("60,000 exports", many_exports(60_000)),
        Case::new(
            "a loop in each of 400,000 places",
            with(&many_loops(40, 10_000), ""),
        )
        .step("fsm create h $plugin", Answered),
        Case::new(
            "a describe that computes as long as it may",
            crate::at(crate::DESCRIBE, "(loop $spin (br $spin))"),
        )
        .step(
            "plugin add $plugin",
            Fails("invalid-plugin", "describe failed: failed (fuel)"),
        ),
    ]
}

fn in_component(parts: &str) -> String {
    machine(
        "(core module $Heap",
        &format!("{parts}\n(core module $Heap"),
    )
}

fn nested_types(depth: usize) -> String {
    let types: String = (1..depth)
        .map(|level| format!("(type $t{level} (list $t{}))\n", level - 1))
        .collect();
    in_component(&format!("(type $t0 (list u8))\n{types}"))
}

fn doubling(depth: usize, innermost: &str) -> String {
    let levels: String = (1..depth)
        .map(|level| {
            let below = level - 1;
            format!(
                "(component $c{level} (alias outer 1 $c{below} (component $it))
                   (instance (instantiate $it)) (instance (instantiate $it)))\n"
            )
        })
        .collect();
    let top = depth - 1;
    in_component(&format!(
        "(component $c0 {innermost})\n{levels} (instance (instantiate $c{top}))"
    ))
}

fn nested_components(depth: usize) -> String {
    in_component(&format!(
        "{}{}",
        "(component ".repeat(depth),
        ")".repeat(depth)
    ))
}

fn started(times: usize) -> String {
    let instances = "(core instance (instantiate $m))\n".repeat(times);
    in_component(&format!("(core module $m)\n{instances}"))
}

fn many_imports(functions: usize) -> String {
    let functions: String = (0..functions)
        .map(|index| format!("(export \"f{index}\" (func))\n"))
        .collect();
    machine(
        "(component\n",
        &format!("(component\n(import \"wasi:filesystem/types@0.2.0\" (instance {functions}))\n"),
    )
}

fn many_exports(functions: usize) -> String {
    let exports: String = (0..functions)
        .map(|index| format!("(export \"a-name-of-some-length-{index}\" (func $nothing))\n"))
        .collect();
    with(&format!("(func $nothing)\n{exports}"), "")
}

fn long_function(instructions: usize) -> String {
    let body = "(drop (i64.const -9223372036854775807))".repeat(instructions);
    format!("(func {body})")
}

fn wide_function(locals: usize) -> String {
    let body = "(local.set 0 (i64.add (local.get 0) (i64.const 1)))".repeat(10);
    format!("(func (local {}) {body})", "i64 ".repeat(locals))
}

fn meetings(values: usize, times: usize) -> String {
    let sets: String = (0..values)
        .map(|index| format!("(local.set {index} (i32.const {index}))"))
        .collect();
    let body = format!("(if (local.get 0) (then {sets}))").repeat(times);
    format!("(func (local {}) {body})", "i32 ".repeat(values))
}

fn branch_tables(tables: usize, branches: usize) -> String {
    let table = format!("(block (br_table {} (i32.const 1)))", "0 ".repeat(branches));
    let function = format!("(func {})\n", table.repeat(20));
    function.repeat(tables / 20)
}

fn wide_calls(calls: usize, parameters: usize) -> String {
    let call = format!("(call $stretched {})", "(i32.const 1)".repeat(parameters));
    let function = format!("(func {})\n", call.repeat(100));
    format!(
        "(func $stretched (param {}))\n{}",
        "i32 ".repeat(parameters),
        function.repeat(calls / 100)
    )
}

fn nested_blocks(depth: usize) -> String {
    format!("(func {} {})", "block ".repeat(depth), "end ".repeat(depth))
}

fn many_loops(functions: usize, loops: usize) -> String {
    format!("(func {})\n", "loop end ".repeat(loops)).repeat(functions)
}
