//! A deterministic stub of WASI 0.2: no files, no sockets, no arguments; standard output goes to
//! the log, clocks show the entry's time, random bytes come from the entry's stream.

use wasmtime::Result;
use wasmtime::component::{
    ComponentType, Lift, Linker, LinkerInstance, Lower, Resource, ResourceType, WasmList,
};

use super::Unavailable;
use super::contract::{RANDOM_FUEL, random, write_log};
use crate::fault::GuestError;
use crate::image::{Kind, release};
use crate::store::{Context, Data, charge};

/// Bytes that a guest is told it may write to a stream at once.
const WRITE_PERMIT: u64 = 64 << 10;

/// The maximum length for `get-random-bytes`. Larger requests trap, because WASI allows no short result.
const MAX_RANDOM: u64 = 1 << 20;

/// The constant result of `insecure-seed`. Hash tables must not depend on when an instance started.
const INSECURE_SEED: (u64, u64) = (0x636f_7261_636c_6500, 0x7365_6564_0000_0001);

struct IoError;
pub(crate) struct Pollable;
pub(crate) struct InputStream;
pub(crate) struct OutputStream;
struct TerminalInput;
struct TerminalOutput;

#[derive(ComponentType, Lower)]
#[component(variant)]
enum StreamError {
    #[component(name = "last-operation-failed")]
    #[allow(dead_code, reason = "the type has it, our streams never fail that way")]
    LastOperationFailed(Resource<IoError>),
    #[component(name = "closed")]
    Closed,
}

#[derive(ComponentType, Lower, Lift)]
#[component(record)]
struct Datetime {
    seconds: u64,
    nanoseconds: u32,
}

/// The type that `wasi:io` defines and the interfaces of files and sockets share.
pub(super) fn shared_resource(item: &str) -> Option<ResourceType> {
    Some(match item {
        "error" => ResourceType::host::<IoError>(),
        "pollable" => ResourceType::host::<Pollable>(),
        "input-stream" => ResourceType::host::<InputStream>(),
        "output-stream" => ResourceType::host::<OutputStream>(),
        _ => return None,
    })
}

/// Whether all of the interface is defined here. Functions of the others trap when they are called:
/// toolchains link them although no state machine needs them.
pub(super) fn is_fully_defined(import: &str) -> bool {
    import.starts_with("wasi:")
        && !import.starts_with("wasi:filesystem/types@")
        && !import.starts_with("wasi:sockets/")
}

pub(super) fn define(linker: &mut Linker<Data>) -> Result<()> {
    process(linker)?;
    terminals(linker)?;
    io(linker)?;
    input(&mut linker.instance("wasi:io/streams@0.2.0")?)?;
    linker.allow_shadowing(true);
    output(&mut linker.instance("wasi:io/streams@0.2.0")?)?;
    linker.allow_shadowing(false);
    clocks(linker)?;
    define_random(linker)
}

fn process(linker: &mut Linker<Data>) -> Result<()> {
    let mut environment = linker.instance("wasi:cli/environment@0.2.0")?;
    define_function(&mut environment, "get-environment", |_| {
        Ok(Vec::<(String, String)>::new())
    })?;
    define_function(&mut environment, "get-arguments", |_| {
        Ok(Vec::<String>::new())
    })?;
    define_function(&mut environment, "initial-cwd", |_| Ok(None::<String>))?;
    linker.instance("wasi:cli/exit@0.2.0")?.func_wrap(
        "exit",
        |_: Context<'_>, _: (Result<(), ()>,)| -> Result<()> {
            Err(GuestError::trap("the guest called exit").into())
        },
    )?;
    let mut stdin = linker.instance("wasi:cli/stdin@0.2.0")?;
    define_function(&mut stdin, "get-stdin", |store| {
        Ok(store
            .data_mut()
            .handles
            .allocate::<InputStream>(Kind::Stdin))
    })?;
    let mut stdout = linker.instance("wasi:cli/stdout@0.2.0")?;
    define_function(&mut stdout, "get-stdout", |store| {
        Ok(store
            .data_mut()
            .handles
            .allocate::<OutputStream>(Kind::Stdout))
    })?;
    let mut stderr = linker.instance("wasi:cli/stderr@0.2.0")?;
    define_function(&mut stderr, "get-stderr", |store| {
        Ok(store
            .data_mut()
            .handles
            .allocate::<OutputStream>(Kind::Stderr))
    })?;
    let mut preopens = linker.instance("wasi:filesystem/preopens@0.2.0")?;
    define_function(&mut preopens, "get-directories", |_| {
        Ok(Vec::<(Resource<Unavailable>, String)>::new())
    })
}

fn terminals(linker: &mut Linker<Data>) -> Result<()> {
    let mut input = linker.instance("wasi:cli/terminal-input@0.2.0")?;
    input.resource(
        "terminal-input",
        ResourceType::host::<TerminalInput>(),
        release,
    )?;
    let mut output = linker.instance("wasi:cli/terminal-output@0.2.0")?;
    output.resource(
        "terminal-output",
        ResourceType::host::<TerminalOutput>(),
        release,
    )?;
    let mut stdin = linker.instance("wasi:cli/terminal-stdin@0.2.0")?;
    define_function(&mut stdin, "get-terminal-stdin", |_| {
        Ok(None::<Resource<TerminalInput>>)
    })?;
    let mut stdout = linker.instance("wasi:cli/terminal-stdout@0.2.0")?;
    define_function(&mut stdout, "get-terminal-stdout", |_| {
        Ok(None::<Resource<TerminalOutput>>)
    })?;
    let mut stderr = linker.instance("wasi:cli/terminal-stderr@0.2.0")?;
    define_function(&mut stderr, "get-terminal-stderr", |_| {
        Ok(None::<Resource<TerminalOutput>>)
    })
}

fn io(linker: &mut Linker<Data>) -> Result<()> {
    let mut error = linker.instance("wasi:io/error@0.2.0")?;
    error.resource("error", ResourceType::host::<IoError>(), release)?;
    define_method::<IoError, _>(&mut error, "[method]error.to-debug-string", |_| {
        Ok(String::new())
    })?;
    let mut poll = linker.instance("wasi:io/poll@0.2.0")?;
    poll.resource("pollable", ResourceType::host::<Pollable>(), release)?;
    define_method::<Pollable, _>(&mut poll, "[method]pollable.ready", |_| Ok(true))?;
    poll.func_wrap(
        "[method]pollable.block",
        |mut store: Context<'_>, _: (Resource<Pollable>,)| charge(&mut store, 0),
    )?;
    poll.func_wrap(
        "poll",
        |mut store: Context<'_>, (all,): (WasmList<Resource<Pollable>>,)| {
            charge(&mut store, all.len() as u64)?;
            // All pollables are always ready. Examining them would take far longer than their fuel covers.
            Ok(((0..all.len() as u32).collect::<Vec<u32>>(),))
        },
    )
}

fn input(streams: &mut LinkerInstance<'_, Data>) -> Result<()> {
    streams.resource("input-stream", ResourceType::host::<InputStream>(), release)?;
    for name in [
        "[method]input-stream.read",
        "[method]input-stream.blocking-read",
    ] {
        streams.func_wrap(
            name,
            |mut store: Context<'_>, _: (Resource<InputStream>, u64)| {
                charge(&mut store, 0)?;
                Ok((Err::<Vec<u8>, _>(StreamError::Closed),))
            },
        )?;
    }
    for name in [
        "[method]input-stream.skip",
        "[method]input-stream.blocking-skip",
    ] {
        streams.func_wrap(
            name,
            |mut store: Context<'_>, _: (Resource<InputStream>, u64)| {
                charge(&mut store, 0)?;
                Ok((Err::<u64, _>(StreamError::Closed),))
            },
        )?;
    }
    define_method::<InputStream, _>(streams, "[method]input-stream.subscribe", |store| {
        Ok(store
            .data_mut()
            .handles
            .allocate::<Pollable>(Kind::Pollable))
    })
}

fn output(streams: &mut LinkerInstance<'_, Data>) -> Result<()> {
    streams.resource(
        "output-stream",
        ResourceType::host::<OutputStream>(),
        release,
    )?;
    define_method::<OutputStream, _>(streams, "[method]output-stream.check-write", |_| {
        Ok(Ok::<_, StreamError>(WRITE_PERMIT))
    })?;
    for name in [
        "[method]output-stream.write",
        "[method]output-stream.blocking-write-and-flush",
    ] {
        streams.func_wrap(
            name,
            |mut store: Context<'_>, (stream, bytes): (Resource<OutputStream>, WasmList<u8>)| {
                charge(&mut store, bytes.len() as u64)?;
                let is_error = store.data().handles.kind(&stream) == Some(Kind::Stderr);
                let level = if is_error { 3 } else { 2 };
                write_log(&mut store, &bytes, |output, text| output.write(level, text));
                Ok((Ok::<(), StreamError>(()),))
            },
        )?;
    }
    for name in [
        "[method]output-stream.flush",
        "[method]output-stream.blocking-flush",
    ] {
        define_method::<OutputStream, _>(streams, name, |_| Ok(Ok::<(), StreamError>(())))?;
    }
    for name in [
        "[method]output-stream.write-zeroes",
        "[method]output-stream.blocking-write-zeroes-and-flush",
    ] {
        streams.func_wrap(
            name,
            |mut store: Context<'_>, _: (Resource<OutputStream>, u64)| {
                charge(&mut store, 0)?;
                Ok((Ok::<(), StreamError>(()),))
            },
        )?;
    }
    for name in [
        "[method]output-stream.splice",
        "[method]output-stream.blocking-splice",
    ] {
        streams.func_wrap(
            name,
            |mut store: Context<'_>, _: (Resource<OutputStream>, Resource<InputStream>, u64)| {
                charge(&mut store, 0)?;
                Ok((Err::<u64, _>(StreamError::Closed),))
            },
        )?;
    }
    define_method::<OutputStream, _>(streams, "[method]output-stream.subscribe", |store| {
        Ok(store
            .data_mut()
            .handles
            .allocate::<Pollable>(Kind::Pollable))
    })
}

fn clocks(linker: &mut Linker<Data>) -> Result<()> {
    const NANOS: u64 = 1_000_000_000;
    let mut wall = linker.instance("wasi:clocks/wall-clock@0.2.0")?;
    define_function(&mut wall, "now", |store| {
        let time = store.data().environment.time;
        Ok(Datetime {
            seconds: time / NANOS,
            nanoseconds: (time % NANOS) as u32,
        })
    })?;
    define_function(&mut wall, "resolution", |_| {
        Ok(Datetime {
            seconds: 0,
            nanoseconds: 1,
        })
    })?;
    let mut monotonic = linker.instance("wasi:clocks/monotonic-clock@0.2.0")?;
    define_function(&mut monotonic, "now", |store| {
        let Data {
            environment, epoch, ..
        } = store.data();
        Ok(environment.time.max(epoch.first_moment))
    })?;
    define_function(&mut monotonic, "resolution", |_| Ok(1u64))?;
    for name in ["subscribe-instant", "subscribe-duration"] {
        monotonic.func_wrap(name, |mut store: Context<'_>, _: (u64,)| {
            charge(&mut store, 0)?;
            Ok((store
                .data_mut()
                .handles
                .allocate::<Pollable>(Kind::Pollable),))
        })?;
    }
    Ok(())
}

fn define_random(linker: &mut Linker<Data>) -> Result<()> {
    for (interface, bytes, integer) in [
        (
            "wasi:random/random@0.2.0",
            "get-random-bytes",
            "get-random-u64",
        ),
        (
            "wasi:random/insecure@0.2.0",
            "get-insecure-random-bytes",
            "get-insecure-random-u64",
        ),
    ] {
        let mut instance = linker.instance(interface)?;
        instance.func_wrap(bytes, |mut store: Context<'_>, (len,): (u64,)| {
            if len > MAX_RANDOM {
                charge(&mut store, 0)?;
                return Err(GuestError::trap(format!(
                    "too many random bytes requested in one call: {len}"
                ))
                .into());
            }
            Ok((random(&mut store, len as u32)?,))
        })?;
        define_function(&mut instance, integer, |store| {
            charge(store, RANDOM_FUEL * 8)?;
            let mut bytes = [0; 8];
            store.data_mut().random.fill(&mut bytes);
            Ok(u64::from_le_bytes(bytes))
        })?;
    }
    let mut seed = linker.instance("wasi:random/insecure-seed@0.2.0")?;
    // `wasi:random@0.2` returns a pair; a tuple as the only result needs its own tuple around.
    define_function(&mut seed, "insecure-seed", |_| Ok(INSECURE_SEED))
}

/// Defines a function without parameters.
fn define_function<R>(
    instance: &mut LinkerInstance<'_, Data>,
    name: &str,
    value: impl Fn(&mut Context<'_>) -> Result<R> + Send + Sync + 'static,
) -> Result<()>
where
    R: ComponentType + Lower + Send + 'static,
{
    instance.func_wrap(name, move |mut store: Context<'_>, (): ()| {
        charge(&mut store, 0)?;
        Ok((value(&mut store)?,))
    })
}

/// Defines a method whose only parameter is its resource.
fn define_method<T: 'static, R>(
    instance: &mut LinkerInstance<'_, Data>,
    name: &str,
    value: impl Fn(&mut Context<'_>) -> Result<R> + Send + Sync + 'static,
) -> Result<()>
where
    R: ComponentType + Lower + Send + 'static,
{
    instance.func_wrap(name, move |mut store: Context<'_>, _: (Resource<T>,)| {
        charge(&mut store, 0)?;
        Ok((value(&mut store)?,))
    })
}
