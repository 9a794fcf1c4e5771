//! Upgrades the machine in a harness, with the same checks and timer order as a node.

use std::any::TypeId;

use super::tables::Retained;
use super::timers::method_of;
use super::{Harness, Machine, START_CALLS, catch_panic};
use crate::table::catalog::CATALOG;
use crate::table::fields::Opening;
use crate::{Error, store};

impl<M: Machine> Harness<M> {
    /// Simulates an upgrade to the machine `N`, which may be `M`. The new harness gets a copy of the state, rows,
    /// timers and messages, and calls `on_start` and `on_members`.
    ///
    /// Dormant timers and failed callbacks are retried. They run before those two methods if `N` has either, and
    /// otherwise in [`advance`](Self::advance). If any of these calls panics, the next `advance` returns the failure.
    ///
    /// # Errors
    /// Fails if the upgrade is rejected, a row cannot be converted, or a unique index would have a duplicate.
    pub fn upgrade<N: Machine>(&self) -> Result<Harness<N>, Error> {
        let methods = (N::EXPORTS.signatures)();
        self.queues.check_upgrade(&methods)?;
        if methods.is_empty() {
            self.check_needs_no_methods()?;
        }
        let own = self.world.environment(None);
        self.store.enter();
        let saved = catch_panic(|| (M::EXPORTS.save)(&self.state, &own))??;
        let store = self.store.fork();
        store.begin();
        if let Some(retained) = &self.retained
            && retained.old_machine == TypeId::of::<N>()
        {
            retained.reinstate();
        }
        if M::EXPORTS.has_tables && !N::EXPORTS.has_tables {
            if let Some(name) = store::tables().keys().find(|name| !name.starts_with('.')) {
                return Err(Error::new(format!(
                    "table `{name}`: it has rows, and the machine has no tables: keep it, or make it a \
                     `DroppedTable`, which deletes its rows"
                )));
            }
            store::clear(CATALOG);
        }
        let mut next = Harness {
            state: catch_panic(|| (N::EXPORTS.load)(&own, &saved, Opening::Start))??,
            store,
            retained: self.retained.clone(),
            world: self.world.clone(),
            caller: self.caller.clone(),
            timers: self.timers.clone(),
            queues: self.queues.clone(),
            events: Vec::new(),
            timer_failure: None,
        };
        next.store.keep();
        if TypeId::of::<N>() != TypeId::of::<M>() {
            next.retained = Some(Retained {
                old_machine: TypeId::of::<M>(),
                before: self.store.fork(),
                after: next.store.fork(),
            });
        }
        next.restart();
        Ok(next)
    }

    /// Rejects an upgrade to a machine without methods while messages or timers are pending.
    fn check_needs_no_methods(&self) -> Result<(), Error> {
        if let Some(message) = self.queues.messages.front() {
            return Err(Error::new(format!(
                "the machine has no methods, but the link `{}` has messages: deliver them first",
                message.link
            )));
        }
        for timer in self.timers() {
            if !START_CALLS.map(method_of).contains(&&*timer.method) {
                return Err(Error::new(format!(
                    "the machine has no methods, but the timer `{}` is set: cancel the timer first",
                    timer.method
                )));
            }
        }
        Ok(())
    }

    /// Runs the lifecycle methods. As on a node, they follow the timers that are already due or were dormant.
    fn restart(&mut self) {
        let now = self.now();
        self.timers.revive();
        for command in START_CALLS {
            match Self::has_method(method_of(command)) {
                true => {
                    self.timers.cancel(command);
                    self.timers.add(command.into(), now, now, None);
                }
                false => self.timers.cancel_method(method_of(command)),
            }
        }
        self.fire_through(|_, command| START_CALLS.contains(&command));
    }
}
