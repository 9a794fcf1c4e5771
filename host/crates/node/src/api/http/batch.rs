//! HTTP batches. Commands are applied in order while the body streams in, and answered as they complete. The node acts
//! as the session's client.
//!
//! A *session* numbers a client's commands, so that a retry applies none of them twice. A *run* is a group of
//! consecutive commands from a batch that are submitted together.

pub(super) mod commands;
mod packed;
pub(super) mod replies;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Version};
use axum::response::{IntoResponse as _, Response as HttpResponse};
use bytes::Bytes;
use coracle_client::wire::{Answer, Ask, Response, Run};
use coracle_client::{Code, Outcome, SessionId, header};
use coracle_contract::Digest;
use futures_util::StreamExt as _;
use futures_util::future::poll_immediate;
use futures_util::stream::FuturesOrdered;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Instant, sleep};

use self::commands::{Commands, Part};
use self::replies::Replies;
use super::gate::{self, Refusal};
use super::request::{self, bad_request};
use super::{Api, UNBUFFERED};
use crate::api::admission::clients::BufferCharge;
use crate::api::admission::{AdmissionRequest, ConnectionInfo, RequestTimeout};
use crate::api::{ApiError, Caller, exchange};
use crate::text::Lines;

/// The maximum number of in-flight runs per batch, while this node leads and responds within [`TARGET_LATENCY`].
const MAX_RUNS: usize = 8;
const TARGET_LATENCY: Duration = Duration::from_millis(500);
/// The delay before retrying a run.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The content types of batches.
pub(super) const MEDIA_TYPES: [(&str, Format); 6] = [
    (header::LINES_MEDIA_TYPE, Format::Lines),
    ("application/ndjson", Format::Lines),
    ("application/jsonl", Format::Lines),
    ("application/jsonlines", Format::Lines),
    ("application/x-jsonlines", Format::Lines),
    (header::PACKED_MEDIA_TYPE, Format::Packed),
];

/// The encoding of a batch's commands and answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Lines,
    Packed,
}

impl Format {
    /// Returns the request's batch format, or `None` if it is not a batch.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        let named = headers
            .get(CONTENT_TYPE)?
            .to_str()
            .ok()?
            .split(';')
            .next()?
            .trim();
        let mut known = MEDIA_TYPES.into_iter();
        known.find_map(|(name, format)| named.eq_ignore_ascii_case(name).then_some(format))
    }

    /// Returns the media type of the response.
    fn media_type(self) -> &'static str {
        match self {
            Self::Lines => header::LINES_MEDIA_TYPE,
            Self::Packed => header::PACKED_MEDIA_TYPE,
        }
    }
}

/// Whether a request with a line-based content type is a single command. Before batches existed, every body was one
/// command. A batch always has a token and never has an idempotency key.
pub(super) fn is_one_command(format: Format, headers: &HeaderMap, token: Digest) -> bool {
    format == Format::Lines
        && !headers.contains_key(header::SESSION)
        && (token == Caller::LOCAL || headers.contains_key(header::IDEMPOTENCY_KEY))
}

/// Extracts a single command from a line-based body. If the client has a token, a multi-line body is rejected, because
/// it was probably meant as a batch.
pub(super) fn one_command(body: Bytes, token: Digest) -> Result<Bytes, ApiError> {
    if token == Caller::LOCAL {
        return Ok(body);
    }
    let (mut lines, mut command) = (Lines::commands(usize::MAX).with_input(&body), Vec::new());
    while let Some(line) = lines.take().map_err(request::unreadable)? {
        command.extend_from_slice(&line.bytes);
        command.extend(line.has_end.then_some(b'\n'));
    }
    match command.trim_ascii().contains(&b'\n') {
        true => Err(key_not_allowed()),
        false => Ok(command.into()),
    }
}

fn key_not_allowed() -> ApiError {
    bad_request("a batch cannot have an idempotency key".into()).with_hint(
        "to retry a batch, send the Coracle-Session header from its first response; to send a single multi-line \
         command, use application/octet-stream",
    )
}

struct Batch {
    api: Api,
    conn: ConnectionInfo,
    token: Digest,
    fsm: String,
    /// The timeout for each run.
    time: RequestTimeout,
    /// Whether an earlier request may have applied some of the commands.
    resumed: bool,
}

pub(super) async fn serve(
    api: &Api,
    (admission_request, fsm): (AdmissionRequest<'_>, String),
    format: Format,
    parts: &Parts,
    body: Body,
) -> Result<HttpResponse, Refusal> {
    let (conn, policy) = (admission_request.conn.clone(), admission_request.policy);
    let identified = api.admission.identify(admission_request).await;
    let checked = gate::check_headers(&parts.headers, policy, &body);
    let (token, time) = match identified.and_then(|identity| checked.map(|()| identity)) {
        Ok((caller, time)) => (caller.token, time),
        Err(error) => return Err(gate::refuse(&parts.headers, body, error).await),
    };
    let first_attempt = parts.headers.get(header::FIRST_ATTEMPT);
    let batch = Arc::new(Batch {
        resumed: parts.headers.contains_key(header::SESSION)
            && first_attempt.is_none_or(|value| value != "true"),
        api: Arc::clone(api),
        conn,
        token,
        fsm,
        time,
    });
    let (session, omitted) = match batch.session(&parts.headers).await {
        Ok(begun) => begun,
        Err(error) => {
            request::discard(&parts.headers, body).await;
            return Err(error.into());
        }
    };
    let mut commands = Commands::new(body, format, api.limits().command_bytes, &batch.conn.client);
    // Read first: `100 Continue` can only be sent before the response head.
    commands
        .receive()
        .await
        .map_err(|error| batch.final_error(error))?;
    if parts.version == Version::HTTP_10 {
        // nginx uses HTTP/1.0, and stops sending the body once the response has begun.
        commands
            .read_ahead()
            .await
            .map_err(|error| batch.final_error(error))?;
    }
    let (mut replies, body) = Replies::new(format, &batch.conn.client, omitted);
    tokio::spawn(async move {
        let gone = replies.client_is_gone();
        let ended = tokio::select! {
            ended = batch.apply(session, &mut commands, &mut replies) => ended,
            () = gone => return,
        };
        replies
            .end(ended.map_err(|error| batch.final_error(error)))
            .await;
        commands.discard().await;
    });
    let headers = [
        (CONTENT_TYPE.as_str(), format.media_type().to_owned()),
        (header::SESSION, session.to_string()),
    ];
    Ok((headers, [UNBUFFERED], body).into_response())
}

impl Batch {
    /// Returns the batch's final error, which applies to all unanswered commands.
    fn final_error(&self, error: ApiError) -> ApiError {
        match self.resumed {
            true => error.with_outcome(Outcome::Unknown),
            false => error,
        }
    }

    /// The session, and the number of the body's first command in it.
    async fn session(&self, headers: &HeaderMap) -> Result<(SessionId, u64), ApiError> {
        if headers.contains_key(header::IDEMPOTENCY_KEY) {
            return Err(key_not_allowed());
        }
        let session = request::parsed(headers, header::SESSION, "a session id")?;
        match (session, request::parsed(headers, header::OMITTED, "a number of commands")?) {
            (Some(session), omitted) => Ok((session, omitted.unwrap_or(0))),
            (None, Some(1..)) => Err(bad_request("header Coracle-Omitted needs Coracle-Session".into())),
            (None, _) => match self.ask(Ask::Open).await? {
                Response::Opened(Some(session)) => Ok((session, 0)),
                _ => Err(ApiError::new(Code::Unavailable, "the fsm cannot accept batches: it is not running, or \
                     some node is not known to support batches")
                    .with_hint("see `coracle status`; start or upgrade all nodes, or send one command per request")),
            },
        }
    }

    async fn ask(&self, ask: Ask) -> Result<Response, ApiError> {
        let (admission, credentials) = (&self.api.admission, (self.token, self.time));
        exchange::answer(admission, &self.conn, credentials, self.fsm.clone(), ask).await
    }

    /// Submits a run after its predecessors. It releases its slots on completion, even if an older run is pending.
    async fn submit_run(
        self: &Arc<Self>,
        run: Ask,
        part: &Part,
    ) -> JoinHandle<(Result<Response, ApiError>, BufferCharge)> {
        let batch = Arc::clone(self);
        let mut buffer_charge = BufferCharge::new(
            &self.conn.client,
            part.bodies.iter().map(|body| body.len()).sum(),
        );
        let mut pending = Box::pin(async move {
            let result = batch.ask(run).await;
            buffer_charge.add(response_bytes(&result));
            (result, buffer_charge)
        });
        // Poll once here, because spawned tasks may start out of order.
        match poll_immediate(&mut pending).await {
            Some(done) => tokio::spawn(std::future::ready(done)),
            None => tokio::spawn(pending),
        }
    }

    async fn apply(
        self: &Arc<Self>,
        session: SessionId,
        commands: &mut Commands,
        replies: &mut Replies,
    ) -> Result<(), ApiError> {
        let node = self.api.service().version().await?.node;
        let (mut in_flight, mut window) = (FuturesOrdered::new(), 1);
        let (mut next, mut input_result) = (replies.answered(), None);
        loop {
            let has_room = input_result.is_none() && in_flight.len() < window;
            tokio::select! {
                biased;
                Some((part, sent, result)) = in_flight.next() => {
                    let lost = |error: JoinError| ApiError::new(Code::Internal, error.to_string());
                    let (result, _buffer_charge) = Result::map_err(result, lost)?;
                    let leader = self.finish_oldest_run(session, part, result, replies).await?;
                    // A node that forwards runs does not keep their order.
                    let can_pipeline = leader == Some(node) && Instant::now() - sent < TARGET_LATENCY;
                    window = if can_pipeline { MAX_RUNS.min(window + 1) } else { 1 };
                }
                part = commands.next(), if has_room => match part {
                    Ok(Some(part)) => {
                        let (run, sent) = (apply_request(session, next, replies, &part), Instant::now());
                        next = next.saturating_add(part.bodies.len() as u64);
                        let pending = self.submit_run(run, &part).await;
                        in_flight.push_back(async move { (part, sent, pending.await) });
                    }
                    // Answer the in-flight runs first.
                    end => input_result = Some(end.map(drop)),
                },
                else => return input_result.unwrap_or(Ok(())),
            }
        }
    }

    /// Completes the oldest run, retrying as needed. Returns the leader if the first attempt succeeded.
    async fn finish_oldest_run(
        &self,
        session: SessionId,
        mut part: Part,
        mut result: Result<Response, ApiError>,
        replies: &mut Replies,
    ) -> Result<Option<u64>, ApiError> {
        let (mut deadline, mut is_first_attempt, mut may_have_applied) =
            (self.time.deadline(), true, self.resumed);
        loop {
            match result {
                Ok(Response::Answers(mut answers))
                    if (1..=part.bodies.len()).contains(&answers.each.len()) =>
                {
                    let (leader, count) = (answers.node, answers.each.len());
                    answers
                        .each
                        .iter_mut()
                        .filter(|_| may_have_applied)
                        .for_each(mark_outcome_unknown);
                    may_have_applied |= answers.withheld;
                    part.bodies.drain(..count);
                    replies.answer(part.lines.drain(..count), answers).await;
                    if part.bodies.is_empty() {
                        return Ok(leader.filter(|_| is_first_attempt));
                    }
                    deadline = self.time.deadline();
                }
                Ok(_) => {
                    return Err(ApiError::new(
                        Code::Internal,
                        "unexpected response type for a batch of commands",
                    ));
                }
                // An earlier run was missing when this run arrived. That run is now complete, so resend without delay.
                Err(error) if is_first_attempt && error.problem().code == Code::OutOfOrder => {}
                Err(error) if should_retry(&error) && Instant::now() < deadline => {
                    may_have_applied |= error.problem().outcome == Outcome::Unknown;
                    sleep(RETRY_DELAY).await;
                }
                Err(error) if may_have_applied => return Err(error.with_outcome(Outcome::Unknown)),
                Err(error) => return Err(error),
            }
            is_first_attempt = false;
            result = self
                .ask(apply_request(session, replies.answered(), replies, &part))
                .await;
        }
    }
}

/// Marks the outcome as unknown if this attempt did not reach the guest, because an earlier attempt may have.
fn mark_outcome_unknown(answer: &mut Answer) {
    if let Answer::Failed(problem) = answer
        && matches!(
            problem.code,
            Code::Suspended | Code::OutOfOrder | Code::SessionEnded | Code::Unavailable
        )
    {
        problem.outcome = Outcome::Unknown;
    }
}

/// Whether to retry a failed run. A suspended fsm resumes after its pending checkpoint.
fn should_retry(error: &ApiError) -> bool {
    error.problem().retryable || error.problem().code == Code::Suspended
}

fn response_bytes(result: &Result<Response, ApiError>) -> usize {
    let Ok(Response::Answers(answers)) = result else {
        return 0;
    };
    let bytes = |answer: &Answer| match answer {
        Answer::Ok(_, reply) | Answer::Replayed(_, reply) | Answer::Refused(_, reply) => {
            reply.len()
        }
        Answer::Failed(_) | Answer::Forgotten(_) => 0,
    };
    answers.each.iter().map(bytes).sum()
}

fn apply_request(session: SessionId, first: u64, replies: &Replies, part: &Part) -> Ask {
    Ask::Apply(Run {
        session,
        first,
        acknowledged: replies.answered(),
        strict: false,
        bodies: part.bodies.as_slice().into(),
    })
}
