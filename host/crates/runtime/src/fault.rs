//! Classifies the engine's errors as guest failures or host faults.
//!
//! The *depth counter* is code added to a plugin that makes stack overflows deterministic. A *guest* is a running
//! instance of a plugin.

use std::io;

use coracle_contract::rows::{RowsError, StoreError};
use coracle_contract::{Explanation, FailureClass, Fault, HitLimit, printable};
use rustc_demangle::demangle;
use rustix::io::Errno;
use wasmtime::{FrameInfo, OutOfMemory, Trap, WasmBacktrace, WasmtimeBug};

use crate::budget::NoMemory;
use crate::depth::TRIP_NAME;
use crate::lines::Lines;
use crate::output::Output;
use crate::store::Data;

/// The maximum number of characters shown of a function's name.
const MAX_NAME: usize = 200;

/// A host error that propagates through the engine. The type is private, so that a guest cannot forge it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct HostError(pub(crate) String);

/// A deterministic refusal of an import: the guest did what the contract forbids.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct GuestError {
    pub(crate) class: FailureClass,
    pub(crate) reason: String,
}

impl GuestError {
    pub(crate) fn trap(reason: impl Into<String>) -> Self {
        Self {
            class: FailureClass::Trap,
            reason: reason.into(),
        }
    }
}

/// Classifies the engine's error from a call.
///
/// The engine reports invalid guest data in about fifty ways, mostly as plain text. This function therefore recognises
/// the host's own faults, and attributes everything else to the guest.
pub(crate) fn classify(error: &wasmtime::Error, data: &mut Data) -> Fault {
    data.end_call();
    if let Some(error) = error.downcast_ref::<StoreError>() {
        return error.into();
    }
    if let Some(&RowsError::Full { needed, .. }) = error.downcast_ref() {
        let limit = Some(HitLimit::new(&data.limits, "store_bytes", Some(needed)));
        let lines = vec!["writing this row would exceed the size limit of the fsm's tables; deleting rows still \
             works".into()];
        return failed(FailureClass::Memory, Explanation { lines, limit });
    }
    if lacks_memory(error) {
        return Fault::NoRoom(error.root_cause().to_string());
    }
    if is_host_fault(error) {
        return Fault::Host(format!("{error:#}"));
    }
    let class = class(error, data.limiter.refused());
    let mut lines = vec![cause(error)];
    lines.extend(data.output.iter().flat_map(Output::last_lines));
    // Remove Rust's hint about backtraces: a guest has no environment variables, and its stack trace follows anyway.
    lines.retain(|line| !line.starts_with("note: run with `RUST_BACKTRACE"));
    let printed_nothing = lines.len() == 1;
    lines.extend(stack_trace(error, &data.lines, printed_nothing));
    let limit = hit(error, class, data);
    failed(class, Explanation { lines, limit })
}

/// Returns the limit that caused a call's failure, if any.
fn hit(error: &wasmtime::Error, class: FailureClass, data: &Data) -> Option<HitLimit> {
    // Match the error by its debug text, because the engine does not export its type.
    let too_long = format!("{:?}", error.root_cause()) == "HostcallFuelExhausted";
    // A guest with little memory gets a sink smaller than `snapshot_bytes`, in which case that limit is not the cause.
    let sink = data
        .sink
        .as_ref()
        .filter(|sink| sink.limit == data.limits.snapshot_bytes);
    let (name, needed) = match class {
        FailureClass::Fuel => (data.fuel_from, None),
        FailureClass::Memory => data.limiter.hit()?,
        FailureClass::BadResult if sink.is_some() && error.is::<GuestError>() => {
            ("snapshot_bytes", None)
        }
        FailureClass::BadResult if too_long => match data.fuel_from {
            "command_fuel" => ("group_reply_bytes", None),
            _ => ("reply_bytes", None),
        },
        _ => return None,
    };
    Some(HitLimit::new(&data.limits, name, needed))
}

/// Returns the engine's error message without the backtrace.
fn cause(error: &wasmtime::Error) -> String {
    let messages = error.chain().map(ToString::to_string);
    let messages =
        messages.filter(|text| !text.starts_with("error while executing at wasm backtrace"));
    messages.collect::<Vec<_>>().join(": ")
}

/// Returns the guest's named stack frames, innermost first. A guest with output may have printed its own trace.
fn stack_trace(error: &wasmtime::Error, source: &Lines, printed_nothing: bool) -> Vec<String> {
    if !printed_nothing && error.is::<GuestError>() {
        // The guest printed its own diagnostics and exited.
        return Vec::new();
    }
    let trace = error.downcast_ref::<WasmBacktrace>();
    let frames = trace.map_or(&[][..], WasmBacktrace::frames);
    let mut lines: Vec<_> = frames
        .iter()
        .filter_map(|info| frame(info, source))
        .collect();
    // Hide the dozen frames of Rust's panic machinery.
    let panic = lines
        .iter()
        .rposition(|line| line.starts_with("at core::panicking::"));
    lines.drain(..panic.map_or(0, |last| last + 1));
    // Collapse the repeated frames of a recursion.
    lines.dedup();
    match printed_nothing && lines.is_empty() && !frames.is_empty() {
        true => vec![
            "no stack trace is available, because the plugin was built without function names"
                .into(),
        ],
        false => lines,
    }
}

fn frame(frame: &FrameInfo, source: &Lines) -> Option<String> {
    // Rust's names are shown without the hash at their end.
    let name = format!("{:#}", demangle(frame.func_name()?));
    let name = printable(&name);
    Some(match frame.module_offset().and_then(|at| source.at(at)) {
        Some((file, line)) => format!("at {name:.MAX_NAME$} ({}:{line})", printable(file)),
        None => format!("at {name:.MAX_NAME$}"),
    })
}

/// Returns true if the call failed because this node lacks memory or address space.
fn lacks_memory(error: &wasmtime::Error) -> bool {
    error.is::<NoMemory>()
        || error.is::<OutOfMemory>()
        || error.downcast_ref() == Some(&Errno::NOMEM)
}

/// Returns true for a host fault. All such errors are typed: they come from our imports, the operating system, or an
/// engine bug. A native stack overflow counts too, because it depends on the machine and compiler. The depth counter
/// exists to prevent it.
fn is_host_fault(error: &wasmtime::Error) -> bool {
    error.is::<HostError>()
        || error.is::<Errno>()
        || error.is::<io::Error>()
        || error.is::<WasmtimeBug>()
        || error.downcast_ref() == Some(&Trap::StackOverflow)
}

fn class(error: &wasmtime::Error, grow_refused: bool) -> FailureClass {
    let trap = error.downcast_ref::<Trap>();
    let refused = error.downcast_ref::<GuestError>().map(|guest| guest.class);
    match (trap, refused) {
        (Some(Trap::OutOfFuel), _) => FailureClass::Fuel,
        (Some(Trap::UnreachableCodeReached), _) if is_stack_overflow(error) => FailureClass::Stack,
        (_, Some(class)) if class != FailureClass::Trap => class,
        // A failure after a refused allocation is almost always caused by that refusal.
        _ if grow_refused => FailureClass::Memory,
        // A trap or backtrace means that the guest was running. Otherwise it had returned an invalid result.
        _ if trap.is_some() || error.is::<WasmBacktrace>() => FailureClass::Trap,
        _ => FailureClass::BadResult,
    }
}

/// A failure that is the same on every replica. Only the class is replicated.
pub(crate) fn failed(class: FailureClass, detail: Explanation) -> Fault {
    tracing::debug!(?class, %detail, "a call into a guest failed");
    Fault::Failed { class, detail }
}

/// Whether the innermost frame is the function that the depth counter calls when it trips.
fn is_stack_overflow(error: &wasmtime::Error) -> bool {
    error
        .downcast_ref::<WasmBacktrace>()
        .and_then(|trace| trace.frames().first())
        .is_some_and(|frame| frame.func_name() == Some(TRIP_NAME))
}
