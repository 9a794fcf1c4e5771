//! What a client sends.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};

use super::{MAX_BATCH_BYTES, WireError, fields, frame};
use crate::{Consistency, QueryOptions, SessionId};

const HELLO: u8 = 1;
const OPEN: u8 = 2;
const APPLY: u8 = 3;
const QUERY: u8 = 4;

/// A frame of a client.
#[derive(Clone, PartialEq, Eq)]
pub struct Request {
    /// How long the node may take; none: as long as is usual there.
    pub timeout: Option<Duration>,
    /// The name of the fsm. In a hello it is the access token, or empty if the client has shown a certificate.
    pub subject: String,
    /// What is wanted.
    pub ask: Ask,
}

/// What a client wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ask {
    /// To be let in. It is the first frame, and only that.
    Hello,
    /// The name of a new session.
    Open,
    /// That commands are applied.
    Apply(Run),
    /// That queries are answered.
    Query(QueryOptions, Arc<[Bytes]>),
}

/// Commands that follow one another in their session, which numbers them from 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The session.
    pub session: SessionId,
    /// The number of the first command.
    pub first: u64,
    /// The client has the answers to all commands below this number.
    pub acknowledged: u64,
    /// The session ends with the first command that is refused or fails.
    pub strict: bool,
    /// The commands.
    pub bodies: Arc<[Bytes]>,
}

impl Request {
    /// Appends its frame.
    pub fn encode(&self, id: u32, out: &mut Vec<u8>) {
        frame(out, id, |out| {
            out.put_u8(match self.ask {
                Ask::Hello => HELLO,
                Ask::Open => OPEN,
                Ask::Apply(_) => APPLY,
                Ask::Query(..) => QUERY,
            });
            fields::put_time(out, self.timeout);
            fields::put_bytes(out, self.subject.as_bytes());
            match &self.ask {
                Ask::Hello | Ask::Open => {}
                Ask::Apply(run) => {
                    fields::put_session(out, run.session);
                    out.put_u64_le(run.first);
                    out.put_u64_le(run.acknowledged);
                    out.put_u8(u8::from(run.strict));
                    put_bodies(out, &run.bodies);
                }
                Ask::Query(options, bodies) => {
                    out.put_u8(options.consistency as u8);
                    out.put_u64_le(options.min_index.unwrap_or(0));
                    fields::put_time(out, options.max_staleness);
                    put_bodies(out, bodies);
                }
            }
        });
    }

    /// Reads what follows the head of a frame.
    ///
    /// # Errors
    /// If it is no request.
    pub fn decode(mut frame: Bytes) -> Result<Self, WireError> {
        let frame = &mut frame;
        let kind = frame.try_get_u8()?;
        let (timeout, subject) = (fields::time(frame)?, fields::text(frame)?);
        let ask = match kind {
            HELLO => Ask::Hello,
            OPEN => Ask::Open,
            APPLY => Ask::Apply(Run {
                session: fields::session(frame)?,
                first: frame.try_get_u64_le()?,
                acknowledged: frame.try_get_u64_le()?,
                strict: fields::flag(frame)?,
                bodies: bodies(frame)?,
            }),
            QUERY => {
                let consistency = Consistency::ALL.get(usize::from(frame.try_get_u8()?));
                let options = QueryOptions {
                    consistency: *consistency.ok_or(WireError::Bad("consistency"))?,
                    min_index: fields::number(frame)?,
                    max_staleness: fields::time(frame)?,
                };
                Ask::Query(options, bodies(frame)?)
            }
            _ => return Err(WireError::Bad("kind")),
        };
        fields::end(
            frame,
            Self {
                timeout,
                subject,
                ask,
            },
        )
    }
}

/// Without the subject, which may be a token.
impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.ask.fmt(f)
    }
}

fn put_bodies(out: &mut Vec<u8>, bodies: &[Bytes]) {
    out.reserve(bodies.iter().map(|body| 8 + body.len()).sum());
    out.put_u32_le(bodies.len() as u32);
    bodies.iter().for_each(|body| fields::put_bytes(out, body));
}

fn bodies(frame: &mut Bytes) -> Result<Arc<[Bytes]>, WireError> {
    let bodies = fields::list(frame, fields::bytes)?;
    let bytes: usize = bodies.iter().map(Bytes::len).sum();
    match bodies.len() {
        0 => Err(WireError::Bad("count")),
        2.. if bytes > MAX_BATCH_BYTES => Err(WireError::Bad("size")),
        _ => Ok(bodies.into()),
    }
}
