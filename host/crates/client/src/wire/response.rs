//! The response frames of the native protocol. A node sends one response per request, in any order.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};

use super::{WireError, fields, frame};
use crate::{Code, Problem, SessionId};

const WELCOME: u8 = 1;
const OPENED: u8 = 2;
const ANSWERS: u8 = 3;
const PROBLEM: u8 = 4;

const OK: u8 = 0;
const REFUSED: u8 = 1;
const FAILED: u8 = 2;
const FORGOTTEN: u8 = 3;
const REPLAYED: u8 = 4;

/// A response frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    /// The client is authenticated. Contains the node's id.
    Welcome(u64),
    /// The new session's id. `None` if the fsm is not running, or some node is not known to support sessions.
    Opened(Option<SessionId>),
    /// The results of commands or queries.
    Answers(Answers),
    /// The request has failed as a whole.
    Problem(Box<Problem>),
}

/// The results for a prefix of a request's commands or queries. The client must resend the rest.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Answers {
    /// The leader (for commands), or the node whose state was read (for queries).
    pub node: Option<u64>,
    /// The term of the group.
    pub term: Option<u64>,
    /// An upper bound on the age of the state that queries read.
    pub staleness: Option<Duration>,
    /// Whether further commands were applied whose replies did not fit in this frame.
    pub withheld: bool,
    /// The results, in request order.
    pub each: Vec<Answer>,
}

/// The result of one command or query. The index is the command's log index, or the last index that the query reflects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The call succeeded. Contains the index and the fsm's reply.
    Ok(u64, Bytes),
    /// An earlier attempt of the command succeeded. Contains the recorded index and reply.
    Replayed(u64, Bytes),
    /// The fsm refused the call. Contains the index and the fsm's reply.
    Refused(u64, Bytes),
    /// The call failed and had no effect.
    Failed(Box<Problem>),
    /// The session's commands below this sequence number were already processed, and their results are no longer
    /// stored.
    Forgotten(u64),
}

impl Response {
    /// Appends the encoded frame to `out`.
    pub fn encode(&self, id: u32, out: &mut Vec<u8>) {
        frame(out, id, |out| match self {
            Self::Welcome(node) => {
                out.put_u8(WELCOME);
                out.put_u64_le(*node);
            }
            Self::Opened(session) => {
                out.put_slice(&[OPENED, u8::from(session.is_some())]);
                session.inspect(|session| fields::put_session(out, *session));
            }
            Self::Answers(answers) => {
                out.put_u8(ANSWERS);
                out.put_u64_le(answers.node.unwrap_or(0));
                out.put_u64_le(answers.term.unwrap_or(0));
                fields::put_time(out, answers.staleness);
                out.put_u8(u8::from(answers.withheld));
                out.put_u32_le(answers.each.len() as u32);
                answers
                    .each
                    .iter()
                    .for_each(|answer| put_answer(out, answer));
            }
            Self::Problem(problem) => {
                out.put_u8(PROBLEM);
                fields::put_bytes(out, &json(problem));
            }
        });
    }

    /// Decodes the bytes after a frame's header.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not a valid response.
    pub fn decode(mut frame: Bytes) -> Result<Self, WireError> {
        let response = Self::begin(&mut frame, |_| Err(WireError::Bad("status")))?;
        fields::end(&frame, response.ok_or(WireError::Bad("kind"))?)
    }

    /// Decodes a response from a possibly newer node. Ignores trailing fields, and reports an unknown answer status as
    /// an unknown outcome. Returns `None` for an unknown frame kind.
    pub(crate) fn decode_lenient(mut frame: Bytes) -> Result<Option<Self>, WireError> {
        Self::begin(&mut frame, |status| {
            let detail =
                format!("the response has the unknown status {status}, which needs a newer client");
            Ok(Answer::Failed(Box::new(Problem {
                retryable: false,
                ..Problem::new(Code::OutcomeUnknown, detail)
            })))
        })
    }

    fn begin(frame: &mut Bytes, unknown: UnknownStatus) -> Result<Option<Self>, WireError> {
        Ok(Some(match frame.try_get_u8()? {
            WELCOME => Self::Welcome(frame.try_get_u64_le()?),
            OPENED => Self::Opened(
                fields::flag(frame)?
                    .then(|| fields::session(frame))
                    .transpose()?,
            ),
            ANSWERS => Self::Answers(Answers {
                node: fields::number(frame)?,
                term: fields::number(frame)?,
                staleness: fields::time(frame)?,
                withheld: fields::flag(frame)?,
                each: fields::list(frame, |frame| answer(frame, unknown))?,
            }),
            PROBLEM => Self::Problem(problem(&fields::bytes(frame)?)?),
            _ => return Ok(None),
        }))
    }
}

fn put_answer(out: &mut Vec<u8>, answer: &Answer) {
    let mut put = |status, number, bytes: &[u8]| {
        out.put_u8(status);
        out.put_u64_le(number);
        fields::put_bytes(out, bytes);
    };
    match answer {
        Answer::Ok(index, reply) => put(OK, *index, reply),
        Answer::Replayed(index, reply) => put(REPLAYED, *index, reply),
        Answer::Refused(index, reply) => put(REFUSED, *index, reply),
        Answer::Failed(problem) => put(FAILED, 0, &json(problem)),
        Answer::Forgotten(below) => put(FORGOTTEN, *below, &[]),
    }
}

/// A handler for an answer with an unknown status byte.
type UnknownStatus = fn(u8) -> Result<Answer, WireError>;

fn answer(frame: &mut Bytes, unknown: UnknownStatus) -> Result<Answer, WireError> {
    let (status, number) = (frame.try_get_u8()?, frame.try_get_u64_le()?);
    let bytes = fields::bytes(frame)?;
    Ok(match status {
        OK => Answer::Ok(number, bytes),
        REPLAYED => Answer::Replayed(number, bytes),
        REFUSED => Answer::Refused(number, bytes),
        FAILED => Answer::Failed(problem(&bytes)?),
        FORGOTTEN => Answer::Forgotten(number),
        _ => unknown(status)?,
    })
}

fn json(problem: &Problem) -> Vec<u8> {
    serde_json::to_vec(problem).expect("invariant: the value is serializable")
}

fn problem(json: &[u8]) -> Result<Box<Problem>, WireError> {
    serde_json::from_slice(json).map_err(|_| WireError::Bad("problem"))
}
