//! Converts the output of `componentize-qjs` to a plugin.
//!
//! That tool wraps the program in a component that stubs out its module loader and, with `--stub-wasi`, its WASI
//! imports. Nodes reject nested components that exchange strings, and cannot take memory snapshots if several
//! components contain code. This module therefore removes the wrappers: the host provides WASI, and calls to the loader
//! trap.

use std::convert::Infallible;

use wasm_encoder::reencode::{Error, Reencode, ReencodeComponent, component_utils};
use wasm_encoder::{
    Alias, CanonicalFunctionSection, Component, ComponentAliasSection, ComponentImportSection,
    ComponentInstanceSection, ComponentSectionId, ExportKind, InstanceSection, ModuleArg,
    RawSection,
};
use wasmparser::{
    CanonicalFunction, ComponentAlias, ComponentExternalKind, ComponentImport, ComponentTypeRef,
    Operator, Parser, Payload, Validator,
};

/// The import through which the program loads its sources at build time.
const LOADER: &str = "local:init/module-loader";

/// A core module that replaces the loader's functions with traps.
const TRAPS: &str = r#"(module
    (func (export "resolve") (param i32 i32 i32 i32 i32) unreachable)
    (func (export "load") (param i32 i32 i32) unreachable))"#;

/// Extracts the program from a `componentize-qjs` component. Returns `None` for any other component.
pub(crate) fn unwrapped(component: &[u8]) -> anyhow::Result<Option<Vec<u8>>> {
    let Some(program) = program(component)? else {
        return Ok(None);
    };
    let mut plugin = Component::new();
    // The traps become core module 0 and core instance 0.
    let traps = wat::parse_str(TRAPS)?;
    plugin.section(&raw(ComponentSectionId::CoreModule, &traps));
    plugin.section(InstanceSection::new().instantiate(0, [] as [(&str, ModuleArg); 0]));
    WithoutLoader::default().parse_component(&mut plugin, Parser::new(0), program)?;
    let plugin = plugin.finish();
    Validator::new().validate_all(&plugin)?;
    Ok(Some(plugin))
}

/// Finds the component that imports the loader. Returns `None` if the wrappers contain real code, which must not be
/// lost.
fn program(whole: &[u8]) -> wasmparser::Result<Option<&[u8]>> {
    let (mut open, mut program) = (Vec::new(), None);
    open.push(0..whole.len());
    let mut working = Vec::new();
    for payload in Parser::new(0).parse_all(whole) {
        match payload? {
            Payload::ComponentSection {
                unchecked_range, ..
            }
            | Payload::ModuleSection {
                unchecked_range, ..
            } => open.push(unchecked_range),
            Payload::End(_) => drop(open.pop()),
            Payload::ComponentImportSection(imports) => {
                for import in imports {
                    if is_loader(&import?) {
                        program = open.last().cloned();
                    }
                }
            }
            Payload::CodeSectionEntry(body) => {
                let mut operators = body.get_operators_reader()?.into_iter();
                if !operators
                    .all(|operator| operator.is_ok_and(|operator| is_stub_operator(&operator)))
                {
                    working.push(body.range().start);
                }
            }
            _ => {}
        }
    }
    let program = program.filter(|program| working.iter().all(|at| program.contains(at)));
    Ok(program.and_then(|program| whole.get(program)))
}

fn is_loader(import: &ComponentImport<'_>) -> bool {
    import.name.name == LOADER
}

/// Returns whether an instruction can occur in a stub, which only traps, returns or forwards a call.
fn is_stub_operator(operator: &Operator<'_>) -> bool {
    matches!(
        operator,
        Operator::Unreachable
            | Operator::End
            | Operator::LocalGet { .. }
            | Operator::I32Const { .. }
            | Operator::CallIndirect { .. }
    )
}

fn raw(id: ComponentSectionId, data: &[u8]) -> RawSection<'_> {
    let id = id.into();
    RawSection { id, data }
}

/// Re-encodes a component after [`TRAPS`], redirecting its calls from the loader to the traps.
#[derive(Default)]
struct WithoutLoader {
    /// The numbers of instances and functions read from the original component so far.
    instances: u32,
    functions: u32,
    loader: Option<u32>,
    /// The indexes and names of the removed loader functions.
    dropped: Vec<(u32, String)>,
}

type Written = Result<(), Error<Infallible>>;

impl WithoutLoader {
    fn count(&mut self, kind: ComponentExternalKind) {
        self.instances += u32::from(kind == ComponentExternalKind::Instance);
        self.functions += u32::from(kind == ComponentExternalKind::Func);
    }

    fn import(&mut self, plugin: &mut Component, import: ComponentImport<'_>) -> Written {
        if is_loader(&import) {
            self.loader = Some(self.instances);
            // Substitute an empty instance, so that later instance indexes do not change.
            let nothing: [(&str, _, u32); 0] = [];
            plugin.section(ComponentInstanceSection::new().export_items(nothing));
        } else {
            let ty = self.component_type_ref(import.ty)?;
            plugin.section(ComponentImportSection::new().import(import.name, ty));
        }
        self.instances += u32::from(matches!(import.ty, ComponentTypeRef::Instance(_)));
        self.functions += u32::from(matches!(import.ty, ComponentTypeRef::Func(_)));
        Ok(())
    }

    fn alias(&mut self, plugin: &mut Component, alias: ComponentAlias<'_>) -> Written {
        if let ComponentAlias::InstanceExport {
            kind,
            instance_index,
            name,
        } = alias
        {
            let function = self.functions;
            self.count(kind);
            if self.loader == Some(instance_index) {
                self.dropped.push((function, name.to_owned()));
                return Ok(());
            }
        }
        plugin.section(ComponentAliasSection::new().alias(self.component_alias(alias)?));
        Ok(())
    }

    fn canonical(&mut self, plugin: &mut Component, function: CanonicalFunction) -> Written {
        if let CanonicalFunction::Lower { func_index, .. } = function
            && let Some((_, name)) = self.dropped.iter().find(|(at, _)| *at == func_index)
        {
            plugin.section(
                ComponentAliasSection::new().alias(Alias::CoreInstanceExport {
                    instance: 0,
                    kind: ExportKind::Func,
                    name,
                }),
            );
            return Ok(());
        }
        self.functions += u32::from(matches!(function, CanonicalFunction::Lift { .. }));
        let mut section = CanonicalFunctionSection::new();
        self.parse_component_canonical(&mut section, function)?;
        plugin.section(&section);
        Ok(())
    }
}

impl Reencode for WithoutLoader {
    type Error = Infallible;
}

impl ReencodeComponent for WithoutLoader {
    fn module_index(&mut self, module: u32) -> u32 {
        module + 1
    }

    fn instance_index(&mut self, core_instance: u32) -> u32 {
        core_instance + 1
    }

    fn component_func_index(&mut self, function: u32) -> u32 {
        let dropped = self.dropped.iter().filter(|(at, _)| *at < function);
        dropped.fold(function, |index, _| index - 1)
    }

    fn parse_component_payload(
        &mut self,
        plugin: &mut Component,
        payload: Payload<'_>,
        whole: &[u8],
    ) -> Written {
        match payload {
            Payload::ComponentImportSection(section) => {
                (section.into_iter()).try_for_each(|import| self.import(plugin, import?))
            }
            Payload::ComponentAliasSection(section) => {
                (section.into_iter()).try_for_each(|alias| self.alias(plugin, alias?))
            }
            Payload::ComponentCanonicalSection(section) => {
                (section.into_iter()).try_for_each(|function| self.canonical(plugin, function?))
            }
            // This section refers to the old indexes.
            Payload::CustomSection(section) if section.name() == "component-name" => Ok(()),
            payload => {
                if let Payload::ComponentInstanceSection(section) = &payload {
                    self.instances += section.count();
                } else if let Payload::ComponentExportSection(section) = &payload {
                    for export in section.clone() {
                        self.count(export?.kind);
                    }
                }
                component_utils::parse_component_payload(self, plugin, payload, whole)
            }
        }
    }

    fn parse_component_submodule(
        &mut self,
        plugin: &mut Component,
        _: Parser,
        module: &[u8],
    ) -> Written {
        plugin.section(&raw(ComponentSectionId::CoreModule, module));
        Ok(())
    }

    fn parse_component_subcomponent(
        &mut self,
        plugin: &mut Component,
        _: Parser,
        component: &[u8],
        _: &[u8],
    ) -> Written {
        plugin.section(&raw(ComponentSectionId::Component, component));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A program that imports the loader between two other imports, and has a string that resembles the loader's name.
    const PROGRAM: &str = r#"(component $program
        (import "before" (func $before))
        (import "local:init/module-loader" (instance $loader
            (export "load" (func (param "path" string) (result (result string (error string)))))))
        (import "a:b/after" (instance $after (export "call" (func))))
        (core module $memory
            (memory (export "memory") 1)
            (data (i32.const 0) "local:init/module-loader")
            (func (export "realloc") (param i32 i32 i32 i32) (result i32) memory.size))
        (core instance $memory (instantiate $memory))
        (core func $load (canon lower (func $loader "load")
            (memory (core memory $memory "memory")) (realloc (core func $memory "realloc"))))
        (core func $call (canon lower (func $after "call")))
        (core module $main
            (import "" "load" (func (param i32 i32 i32)))
            (import "" "call" (func $call))
            (func (export "run") call $call))
        (core instance $main (instantiate $main
            (with "" (instance (export "load" (func $load)) (export "call" (func $call))))))
        (func (export "run") (canon lift (core func $main "run"))))"#;

    fn wrapped_beside(body: &str) -> Vec<u8> {
        let other = format!("(component (core module (func {body})))");
        let text = format!("(component (component {PROGRAM} {other}) {other})");
        wat::parse_str(text).expect("a component")
    }

    #[test]
    fn the_program_loses_its_wrappers_and_its_loader_and_keeps_its_data() {
        let plugin = unwrapped(&wrapped_beside("unreachable")).expect("it is valid");
        let plugin = plugin.expect("it is of this tool");
        let (mut imports, mut data) = (Vec::new(), Vec::new());
        for payload in Parser::new(0).parse_all(&plugin) {
            match payload.expect("a section") {
                Payload::ComponentSection { .. } => panic!("a wrapper is left"),
                Payload::ComponentImportSection(all) => {
                    imports.extend(
                        all.into_iter()
                            .map(|import| import.expect("an import").name.name),
                    );
                }
                Payload::DataSection(all) => {
                    data.extend(all.into_iter().map(|segment| segment.expect("data").data));
                }
                _ => {}
            }
        }
        assert_eq!(imports, ["before", "a:b/after"]);
        assert_eq!(data, [LOADER.as_bytes()]);
        assert_eq!(unwrapped(&plugin).expect("it is valid"), None);
    }

    #[test]
    fn code_that_does_something_is_not_dropped() {
        let composed = wrapped_beside("(drop (i32.add (i32.const 1) (i32.const 2)))");
        assert_eq!(unwrapped(&composed).expect("it is valid"), None);
    }
}
