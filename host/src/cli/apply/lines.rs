//! One command per line.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::thread;
use std::time::Instant;

use bytes::Bytes;
use coracle_client::{Client, ClientError, Code, Outcome, Session};
use futures_util::{StreamExt as _, stream};
use serde::Serialize;
use tokio::sync::mpsc;

use super::super::progress::{Progress, Unit};
use super::super::{Failure, console};
use super::how::How;

/// Bytes that are read at once, and how many such pieces are read ahead of what is sent.
const READ_BYTES: usize = 64 << 10;
const READ_AHEAD: usize = 4;
/// Bytes of a line; more is certainly no command.
const MAX_LINE_BYTES: u64 = 64 << 20;

/// What is printed at the end.
#[derive(Debug, Default, Serialize)]
struct Summary {
    count: u64,
    failed: u64,
    /// Lines that had their turn before the load was resumed.
    earlier: u64,
    /// Lines of which nobody knows any more whether they have failed.
    forgotten: u64,
    session: Option<String>,
    seconds: f64,
    rate: f64,
    last_index: u64,
}

/// A command and where it comes from.
struct Line {
    number: u64,
    command: Bytes,
    /// Bytes of the source up to its end.
    offset: u64,
}

/// The lines of one read.
type Piece = Result<Vec<Line>, Failure>;

pub(super) async fn run(
    client: &Client,
    fsm: &str,
    file: &Path,
    how: &How,
    json: bool,
) -> Result<(), Failure> {
    let how = &how.as_it_began()?;
    let (source, total) = open(file)?;
    let (sender, pieces) = mpsc::channel(READ_AHEAD);
    thread::spawn(move || read(source, &sender));
    let started = Instant::now();
    let session = client.session(fsm, how.options()).await?;
    let name = session.id().map(|id| how.name(id));
    console::say(&match &name {
        Some(id) => format!("if this is interrupted, go on with --resume {id}"),
        None => "no session can be had (a proxy, or a node that is old or was never seen): one line at a time".into(),
    });
    let unit = total.map_or(Unit::Commands, |_| Unit::Bytes);
    let mut load = Load {
        how,
        unit,
        progress: Progress::new(format!("applying to {fsm}"), unit, total),
        summary: Summary {
            session: name,
            ..Summary::default()
        },
    };
    let result = load.apply(session, pieces).await;
    load.progress.finish();
    load.summary.print(started, json)?;
    result
}

impl Summary {
    fn print(mut self, started: Instant, json: bool) -> Result<(), Failure> {
        self.seconds = started.elapsed().as_secs_f64();
        self.rate = self.count as f64 / self.seconds.max(f64::MIN_POSITIVE);
        if json {
            return console::json(&self);
        }
        let mut text = format!(
            "applied {} commands in {:.2} s, {:.0}/s, last index {}",
            self.count, self.seconds, self.rate, self.last_index
        );
        for (count, what) in [
            (self.failed, "failed"),
            (self.earlier, "were done before"),
            (self.forgotten, "had their turn before, and may have failed"),
        ] {
            if count > 0 {
                text += &format!("; {count} {what}");
            }
        }
        console::data(&text)
    }
}

/// The source, and its size if it has one.
fn open(file: &Path) -> Result<(Box<dyn Read + Send>, Option<u64>), Failure> {
    if file == Path::new("-") {
        return Ok((Box::new(io::stdin()), None));
    }
    let failed = |e| Failure::other(format!("cannot read {}: {e}", file.display()));
    let opened = File::open(file).map_err(failed)?;
    let metadata = opened.metadata().map_err(failed)?;
    let total = metadata.is_file().then_some(metadata.len());
    Ok((Box::new(opened), total))
}

/// Reads lines until the end, an error, or until nobody takes them any more.
fn read(source: impl Read, sender: &mpsc::Sender<Piece>) {
    let mut source = BufReader::with_capacity(READ_BYTES, source);
    let (mut lines, mut offset) = (Vec::new(), 0);
    for number in 1.. {
        // What is there goes before anything is waited for.
        let must_read = !source.buffer().contains(&b'\n');
        if must_read
            && sender
                .blocking_send(Ok(std::mem::take(&mut lines)))
                .is_err()
        {
            return;
        }
        let mut line = Vec::new();
        let wrong = match (&mut source)
            .take(MAX_LINE_BYTES)
            .read_until(b'\n', &mut line)
        {
            Ok(0) => return,
            Ok(n) if n as u64 == MAX_LINE_BYTES => format!("line {number} has more than {n} bytes"),
            Err(e) => format!("cannot read line {number}: {e}"),
            Ok(n) => {
                offset += n as u64;
                if !line.trim_ascii().is_empty() {
                    lines.push(Line {
                        number,
                        command: trim(line).into(),
                        offset,
                    });
                }
                continue;
            }
        };
        let _unheard = sender.blocking_send(Err(Failure::other(wrong)));
        return;
    }
}

/// Without the end of the line, of either kind.
fn trim(mut line: Vec<u8>) -> Vec<u8> {
    if line.last() == Some(&b'\n') {
        line.pop();
    }
    if line.last() == Some(&b'\r') {
        line.pop();
    }
    line
}

struct Load<'a> {
    how: &'a How,
    unit: Unit,
    progress: Progress,
    summary: Summary,
}

impl Load<'_> {
    async fn apply(
        &mut self,
        session: Session,
        mut pieces: mpsc::Receiver<Piece>,
    ) -> Result<(), Failure> {
        let (sent, unread) = (RefCell::new(VecDeque::new()), RefCell::new(None));
        let from_line = self.how.from_line;
        let lines = stream::poll_fn(|context| pieces.poll_recv(context)).flat_map(|piece| {
            let lines = piece
                .map_err(|failure| unread.replace(Some(failure)))
                .unwrap_or_default();
            stream::iter(
                lines
                    .into_iter()
                    .filter(move |line| line.number >= from_line),
            )
        });
        let mut answers = session.apply(lines.map(|line| {
            sent.borrow_mut().push_back((line.number, line.offset));
            line.command
        }));
        let mut first = None;
        while let Some(answer) = answers.next().await {
            let (number, offset) = sent.borrow_mut().pop_front().unwrap_or_default();
            let is_resumed = self.how.resume.is_some() && self.summary.count == 0;
            match answer {
                Err(ClientError::Forgotten) if self.how.keep_going => self.summary.forgotten += 1,
                Err(ClientError::Forgotten) if is_resumed => self.summary.earlier += 1,
                Ok(applied) if is_resumed && applied.replayed => self.summary.earlier += 1,
                Err(ClientError::Forgotten) => self.summary.count += 1,
                Ok(applied) => {
                    (self.summary.count, self.summary.last_index) =
                        (self.summary.count + 1, applied.index)
                }
                Err(error) => first = first.or(Some(self.failed(number, error)?)),
            }
            self.progress.set(match self.unit {
                Unit::Bytes => offset,
                Unit::Commands => self.summary.count,
            });
        }
        unread.take().or(first).map_or(Ok(()), Err)
    }

    /// The failure of a line; an error if the load ends there.
    fn failed(&mut self, number: u64, error: ClientError) -> Result<Failure, Failure> {
        let had_its_turn = error.problem().is_some_and(|it| it.index.is_some());
        let is_certain = error.outcome() != Outcome::Unknown;
        let has_ended = matches!(error.code(), Some(Code::SessionEnded | Code::BadRequest));
        let mend = if error.code() == Some(Code::TooLarge) {
            "shorten the line, and "
        } else {
            ""
        };
        let failure = Failure::from(error).at(&format!("line {number}"));
        self.summary.failed += u64::from(had_its_turn);
        if had_its_turn && self.how.keep_going {
            console::say(failure.message());
            return Ok(failure);
        }
        Err(match &self.summary.session {
            _ if had_its_turn => failure.then(&format!(
                "no later line was applied: mend it and go on with --from-line {number}"
            )),
            Some(id) if !is_certain => failure.hint(&format!(
                "this line and later ones may have been applied; go on with --resume {id}"
            )),
            Some(id) if !has_ended => failure.then(&format!("{mend}go on with --resume {id}")),
            _ => failure,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_all(text: &'static [u8]) -> Vec<(u64, Vec<u8>, u64)> {
        let (sender, mut receiver) = mpsc::channel(16);
        read(text, &sender);
        drop(sender);
        let mut lines = Vec::new();
        while let Some(piece) = receiver.blocking_recv() {
            for line in piece.expect("readable") {
                lines.push((line.number, line.command.to_vec(), line.offset));
            }
        }
        lines
    }

    #[test]
    fn lines_keep_their_numbers_and_bytes_and_blank_ones_are_skipped() {
        let lines = read_all(b"put a 1\n\nput b \xff\r\n  \nput c 3");
        assert_eq!(
            lines,
            [
                (1, b"put a 1".to_vec(), 8),
                (3, b"put b \xff".to_vec(), 18),
                (5, b"put c 3".to_vec(), 28),
            ]
        );
    }
}
