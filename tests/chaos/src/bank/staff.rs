//! Runs the bank's clients, each with its own thread and token.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;

use super::clients::{Client, Signals};
use super::desk::Desk;
use super::library::{Library, Rust};
use super::notes::Notebook;
use super::python::Python;
use crate::failure::Failure;
use crate::manifest::LOGS;
use crate::rng::Rng;
use crate::run::Run;

/// The first random stream number reserved for the bank's clients.
const STREAM: u64 = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Job {
    Teller,
    Waiter,
    Watcher,
}

#[derive(Debug, Clone, Copy)]
enum Through {
    Rust,
    Python,
    /// Uses the Rust library on each node in turn, healthy or not.
    EachNode,
}

/// The clients. Each begins at the next node, so that every one of three has a watcher.
const CLIENTS: &[(&str, Job, Through)] = &[
    ("rust-teller", Job::Teller, Through::Rust),
    ("python-teller", Job::Teller, Through::Python),
    ("roaming-teller", Job::Teller, Through::EachNode),
    ("rust-watcher", Job::Watcher, Through::Rust),
    ("python-watcher", Job::Watcher, Through::Python),
    ("third-watcher", Job::Watcher, Through::Rust),
    ("rust-waiter", Job::Waiter, Through::Rust),
    ("python-waiter", Job::Waiter, Through::Python),
    ("third-waiter", Job::Waiter, Through::Rust),
];

/// The caller name for the harness's own requests.
const AUDITOR: &str = "auditor";

#[derive(Debug)]
pub(super) struct Member {
    pub(super) job: Job,
    pub(super) desk: Desk,
    pub(super) thread: JoinHandle<Result<(), Failure>>,
}

#[derive(Debug)]
pub(crate) struct Staff {
    pub(crate) notebook: Notebook,
    pub(super) signals: Arc<Signals>,
    pub(super) members: Vec<Member>,
    pub(super) auditor: Desk,
    pub(super) auditors_token: String,
    /// Tokens that were made for operators.
    pub(super) operators: u64,
}

impl Staff {
    /// Starts clients for nodes 1 to `last`, including nodes that join later.
    pub(super) fn start(run: &mut Run, seed: u64, last: u64) -> Result<Self, Failure> {
        let notebook = Notebook::create(&run.folder)?;
        let mut staff = Self {
            signals: Arc::default(),
            members: Vec::new(),
            auditor: Desk::new(AUDITOR, &notebook, &run.timeline),
            auditors_token: run.bank_token(AUDITOR, coracle_client::Role::Write)?,
            operators: 0,
            notebook,
        };
        let there = run.cluster.ids().len() as u64;
        for (number, &(name, job, through)) in (0..).zip(CLIENTS) {
            let token = run.bank_token(name, coracle_client::Role::Write)?;
            let from = |first: u64| -> Vec<u64> {
                (0..last)
                    .map(|at| (at + first % there) % last + 1)
                    .collect()
            };
            let rust = |ids: &[u64], native| Rust::of(run.runtime.handle(), ids, &token, native);
            let library = || match through {
                Through::Python => Python::of(&run.folder.join(LOGS), &from(number), &token),
                _ => rust(&from(number), true),
            };
            let desk = Desk::new(name, &staff.notebook, &run.timeline);
            let client = Client {
                desk: desk.clone(),
                rng: Rng::new(seed, STREAM + number),
                signals: Arc::clone(&staff.signals),
            };
            let thread = match job {
                Job::Teller => {
                    let libraries: Vec<Box<dyn Library>> = match through {
                        Through::EachNode => [true, false]
                            .into_iter()
                            .flat_map(|native| (1..=last).map(move |id| (id, native)))
                            .map(|(id, native)| rust(&[id], native))
                            .collect::<Result<_, _>>()?,
                        _ => vec![library()?],
                    };
                    std::thread::spawn(move || client.teller(libraries))
                }
                Job::Waiter => {
                    let (library, payer) = (library()?, rust(&from(number + 1), true)?);
                    std::thread::spawn(move || client.waiter(library, payer))
                }
                Job::Watcher => {
                    let library = library()?;
                    std::thread::spawn(move || client.watcher(library))
                }
            };
            staff.members.push(Member { job, desk, thread });
        }
        Ok(staff)
    }

    /// Stops the clients, which completes the record file.
    pub(crate) fn stop(&mut self) -> Result<(), Failure> {
        self.signals.closing.store(true, Ordering::Relaxed);
        self.signals.closed.store(true, Ordering::Relaxed);
        let mut result = Ok(());
        for Member { desk, thread, .. } in self.members.drain(..) {
            let panicked = |_| Err(Failure::harness(format!("end {}", desk.name), "a panic"));
            result = result.and(thread.join().unwrap_or_else(panicked));
        }
        result
    }
}

impl Drop for Staff {
    fn drop(&mut self) {
        // Clients remain only if startup failed, and that failure is already reported.
        let _ended = self.stop();
    }
}
