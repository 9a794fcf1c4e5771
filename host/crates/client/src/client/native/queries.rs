//! The background task (lane) that batches the queries of one fsm. Queries in the same frame share one consistency
//! check.

use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use super::applied;
use super::queue::{Job, Queue};
use crate::client::Inner;
use crate::wire::{Ask, MAX_BATCH, Response};
use crate::{ClientError, Code, Outcome, Queried};

/// The maximum number of frames in flight per lane.
const MAX_FRAMES: usize = 256;

pub(super) async fn run(client: Arc<Inner>, fsm: String, mut queue: Queue<Queried>) {
    let mut in_flight = FuturesUnordered::new();
    loop {
        let frames = in_flight.len();
        tokio::select! {
            biased;
            Some(()) = in_flight.next() => {}
            Some(jobs) = queue.next(MAX_BATCH, frames > 0), if frames < MAX_FRAMES => {
                in_flight.push(ask(&client, &fsm, jobs));
            }
            else => return,
        }
    }
}

async fn ask(client: &Inner, fsm: &str, mut jobs: Vec<Job<Queried>>) {
    while let Some(first) = jobs.first() {
        let ask = Ask::Query(
            first.options,
            jobs.iter().map(|job| job.body.clone()).collect(),
        );
        let answers = match client
            .read(fsm, &ask, first.queued_at + client.timeout)
            .await
        {
            Ok(Some(Response::Answers(answers))) => answers,
            other => {
                // One oversized query must not fail the others, so retry each query separately over HTTP.
                let error = other
                    .err()
                    .filter(|error| error.code() != Some(Code::TooLarge));
                return jobs
                    .into_iter()
                    .for_each(|job| job.complete(error.clone().map(Err)));
            }
        };
        let (node, term, staleness) = (answers.node, answers.term, answers.staleness);
        for (job, answer) in jobs.drain(..answers.each.len()).zip(answers.each) {
            let mut result = applied(answer);
            if let Err(ClientError::Problem(problem)) = &mut result {
                problem.outcome = Outcome::NotApplied;
            }
            job.complete(Some(result.map(|applied| Queried {
                index: applied.index,
                reply: applied.reply,
                node,
                term,
                staleness,
            })));
        }
    }
}
