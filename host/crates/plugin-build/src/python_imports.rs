//! Replaces the imports of a `componentize-py` component that nodes do not provide. No index changes.
//!
//! The tool leaves an export `init` in the component, which only the build calls, and imports the type of one of its
//! parameters. Each of these imports becomes a definition. The C library imports `exit-with-code`, which becomes
//! `exit`: both take one integer, and both end the call.

use wasm_encoder::{
    Alias, ComponentAliasSection, ComponentExportKind, ComponentInstanceSection,
    ComponentSection as _, ComponentSectionId, ComponentTypeRef, ComponentTypeSection,
    ComponentValType, InstanceType, PrimitiveValType, RawSection,
};
use wasmparser::{
    BinaryReader, ComponentAlias, ComponentAliasSectionReader, ComponentImportSectionReader,
    ComponentType, ComponentTypeSectionReader, InstanceTypeDeclaration,
};

/// The imported interface, which contains only types.
const INTERFACE: &str = "componentize-py:init/types";

/// The type that the component takes from [`INTERFACE`], and imports again under this name.
const PARAMETER: &str = "symbols";

/// The number of fields in the replacement of [`PARAMETER`]. Like the original, it is too large to be passed in
/// registers, so the signature of the core function still fits.
const FIELDS: usize = 17;

const EXIT: &str = "exit";
const EXIT_WITH_CODE: &str = "exit-with-code";

const HEADER_BYTES: usize = 8;

/// What a section defines. The tool gives each item that is replaced a section of its own.
#[derive(Clone, Copy)]
enum Item<'a> {
    Import(&'a str),
    /// An export of the instance with this index.
    Alias(u32, &'a str),
    /// The type of the interface that has [`EXIT_WITH_CODE`].
    ExitInterface,
    Other,
}

/// Returns the component with only imports that nodes provide.
pub(crate) fn with_known_imports(component: &[u8]) -> wasmparser::Result<Vec<u8>> {
    let mut reader = BinaryReader::new(component, 0);
    let mut changed = reader.read_bytes(HEADER_BYTES)?.to_vec();
    while !reader.eof() {
        let (id, length) = (reader.read_u8()?, reader.read_var_u32()?);
        let data = reader.read_bytes(length as usize)?;
        match items(id, data)?[..] {
            [Item::Import(INTERFACE)] => {
                let nothing: [(&str, _, u32); 0] = [];
                let mut instances = ComponentInstanceSection::new();
                instances.export_items(nothing);
                instances.append_to_component(&mut changed);
            }
            [Item::Import(PARAMETER) | Item::Alias(_, PARAMETER)] => {
                let mut types = ComponentTypeSection::new();
                types.defined_type().tuple([PrimitiveValType::U32; FIELDS]);
                types.append_to_component(&mut changed);
            }
            [Item::ExitInterface] => exit_interface().append_to_component(&mut changed),
            [Item::Alias(instance, EXIT_WITH_CODE)] => {
                let mut aliases = ComponentAliasSection::new();
                aliases.alias(Alias::InstanceExport {
                    instance,
                    kind: ComponentExportKind::Func,
                    name: EXIT,
                });
                aliases.append_to_component(&mut changed);
            }
            _ => RawSection { id, data }.append_to_component(&mut changed),
        }
    }
    Ok(changed)
}

/// Defines the type of an interface with only `exit: func(status: result)`.
fn exit_interface() -> ComponentTypeSection {
    let mut interface = InstanceType::new();
    interface.ty().defined_type().result(None, None);
    let status = [("status", ComponentValType::Type(0))];
    interface.ty().function().params(status).result(None);
    interface.export(EXIT, ComponentTypeRef::Func(1));
    let mut types = ComponentTypeSection::new();
    types.instance(&interface);
    types
}

fn items(id: u8, data: &[u8]) -> wasmparser::Result<Vec<Item<'_>>> {
    let (reader, mut items) = (BinaryReader::new(data, 0), Vec::new());
    if id == u8::from(ComponentSectionId::Import) {
        for import in ComponentImportSectionReader::new(reader)? {
            items.push(Item::Import(import?.name.name));
        }
    } else if id == u8::from(ComponentSectionId::Alias) {
        for alias in ComponentAliasSectionReader::new(reader)? {
            items.push(match alias? {
                ComponentAlias::InstanceExport {
                    instance_index,
                    name,
                    ..
                } => Item::Alias(instance_index, name),
                _ => Item::Other,
            });
        }
    } else if id == u8::from(ComponentSectionId::Type) {
        for ty in ComponentTypeSectionReader::new(reader)? {
            items.push(match ty? {
                ComponentType::Instance(all) if all.iter().any(is_exit_with_code) => {
                    Item::ExitInterface
                }
                _ => Item::Other,
            });
        }
    }
    Ok(items)
}

fn is_exit_with_code(declaration: &InstanceTypeDeclaration<'_>) -> bool {
    matches!(declaration, InstanceTypeDeclaration::Export { name, .. } if name.name == EXIT_WITH_CODE)
}

#[cfg(test)]
mod tests {
    use wasmparser::{Parser, Payload};

    use super::*;

    #[test]
    fn only_the_imports_of_the_program_remain() {
        let fields: String = (0..FIELDS)
            .map(|number| format!(r#"(field "f{number}" u32)"#))
            .collect();
        let text = format!(
            r#"(component
              (type $types (instance
                (type $record (record {fields})) (export "{PARAMETER}" (type (eq $record)))))
              (import "{INTERFACE}" (instance $init (type $types)))
              (type $exit (instance (export "{EXIT_WITH_CODE}" (func (param "code" u8)))))
              (import "wasi:cli/exit@0.2.12" (instance $exit (type $exit)))
              (alias export $init "{PARAMETER}" (type $aliased))
              (import "{PARAMETER}" (type $symbols (eq $aliased)))
              (alias export $exit "{EXIT_WITH_CODE}" (func $exit))
              (core func (canon lower (func $exit)))
              (core module $main
                (memory (export "memory") 1)
                (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 0)
                (func (export "init") (param i32)))
              (core instance $main (instantiate $main))
              (func (export "init") (param "symbols" $symbols) (canon lift (core func $main "init")
                (memory (core memory $main "memory")) (realloc (core func $main "realloc")))))"#
        );
        let plugin = with_known_imports(&wat::parse_str(text).unwrap()).unwrap();
        wasmparser::validate(&plugin).unwrap();
        let mut imports = Vec::new();
        for payload in Parser::new(0).parse_all(&plugin) {
            if let Payload::ComponentImportSection(section) = payload.unwrap() {
                imports.extend(section.into_iter().map(|import| import.unwrap().name.name));
            }
        }
        assert_eq!(imports, ["wasi:cli/exit@0.2.12"]);
        assert!(!String::from_utf8_lossy(&plugin).contains(EXIT_WITH_CODE));
    }
}
