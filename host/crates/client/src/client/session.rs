//! Sessions: any number of commands in their order, each exactly once.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Poll, ready};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use tokio::time::Instant;

use super::Client;
use super::native::{Commands, Job, Queue, open};
use crate::{Applied, ClientError, QueryOptions, SessionId, check_fsm_name};

/// Bytes of commands that are taken from a stream and have no answer yet.
const WINDOW_BYTES: usize = 8 << 20;

/// Settings of a [`Session`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionOptions {
    /// Nothing is applied after a command that is refused or fails. Default off, which is faster.
    pub strict: bool,
    /// The most commands that have no answer yet. Default 4096.
    pub window: u16,
    /// Goes on with this session. It must get the same commands again, from the first one on. Those that had their turn
    /// are not applied again: they come back as replayed, or as [`ClientError::Forgotten`].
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

/// Applies commands in their order and each exactly once, also when the leader changes. Thousands are on their way at once.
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
    /// Begins a session with an fsm, or goes on with one.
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
    /// The name by which it can be resumed. There is none behind a proxy for HTTP, or while a node of the cluster is too
    /// old: then each command waits for the answer to the one before.
    pub fn id(&self) -> Option<SessionId> {
        self.id
    }

    /// Applies the commands, and gives one answer for each, in their order. The answers end early, with an error, if the
    /// session cannot go on. If that error's outcome is unknown, so is that of the commands behind it.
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
            ended = matches!(&answer, Some(Err(error)) if !goes_on_after(error, strict));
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
        // Nothing more is sent once the answers are dropped.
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
                let (job, told) = Job::new(command, QueryOptions::default(), Instant::now());
                // There is room for the whole window. If the lane has ended, an earlier answer says why.
                let _ = lane.try_send(job);
                waiting.push_back((told, size));
                bytes += size;
            }
            let Some((told, size)) = waiting.front_mut() else {
                return if commands.is_done() {
                    Poll::Ready(None)
                } else {
                    Poll::Pending
                };
            };
            let told = ready!(Pin::new(told).poll(context));
            bytes -= *size;
            waiting.pop_front();
            let unknown = || Err(ClientError::Unknown(self.client.inner.unanswered()));
            Poll::Ready(Some(told.ok().flatten().unwrap_or_else(unknown)))
        })
    }
}

/// Whether an error is the answer of one command, after which the next one has its turn.
fn goes_on_after(error: &ClientError, strict: bool) -> bool {
    match error {
        ClientError::Problem(problem) => !strict && problem.index.is_some(),
        error => *error == ClientError::Forgotten,
    }
}
