//! Implements `coracle:fsm/{environment,caller,methods,version5,log,state}@0.1.0`.
//!
//! A *guest* is a running instance of a plugin.

use coracle_contract::{FailureClass, MAX_SCHEMA_BYTES};
use wasmtime::Result;
use wasmtime::component::{Linker, Resource, ResourceType, WasmList};

use crate::fault::GuestError;
use crate::image::release;
use crate::output::Output;
use crate::store::{Context, Data, charge};

/// The maximum number of bytes that one `random` call returns.
const MAX_RANDOM: u32 = 65_536;

/// The maximum number of bytes that one `source.read` call returns.
const MAX_READ: u32 = 1 << 20;

/// Fuel of a random byte, which costs half a round of SHA-256.
pub(super) const RANDOM_FUEL: u64 = 8;

/// The resource type of a snapshot sink. Only one sink exists at a time, so it holds no data.
pub(crate) struct SinkHandle;

/// The resource type of a snapshot source.
pub(crate) struct SourceHandle;

pub(super) fn define(linker: &mut Linker<Data>) -> Result<()> {
    environment(linker)?;
    caller(linker)?;
    methods(linker)?;
    version5(linker)?;
    log(linker)?;
    state(linker)
}

fn environment(linker: &mut Linker<Data>) -> Result<()> {
    let mut instance = linker.instance("coracle:fsm/environment@0.1.0")?;
    instance.func_wrap("time", |mut store: Context<'_>, (): ()| {
        charge(&mut store, 0)?;
        Ok((store.data().environment.time,))
    })?;
    instance.func_wrap("index", |mut store: Context<'_>, (): ()| {
        charge(&mut store, 0)?;
        Ok((store.data().environment.index,))
    })?;
    instance.func_wrap("random", |mut store: Context<'_>, (len,): (u32,)| {
        let len = len.min(MAX_RANDOM);
        Ok((random(&mut store, len)?,))
    })?;
    instance.func_wrap(
        "config",
        |mut store: Context<'_>, (key,): (WasmList<u8>,)| {
            charge(&mut store, key.len() as u64)?;
            let value = store.data().settings.get(key.as_le_slice(&store)).cloned();
            charge(
                &mut store,
                value.as_ref().map_or(0, |value| value.len() as u64),
            )?;
            Ok((value,))
        },
    )
}

fn caller(linker: &mut Linker<Data>) -> Result<()> {
    let mut instance = linker.instance("coracle:fsm/caller@0.1.0")?;
    instance.func_wrap("client", |mut store: Context<'_>, (): ()| {
        let caller = store.data().caller.clone();
        charge(
            &mut store,
            caller.as_ref().map_or(0, |name| name.len() as u64),
        )?;
        Ok((caller,))
    })
}

fn methods(linker: &mut Linker<Data>) -> Result<()> {
    let mut instance = linker.instance("coracle:fsm/methods@0.1.0")?;
    instance.func_wrap(
        "declare",
        |mut store: Context<'_>, (schema,): (WasmList<u8>,)| {
            charge(&mut store, schema.len() as u64)?;
            if store.data().declared.is_some() {
                // One byte over the limit is enough to reject the schema.
                let kept = schema.len().min(MAX_SCHEMA_BYTES + 1);
                let schema = schema.as_le_slice(&store)[..kept].to_vec();
                store.data_mut().declared = Some(schema);
            }
            Ok(())
        },
    )?;
    instance.func_wrap("due", |mut store: Context<'_>, (): ()| {
        charge(&mut store, 0)?;
        Ok((store.data().origin.due.unwrap_or(0),))
    })?;
    instance.func_wrap("client", |mut store: Context<'_>, (position,): (u32,)| {
        let client = store.data().origin.client(position as usize);
        let client = client.map(<[u8]>::to_vec);
        charge(&mut store, client.as_ref().map_or(0, Vec::len) as u64)?;
        Ok((client,))
    })
}

fn version5(linker: &mut Linker<Data>) -> Result<()> {
    let mut instance = linker.instance("coracle:fsm/version5@0.1.0")?;
    instance.func_wrap("enable", |mut store: Context<'_>, (): ()| {
        charge(&mut store, 0)?;
        Ok(())
    })?;
    instance.func_wrap("begin-collection", |mut store: Context<'_>, (): ()| {
        charge(&mut store, 0)?;
        let (left, memory) = (store.get_fuel()?, store.data().limiter.memory());
        let fuel = store.data_mut().collection_fuel.begin(left, memory);
        store.set_fuel(fuel)
    })?;
    instance.func_wrap("end-collection", |mut store: Context<'_>, (): ()| {
        charge(&mut store, 0)?;
        let left = store.get_fuel()?;
        let fuel = store.data_mut().collection_fuel.end(left);
        store.set_fuel(fuel)
    })
}

/// The next bytes of this call's stream.
pub(super) fn random(store: &mut Context<'_>, len: u32) -> Result<Vec<u8>> {
    charge(store, RANDOM_FUEL * u64::from(len))?;
    let mut bytes = vec![0; len as usize];
    store.data_mut().random.fill(&mut bytes);
    Ok(bytes)
}

fn log(linker: &mut Linker<Data>) -> Result<()> {
    let mut instance = linker.instance("coracle:fsm/log@0.1.0")?;
    instance.func_wrap(
        "write",
        |mut store: Context<'_>, (level, message): (u8, WasmList<u8>)| {
            charge(&mut store, message.len() as u64)?;
            write_log(&mut store, &message, |output, text| {
                output.write_message(level, text);
            });
            Ok(())
        },
    )
}

/// Forwards a guest's text to its output, with no effect that the guest can observe.
pub(super) fn write_log(
    store: &mut Context<'_>,
    text: &WasmList<u8>,
    write: impl FnOnce(&mut Output, &[u8]),
) {
    // Move the output out of the store, which stays borrowed while the guest's memory is read.
    if let Some(mut output) = store.data_mut().output.take() {
        write(&mut output, text.as_le_slice(&*store));
        store.data_mut().output = Some(output);
    }
}

fn state(linker: &mut Linker<Data>) -> Result<()> {
    let mut instance = linker.instance("coracle:fsm/state@0.1.0")?;
    instance.resource("sink", ResourceType::host::<SinkHandle>(), release)?;
    instance.resource("source", ResourceType::host::<SourceHandle>(), release)?;
    instance.func_wrap(
        "[method]sink.write",
        |mut store: Context<'_>, (_, chunk): (Resource<SinkHandle>, WasmList<u8>)| {
            charge(&mut store, chunk.len() as u64)?;
            // Move the sink out of the store, which stays borrowed while the guest's memory is read.
            let Some(mut sink) = store.data_mut().sink.take() else {
                return Err(GuestError::trap("sink used after its call").into());
            };
            let (limit, fits) = (sink.limit, sink.write(chunk.as_le_slice(&store)));
            store.data_mut().sink = Some(sink);
            if fits? {
                Ok(())
            } else {
                Err(too_large(limit).into())
            }
        },
    )?;
    instance.func_wrap(
        "[method]source.read",
        |mut store: Context<'_>, (_, max): (Resource<SourceHandle>, u32)| {
            let Some(source) = store.data_mut().source.as_mut() else {
                return Err(GuestError::trap("source used after its call").into());
            };
            let chunk = source.read(max.min(MAX_READ) as usize)?;
            grant_for(&mut store, chunk.len() as u64)?;
            charge(&mut store, chunk.len() as u64)?;
            Ok((chunk,))
        },
    )
}

fn too_large(limit: u64) -> GuestError {
    let reason = format!("the snapshot has more than {limit} bytes");
    GuestError {
        class: FailureClass::BadResult,
        reason,
    }
}

/// Grants `restore` fuel for the bytes that it has read, since the state's size is not known in advance.
fn grant_for(store: &mut Context<'_>, bytes: u64) -> Result<()> {
    let per_mib = u128::from(store.data().limits.state_fuel_per_mib);
    let granted = u64::try_from((per_mib * u128::from(bytes)) >> 20).unwrap_or(u64::MAX);
    let left = store.get_fuel()?;
    store.data_mut().state_fuel.note(left, granted);
    store.set_fuel(left.saturating_add(granted))
}
