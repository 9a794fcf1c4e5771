//! Clients that wait for an answer.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use coracle_driver::task::{Answer, NotApplied, WaiterId};
use tokio::sync::oneshot;

/// The maximum number of waiting clients per node. Further clients are refused as busy.
const MAX_WAITERS: usize = 65_536;

/// The table of clients waiting for an answer from the driver.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    next: AtomicU64,
    waiting: Mutex<HashMap<WaiterId, oneshot::Sender<Answer>>>,
}

/// A client's entry in the waiter table, which is removed on drop.
#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) id: WaiterId,
    answer: oneshot::Receiver<Answer>,
    table: Arc<Waiters>,
    /// True if the wait has completed, which has already removed the entry.
    is_removed: bool,
}

impl Waiters {
    /// Registers a waiter. Fails if the table is full.
    pub(crate) fn register(self: &Arc<Self>) -> Result<Waiter, NotApplied> {
        let id = WaiterId(self.next.fetch_add(1, Ordering::Relaxed) + 1);
        let (sender, answer) = oneshot::channel();
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        if waiting.len() >= MAX_WAITERS {
            return Err(NotApplied::Busy);
        }
        waiting.insert(id, sender);
        Ok(Waiter {
            id,
            answer,
            table: Arc::clone(self),
            is_removed: false,
        })
    }

    /// Delivers an answer, or discards it if the client has timed out.
    pub(crate) fn answer(&self, waiter: WaiterId, answer: Answer) {
        let sender = self
            .waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&waiter);
        if let Some(sender) = sender {
            // A waiter that times out drops its receiver just before it leaves the table.
            let _ = sender.send(answer);
        }
    }

    /// Fails all waiters because the node is stopping.
    pub(crate) fn abandon(&self) {
        self.waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clear();
    }

    /// Returns the number of waiters.
    pub(crate) fn len(&self) -> usize {
        self.waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .len()
    }
}

impl Waiter {
    /// Waits for the answer. Returns `None` if the node has stopped.
    pub(crate) async fn wait(mut self) -> Option<Answer> {
        let answer = (&mut self.answer).await.ok();
        self.is_removed = true;
        answer
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        if self.is_removed {
            return;
        }
        self.table
            .waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_answer_reaches_the_client_that_waits_for_it() {
        let waiters = Arc::new(Waiters::default());
        let first = waiters.register().unwrap();
        let second = waiters.register().unwrap();

        waiters.answer(second.id, Answer::ReadAt { index: 2 });
        waiters.answer(first.id, Answer::ReadAt { index: 1 });

        assert_eq!(first.wait().await, Some(Answer::ReadAt { index: 1 }));
        assert_eq!(second.wait().await, Some(Answer::ReadAt { index: 2 }));
        assert_eq!(waiters.len(), 0);
    }

    #[tokio::test]
    async fn a_client_that_leaves_frees_its_place() {
        let waiters = Arc::new(Waiters::default());
        let waiter = {
            let waiter = waiters.register().unwrap();
            waiter.id
        };

        waiters.answer(waiter, Answer::ReadAt { index: 1 });

        assert_eq!(waiters.len(), 0);
    }

    #[tokio::test]
    async fn a_stopping_node_ends_every_wait() {
        let waiters = Arc::new(Waiters::default());
        let waiter = waiters.register().unwrap();

        waiters.abandon();

        assert_eq!(waiter.wait().await, None);
    }
}
