//! The request frames of the native protocol.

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

/// A request frame.
#[derive(Clone, PartialEq, Eq)]
pub struct Request {
    /// The timeout, or `None` for the node's default.
    pub timeout: Option<Duration>,
    /// The name of the fsm. In a hello frame, this is the access token instead, or empty if the client presented a
    /// certificate.
    pub subject: String,
    /// The requested operation.
    pub ask: Ask,
}

/// The operation that a request frame asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ask {
    /// Authenticate the connection. This must be the first frame, and must not be repeated.
    Hello,
    /// Open a session.
    Open,
    /// Apply commands.
    Apply(Run),
    /// Run queries.
    Query(QueryOptions, Arc<[Bytes]>),
}

/// A batch of consecutive commands in a session. A session numbers its commands from 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The session.
    pub session: SessionId,
    /// The sequence number of the first command.
    pub first: u64,
    /// The client has received the results of all commands below this sequence number.
    pub acknowledged: u64,
    /// Whether the session ends at the first command that is refused or fails.
    pub strict: bool,
    /// The commands.
    pub bodies: Arc<[Bytes]>,
}

impl Request {
    /// Appends the encoded frame to `out`.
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

    /// Decodes the bytes after a frame's header.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not a valid request.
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

/// Omits the subject, which may be an access token.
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
