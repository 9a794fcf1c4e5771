//! Whether a node stops, and why: it is told to, or something that it cannot do without has failed.

use std::thread;

use tokio::sync::watch;

#[derive(Debug, Clone)]
pub(super) struct Alarm {
    /// Raised once; the first reason stays.
    reason: watch::Sender<Option<String>>,
    stopping: watch::Sender<bool>,
}

/// Raises the alarm if the thread that holds it panics.
#[derive(Debug)]
pub(super) struct Guard(Alarm);

impl Alarm {
    pub(super) fn new() -> Self {
        Self {
            reason: watch::Sender::new(None),
            stopping: watch::Sender::new(false),
        }
    }

    /// Stops the node for a reason that its operator must know.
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

    /// Waits until it is raised; says why.
    pub(super) async fn raised(&self) -> Option<String> {
        let mut raised = self.reason.subscribe();
        let reason = raised.wait_for(Option::is_some).await;
        reason.ok().and_then(|reason| reason.clone())
    }

    /// Tells everybody that the node stops.
    pub(super) fn stop(&self) {
        self.stopping.send_replace(true);
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Ends when the node stops. Whoever holds on to the node for long must wait for this beside
    /// whatever else it waits for: until it lets go, the data folder is in use.
    pub(super) fn stopped(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut stopping = self.stopping.subscribe();
        async move {
            // An error means that the node is gone altogether.
            let _ = stopping.wait_for(|stopping| *stopping).await;
        }
    }

    /// For a thread without which the node would live on and do nothing.
    pub(super) fn guard(&self) -> Guard {
        Guard(self.clone())
    }
}

impl Drop for Guard {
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
