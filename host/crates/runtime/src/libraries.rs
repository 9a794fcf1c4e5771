//! Compiles the shared libraries in a component apart from it, so that the next plugin finds their code by a digest.
//!
//! An interpreter is such a library: its bytes are the same in each build, and the author's program is data in another
//! module. Finding its functions one by one takes a third of the time of compiling them.
//!
//! The component imports each library in the place where it had it. So all indexes, the order of instances, images and fuel
//! stay the same. Without a cache the component stays whole.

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

/// A smaller library stays in the component, where calls of it are direct.
const MIN_LIBRARY_BYTES: usize = 64 << 10;

/// Core imports and canonical functions of a component that is split; Python has about 2,300. For each the engine may look
/// names of a library up, in every start and fork, and for no fuel.
const MAX_LOOKUPS: u64 = 8192;
/// The longest such name.
const MAX_NAME_BYTES: usize = 256;

/// A component that imports its libraries, and those.
pub(crate) struct Split<'a> {
    pub(crate) component: Vec<u8>,
    pub(crate) libraries: Vec<Library<'a>>,
}

pub(crate) struct Library<'a> {
    /// Its place among all core modules of the whole component.
    pub(crate) number: usize,
    pub(crate) bytes: &'a [u8],
}

/// The machine code of a component's libraries, in the order of its imports.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Libraries {
    pub(crate) codes: Vec<Vec<u8>>,
    /// The memories of the whole component. The engine cannot count them in one that imports modules.
    pub(crate) memories: u64,
}

/// [`Libraries`] in an engine.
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

/// No plugin has such an import of its own: it would be refused.
fn import_name(index: usize) -> String {
    format!("library{index}")
}

/// Takes the libraries out of a valid component whose instances have so many imports. None if it has none, or cannot import them.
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
    // The type of a module has narrower limits than a module.
    walk_sections(&component, |_, _| Ok(())).ok()?;
    Some(Split {
        component,
        libraries,
    })
}

fn is_library(module: &[u8]) -> bool {
    let first = Parser::new(0).parse_all(module).nth(1);
    module.len() >= MIN_LIBRARY_BYTES
        && matches!(first, Some(Ok(Payload::CustomSection(it))) if it.name() == MARK)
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
                let bytes = bytes.filter(|it| depth == 1 && is_library(it));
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
    // The types of the imports would shift the indexes of its own.
    if walked.is_err() || has_core_types || found.is_empty() || lookups > MAX_LOOKUPS {
        return None;
    }
    found.into_iter().collect()
}

fn module_type(types: TypesRef<'_>) -> Option<ModuleType> {
    let mut module = ModuleType::new();
    for (from, name, entity) in types.core_imports()? {
        let ty = entity_type(entity, types, &mut module)?;
        module.import(short(from)?, short(name)?, ty);
    }
    for (name, entity) in types.core_exports()? {
        let ty = entity_type(entity, types, &mut module)?;
        module.export(short(name)?, ty);
    }
    Some(module)
}

fn short(name: &str) -> Option<&str> {
    (name.len() <= MAX_NAME_BYTES).then_some(name)
}

/// The type of an import or export. That of a function is declared in `module` first.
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
