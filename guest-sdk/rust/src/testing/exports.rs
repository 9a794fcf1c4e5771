//! A common interface through which a harness calls machines with or without named methods.

use crate::methods::native::{self, Outcome};
use crate::methods::{Methods, Signature};
use crate::table::fields::{Opening, opened};
use crate::test_host::frame;
use crate::{Environment, Error, StateMachine, state};

/// A machine that a [`Harness`](super::Harness) can run: a `methods!` or `machine!` type, or any other
/// [`StateMachine`].
pub trait Machine: Sized + 'static {
    #[doc(hidden)]
    const EXPORTS: Exports<Self>;
}

/// The exports of a plugin, as native functions.
#[doc(hidden)]
#[derive(Debug)]
pub struct Exports<M> {
    pub(super) signatures: fn() -> Vec<&'static Signature>,
    pub(super) has_tables: bool,
    pub(super) init: fn(&Environment) -> Result<M, Error>,
    pub(super) save: fn(&M, &Environment) -> Result<Vec<u8>, Error>,
    pub(super) load: fn(&Environment, &[u8], Opening) -> Result<M, Error>,
    pub(super) apply: fn(&mut M, Environment, Option<u64>, &[u8]) -> Outcome,
    pub(super) query: fn(&M, Environment, &[u8]) -> Outcome,
}

impl<M: Methods> Exports<M> {
    pub const OF_METHODS: Self = Self {
        signatures: native::signatures::<M>,
        has_tables: M::TABLES.is_some(),
        init: |_| opened(M::default(), Opening::Start),
        save: |machine, _| {
            let mut sink = Vec::new();
            machine.save(&mut sink).map(|()| sink)
        },
        load: |_, mut saved, opening| opened(M::load(&mut saved)?, opening),
        apply: native::apply::<M>,
        query: native::query::<M>,
    };
}

impl<M: StateMachine> Machine for M {
    const EXPORTS: Exports<Self> = Exports {
        signatures: Vec::new,
        has_tables: false,
        init: M::init,
        save: |machine, environment| {
            let mut sink = Vec::new();
            machine.snapshot(environment, &mut sink).map(|()| sink)
        },
        load: |environment, mut saved, _| {
            let machine = M::restore(environment, &mut saved)?;
            state::end(&mut saved).map(|()| machine)
        },
        apply: |machine, environment, _, command| {
            let outcomes = crate::apply_frame(machine, &environment, &frame(&[command]));
            Outcome::read(&outcomes.expect("the frame was just built"))
        },
        query: |machine, environment, request| crate::query(machine, &environment, request).into(),
    };
}
