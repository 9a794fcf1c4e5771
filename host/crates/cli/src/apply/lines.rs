//! `coracle apply --lines`: applies one command per input line.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs;
use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::time::Instant;

use coracle_client::{Client, ClientError, Code, Outcome, Session};
use coracle_node::text::{Lines, MAX_LINE_BYTES};
use futures_util::{StreamExt as _, stream};
use serde::Serialize;
use tokio::sync::mpsc;

use super::super::progress::{Progress, Unit};
use super::super::{Failure, console, display};
use super::answers;
use super::journal::{self, Journal};
use super::options::{LoadOptions, ResumeToken, possible_restore};
use super::source::{self, LineChunk};

/// The statistics that are printed at the end of a load.
#[derive(Debug, Default, Serialize)]
struct Summary {
    count: u64,
    failed: u64,
    /// The number of lines that were processed before the load was resumed.
    earlier: u64,
    /// The number of processed lines whose outcome the cluster no longer remembers.
    forgotten: u64,
    session: Option<String>,
    seconds: f64,
    rate: f64,
    last_index: u64,
}

pub(super) async fn run(
    client: &Client,
    fsm: &str,
    file: &Path,
    options: &LoadOptions,
    json: bool,
) -> Result<(), Failure> {
    let options = &options.with_resumed_options()?;
    let lines = match options.verbatim {
        true => Lines::verbatim(MAX_LINE_BYTES),
        false => Lines::commands(MAX_LINE_BYTES),
    };
    let input = source::digest(file)?;
    if let Some(token) = options.resume {
        token.check(client, fsm, input).await?;
    }
    let (mut chunks, total) = source::open(file, lines)?;
    let started = Instant::now();
    let session = client.session(fsm, options.session_options()).await?;
    let mut name = session.id().map(|id| options.resume_token(id, input));
    let mut message = match &name {
        Some(id) => format!("if this load is interrupted, continue with --resume {id}"),
        None => {
            "cannot open a session (there is a proxy, or a node runs an older release or has never \
             connected): sending one line at a time"
                .into()
        }
    };
    let is_resumed = options.resume.is_some();
    let has_journal = options
        .resume
        .map_or(input.is_none(), ResumeToken::has_journal);
    let journaled = session.id().filter(|_| has_journal);
    match journaled.map(|id| Journal::open(&journal::path(id)?, is_resumed)) {
        None => {}
        Some(Ok(journal)) => chunks = journal.guard(chunks),
        Some(Err(error)) if is_resumed => {
            return Err(Failure::usage(format!("cannot read the record of this load: {error}"))
                .hint("check the session, and resume on the machine and as the user that began the load"));
        }
        Some(Err(error)) => {
            name = None;
            message = format!("cannot record this load, so it cannot be resumed: {error}");
        }
    }
    console::message(&message);
    let unit = total.map_or(Unit::Commands, |_| Unit::Bytes);
    // A progress bar would be mixed up with the replies.
    let has_progress = !(options.answers && io::stdout().is_terminal());
    let mut load = Load {
        options,
        json,
        unit,
        progress: has_progress.then(|| Progress::new(format!("applying to {fsm}"), unit, total)),
        summary: Summary {
            session: name,
            ..Summary::default()
        },
    };
    let since = session.id().map(|id| id.since);
    let result = load.apply(session, chunks).await;
    let result = match result {
        Ok(()) => check_not_restored(client, fsm, since).await,
        failed => failed,
    };
    if let (Ok(()), Some(id)) = (&result, journaled) {
        // A leftover journal is small and harmless.
        let _ignored = journal::path(id).and_then(fs::remove_file);
    }
    if let Some(progress) = &load.progress {
        progress.finish();
    }
    load.summary.print(started, json, options.answers)?;
    result
}

/// Fails if a restore has discarded a part of the load that began at the index `since`.
async fn check_not_restored(client: &Client, fsm: &str, since: Option<u64>) -> Result<(), Failure> {
    // If the node no longer answers, the load's own result is all that is known.
    let history = client.stale_history(fsm).await.ok();
    let restore = history.zip(since);
    let restore = restore.and_then(|(history, since)| possible_restore(&history.changes, since));
    restore.map_or(Ok(()), |what| {
        Err(Failure::other(format!(
            "{fsm} {what} during the load, so it may lack lines that were applied"
        ))
        .hint("check which lines the fsm has, and load the others again"))
    })
}

impl Summary {
    fn print(mut self, started: Instant, json: bool, after_answers: bool) -> Result<(), Failure> {
        self.seconds = started.elapsed().as_secs_f64();
        self.rate = self.count as f64 / self.seconds.max(f64::MIN_POSITIVE);
        if json {
            return console::json(&self);
        }
        let mut text = format!(
            "applied {} in {:.2} s, {:.0}/s, last index {}",
            display::count(self.count, "command"),
            self.seconds,
            self.rate,
            self.last_index
        );
        for (count, what) in [
            (self.failed, "failed"),
            (self.earlier, "were processed earlier"),
            (
                self.forgotten,
                "were processed earlier with unknown results",
            ),
        ] {
            if count > 0 {
                text += &format!("; {count} {what}");
            }
        }
        if after_answers {
            // On stdout, the summary could be mistaken for a reply.
            console::message(&text);
            return Ok(());
        }
        console::data(&text)
    }
}

struct Load<'a> {
    options: &'a LoadOptions,
    json: bool,
    unit: Unit,
    progress: Option<Progress>,
    summary: Summary,
}

impl Load<'_> {
    async fn apply(
        &mut self,
        session: Session,
        mut chunks: mpsc::Receiver<LineChunk>,
    ) -> Result<(), Failure> {
        let (sent, unread) = (RefCell::new(VecDeque::new()), RefCell::new(None));
        let from_line = self.options.from_line;
        let lines = stream::poll_fn(|context| chunks.poll_recv(context)).flat_map(|chunk| {
            let lines = chunk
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
            if self.options.answers {
                answers::print(number, &answer, self.json)?;
            }
            let is_resumed = self.options.resume.is_some() && self.summary.count == 0;
            match answer {
                Err(ClientError::Forgotten) if self.options.keep_going => {
                    self.summary.forgotten += 1
                }
                Err(ClientError::Forgotten) if is_resumed => self.summary.earlier += 1,
                Ok(applied) if is_resumed && applied.replayed => self.summary.earlier += 1,
                Err(ClientError::Forgotten) => self.summary.count += 1,
                Ok(applied) => {
                    (self.summary.count, self.summary.last_index) =
                        (self.summary.count + 1, applied.index)
                }
                Err(error) => first = first.or(Some(self.failed(number, error)?)),
            }
            if let Some(progress) = &self.progress {
                progress.set(match self.unit {
                    Unit::Bytes => offset,
                    Unit::Commands | Unit::Fsms => self.summary.count,
                });
            }
        }
        unread.take().or(first).map_or(Ok(()), Err)
    }

    /// Records a failed line. Returns `Ok` with the failure if the load continues, or `Err` if the load stops.
    fn failed(&mut self, number: u64, error: ClientError) -> Result<Failure, Failure> {
        let was_logged = error
            .problem()
            .is_some_and(|problem| problem.index.is_some());
        let is_certain = error.outcome() != Outcome::Unknown;
        let has_ended = matches!(error.code(), Some(Code::SessionEnded | Code::BadRequest));
        let is_too_large = error.code() == Some(Code::TooLarge);
        let failure = Failure::from(error).at(&format!("line {number}"));
        self.summary.failed += u64::from(was_logged);
        if was_logged && self.options.keep_going {
            console::message(failure.message());
            return Ok(failure);
        }
        Err(match &self.summary.session {
            _ if was_logged => failure.then(&format!(
                "no later line was applied: fix this line and continue with --from-line {number}"
            )),
            Some(id) if !is_certain => failure.hint(&format!(
                "this line and later ones may have been applied; continue with --resume {id}"
            )),
            _ if is_too_large => failure.then(&format!(
                "shorten the line, and continue with --from-line {number}"
            )),
            Some(id) if !has_ended => failure.then(&format!("continue with --resume {id}")),
            _ => failure,
        })
    }
}
