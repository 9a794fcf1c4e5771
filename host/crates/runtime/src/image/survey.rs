//! Determines from a component's bytes whether it can be imaged, and what its images contain.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. To *freeze* an instance is to take a memory
//! image of it. A plugin or fsm is *imaged* if the host can take memory images of it, and *logical* otherwise.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use wasmparser::component_types::{
    ComponentAnyTypeId, ComponentDefinedType, ComponentEntityType, ComponentFuncTypeId,
    ComponentValType, ResourceId,
};
use wasmparser::types::TypesRef;
use wasmparser::{
    CanonicalFunction, ComponentAlias, ComponentExternalKind, ComponentTypeRef, Encoding, Instance,
    Payload, ValType, ValidPayload,
};

use crate::inspect::{Inspection, walk_sections};
use crate::stage::StageError;

/// The maximum number of mutable globals in all instances. Every freeze reads them all.
pub(super) const MAX_GLOBALS: usize = 16_384;

/// The resources that a guest can be given.
const RESOURCES: [&str; 5] = [
    "sink",
    "source",
    "pollable",
    "input-stream",
    "output-stream",
];

/// Why a plugin is not imaged: it has state that an image would miss.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// The plugin runs under an engine epoch without images.
    Epoch,
    /// The plugin has instructions that change tables or drop segments.
    Tables,
    /// A mutable global holds a reference, or there are too many globals.
    Globals,
    /// The plugin consists of several components that run code.
    Nested,
    /// The plugin defines resources, imports one as two types, or passes one differently from its interface.
    Resources,
    /// The plugin uses names that the host adds, or has no capacity for them.
    Names,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Epoch => {
                "it runs under an older version of the execution rules (engine epoch), which has no memory images"
            }
            Self::Tables => "it modifies WebAssembly tables or drops segments at run time",
            Self::Globals => "it keeps references in globals, or has too many globals",
            Self::Nested => "it is made of several components",
            Self::Resources => "it defines resources, or uses host resources in an unsupported way",
            Self::Names => "it uses names that the host reserves for memory images",
        })
    }
}

/// The facts about the outer component that the accessor needs.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The index and module of each core instance, in creation order.
    pub(super) instances: Vec<(u32, usize)>,
    /// The index of the imported instance that has each resource, by its name.
    pub(super) resources: BTreeMap<&'static str, u32>,
    pub(super) counts: Counts,
}

/// The size of each index space.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) modules: u32,
    pub(super) core_instances: u32,
    pub(super) core_functions: u32,
    pub(super) types: u32,
    pub(super) functions: u32,
}

#[derive(Default)]
struct Walk {
    survey: Survey,
    /// The stack of open components and modules, outermost first.
    open: Vec<Encoding>,
    core_instances: u32,
    component_instances: u32,
    imported: Vec<u32>,
    /// The types of the functions that were lifted.
    lifted: Vec<u32>,
    obstacle: Option<Obstacle>,
}

/// Surveys a component that was inspected.
pub(super) fn survey(
    bytes: &[u8],
    inspection: &Inspection,
) -> Result<Result<Survey, Obstacle>, StageError> {
    let mut walk = Walk::default();
    walk_sections(bytes, |payload, valid| {
        if let (ValidPayload::End(types), 1) = (valid, walk.open.len()) {
            walk.end(types.as_ref());
        }
        walk.payload(payload, inspection)
    })?;
    let modules = walk.survey.instances.iter();
    let modules = modules.map(|(_, module)| &inspection.modules[*module]);
    let mut globals = modules.clone().flat_map(|module| &module.mutable_globals);
    let obstacle = if modules.clone().any(|module| module.changes_tables) {
        Some(Obstacle::Tables)
    } else if globals.clone().count() > MAX_GLOBALS
        || globals.any(|(_, ty)| matches!(ty, ValType::Ref(_) | ValType::V128))
    {
        Some(Obstacle::Globals)
    } else {
        walk.obstacle
    };
    Ok(obstacle.map_or(Ok(walk.survey), Err))
}

impl Walk {
    fn payload(&mut self, payload: Payload<'_>, inspection: &Inspection) -> Result<(), StageError> {
        let is_outer = self.open.len() == 1;
        match payload {
            Payload::Version { encoding, .. } => self.open.push(encoding),
            Payload::End(_) => drop(self.open.pop()),
            // Toolchains nest components that only rename functions, which is harmless. A nested component with code
            // has its own handle table, which an image would miss.
            Payload::InstanceSection(_) | Payload::ComponentCanonicalSection(_) if !is_outer => {
                self.obstacle = Some(Obstacle::Nested);
            }
            _ if !is_outer => {}
            Payload::InstanceSection(section) => {
                for instance in section {
                    if let Instance::Instantiate { .. } = instance? {
                        match inspection.instances.get(self.survey.instances.len()) {
                            Some(Some(module)) => {
                                self.survey.instances.push((self.core_instances, *module));
                            }
                            _ => self.obstacle = Some(Obstacle::Nested),
                        }
                    }
                    self.core_instances += 1;
                }
            }
            Payload::ComponentCanonicalSection(section) => {
                for function in section {
                    self.canonical(&function?);
                }
            }
            other => self.count_instances(other)?,
        }
        Ok(())
    }

    fn canonical(&mut self, function: &CanonicalFunction) {
        match function {
            CanonicalFunction::Lift { type_index, .. } => self.lifted.push(*type_index),
            // The component could call its own export, and so move handles without the host's knowledge.
            CanonicalFunction::Lower { .. } if !self.lifted.is_empty() => {
                self.obstacle = Some(Obstacle::Nested);
            }
            CanonicalFunction::Lower { .. } | CanonicalFunction::ResourceDrop { .. } => {}
            _ => self.obstacle = Some(Obstacle::Resources),
        }
    }

    /// Finds out which indexes the imported instances have.
    fn count_instances(&mut self, payload: Payload<'_>) -> Result<(), StageError> {
        const INSTANCE: ComponentExternalKind = ComponentExternalKind::Instance;
        match payload {
            Payload::ComponentImportSection(section) => {
                for import in section {
                    if let ComponentTypeRef::Instance(_) = import?.ty {
                        self.imported.push(self.component_instances);
                        self.component_instances += 1;
                    }
                }
            }
            Payload::ComponentInstanceSection(section) => {
                self.component_instances += section.count();
            }
            Payload::ComponentAliasSection(section) => {
                for alias in section {
                    let adds = matches!(
                        alias?,
                        ComponentAlias::InstanceExport { kind: INSTANCE, .. }
                    );
                    self.component_instances += u32::from(adds);
                }
            }
            Payload::ComponentExportSection(section) => {
                for export in section {
                    self.component_instances += u32::from(export?.kind == INSTANCE);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns true if a handle could leave the guest's table without notice. The engine treats `own` and `borrow` as
    /// interchangeable, and does not report a handle that the guest gives away or has only borrowed.
    fn hides_handles(&self, types: TypesRef<'_>) -> bool {
        let has_parameter =
            |function: ComponentFuncTypeId, predicate: fn(&ComponentDefinedType) -> bool| {
                let mut params = types[function].params.iter();
                params.any(
                    |(_, ty)| matches!(ty, ComponentValType::Type(ty) if predicate(&types[*ty])),
                )
            };
        let instances = self
            .imported
            .iter()
            .map(|index| types.component_instance_at(*index));
        let mut imports = instances.flat_map(|instance| types[instance].exports.values());
        let mut lifted = self
            .lifted
            .iter()
            .map(|index| types.component_any_type_at(*index));
        let is_own = |ty: &_| matches!(ty, &ComponentDefinedType::Own(_));
        let is_borrow = |ty: &_| matches!(ty, &ComponentDefinedType::Borrow(_));
        imports
            .any(|item| matches!(item.ty, ComponentEntityType::Func(item) if has_parameter(item, is_own)))
            || lifted.any(|ty| matches!(ty, ComponentAnyTypeId::Func(ty) if has_parameter(ty, is_borrow)))
    }

    fn end(&mut self, types: TypesRef<'_>) {
        self.survey.counts = Counts {
            modules: types.module_count(),
            core_instances: types.core_instance_count(),
            core_functions: types.function_count(),
            types: types.component_type_count(),
            functions: types.component_function_count(),
        };
        if self.hides_handles(types) {
            self.obstacle = Some(Obstacle::Resources);
        }
        let mut seen: Vec<ResourceId> = Vec::new();
        for index in &self.imported {
            for (name, item) in &types[types.component_instance_at(*index)].exports {
                let ComponentEntityType::Type {
                    created: ComponentAnyTypeId::Resource(id),
                    ..
                } = item.ty
                else {
                    continue;
                };
                // The first name of a type determines which host resource it is.
                if seen.contains(&id.resource()) {
                    continue;
                }
                seen.push(id.resource());
                if let Some(name) = RESOURCES.into_iter().find(|known| known == name)
                    && self.survey.resources.insert(name, *index).is_some()
                {
                    self.obstacle = Some(Obstacle::Resources);
                }
            }
        }
    }
}
