//! Implements the plugin's exports for a machine with named methods.
//!
//! These functions are separate so that other plugins do not import the `methods` interface.

use super::bindings::coracle::fsm::methods::{declare, due};
use super::bindings::coracle::fsm::version5;
use super::{Description, NOT_STARTED, Sink, Slot, Source};
use crate::methods::{self, Methods};
use crate::table::fields::{Opening, opened};
use crate::{Context, Environment};

/// Declares the schema to the host, and returns the plugin's name and version.
pub fn describe<M: Methods>() -> Description {
    version5::enable();
    declare(methods::schema::<M>().as_bytes());
    Description {
        name: M::NAME.into(),
        version: M::VERSION.into(),
    }
}

/// Creates the default machine, opens its tables, and stores the machine in `slot`.
pub fn init<M: Methods>(slot: &Slot<M>) -> Result<(), Vec<u8>> {
    super::begin(slot, opened(M::default(), Opening::Start))
}

/// Restores the machine from a snapshot, opens its tables, and stores the machine in `slot`.
pub fn restore<M: Methods>(slot: &Slot<M>, source: Source) -> Result<(), Vec<u8>> {
    super::load(slot, source, |source| {
        opened(M::load(source)?, Opening::Start)
    })
}

/// Applies a frame of commands and returns the encoded outcomes.
///
/// # Panics
/// Panics if the frame is malformed, or neither `init` nor `restore` was called.
pub fn apply<M: Methods>(slot: &Slot<M>, frame: &[u8]) -> Vec<u8> {
    let mut slot = slot.borrow_mut();
    let machine = slot.as_mut().expect(NOT_STARTED);
    let due = Some(due()).filter(|time| *time != 0);
    let mut context = Context::of_commands::<M>(Environment::HOST, due);
    methods::apply_frame(machine, &mut context, frame).unwrap_or_else(|bad| panic!("{bad}"))
}

/// Runs a query.
///
/// # Panics
/// Panics if neither `init` nor `restore` was called.
pub fn query<M: Methods>(slot: &Slot<M>, request: &[u8]) -> Result<Vec<u8>, Vec<u8>> {
    let slot = slot.borrow();
    let machine = slot.as_ref().expect(NOT_STARTED);
    let context = Context::of_query::<M>(Environment::HOST);
    methods::query(machine, &context, request).map_err(String::into_bytes)
}

/// Writes a snapshot of the machine to `sink`.
///
/// # Panics
/// Panics if neither `init` nor `restore` was called.
pub fn snapshot<M: Methods>(slot: &Slot<M>, sink: Sink) -> Result<(), Vec<u8>> {
    super::save(slot, sink, M::save)
}
