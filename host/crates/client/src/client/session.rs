//! Sessions, which apply a stream of commands in order and exactly once each.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Poll, ready};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use tokio::time::Instant;

use super::Client;
use super::native::{Commands, Job, Queue, open};
use crate::{Applied, ClientError, QueryOptions, SessionId, check_fsm_name};

/// The total size of unanswered commands at which a session stops reading its input stream.
const WINDOW_BYTES: usize = 8 << 20;

/// The options of a [`Session`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionOptions {
    /// Whether to stop at the first command that is refused or fails. The default is `false`, which is faster.
    pub strict: bool,
    /// The maximum number of unanswered commands. The default is 4096.
    pub window: u16,
    /// The session to resume. The caller must supply the same commands again, starting with the first. Commands that
    /// were already processed are not applied again: they return a replayed result or [`ClientError::Forgotten`].
    pub resume: Option<SessionId>,
}

impl Default for SessionOptions {
    fn default() -> Self {
        Self {
            strict: false,
            window: 4096,
            resume: None,
        }
    }
}

/// Applies commands in order and exactly once each, even across leader changes. Commands are pipelined, so thousands
/// can be in flight.
///
/// ```no_run
/// # async fn example(client: coracle_client::Client) -> Result<(), coracle_client::ClientError> {
/// use futures_util::{StreamExt, stream};
///
/// let commands = stream::iter(0..1_000_000).map(|n| format!("put key{n} {n}").into());
/// let mut answers = client.session("kv", Default::default()).await?.apply(commands);
/// while let Some(answer) = answers.next().await {
///     answer?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Session {
    client: Client,
    fsm: String,
    id: Option<SessionId>,
    options: SessionOptions,
}

impl Client {
    /// Opens or resumes a session with an fsm.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn session(
        &self,
        fsm: &str,
        options: SessionOptions,
    ) -> Result<Session, ClientError> {
        check_fsm_name(fsm).map_err(|e| ClientError::Request(e.to_string()))?;
        let id = match (options.resume, &self.lanes) {
            (None, Some(_)) => open(&self.inner, fsm, Instant::now() + self.inner.timeout).await?,
            (id, _) => id,
        };
        Ok(Session {
            client: self.clone(),
            fsm: fsm.to_owned(),
            id,
            options,
        })
    }
}

impl Session {
    /// Returns the id for resuming the session.
    ///
    /// Returns `None` behind an HTTP proxy, or if any node's release lacks sessions. Commands are then sent one at a
    /// time.
    pub fn id(&self) -> Option<SessionId> {
        self.id
    }

    /// Applies the commands and yields one result per command, in order.
    ///
    /// The client's timeout does not end a session while the fsm keeps applying commands.
    ///
    /// If the session cannot continue, the stream ends early with an error. If that error's outcome is unknown, the
    /// outcomes of later commands are also unknown.
    pub fn apply(
        self,
        commands: impl Stream<Item = Bytes>,
    ) -> impl Stream<Item = Result<Applied, ClientError>> + Unpin {
        let strict = self.options.strict;
        let mut answers = match self.id {
            Some(id) => self.pipelined(id, commands).left_stream(),
            None => Box::pin(commands.then(move |command| {
                let (client, fsm) = (self.client.clone(), self.fsm.clone());
                async move { client.apply(&fsm, command).await }
            }))
            .right_stream(),
        };
        let mut ended = false;
        stream::poll_fn(move |context| {
            if ended {
                return Poll::Ready(None);
            }
            let answer = ready!(answers.poll_next_unpin(context));
            ended = matches!(&answer, Some(Err(error)) if !can_continue_after(error, strict));
            Poll::Ready(answer)
        })
    }

    fn pipelined(
        self,
        id: SessionId,
        commands: impl Stream<Item = Bytes>,
    ) -> impl Stream<Item = Result<Applied, ClientError>> + Unpin {
        let window = usize::from(self.options.window.max(1));
        let (lane, queue) = Queue::new(window);
        let task = Commands::new(&self.client.inner, &self.fsm, queue).ordered(id, self.options);
        // Dropping the result stream aborts the task, so that no more commands are sent.
        let mut running = tokio::task::JoinSet::new();
        running.spawn(task.run());
        let mut commands = Box::pin(commands.fuse());
        let (mut waiting, mut bytes) = (VecDeque::new(), 0);
        stream::poll_fn(move |context| {
            let _running = &running;
            while waiting.len() < window
                && bytes < WINDOW_BYTES
                && let Poll::Ready(Some(command)) = commands.poll_next_unpin(context)
            {
                let size = command.len();
                let (job, result) = Job::new(command, QueryOptions::default(), Instant::now());
                // The queue holds a full window, so this fails only if the task has stopped. An earlier result reports
                // why.
                let _ = lane.try_send(job);
                waiting.push_back((result, size));
                bytes += size;
            }
            let Some((result, size)) = waiting.front_mut() else {
                return if commands.is_done() {
                    Poll::Ready(None)
                } else {
                    Poll::Pending
                };
            };
            let result = ready!(Pin::new(result).poll(context));
            bytes -= *size;
            waiting.pop_front();
            let unknown = || Err(ClientError::Unknown(self.client.inner.unanswered()));
            Poll::Ready(Some(result.ok().flatten().unwrap_or_else(unknown)))
        })
    }
}

/// Returns whether `error` affects only one command, so that the session can continue.
fn can_continue_after(error: &ClientError, strict: bool) -> bool {
    match error {
        ClientError::Problem(problem) => !strict && problem.index.is_some(),
        error => *error == ClientError::Forgotten,
    }
}
