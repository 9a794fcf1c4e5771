//! Compiles a component's shared libraries separately, so that later plugins can reuse their code by digest.
//!
//! An interpreter is such a library: its bytes are the same in each build, and the author's program is data in another
//! module. Looking up its functions individually would take a third of the time of compiling them.
//!
//! The component imports each library at its original position, so indexes, instance order, images and fuel are
//! unchanged. Without a cache, the component is not split.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls.

use serde::{Deserialize, Serialize};
use wasm_encoder::{
    ComponentImportSection, ComponentSection as _, ComponentSectionId, ComponentTypeRef,
    CoreTypeSection, EntityType, FuncType, ModuleType,
};
use wasmparser::types::{EntityType as Entity, TypesRef};
use wasmparser::{Parser, Payload, ValidPayload};
use wasmtime::component::Linker;
use wasmtime::{Engine, Module};

use crate::inspect::walk_sections;
use crate::rewrite::{miscounted, push_section, rewrite_sections};
use crate::stage::StageError;
use crate::store::Data;

/// The section that a linker puts first in a shared library.
const MARK: &str = "dylink.0";

/// The minimum size of a library that is split out. Smaller ones stay in the component, where calls are direct.
const MIN_LIBRARY_BYTES: usize = 64 << 10;

/// The maximum number of core imports and canonical functions in a split component; Python has about 2,300. Each may
/// cause an unmetered name lookup in every start and fork.
const MAX_LOOKUPS: u64 = 8192;
/// The maximum length of a library's import and export names.
const MAX_NAME_BYTES: usize = 256;

/// A component that imports its libraries, together with those libraries.
pub(crate) struct Split<'a> {
    pub(crate) component: Vec<u8>,
    pub(crate) libraries: Vec<Library<'a>>,
}

pub(crate) struct Library<'a> {
    /// The library's index among all core modules of the original component.
    pub(crate) number: usize,
    pub(crate) bytes: &'a [u8],
}

/// The machine code of a component's libraries, in the order of its imports.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Libraries {
    pub(crate) codes: Vec<Vec<u8>>,
    /// The number of memories in the original component. The engine cannot count them once modules are imported.
    pub(crate) memories: u64,
}

/// [`Libraries`] that are loaded into an engine.
#[derive(Default)]
pub(crate) struct Loaded {
    pub(crate) modules: Vec<Module>,
    pub(crate) memories: u64,
}

impl Libraries {
    pub(crate) fn load(&self, engine: &Engine) -> Result<Loaded, StageError> {
        let modules = self.codes.iter().map(|code| {
            // SAFETY: the code comes from this node's own compiler, which made it with `Engine::precompile_module`, or
            // from a file that carries a MAC over these very bytes under a secret of this node.
            #[allow(unsafe_code, reason = "the engine's only way to load compiled code")]
            let module = unsafe { Module::deserialize(engine, code) };
            module.map_err(|error| {
                StageError::Compiler(format!("a library's code cannot be loaded: {error:#}"))
            })
        });
        Ok(Loaded {
            modules: modules.collect::<Result<_, _>>()?,
            memories: self.memories,
        })
    }
}

impl Loaded {
    pub(crate) fn define(&self, linker: &mut Linker<Data>) -> wasmtime::Result<()> {
        for (index, module) in self.modules.iter().enumerate() {
            linker.root().module(&import_name(index), module)?;
        }
        Ok(())
    }
}

/// Returns a library's import name. It cannot collide, because a plugin with such an import is rejected.
fn import_name(index: usize) -> String {
    format!("library{index}")
}

/// Extracts the libraries from a valid component. Returns `None` if it has none, or if they cannot be imported.
pub(crate) fn split(bytes: &[u8], core_imports: u64) -> Option<Split<'_>> {
    const CORE_MODULE: u8 = ComponentSectionId::CoreModule as u8;
    let (libraries, types): (Vec<_>, Vec<_>) = find(bytes, core_imports)?.into_iter().unzip();
    let mut types = types.iter().enumerate();
    let component = rewrite_sections(bytes, |id, data, out| {
        if id == CORE_MODULE && is_library(data) {
            let (index, ty) = types.next().ok_or_else(miscounted)?;
            import(index, ty, out);
        } else {
            push_section(out, id, data);
        }
        Ok(())
    });
    let component = component.ok()?;
    // Validate again, because module types have stricter limits than modules.
    walk_sections(&component, |_, _| Ok(())).ok()?;
    Some(Split {
        component,
        libraries,
    })
}

fn is_library(module: &[u8]) -> bool {
    let first = Parser::new(0).parse_all(module).nth(1);
    module.len() >= MIN_LIBRARY_BYTES
        && matches!(first, Some(Ok(Payload::CustomSection(section))) if section.name() == MARK)
}

/// The libraries of the outer component, with their types.
fn find(component: &[u8], mut lookups: u64) -> Option<Vec<(Library<'_>, ModuleType)>> {
    let (mut found, mut open) = (Vec::new(), None);
    let (mut depth, mut number, mut has_core_types) = (0_u32, 0, false);
    let walked = walk_sections(component, |payload, valid| {
        match payload {
            Payload::Version { .. } => depth += 1,
            Payload::End(_) => depth -= 1,
            Payload::CoreTypeSection(_) => has_core_types = true,
            Payload::ComponentCanonicalSection(section) => lookups += u64::from(section.count()),
            Payload::ModuleSection {
                unchecked_range, ..
            } => {
                let bytes = component.get(unchecked_range);
                let bytes = bytes.filter(|module| depth == 1 && is_library(module));
                open = bytes.map(|bytes| Library { number, bytes });
                number += 1;
            }
            _ => {}
        }
        if let ValidPayload::End(types) = valid
            && let Some(library) = open.take()
        {
            found.push(module_type(types.as_ref()).map(|ty| (library, ty)));
        }
        Ok(())
    });
    // The added import types would shift the indexes of the component's own core types.
    if walked.is_err() || has_core_types || found.is_empty() || lookups > MAX_LOOKUPS {
        return None;
    }
    found.into_iter().collect()
}

fn module_type(types: TypesRef<'_>) -> Option<ModuleType> {
    let mut module = ModuleType::new();
    for (from, name, entity) in types.core_imports()? {
        let ty = entity_type(entity, types, &mut module)?;
        module.import(within_name_limit(from)?, within_name_limit(name)?, ty);
    }
    for (name, entity) in types.core_exports()? {
        let ty = entity_type(entity, types, &mut module)?;
        module.export(within_name_limit(name)?, ty);
    }
    Some(module)
}

fn within_name_limit(name: &str) -> Option<&str> {
    (name.len() <= MAX_NAME_BYTES).then_some(name)
}

/// Converts the type of an import or export. A function type is first declared in `module`.
fn entity_type(entity: Entity, types: TypesRef<'_>, module: &mut ModuleType) -> Option<EntityType> {
    Some(match entity {
        Entity::Func(id) => {
            let function = FuncType::try_from(types[id].unwrap_func().clone()).ok()?;
            let index = module.type_count();
            module.ty().func_type(&function);
            EntityType::Function(index)
        }
        Entity::Table(table) => EntityType::Table(table.try_into().ok()?),
        Entity::Memory(memory) => EntityType::Memory(memory.into()),
        Entity::Global(global) => EntityType::Global(global.try_into().ok()?),
        Entity::Tag(_) | Entity::FuncExact(_) => return None,
    })
}

fn import(index: usize, ty: &ModuleType, out: &mut Vec<u8>) {
    let mut types = CoreTypeSection::new();
    types.ty().module(ty);
    types.append_to_component(out);
    let mut imports = ComponentImportSection::new();
    imports.import(
        import_name(index).as_str(),
        ComponentTypeRef::Module(index as u32),
    );
    imports.append_to_component(out);
}

#[cfg(test)]
mod tests;
