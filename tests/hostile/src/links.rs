//! Builds plugins that import additional host functions or another component.

use crate::{MACHINE, with};

/// Returns the base plugin with `definitions` added to the component. The main module imports `functions`, given as
/// names and types, and runs `instructions` as its command `r`.
pub fn linked(definitions: &str, functions: &[(&str, &str)], instructions: &str) -> String {
    let imports: String = functions
        .iter()
        .map(|(name, ty)| format!("(import \"link\" \"{name}\" (func ${name} {ty}))\n"))
        .collect();
    let exports: String = functions
        .iter()
        .map(|(name, _)| format!("(export \"{name}\" (func ${name}))"))
        .collect();
    with("", instructions)
        .replacen(
            "(core module $Main",
            &format!("{definitions}\n(core module $Main\n{imports}"),
            1,
        )
        .replacen(
            "(instantiate $Main",
            &format!("(instantiate $Main (with \"link\" (instance {exports}))"),
            1,
        )
}

/// A component that holds `library` and a machine, which imports it by this name. Two components can call each
/// other only if neither holds the other.
pub fn beside(library: &str, machine: &str) -> String {
    const FIRST: &str = "(import \"coracle:fsm/environment@0.1.0\"";
    const BEHIND: &str = ";; Memory and a bump allocator";
    let imports = MACHINE.find(FIRST).zip(MACHINE.find(BEHIND));
    let (first, behind) = imports.expect("the machine has changed");
    let machine = machine.replacen("(component", "(component $Machine", 1);
    format!(
        r#"(component
          {}
          (component $Library {library})
          (instance $library (instantiate $Library))
          {machine}
          (instance $machine (instantiate $Machine
            (with "coracle:fsm/environment@0.1.0" (instance $environment))
            (with "coracle:fsm/log@0.1.0" (instance $log))
            (with "coracle:fsm/state@0.1.0" (instance $state))
            (with "library" (instance $library))))
          (alias export $machine "coracle:fsm/machine@0.1.0" (instance $served))
          (export "coracle:fsm/machine@0.1.0" (instance $served)))"#,
        &MACHINE[first..behind]
    )
}
