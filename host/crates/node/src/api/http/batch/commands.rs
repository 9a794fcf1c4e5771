//! Parses commands from the streaming body of a batch.
//!
//! A *run* is a group of consecutive commands from a batch that are submitted together.

use std::sync::Arc;

use axum::body::Body;
use axum::http::HeaderMap;
use bytes::Bytes;
use coracle_client::Code;
use coracle_client::wire::{MAX_BATCH, MAX_BATCH_BYTES};
use http_body_util::BodyExt as _;
use tokio::time::timeout;

use crate::api::ApiError;
use crate::api::admission::clients::Client;
use crate::api::http::batch::Format;
use crate::api::http::batch::packed::Packed;
use crate::api::http::request::{self, BODY_IDLE_TIMEOUT, bad_request};
use crate::text::Lines;

/// The maximum read-ahead for a client that cannot send and receive at the same time.
const READ_AHEAD_BYTES: usize = 64 << 20;

/// The commands of one run, and their line numbers.
#[derive(Debug, Default)]
pub(in crate::api::http) struct Part {
    pub(in crate::api::http) bodies: Vec<Bytes>,
    pub(super) lines: Vec<u64>,
}

/// The received but unparsed input.
enum Buffer {
    Lines(Lines),
    Packed(Packed),
}

pub(in crate::api::http) struct Commands {
    body: Body,
    client: Arc<Client>,
    buffer: Buffer,
    /// The body bytes still charged to the client.
    held: usize,
    has_ended: bool,
    /// A command that did not fit in the previous run, with its line number.
    spare: Option<(u64, Bytes)>,
}

impl Commands {
    /// Creates a parser for commands of at most `limit` bytes.
    pub(in crate::api::http) fn new(
        body: Body,
        format: Format,
        limit: usize,
        client: &Arc<Client>,
    ) -> Self {
        Self {
            body,
            client: Arc::clone(client),
            buffer: match format {
                Format::Lines => Buffer::Lines(Lines::commands(limit)),
                Format::Packed => Buffer::Packed(Packed::new(limit)),
            },
            held: 0,
            has_ended: false,
            spare: None,
        }
    }

    /// Returns the next run of received commands, or `None` at the end of the body. Cancel safe.
    pub(in crate::api::http) async fn next(&mut self) -> Result<Option<Part>, ApiError> {
        loop {
            let part = self.take();
            self.release();
            match part? {
                part if !part.bodies.is_empty() => return Ok(Some(part)),
                _ if self.has_ended => return Ok(None),
                _ => self.receive().await?,
            }
        }
    }

    /// Waits for more of the body.
    pub(super) async fn receive(&mut self) -> Result<(), ApiError> {
        let silent = |_| {
            ApiError::new(
                Code::SlowRequest,
                format!(
                    "timed out reading the request body: no data \
             for {BODY_IDLE_TIMEOUT:?}"
                ),
            )
        };
        let frame = timeout(BODY_IDLE_TIMEOUT, self.body.frame())
            .await
            .map_err(silent)?;
        let broke = |error| bad_request(format!("cannot read the request body: {error}"));
        let frame = frame.transpose().map_err(broke)?;
        self.has_ended = frame.is_none();
        let piece = frame
            .and_then(|frame| frame.into_data().ok())
            .unwrap_or_default();
        self.held += piece.len();
        match &mut self.buffer {
            Buffer::Lines(lines) if self.has_ended => lines.finish(),
            Buffer::Lines(lines) => lines.push(&piece),
            Buffer::Packed(packed) => packed.push(&piece),
        }
        Ok(())
    }

    /// Buffers the body up to `READ_AHEAD_BYTES`.
    pub(super) async fn read_ahead(&mut self) -> Result<(), ApiError> {
        while !self.has_ended && self.held < READ_AHEAD_BYTES {
            self.receive().await?;
        }
        Ok(())
    }

    /// Drains the body. A client that is still sending would otherwise get a connection reset instead of its answers.
    pub(super) async fn discard(self) {
        request::discard(&HeaderMap::new(), self.body).await;
    }

    /// Releases the client's charge for bytes that are no longer buffered.
    fn release(&mut self) {
        let spare = self.spare.as_ref().map_or(0, |(_, command)| command.len());
        let waiting = match &self.buffer {
            Buffer::Lines(lines) => lines.waiting(),
            Buffer::Packed(packed) => packed.waiting(),
        };
        let gone = self.held.saturating_sub(waiting + spare);
        self.held -= gone;
        self.client.release(gone);
    }

    fn take(&mut self) -> Result<Part, ApiError> {
        let (mut part, mut bytes) = (Part::default(), 0);
        while part.bodies.len() < MAX_BATCH {
            let (line, command) = match self.take_one() {
                Ok(Some(next)) => next,
                Err(error) if part.bodies.is_empty() => return Err(error),
                // The next call returns the error again, after the preceding commands were submitted.
                Ok(None) | Err(_) => break,
            };
            bytes += command.len();
            if bytes > MAX_BATCH_BYTES && !part.bodies.is_empty() {
                self.spare = Some((line, command));
                break;
            }
            part.bodies.push(command);
            part.lines.push(line);
        }
        Ok(part)
    }

    fn take_one(&mut self) -> Result<Option<(u64, Bytes)>, ApiError> {
        match &mut self.buffer {
            _ if self.spare.is_some() => Ok(self.spare.take()),
            Buffer::Packed(packed) => packed.take(self.has_ended),
            Buffer::Lines(lines) => loop {
                match lines.take().map_err(request::unreadable)? {
                    Some(line) if line.bytes.is_empty() => {}
                    line => return Ok(line.map(|line| (line.number, line.bytes))),
                }
            },
        }
    }
}
