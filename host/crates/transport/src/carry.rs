//! Sends small messages inline, on the thread that queued them (the *carrier*).
//!
//! A message passes through two tasks: the lane's writer and the QUIC connection driver. Waking their thread costs more
//! than polling them, so [`carry`] polls the tasks that it woke on the calling thread.
//!
//! A *lane* is one ordered QUIC stream of Raft messages to a peer.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Instant;

use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};
use tokio::runtime::Handle;
use tokio::task::coop::has_budget_remaining;

use crate::socket::Socket;

/// The maximum bytes sent inline. The transport's threads send the rest in parallel.
const MAX_CARRIED_BYTES: usize = 16 << 10;
/// The maximum number of inline polls: two tasks for each of two lanes of eight followers.
const MAX_CARRIED_POLLS: usize = 32;

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

thread_local! {
    static LOAD: RefCell<Option<Load>> = const { RefCell::new(None) };
}

/// Runs `work`, then sends the messages that it passed to [`Transport::send`](crate::Transport::send) on this thread if
/// they are small. Never waits for the network. `work` must be short, because sending is deferred until it returns.
pub fn carry(work: impl FnOnce()) {
    let _scope = Scope(LOAD.replace(Some(Load::default())));
    work();
    let next = || with_load(|load| load.woken.pop_front()).flatten();
    for task in std::iter::from_fn(next).take(MAX_CARRIED_POLLS) {
        task.poll_inline();
        // A task that woke itself has more work, so leave it to the runtime.
        if with_load(|load| load.woken.iter().any(|woken| Arc::ptr_eq(woken, &task))) == Some(true)
        {
            break;
        }
    }
}

/// Charges `bytes` to the inline budget. If the budget is exceeded, yields so that the task continues on the
/// transport's threads.
pub(crate) async fn spend(bytes: usize) {
    let spend = |load: &mut Load| {
        load.bytes += bytes;
        load.bytes
    };
    poll_fn(|context| {
        if with_load(spend).is_none_or(|spent| spent <= MAX_CARRIED_BYTES) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Changes the load of this thread's carrier. Returns `None` outside of [`carry`].
fn with_load<T>(change: impl FnOnce(&mut Load) -> T) -> Option<T> {
    // An exiting thread may wake a task after its thread-locals were destroyed.
    let changed = LOAD.try_with(|load| load.borrow_mut().as_mut().map(change));
    changed.ok().flatten()
}

/// The bytes sent and the tasks woken during one `carry` call.
#[derive(Default)]
struct Load {
    bytes: usize,
    woken: VecDeque<Arc<Task>>,
}

/// A guard that restores the enclosing scope's load and passes unpolled tasks to the runtime, even after a panic.
struct Scope(Option<Load>);

impl Drop for Scope {
    fn drop(&mut self) {
        for task in LOAD.replace(self.0.take()).unwrap_or_default().woken {
            task.defer_to_runtime();
        }
    }
}

struct Task {
    /// The future, until it has ended or was cancelled.
    work: Mutex<Option<Work>>,
    owner: Mutex<Owner>,
    runtime: Handle,
}

/// The runtime's side of a task.
struct Owner {
    waker: Waker,
    /// Whether the runtime found the task locked by a carrier. The runtime serves all peers, so it never waits for that
    /// lock.
    missed_poll: bool,
}

impl Task {
    fn owner(&self) -> MutexGuard<'_, Owner> {
        self.owner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn defer_to_runtime(&self) {
        // A runtime that shuts down may drop the task when it is woken, so no lock is held then.
        let waker = self.owner().waker.clone();
        waker.wake();
    }

    fn poll_inline(self: &Arc<Self>) {
        let is_pending = self.work.try_lock().is_ok_and(|mut work| {
            let _timers = self.runtime.enter();
            self.poll(&mut work).is_pending()
        });
        // Hand the task to the runtime if it has finished, was locked, or missed a poll by the runtime. Also do so once
        // the cooperative budget is spent, because Tokio would then defer the wakeup behind the other tasks of the
        // carrier's runtime.
        if !is_pending || !has_budget_remaining() || self.owner().missed_poll {
            self.defer_to_runtime();
        }
    }

    fn poll(self: &Arc<Self>, work: &mut Option<Work>) -> Poll<()> {
        if let Some(future) = work {
            let waker = Waker::from(Arc::clone(self));
            std::task::ready!(future.as_mut().poll(&mut Context::from_waker(&waker)));
        }
        *work = None;
        Poll::Ready(())
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        if with_load(|load| load.woken.push_back(Arc::clone(&self))).is_none() {
            self.defer_to_runtime();
        }
    }
}

/// A future of the current runtime that a carrier may poll too.
pub(crate) struct Carriable(Arc<Task>);

impl Carriable {
    pub(crate) fn new(work: Work) -> Self {
        Self(Arc::new(Task {
            work: Mutex::new(Some(work)),
            owner: Mutex::new(Owner {
                waker: Waker::noop().clone(),
                missed_poll: false,
            }),
            runtime: Handle::current(),
        }))
    }
}

impl Future for Carriable {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut owner = self.0.owner();
        owner.waker.clone_from(context.waker());
        let work = self.0.work.try_lock();
        owner.missed_poll = work.is_err();
        drop(owner);
        match work {
            Ok(mut work) => self.0.poll(&mut work),
            Err(TryLockError::WouldBlock) => Poll::Pending,
            // The future panicked while it was polled inline.
            Err(TryLockError::Poisoned(_)) => Poll::Ready(()),
        }
    }
}

impl Drop for Carriable {
    /// Drops the future explicitly, because it holds wakers of its own task and so forms a reference cycle.
    fn drop(&mut self) {
        *self.0.work.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

/// The Tokio runtime adapter for quinn, which spawns [`Carriable`] tasks.
#[derive(Debug)]
pub(crate) struct CarryingRuntime;

impl Runtime for CarryingRuntime {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        TokioRuntime.new_timer(at)
    }

    fn spawn(&self, work: Work) {
        tokio::spawn(Carriable::new(work));
    }

    fn wrap_udp_socket(
        &self,
        socket: std::net::UdpSocket,
    ) -> std::io::Result<Arc<dyn AsyncUdpSocket>> {
        Ok(Arc::new(Socket::new(socket)?))
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
    use tokio::task::JoinHandle;

    use super::*;

    /// Tasks in a row that pass numbers of bytes on. All wait, and their runtime runs only while the test awaits
    /// something.
    async fn chain(
        length: usize,
    ) -> (
        UnboundedSender<usize>,
        UnboundedReceiver<usize>,
        Vec<JoinHandle<()>>,
    ) {
        let (first, mut last) = unbounded_channel();
        let mut tasks = Vec::new();
        for _ in 0..length {
            let (to, next) = unbounded_channel();
            let mut from = std::mem::replace(&mut last, next);
            tasks.push(tokio::spawn(Carriable::new(Box::pin(async move {
                while let Some(number) = from.recv().await {
                    spend(number).await;
                    to.send(number).unwrap();
                }
            }))));
        }
        first.send(0).unwrap();
        assert_eq!(last.recv().await, Some(0));
        (first, last, tasks)
    }

    #[tokio::test]
    async fn a_carrier_sends_a_little_itself_and_hands_the_rest_on() {
        for (length, bytes, is_carried) in [
            (
                MAX_CARRIED_POLLS,
                MAX_CARRIED_BYTES / MAX_CARRIED_POLLS,
                true,
            ),
            (MAX_CARRIED_POLLS + 1, 0, false),
            (2, MAX_CARRIED_BYTES / 2 + 1, false),
        ] {
            let (first, mut last, _tasks) = chain(length).await;
            carry(|| first.send(bytes).unwrap());
            assert_eq!(
                !last.is_empty(),
                is_carried,
                "{length} tasks, {bytes} bytes"
            );
            assert_eq!(last.recv().await, Some(bytes));
        }
    }

    #[tokio::test]
    async fn the_runtime_does_not_wait_for_a_carrier_and_is_woken_after_it() {
        let carriable = Carriable::new(Box::pin(std::future::pending()));
        let task = Arc::clone(&carriable.0);
        let mut carriable = Box::pin(carriable);
        let other = Carriable::new(Box::pin(async {}));
        let runtime = Waker::from(Arc::clone(&other.0));
        let carried = task.work.lock().unwrap();
        assert!(
            carriable
                .as_mut()
                .poll(&mut Context::from_waker(&runtime))
                .is_pending()
        );
        drop(carried);
        carry(|| task.poll_inline());
        assert!(other.0.work.lock().unwrap().is_none(), "the waker was used");
    }

    #[tokio::test]
    async fn a_panic_of_the_carrier_loses_no_wakeup() {
        let (first, mut last, _tasks) = chain(1).await;
        let work = || {
            first.send(1).unwrap();
            panic!("as planned");
        };
        catch_unwind(AssertUnwindSafe(|| carry(work))).unwrap_err();
        assert_eq!(last.recv().await, Some(1));
        first.send(2).unwrap();
        assert_eq!(last.recv().await, Some(2));
    }

    #[tokio::test]
    async fn a_task_ends_on_its_runtime_when_it_ends_under_a_carrier_or_is_cancelled() {
        let (first, last, mut tasks) = chain(1).await;
        carry(|| drop(first));
        assert!(last.is_closed());
        tasks.remove(0).await.unwrap();

        let (first, _last, mut tasks) = chain(1).await;
        tasks[0].abort();
        tasks.remove(0).await.unwrap_err();
        assert!(first.is_closed());
    }
}
