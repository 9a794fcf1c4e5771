//! The host functions that a guest may import.

/// `coracle:fsm/{environment,caller,methods,version5,log,state}`.
mod contract;
/// `coracle:fsm/rows`.
mod rows;
/// `coracle:fsm/store`.
mod tables;
/// The deterministic stub of WASI 0.2.
mod wasi;

use wasmtime::component::types::{ComponentItem, Type};
use wasmtime::component::{Component, Linker, LinkerInstance, ResourceType};
use wasmtime::{Result, bail};

use crate::fault::GuestError;
use crate::image::release;
use crate::store::Data;

pub(crate) use contract::{SinkHandle, SourceHandle};
pub(crate) use wasi::{InputStream, OutputStream, Pollable};

/// Builds a component's linker. Unsupported functions of known interfaces, mostly for files, trap when called.
pub(crate) fn linker(component: &Component) -> Result<Linker<Data>> {
    let engine = component.engine();
    let mut linker = Linker::new(engine);
    contract::define(&mut linker)?;
    tables::define(&mut linker)?;
    rows::define(&mut linker)?;
    wasi::define(&mut linker)?;
    linker.allow_shadowing(true);
    for (name, import) in component.component_type().imports(engine) {
        if let ComponentItem::ComponentInstance(instance) = import.ty {
            if wasi::is_fully_defined(name) || name.starts_with("coracle:") {
                continue;
            }
            let mut target = linker.instance(name)?;
            for (item, external) in instance.exports(engine) {
                define_trap(&mut target, name, item, &external.ty)?;
            }
        }
    }
    Ok(linker)
}

fn define_trap(
    target: &mut LinkerInstance<'_, Data>,
    interface: &str,
    item: &str,
    ty: &ComponentItem,
) -> Result<()> {
    match ty {
        ComponentItem::ComponentFunc(function) => {
            let name = format!("{interface}#{item}");
            let mut remaining_types = MAX_TYPES;
            if function
                .params()
                .any(|(_, ty)| has_flags_in_list(&ty, false, &mut remaining_types))
            {
                bail!("{name} takes a list of flags, or types that are too complex");
            }
            target.func_new(item, move |_, _, _, _| {
                Err(GuestError::trap(format!("{name} is not available to a state machine")).into())
            })
        }
        ComponentItem::Resource(_) => {
            let ty = wasi::shared_resource(item).unwrap_or_else(ResourceType::host::<Unavailable>);
            target.resource(item, ty, release)
        }
        _ => Ok(()),
    }
}

/// The maximum number of types examined in one function's parameters, counting each use.
const MAX_TYPES: u32 = 10_000;

/// Returns true if a type has flags inside a list, or is too complex. Before any call, even to a trapping stub, the
/// engine allocates a string per set flag but counts only the name's length. A plugin could thus allocate fifty times
/// its own memory. No WASI function takes such a list.
fn has_flags_in_list(ty: &Type, in_list: bool, remaining_types: &mut u32) -> bool {
    *remaining_types = remaining_types.saturating_sub(1);
    if *remaining_types == 0 {
        return true;
    }
    let mut check_nested = |ty: &Type| has_flags_in_list(ty, in_list, remaining_types);
    match ty {
        Type::Flags(_) => in_list,
        Type::List(list) => has_flags_in_list(&list.ty(), true, remaining_types),
        Type::FixedLengthList(list) => has_flags_in_list(&list.ty(), true, remaining_types),
        Type::Map(map) => {
            has_flags_in_list(&map.key(), true, remaining_types)
                || has_flags_in_list(&map.value(), true, remaining_types)
        }
        Type::Record(record) => record.fields().any(|field| check_nested(&field.ty)),
        Type::Tuple(tuple) => tuple.types().any(|ty| check_nested(&ty)),
        Type::Variant(variant) => variant
            .cases()
            .filter_map(|case| case.ty)
            .any(|ty| check_nested(&ty)),
        Type::Option(option) => check_nested(&option.ty()),
        Type::Result(result) => [result.ok(), result.err()]
            .into_iter()
            .flatten()
            .any(|ty| check_nested(&ty)),
        _ => false,
    }
}

/// A resource that no instance ever gets.
struct Unavailable;
