//! The commands in the body of a batch, as it comes.

use std::sync::Arc;

use axum::body::Body;
use axum::http::HeaderMap;
use bytes::{Buf as _, Bytes, BytesMut};
use coracle_client::Code;
use coracle_client::wire::{MAX_BATCH, MAX_BATCH_BYTES};
use http_body_util::BodyExt as _;
use tokio::time::timeout;

use super::Format;
use crate::api::ApiError;
use crate::api::http::clients::Client;
use crate::api::http::request::{self, SILENCE, bad_request};

/// Commands for one run, and the line of the body in which each stood.
#[derive(Debug, Default)]
pub(in crate::api::http) struct Part {
    pub(in crate::api::http) bodies: Vec<Bytes>,
    pub(super) lines: Vec<u64>,
}

pub(in crate::api::http) struct Commands {
    body: Body,
    format: Format,
    /// Bytes of one command.
    limit: usize,
    client: Arc<Client>,
    buffer: BytesMut,
    has_ended: bool,
    /// Lines, or packed commands, that were taken.
    line: u64,
    /// So many bytes of the buffer have no end of a line.
    searched: usize,
    /// Commands that are left of the packed frame.
    left: u32,
}

impl Commands {
    pub(in crate::api::http) fn new(
        body: Body,
        format: Format,
        limit: usize,
        client: &Arc<Client>,
    ) -> Self {
        Self {
            body,
            format,
            limit,
            client: Arc::clone(client),
            buffer: BytesMut::new(),
            has_ended: false,
            line: 0,
            searched: 0,
            left: 0,
        }
    }

    /// The commands that have come, as many as a run may have; none at the end. Nothing is lost if the wait is given up.
    pub(in crate::api::http) async fn next(&mut self) -> Result<Option<Part>, ApiError> {
        loop {
            let before = self.buffer.len();
            let part = self.take();
            self.client.release(before - self.buffer.len());
            match part? {
                part if !part.bodies.is_empty() => return Ok(Some(part)),
                _ if !self.has_ended => self.receive().await?,
                _ if self.buffer.is_empty() && self.left == 0 => return Ok(None),
                _ => return Err(bad_request("the body ends inside a packed frame".into())),
            }
        }
    }

    /// Waits for more of the body.
    pub(super) async fn receive(&mut self) -> Result<(), ApiError> {
        let silent = |_| ApiError::new(Code::SlowRequest, format!("nothing came for {SILENCE:?}"));
        match timeout(SILENCE, self.body.frame()).await.map_err(silent)? {
            Some(Ok(frame)) => self
                .buffer
                .extend_from_slice(frame.data_ref().map_or(&[], |it| it)),
            Some(Err(error)) => return Err(bad_request(format!("the body broke off: {error}"))),
            None => self.has_ended = true,
        }
        Ok(())
    }

    /// A client that is still sending would see a reset connection instead of the last answers.
    pub(super) async fn discard(self) {
        request::discard(&HeaderMap::new(), self.body).await;
    }

    fn take(&mut self) -> Result<Part, ApiError> {
        let (mut part, mut bytes) = (Part::default(), 0);
        while part.bodies.len() < MAX_BATCH {
            let (start, length, end) = match self.format {
                Format::Lines => self.find_line(),
                Format::Packed => self.find_packed(),
            };
            if !part.bodies.is_empty() && (length > self.limit || bytes + length > MAX_BATCH_BYTES)
            {
                break;
            }
            if length > self.limit {
                let detail = format!("line {} has more than {} bytes", self.line + 1, self.limit);
                return Err(ApiError::new(Code::TooLarge, detail));
            }
            let Some(end) = end else { break };
            let command = self
                .buffer
                .split_to(end)
                .freeze()
                .slice(start..start + length);
            (self.line, self.searched, self.left) = (self.line + 1, 0, self.left.saturating_sub(1));
            if self.format == Format::Packed || !command.trim_ascii().is_empty() {
                bytes += length;
                part.bodies.push(command);
                part.lines.push(self.line);
            }
        }
        Ok(part)
    }

    /// Where the next command begins, its length as far as that is known, and where it ends if all of it is there.
    fn find_line(&mut self) -> (usize, usize, Option<usize>) {
        let found = self.buffer[self.searched..]
            .iter()
            .position(|byte| *byte == b'\n');
        self.searched = found.map_or(self.buffer.len(), |at| self.searched + at);
        let line = &self.buffer[..self.searched];
        let last = (self.has_ended && !line.is_empty()).then_some(line.len());
        (
            0,
            line.strip_suffix(b"\r").unwrap_or(line).len(),
            found.map(|_| line.len() + 1).or(last),
        )
    }

    fn find_packed(&mut self) -> (usize, usize, Option<usize>) {
        const START: usize = size_of::<u32>();
        while self.left == 0
            && let Ok(count) = self.buffer.try_get_u32_le()
        {
            self.left = count;
        }
        let length = (&self.buffer[..]).try_get_u32_le().unwrap_or(0) as usize;
        (
            START,
            length,
            Some(START.saturating_add(length)).filter(|end| *end <= self.buffer.len()),
        )
    }
}
