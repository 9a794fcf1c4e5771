//! The host functions that a guest may import.

/// `coracle:fsm/{environment,caller,methods,log,state}`.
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
            let mut left = MAX_TYPES;
            if function
                .params()
                .any(|(_, ty)| lists_flags(&ty, false, &mut left))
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
fn lists_flags(ty: &Type, in_list: bool, left: &mut u32) -> bool {
    *left = left.saturating_sub(1);
    if *left == 0 {
        return true;
    }
    let mut within = |ty: &Type| lists_flags(ty, in_list, left);
    match ty {
        Type::Flags(_) => in_list,
        Type::List(list) => lists_flags(&list.ty(), true, left),
        Type::FixedLengthList(list) => lists_flags(&list.ty(), true, left),
        Type::Map(map) => {
            lists_flags(&map.key(), true, left) || lists_flags(&map.value(), true, left)
        }
        Type::Record(record) => record.fields().any(|field| within(&field.ty)),
        Type::Tuple(tuple) => tuple.types().any(|ty| within(&ty)),
        Type::Variant(variant) => variant
            .cases()
            .filter_map(|case| case.ty)
            .any(|ty| within(&ty)),
        Type::Option(option) => within(&option.ty()),
        Type::Result(result) => [result.ok(), result.err()]
            .into_iter()
            .flatten()
            .any(|ty| within(&ty)),
        _ => false,
    }
}

/// A resource that no instance ever gets.
struct Unavailable;
