//! Counts the component and core module instances that instantiating a component creates.
//!
//! Components can be nested and instantiated repeatedly. A few hundred bytes can thus request a million instances, if
//! each level instantiates the next one twice.

use wasmparser::{
    ComponentAlias, ComponentExternalKind, ComponentInstance, ComponentOuterAliasKind,
    ComponentTypeRef, Instance, Payload,
};

use crate::stage::{Caps, StageError};

/// The index of an instance's core module among all modules, if known.
type Module = Option<usize>;

/// The components that are being read, the outer one first.
#[derive(Debug, Default)]
pub(crate) struct Structure {
    open: Vec<Scope>,
    /// The instances of core modules. Set when the outer component ends.
    pub(crate) instances: Vec<Module>,
}

/// The index spaces of one component, as far as they matter.
#[derive(Debug, Default)]
struct Scope {
    modules: Vec<Module>,
    /// The instances that each nested component creates when instantiated.
    components: Vec<Instantiation>,
    /// The instances that this component creates.
    made: Instantiation,
}

/// The instances created by instantiating a component.
#[derive(Debug, Clone, Default)]
struct Instantiation {
    instances: Vec<Module>,
    /// The number of component instances, including empty ones.
    components: u64,
}

impl Structure {
    /// Enters a component.
    pub(crate) fn begin(&mut self) {
        self.open.push(Scope::default());
    }

    /// Leaves the innermost component.
    pub(crate) fn end(&mut self) {
        let Some(Scope { made, .. }) = self.open.pop() else {
            return;
        };
        match self.open.last_mut() {
            Some(outer) => outer.components.push(made),
            None => self.instances = made.instances,
        }
    }

    /// Records a core module, whose index among all modules is `number`.
    pub(crate) fn module(&mut self, number: usize) {
        if let Some(scope) = self.open.last_mut() {
            scope.modules.push(Some(number));
        }
    }

    /// Notes a section of the innermost component.
    pub(crate) fn section(&mut self, payload: &Payload<'_>, caps: &Caps) -> Result<(), StageError> {
        let outer = self.open.len().saturating_sub(1);
        let (outer, inner) = self.open.split_at_mut(outer);
        let [scope] = inner else {
            return Ok(());
        };
        match payload {
            Payload::ComponentImportSection(section) => {
                for import in section.clone() {
                    match import?.ty {
                        ComponentTypeRef::Module(_) => scope.modules.push(None),
                        // Reject an imported component, because its instances cannot be counted.
                        ComponentTypeRef::Component(_) => return Err(StageError::Composed),
                        _ => {}
                    }
                }
            }
            Payload::ComponentAliasSection(section) => {
                for alias in section.clone() {
                    scope.alias(outer, &alias?)?;
                }
            }
            Payload::ComponentExportSection(section) => {
                for export in section.clone() {
                    let export = export?;
                    scope.record_export(export.kind, export.index as usize);
                }
            }
            Payload::InstanceSection(section) => {
                for instance in section.clone() {
                    if let Instance::Instantiate { module_index, .. } = instance? {
                        let module = scope.modules.get(module_index as usize);
                        scope.made.instances.push(module.copied().flatten());
                        scope.made.check(caps)?;
                    }
                }
            }
            Payload::ComponentInstanceSection(section) => {
                for instance in section.clone() {
                    if let ComponentInstance::Instantiate {
                        component_index, ..
                    } = instance?
                    {
                        let made = scope.components.get(component_index as usize);
                        let Instantiation {
                            instances,
                            components,
                        } = made.cloned().unwrap_or_default();
                        scope.made.instances.extend(instances);
                        scope.made.components += components + 1;
                        scope.made.check(caps)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Instantiation {
    fn check(&self, caps: &Caps) -> Result<(), StageError> {
        let instances = self.instances.len() as u64;
        caps.check("instances of core modules", instances, caps.instances)?;
        caps.check(
            "instances of components",
            self.components,
            caps.component_instances,
        )
    }
}

impl Scope {
    fn alias(&mut self, outer: &[Self], alias: &ComponentAlias<'_>) -> Result<(), StageError> {
        match alias {
            ComponentAlias::InstanceExport { kind, .. } => match kind {
                ComponentExternalKind::Module => self.modules.push(None),
                ComponentExternalKind::Component => return Err(StageError::Composed),
                _ => {}
            },
            ComponentAlias::Outer { kind, count, index } => {
                let place = outer.len().checked_sub(*count as usize);
                let from = match (count, place) {
                    (0, _) => Some(&*self),
                    (_, place) => place.and_then(|place| outer.get(place)),
                };
                let index = *index as usize;
                match kind {
                    ComponentOuterAliasKind::CoreModule => {
                        let module = from.and_then(|from| from.modules.get(index));
                        let module = module.copied().flatten();
                        self.modules.push(module);
                    }
                    ComponentOuterAliasKind::Component => {
                        let component = from.and_then(|from| from.components.get(index));
                        let component = component.cloned().ok_or(StageError::Composed)?;
                        self.components.push(component);
                    }
                    _ => {}
                }
            }
            ComponentAlias::CoreInstanceExport { .. } => {}
        }
        Ok(())
    }

    /// Records the new index that an export gives to its item.
    fn record_export(&mut self, kind: ComponentExternalKind, index: usize) {
        match kind {
            ComponentExternalKind::Module => {
                let module = self.modules.get(index).copied().flatten();
                self.modules.push(module);
            }
            ComponentExternalKind::Component => {
                let component = self.components.get(index).cloned();
                self.components.push(component.unwrap_or_default());
            }
            _ => {}
        }
    }
}
