//! Signals that the node is stopping, either on request or because an essential component has failed.

use std::thread;

use tokio::sync::watch;

#[derive(Debug, Clone)]
pub(super) struct Alarm {
    /// The fatal error, if any. Only the first is kept.
    reason: watch::Sender<Option<String>>,
    stopping: watch::Sender<bool>,
}

/// Raises the alarm if the thread that holds it panics.
#[derive(Debug)]
pub(super) struct PanicGuard(Alarm);

impl Alarm {
    pub(super) fn new() -> Self {
        Self {
            reason: watch::Sender::new(None),
            stopping: watch::Sender::new(false),
        }
    }

    /// Stops the node with a fatal error, which is reported to the operator.
    pub(super) fn raise(&self, reason: String) {
        self.reason.send_if_modified(|raised| {
            let first = raised.is_none();
            if first {
                *raised = Some(reason);
            }
            first
        });
    }

    pub(super) fn is_raised(&self) -> bool {
        self.reason.borrow().is_some()
    }

    /// Waits until the alarm is raised, and returns the reason.
    pub(super) async fn raised(&self) -> Option<String> {
        let mut raised = self.reason.subscribe();
        let reason = raised.wait_for(Option::is_some).await;
        reason.ok().and_then(|reason| reason.clone())
    }

    /// Notifies all tasks that the node is stopping.
    pub(super) fn stop(&self) {
        self.stopping.send_replace(true);
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Completes when the node is stopping. Long-running tasks must select on this future, because the data directory
    /// stays in use until they release the node.
    pub(super) fn stopped(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut stopping = self.stopping.subscribe();
        async move {
            // An error means that the node is gone altogether.
            let _ = stopping.wait_for(|stopping| *stopping).await;
        }
    }

    /// Returns a panic guard for a thread that the node cannot work without.
    pub(super) fn guard(&self) -> PanicGuard {
        PanicGuard(self.clone())
    }
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        let thread = thread::current();
        if thread::panicking() {
            let name = thread.name().unwrap_or("unnamed");
            self.0
                .raise(format!("the thread `{name}` panicked: this is a bug"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_raises_it_and_the_first_reason_stays() {
        let alarm = Alarm::new();
        for name in ["first", "second"] {
            let guard = alarm.guard();
            let thread = thread::Builder::new().name(name.to_owned());
            let panics = move || {
                let _guard = guard;
                std::panic::resume_unwind(Box::new("no message"));
            };
            assert!(thread.spawn(panics).unwrap().join().is_err());
        }
        drop(alarm.guard());

        let reason = alarm.reason.borrow().clone().unwrap();
        assert!(reason.contains("`first` panicked"), "{reason}");
    }
}
