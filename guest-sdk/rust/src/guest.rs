//! Implements the plugin's exports for a `StateMachine`.
//!
//! [`export!`](crate::export) calls these functions. Only test plugins that violate the contract call them directly.

pub mod methods;

use std::{
    cell::RefCell,
    io::{self, BufRead, BufWriter, Read, Write},
};

use crate::{Environment, Error, StateMachine, state::CHUNK_BYTES};

use bindings::exports::coracle::fsm::machine::{Description, Sink, Source};

/// The bindings generated from `wit/coracle-fsm.wit`.
#[allow(
    missing_docs,
    missing_debug_implementations,
    unsafe_code,
    unreachable_pub,
    unused_qualifications,
    clippy::allow_attributes_without_reason,
    reason = "generated"
)]
pub mod bindings {
    wit_bindgen::generate!({
        path: "wit",
        world: "plugin",
        pub_export_macro: true,
        export_macro_name: "export_machine",
    });
}

/// Holds the component's machine. Empty until `init` or `restore` succeeds.
pub type Slot<M> = RefCell<Option<M>>;

/// Asks the host to undo refusals, and returns the plugin's name and version.
pub fn describe<M: StateMachine>() -> Description {
    bindings::coracle::fsm::version5::enable();
    Description {
        name: M::NAME.into(),
        version: M::VERSION.into(),
    }
}

/// Creates the machine and stores it in `slot`.
pub fn init<M: StateMachine>(slot: &Slot<M>) -> Result<(), Vec<u8>> {
    begin(slot, M::init(&Environment::HOST))
}

/// Restores the machine from a snapshot and stores it in `slot`.
pub fn restore<M: StateMachine>(slot: &Slot<M>, source: Source) -> Result<(), Vec<u8>> {
    load(slot, source, |source| {
        M::restore(&Environment::HOST, source)
    })
}

fn load<M>(
    slot: &Slot<M>,
    source: Source,
    read: impl FnOnce(&mut StateSource) -> Result<M, Error>,
) -> Result<(), Vec<u8>> {
    let mut source = StateSource::new(source);
    let machine =
        read(&mut source).and_then(|machine| crate::state::end(&mut source).map(|()| machine));
    begin(slot, machine)
}

fn begin<M>(slot: &Slot<M>, machine: Result<M, Error>) -> Result<(), Vec<u8>> {
    *slot.borrow_mut() = Some(machine.map_err(text)?);
    Ok(())
}

/// Applies a frame of commands and returns the encoded outcomes.
///
/// # Panics
/// Panics if the frame is malformed, or neither `init` nor `restore` was called.
pub fn apply<M: StateMachine>(slot: &Slot<M>, frame: &[u8]) -> Vec<u8> {
    let mut slot = slot.borrow_mut();
    let machine = slot.as_mut().expect(NOT_STARTED);
    match crate::apply_frame(machine, &Environment::HOST, frame) {
        Ok(outcomes) => outcomes,
        Err(bad) => panic!("{bad}"),
    }
}

/// Runs a query.
///
/// # Panics
/// Panics if neither `init` nor `restore` was called.
pub fn query<M: StateMachine>(slot: &Slot<M>, request: &[u8]) -> Result<Vec<u8>, Vec<u8>> {
    let slot = slot.borrow();
    crate::query(
        slot.as_ref().expect(NOT_STARTED),
        &Environment::HOST,
        request,
    )
}

/// Writes a snapshot of the machine to `sink`.
///
/// # Panics
/// Panics if neither `init` nor `restore` was called.
pub fn snapshot<M: StateMachine>(slot: &Slot<M>, sink: Sink) -> Result<(), Vec<u8>> {
    save(slot, sink, |machine, sink| {
        machine.snapshot(&Environment::HOST, sink)
    })
}

fn save<M>(
    slot: &Slot<M>,
    sink: Sink,
    write: impl FnOnce(&M, &mut BufWriter<StateSink>) -> Result<(), Error>,
) -> Result<(), Vec<u8>> {
    let slot = slot.borrow();
    let machine = slot.as_ref().expect(NOT_STARTED);
    let mut sink = BufWriter::with_capacity(CHUNK_BYTES, StateSink(sink));
    write(machine, &mut sink)
        .and_then(|()| Ok(sink.flush()?))
        .map_err(text)
}

const NOT_STARTED: &str = "the host must call `init` or `restore` first";

fn text(error: Error) -> Vec<u8> {
    error.to_string().into_bytes()
}

struct StateSink(Sink);

impl Write for StateSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        self.0.write(chunk);
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct StateSource {
    source: Source,
    chunk: Vec<u8>,
    used: usize,
}

impl StateSource {
    fn new(source: Source) -> Self {
        Self {
            source,
            chunk: Vec::new(),
            used: 0,
        }
    }
}

impl BufRead for StateSource {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.used == self.chunk.len() {
            self.chunk = self.source.read(CHUNK_BYTES as u32);
            self.used = 0;
        }
        Ok(&self.chunk[self.used..])
    }

    fn consume(&mut self, amount: usize) {
        self.used += amount;
    }
}

impl Read for StateSource {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}
