//! Streams a batch's answers to the client.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use coracle_client::Problem;
use coracle_client::wire::{Answer, Answers, Response};
use data_encoding::BASE64;
use serde::Serialize;
use serde_json::json;
use tokio::sync::{Semaphore, mpsc};

use crate::api::ApiError;
use crate::api::admission::GuardedBytes;
use crate::api::admission::clients::{BufferCharge, Client};
use crate::api::http::batch::Format;

/// The unread response bytes at which a batch pauses. The limit is high, because many clients read nothing until they
/// have sent the whole body.
const MAX_UNREAD_BYTES: usize = 16 << 20;
/// The memory overhead charged for each response chunk.
const PIECE_OVERHEAD: usize = 256;

pub(super) struct Replies {
    format: Format,
    client: Arc<Client>,
    pieces: mpsc::UnboundedSender<Bytes>,
    room: Arc<Semaphore>,
    answered: u64,
}

/// The answer to one line.
#[derive(Default, Serialize)]
struct Line<'a> {
    line: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    replayed: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    forgotten: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<Box<Problem>>,
}

impl Replies {
    /// Creates the writer and response body for a session with `answered` completed commands.
    pub(super) fn new(format: Format, client: &Arc<Client>, answered: u64) -> (Self, Body) {
        let (pieces, mut taken) = mpsc::unbounded_channel();
        let body = futures_util::stream::poll_fn(move |context| {
            taken
                .poll_recv(context)
                .map(|piece| piece.map(Ok::<Bytes, Infallible>))
        });
        let room = Arc::new(Semaphore::new(MAX_UNREAD_BYTES));
        (
            Self {
                format,
                client: Arc::clone(client),
                pieces,
                room,
                answered,
            },
            Body::from_stream(body),
        )
    }

    /// The number of the first command without an answer.
    pub(super) fn answered(&self) -> u64 {
        self.answered
    }

    pub(super) fn client_is_gone(&self) -> impl Future<Output = ()> + use<> {
        let pieces = self.pieces.clone();
        async move { pieces.closed().await }
    }

    pub(super) async fn answer(&mut self, lines: impl Iterator<Item = u64>, answers: Answers) {
        self.answered = self.answered.saturating_add(answers.each.len() as u64);
        let mut piece = Vec::new();
        match self.format {
            Format::Packed => Response::Answers(answers).encode(0, &mut piece),
            Format::Lines => lines
                .zip(&answers.each)
                .for_each(|(number, answer)| put(&mut piece, &line(number, answer))),
        }
        self.send(piece).await;
    }

    /// Sends the final frame, which reports completion or an error.
    pub(super) async fn end(self, ended: Result<(), ApiError>) {
        let (mut piece, answered) = (Vec::new(), self.answered);
        match (self.format, ended.map_err(ApiError::into_problem)) {
            (Format::Packed, Ok(())) => Response::Answers(Answers::default()).encode(0, &mut piece),
            (Format::Packed, Err(problem)) => Response::Problem(problem).encode(0, &mut piece),
            (Format::Lines, Ok(())) => {
                put(&mut piece, &json!({ "done": true, "answered": answered }))
            }
            (Format::Lines, Err(problem)) => put(
                &mut piece,
                &json!({ "done": false, "answered": answered, "problem": problem }),
            ),
        }
        self.send(piece).await;
    }

    async fn send(&self, mut piece: Vec<u8>) {
        piece.shrink_to_fit();
        let bytes = piece.len() + PIECE_OVERHEAD;
        if self.room.available_permits() < MAX_UNREAD_BYTES / 2 {
            // A client that does not read counts as idle, even if it keeps sending.
            self.client.start_idle_timer();
        }
        let held = BufferCharge::new(&self.client, bytes);
        let room = Arc::clone(&self.room)
            .acquire_many_owned(bytes.min(MAX_UNREAD_BYTES) as u32)
            .await;
        // If the client has gone, the batch ends by itself.
        let _ = self
            .pieces
            .send(Bytes::from_owner(GuardedBytes(piece.into(), (held, room))));
    }
}

/// Encodes the response to the queries on the lines `numbers`. `answers` may cover only a prefix of them.
pub(in crate::api::http) fn of_queries(numbers: &[u64], answers: &[Answer]) -> Vec<u8> {
    let mut body = Vec::new();
    for (number, answer) in numbers.iter().zip(answers) {
        let mut line = line(*number, answer);
        // A query that is refused has no index.
        line.index.take_if(|index| *index == 0);
        put(&mut body, &line);
    }
    let (answered, done) = (answers.len(), answers.len() == numbers.len());
    put(&mut body, &json!({ "done": done, "answered": answered }));
    body
}

fn line(number: u64, answer: &Answer) -> Line<'_> {
    let replayed = matches!(answer, Answer::Replayed(..) | Answer::Forgotten(_));
    let mut line = Line {
        line: number,
        replayed,
        ..Line::default()
    };
    match answer {
        Answer::Ok(index, reply) | Answer::Replayed(index, reply) => {
            (line.index, line.reply) = (Some(*index), std::str::from_utf8(reply).ok());
            line.reply_base64 = line.reply.is_none().then(|| BASE64.encode(reply));
        }
        Answer::Refused(index, reply) => {
            (line.index, line.problem) = (
                Some(*index),
                Some(Box::new(Problem::refused(reply.to_vec()))),
            )
        }
        Answer::Failed(problem) => {
            (line.index, line.problem) = (problem.index, Some(problem.clone()))
        }
        Answer::Forgotten(_) => line.forgotten = true,
    }
    line
}

fn put(piece: &mut Vec<u8>, line: &impl Serialize) {
    serde_json::to_writer(&mut *piece, line).expect("invariant: the value is serializable");
    piece.push(b'\n');
}
