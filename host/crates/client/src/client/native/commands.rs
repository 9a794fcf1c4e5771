//! The background task (lane) that sends the commands of one session. The task numbers the commands, groups them into
//! *runs* (batches of consecutive commands), pipelines the runs, and retries lost runs.
//!
//! Only the oldest run is retried. If a run is lost, the cluster rejects later runs as out of order, and each of those
//! is resent when it becomes the oldest. No new runs are sent during a retry.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::applied;
use super::connection::ResponseResult;
use super::connections::Pending;
use super::progress::ProgressCheck;
use super::queue::{Job, Queue};
use crate::client::Inner;
use crate::client::retry::{Failed, RetryState};
use crate::wire::{Answer, Answers, Ask, MAX_BATCH, Response, Run};
use crate::{Applied, ClientError, Code, Problem, SessionId, SessionOptions};

/// The maximum number of runs in flight per lane.
const MAX_RUNS: usize = 16;
/// The initial limit on in-flight commands of an ordered session. The limit doubles after a response within
/// [`TARGET_LATENCY`] and halves otherwise, so that a slow fsm does not receive more than it can apply before the
/// timeout.
const INITIAL_WINDOW: usize = 4;
const TARGET_LATENCY: Duration = Duration::from_secs(1);

/// The reason for abandoning a run. `None` means that the run was not applied, and its commands must fall back to HTTP.
type AbortReason = Option<ClientError>;

pub(in crate::client) struct Commands {
    client: Arc<Inner>,
    fsm: String,
    queue: Queue<Applied>,
    session: Option<SessionId>,
    /// Whether the commands must be applied in order. An ordered lane stops when its session fails; an unordered lane
    /// opens a new session.
    ordered: bool,
    strict: bool,
    /// Whether a run's deadline was extended for a waiting call. The queue is then closed, so later commands use a new
    /// lane.
    is_extended: bool,
    /// Whether the session was resumed, and the next commands may already have been applied.
    resumed: bool,
    /// The sequence number of the next command. `first_unanswered` is that of the first command without a response.
    next: u64,
    first_unanswered: u64,
    /// Commands below this sequence number were processed before the session was resumed, and need not be sent.
    forgotten_below: u64,
    in_flight: VecDeque<(Vec<Job<Applied>>, Pending)>,
    window: usize,
    leader: Option<u64>,
    /// The index of the leader's endpoint, while pipelining is possible. Runs cannot be pipelined through a follower,
    /// because forwarding does not preserve their order.
    leader_endpoint: Option<usize>,
}

/// Opens a session and returns its id, or `None` if commands must fall back to HTTP.
pub(in crate::client) async fn open(
    client: &Inner,
    fsm: &str,
    deadline: Instant,
) -> Result<Option<SessionId>, ClientError> {
    Ok(match client.read(fsm, &Ask::Open, deadline).await? {
        Some(Response::Opened(session)) => session,
        _ => None,
    })
}

impl Commands {
    pub(in crate::client) fn new(client: &Arc<Inner>, fsm: &str, queue: Queue<Applied>) -> Self {
        Self {
            client: Arc::clone(client),
            fsm: fsm.to_owned(),
            queue,
            session: None,
            ordered: false,
            strict: false,
            is_extended: false,
            resumed: false,
            next: 0,
            first_unanswered: 0,
            forgotten_below: 0,
            in_flight: VecDeque::new(),
            window: MAX_BATCH * MAX_RUNS,
            leader: None,
            leader_endpoint: None,
        }
    }

    /// Binds the lane to `session`, whose commands are applied in order.
    pub(in crate::client) fn ordered(self, session: SessionId, options: SessionOptions) -> Self {
        Self {
            session: Some(session),
            ordered: true,
            strict: options.strict,
            resumed: options.resume.is_some(),
            window: INITIAL_WINDOW,
            ..self
        }
    }

    pub(in crate::client) async fn run(mut self) {
        while self.session.is_some() || !self.ordered {
            let (is_busy, max_jobs) = (!self.in_flight.is_empty(), self.window.min(MAX_BATCH));
            let can_send =
                self.leader_endpoint.is_some() && self.in_flight.len() < self.window / MAX_BATCH;
            let oldest = async {
                Some(
                    self.client
                        .connections
                        .receive(&mut self.in_flight.front_mut()?.1)
                        .await,
                )
            };
            tokio::select! {
                biased;
                Some(received) = oldest => self.finish_oldest_run(received).await,
                Some(jobs) = self.queue.next(max_jobs, is_busy), if can_send || !is_busy => self.start_run(jobs).await,
                else => return,
            }
        }
    }

    /// Sends a run for the first time.
    async fn start_run(&mut self, mut jobs: Vec<Job<Applied>>) {
        jobs.retain(|job| self.ordered || job.is_wanted());
        if jobs.is_empty() {
            return;
        }
        let (first, deadline) = (self.next, self.deadline(&jobs));
        if Instant::now() >= deadline {
            return complete(jobs, &queue_timeout());
        }
        let session = match self.session {
            Some(session) => session,
            None => match open(&self.client, &self.fsm, deadline).await {
                Ok(Some(session)) => *self.session.insert(session),
                other => return complete(jobs, &other.err()),
            },
        };
        self.next += jobs.len() as u64;
        if self.in_flight.is_empty() {
            if self.next <= self.forgotten_below {
                self.first_unanswered = self.next;
                return complete(jobs, &Some(ClientError::Forgotten));
            }
            self.leader_endpoint = self
                .leader
                .and_then(|node| self.client.connections.find(node));
        }
        let default_endpoint = || self.client.route(Some(&self.fsm));
        let at = self.leader_endpoint.unwrap_or_else(default_endpoint);
        let pending = self.send(
            at,
            (session, first),
            &jobs,
            &RetryState::new(&self.client, deadline),
        );
        self.in_flight.push_back((jobs, pending));
    }

    fn send(
        &self,
        at: usize,
        (session, first): (SessionId, u64),
        jobs: &[Job<Applied>],
        retry: &RetryState<'_>,
    ) -> Pending {
        let run = Run {
            session,
            first,
            acknowledged: self.first_unanswered,
            strict: self.strict,
            bodies: jobs.iter().map(|job| job.body.clone()).collect(),
        };
        self.client
            .connections
            .send(at, &self.fsm, Ask::Apply(run), retry.limit())
    }

    /// Returns a run's deadline. Queueing time is excluded for ordered and extended lanes, which time out only if they
    /// stop making progress.
    fn deadline(&self, jobs: &[Job<Applied>]) -> Instant {
        let first = jobs.first().filter(|_| !self.ordered && !self.is_extended);
        first.map_or_else(Instant::now, |job| job.queued_at) + self.client.timeout
    }

    /// Completes the oldest run, given the result of its first attempt. Retries if necessary.
    async fn finish_oldest_run(&mut self, received: ResponseResult) {
        let (Some((mut jobs, pending)), Some(session)) = (self.in_flight.pop_front(), self.session)
        else {
            return;
        };
        if let Err(reason) = self
            .retry_until_answered(session, &mut jobs, pending.at, received)
            .await
        {
            // Later runs share this outcome: they cannot have been applied unless this run was.
            complete(jobs, &reason);
            self.in_flight
                .drain(..)
                .for_each(|(jobs, _)| complete(jobs, &reason));
            (
                self.session,
                self.next,
                self.first_unanswered,
                self.forgotten_below,
            ) = (None, 0, 0, 0);
        } else if self.ordered {
            self.window = match pending.sent.elapsed() < TARGET_LATENCY {
                true => (self.window * 2).min(MAX_BATCH * MAX_RUNS),
                false => self.window.div_ceil(2),
            };
        }
    }

    async fn retry_until_answered(
        &mut self,
        session: SessionId,
        jobs: &mut Vec<Job<Applied>>,
        mut at: usize,
        mut received: ResponseResult,
    ) -> Result<(), AbortReason> {
        let client = Arc::clone(&self.client);
        let mut retry = RetryState::new(&client, self.deadline(jobs));
        retry.outcome_unknown = self.resumed;
        let (mut max_jobs, mut is_first_attempt) = (jobs.len(), true);
        let mut progress = ProgressCheck::new(&client, jobs.len());
        loop {
            match received {
                Ok(Some(Response::Answers(answers))) => {
                    // A partial response means that replies are large, so send only as many commands as were answered.
                    max_jobs = answers.each.len();
                    retry.outcome_unknown |= answers.withheld;
                    self.deliver(jobs, answers);
                    if jobs.is_empty() {
                        return Ok(());
                    }
                    retry.extend_deadline(self.deadline(jobs));
                }
                Ok(_) if self.ordered => {
                    let attempt = client.connections.attempt(
                        at,
                        "the endpoint supports only HTTP, but sessions require \
                         the native protocol",
                    );
                    self.leader = None;
                    retry.wait_to_retry(at, Failed::NotSent(attempt)).await?;
                }
                Ok(_) => return Err(retry.outcome_unknown.then(|| retry.give_up(None))),
                // An earlier run was missing when this run arrived. That run is now complete, so resend without delay.
                Err(Failed::Problem(problem))
                    if is_first_attempt && problem.code == Code::OutOfOrder => {}
                Err(mut failed) => {
                    if let Failed::Problem(problem) = &mut failed {
                        // An ordered session retries, because a checkpoint that is already in progress will end the
                        // suspension.
                        problem.retryable |= self.ordered && problem.code == Code::Suspended;
                    }
                    self.leader = None;
                    // Extend the deadline only for an unknown outcome. Callers can resubmit commands that were not
                    // applied.
                    let outcome_unknown = retry.outcome_unknown || failed.may_have_applied();
                    retry.waits_until = self.waits_until(jobs).filter(|_| outcome_unknown);
                    let may_wait = self.ordered && ProgressCheck::applies_to(&failed);
                    if let Err(error) = retry.wait_to_retry(at, failed).await {
                        if !(may_wait && progress.is_working(&self.fsm).await) {
                            return Err(self.abort_reason(error, &retry));
                        }
                        retry.extend_deadline(self.deadline(jobs));
                    }
                    if retry.is_extended {
                        self.is_extended = true;
                        complete(self.queue.close(), &queue_timeout());
                    }
                }
            }
            (self.leader_endpoint, is_first_attempt) = (None, false);
            let leader = self.leader.and_then(|node| client.connections.find(node));
            at = leader.unwrap_or_else(|| client.current());
            let mut pending = self.send(
                at,
                (session, self.first_unanswered),
                &jobs[..max_jobs.min(jobs.len())],
                &retry,
            );
            received = client.connections.receive(&mut pending).await;
        }
    }

    /// Returns the latest wait deadline among `jobs`, which form the oldest run, and all later runs in flight.
    fn waits_until(&self, jobs: &[Job<Applied>]) -> Option<Instant> {
        let all = jobs
            .iter()
            .chain(self.in_flight.iter().flat_map(|(jobs, _)| jobs));
        all.filter(|job| job.is_wanted())
            .filter_map(|job| job.waits_until)
            .max()
    }

    fn deliver(&mut self, jobs: &mut Vec<Job<Applied>>, answers: Answers) {
        self.client.leaders.note(&self.fsm, answers.node);
        if std::mem::replace(&mut self.leader, answers.node) != answers.node {
            self.leader_endpoint = None;
        }
        self.first_unanswered += answers.each.len() as u64;
        for (job, answer) in jobs.drain(..answers.each.len()).zip(answers.each) {
            if let Answer::Forgotten(below) = answer {
                (self.forgotten_below, self.leader_endpoint) = (below, None);
            }
            self.resumed &= !matches!(answer, Answer::Ok(..));
            job.complete(Some(applied(answer)));
        }
    }

    fn abort_reason(&self, error: ClientError, retry: &RetryState<'_>) -> AbortReason {
        match error.code() {
            // The rejection of this attempt does not reveal whether an earlier attempt was applied.
            Some(Code::TooLarge | Code::NotFound) if retry.outcome_unknown => {
                Some(retry.give_up(None))
            }
            // These errors concern the session or a single command, so retry each command separately over HTTP.
            Some(Code::SessionEnded | Code::OutOfOrder | Code::TooLarge) if !self.ordered => None,
            _ => Some(error),
        }
    }
}

fn complete(jobs: Vec<Job<Applied>>, reason: &AbortReason) {
    jobs.into_iter()
        .for_each(|job| job.complete(reason.clone().map(Err)));
}

fn queue_timeout() -> AbortReason {
    let problem = Problem::new(
        Code::Busy,
        "the command timed out in the client's queue, behind earlier commands",
    );
    Some(ClientError::Problem(Box::new(problem)))
}
