//! The contract's exports, as functions of a machine with methods. Only these use the interface `methods`, so that no other
//! plugin imports it.

use super::bindings::coracle::fsm::methods::{declare, due};
use super::{Description, NOT_STARTED, Sink, Slot, Source};
use crate::methods::{self, Methods};
use crate::table::fields::{Opening, opened};
use crate::{Context, Environment};

/// `describe`.
pub fn describe<M: Methods>() -> Description {
    declare(methods::schema::<M>().as_bytes());
    Description {
        name: M::NAME.into(),
        version: M::VERSION.into(),
    }
}

/// `init`.
pub fn init<M: Methods>(slot: &Slot<M>) -> Result<(), Vec<u8>> {
    super::begin(slot, opened(M::default(), Opening::Start))
}

/// `restore`.
pub fn restore<M: Methods>(slot: &Slot<M>, source: Source) -> Result<(), Vec<u8>> {
    super::load(slot, source, |source| {
        opened(M::load(source)?, Opening::Start)
    })
}

/// `apply`.
///
/// # Panics
/// The frame is malformed, or neither `init` nor `restore` was called.
pub fn apply<M: Methods>(slot: &Slot<M>, frame: &[u8]) -> Vec<u8> {
    let mut slot = slot.borrow_mut();
    let machine = slot.as_mut().expect(NOT_STARTED);
    let due = Some(due()).filter(|time| *time != 0);
    let mut context = Context::of_commands::<M>(Environment::HOST, due);
    methods::apply_frame(machine, &mut context, frame).unwrap_or_else(|bad| panic!("{bad}"))
}

/// `query`.
///
/// # Panics
/// Neither `init` nor `restore` was called.
pub fn query<M: Methods>(slot: &Slot<M>, request: &[u8]) -> Result<Vec<u8>, Vec<u8>> {
    let slot = slot.borrow();
    let machine = slot.as_ref().expect(NOT_STARTED);
    let context = Context::of_query::<M>(Environment::HOST);
    methods::query(machine, &context, request).map_err(String::into_bytes)
}

/// `snapshot`.
///
/// # Panics
/// Neither `init` nor `restore` was called.
pub fn snapshot<M: Methods>(slot: &Slot<M>, sink: Sink) -> Result<(), Vec<u8>> {
    super::save(slot, sink, M::save)
}
