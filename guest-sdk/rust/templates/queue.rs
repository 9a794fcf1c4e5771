//! A job queue. A job that is not completed in time is retried, for up to three attempts in total.

use std::collections::{BTreeMap, LinkedList};

use coracle_guest::{Environment, Refusal, Wait, methods};
use serde::{Deserialize, Serialize};

const MAX_TRIES: u64 = 3;

#[derive(Debug, Serialize, Deserialize)]
struct Job {
    job: String,
    tries: u64,
}

#[derive(Serialize, Deserialize)]
struct Taken {
    job: String,
    ticket: u64,
    tries: u64,
}

#[derive(Serialize, Deserialize)]
struct Stats {
    dead: usize,
    ready: usize,
    taken: usize,
}

/// Returns a ticket above `last`. The log index and time keep tickets increasing even after a backup is restored.
fn next(last: u64, entry: &Environment) -> u64 {
    (last + 1).max(entry.index() + entry.time() / 1000)
}

methods! {
    pub struct Queue {
        // A VecDeque doubles its capacity when full, which could exceed the memory limit for a long queue.
        ready: LinkedList<Job>,
        taken: BTreeMap<u64, Job>,
        dead: Vec<String>,
        tickets: u64,
    }

    impl Queue {
        /// Adds a job and returns the number of ready jobs.
        #[command]
        fn push(&mut self, job: String, context: &Context) -> usize {
            context.emit("ready", &job);
            self.ready.push_back(Job { job, tries: 0 });
            self.ready.len()
        }

        /// Leases the oldest job for `seconds`, or waits for a job.
        #[command]
        fn take(&mut self, seconds: f64 = 30.0, context: &Context) -> Result<Taken, Refusal> {
            let Job { job, tries } = self.ready.pop_front().ok_or(Wait("ready"))?;
            self.tickets = next(self.tickets, context);
            let (ticket, tries) = (self.tickets, tries + 1);
            self.taken.insert(ticket, Job { job: job.clone(), tries });
            context.after(seconds, "expire", [ticket]);
            Ok(Taken { job, ticket, tries })
        }

        /// Completes a job. The ticket prevents a late worker from completing another worker's attempt.
        #[command]
        fn done(&mut self, ticket: u64, context: &Context) -> Result<(), Refusal> {
            let taken = self.taken.remove(&ticket).ok_or("too late: the ticket has expired")?;
            context.cancel("expire", [ticket]);
            context.emit("done", taken.job);
            Ok(())
        }

        #[timer]
        fn expire(&mut self, ticket: u64, context: &Context) {
            let Some(taken) = self.taken.remove(&ticket) else { return };
            if taken.tries < MAX_TRIES {
                context.emit("ready", &taken.job);
                self.ready.push_back(taken);
            } else {
                context.emit("dead", &taken.job);
                self.dead.push(taken.job);
            }
        }

        /// Requeues the dead jobs and returns their number.
        #[command]
        fn revive(&mut self, context: &Context) -> usize {
            let count = self.dead.len();
            for job in std::mem::take(&mut self.dead) {
                self.push(job, context);
            }
            count
        }

        /// Counts the jobs in each state.
        #[query]
        fn stats(&self) -> Stats {
            Stats { dead: self.dead.len(), ready: self.ready.len(), taken: self.taken.len() }
        }

        /// Returns the jobs that have failed every attempt.
        #[query]
        fn dead_letters(&self) -> Vec<String> {
            self.dead.clone()
        }
    }

    events { "ready": String, "done": String, "dead": String }
}
