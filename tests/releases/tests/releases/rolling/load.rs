//! Clients that write all the time, each in its own way, and check every answer.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coracle_client::{Client, ClientBuilder, ClientError, QueryOptions, SessionOptions};
use coracle_it::{Cluster, TOKEN, eventually};
use futures_util::{StreamExt as _, stream};

/// A counter for each writer, whose total shows every command that is lost or applied twice.
pub(super) const COUNTERS: [&str; 5] = [
    "by-native",
    "by-http",
    "shop/by-session",
    "by-key",
    "by-lines",
];

/// The delay between a writer's rounds, which leaves the nodes time for other work.
const REST: Duration = Duration::from_millis(250);

/// The timeout of a command, including retries. It is generous because election speed is not under test.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

/// The number of commands in flight in the session.
const RUN: u64 = 4;

pub(super) struct Load {
    stop: Arc<AtomicBool>,
    writers: Vec<Writer>,
}

struct Writer {
    fsm: &'static str,
    rounds: Arc<AtomicU64>,
    thread: JoinHandle<()>,
}

/// A client of the three nodes that stay.
pub(super) fn client(cluster: &Cluster, token: &str) -> ClientBuilder {
    client_of(cluster, &[1, 2, 3], token)
}

pub(super) fn client_of(cluster: &Cluster, ids: &[u64], token: &str) -> ClientBuilder {
    let endpoints = ids.iter().map(|id| cluster.http(*id).parse().unwrap());
    Client::builder(endpoints.collect())
        .token(token)
        .timeout(PATIENCE)
}

fn number(reply: &[u8]) -> u64 {
    String::from_utf8_lossy(reply).trim().parse().unwrap()
}

pub(super) async fn total(client: &Client, fsm: &str) -> Result<u64, ClientError> {
    let answer = client.query(fsm, "".into(), QueryOptions::default());
    Ok(number(&answer.await?.reply))
}

impl Load {
    /// `shop` is a token of the tenant, and `previous` the command line that is used.
    pub(super) fn start(cluster: &Cluster, shop: &str, previous: &Path) -> Self {
        let mut load = Self {
            stop: Arc::default(),
            writers: Vec::new(),
        };
        let handle = || cluster.runtime().handle().clone();

        let (runtime, native) = (handle(), client(cluster, TOKEN).build().unwrap());
        load.add("by-native", move |round| {
            let applied = runtime.block_on(native.apply("by-native", "1".into()));
            assert_eq!(number(&applied.unwrap().reply), round);
            assert_eq!(runtime.block_on(total(&native, "by-native")), Ok(round));
        });

        let (runtime, http) = (
            handle(),
            client(cluster, TOKEN).native(false).build().unwrap(),
        );
        load.add("by-http", move |round| {
            let applied = runtime.block_on(http.apply("by-http", "1".into()));
            assert_eq!(number(&applied.unwrap().reply), round);
        });

        // One session for the whole time.
        let (runtime, tenant) = (handle(), client(cluster, shop).build().unwrap());
        let options = SessionOptions {
            window: RUN as u16,
            ..SessionOptions::default()
        };
        let mut answers = cluster.run(async {
            let session = tenant.session("shop/by-session", options).await.unwrap();
            assert!(
                session.id().is_some(),
                "it is a session of the native protocol"
            );
            session.apply(stream::repeat("1".into()))
        });
        load.add("shop/by-session", move |round| {
            let applied = runtime.block_on(answers.next()).unwrap();
            assert_eq!(number(&applied.unwrap().reply), round);
        });

        let endpoints = [1, 2, 3].map(|id| cluster.http(id)).join(",");
        let (previous, contexts) = (previous.to_owned(), cluster.folder().join("no-contexts"));
        let apply = move |arguments: &[&str]| {
            let timeout = format!("{}s", PATIENCE.as_secs());
            let mut command = Command::new(&previous);
            command
                .args(["apply", "--endpoint", &endpoints, "--timeout", &timeout])
                .args(arguments);
            command
                .env("CORACLE_TOKEN", TOKEN)
                .env("CORACLE_CONTEXTS", &contexts);
            let output = command.output().unwrap();
            assert!(output.status.success(), "{output:?}");
            output.stdout
        };
        let by_key = apply.clone();
        load.add("by-key", move |round| {
            // The key of the round before was perhaps given to a node of the other release.
            for total in [round.max(2) - 1, round] {
                let said = by_key(&["by-key", "1", "--key", &format!("k{total}")]);
                assert_eq!(number(&said), total);
            }
        });
        let lines = cluster.folder().join("lines");
        std::fs::write(&lines, "0\n1\n0\n").unwrap();
        load.add("by-lines", move |round| {
            apply(&["by-lines", "--lines", lines.to_str().unwrap()]);
            assert_eq!(number(&apply(&["by-lines", "0"])), round);
        });
        load
    }

    /// Has a thread call `round` with 1, 2 and so on. It panics if a command fails.
    fn add(&mut self, fsm: &'static str, mut round: impl FnMut(u64) + Send + 'static) {
        let (stop, rounds) = (Arc::clone(&self.stop), Arc::<AtomicU64>::default());
        let done = Arc::clone(&rounds);
        let thread = thread::Builder::new().name(fsm.into()).spawn(move || {
            while !stop.load(Ordering::SeqCst) {
                round(done.load(Ordering::SeqCst) + 1);
                done.fetch_add(1, Ordering::SeqCst);
                thread::sleep(REST);
            }
        });
        let thread = thread.unwrap();
        self.writers.push(Writer {
            fsm,
            rounds,
            thread,
        });
    }

    /// Waits until every writer has completed `more` further rounds without a failure.
    pub(super) fn goes_on(&self, more: u64) {
        let rounds = |writer: &Writer| writer.rounds.load(Ordering::SeqCst);
        let goals: Vec<_> = self
            .writers
            .iter()
            .map(|writer| rounds(writer) + more)
            .collect();
        for (writer, goal) in self.writers.iter().zip(goals) {
            eventually(&format!("the writer of {}", writer.fsm), || {
                assert!(
                    !writer.thread.is_finished(),
                    "a command to {} has failed",
                    writer.fsm
                );
                let rounds = rounds(writer);
                (rounds >= goal)
                    .then_some(())
                    .ok_or_else(|| format!("{rounds} of {goal} rounds"))
            });
        }
    }

    /// Ends the writers, and checks that all that was acknowledged is there, once.
    pub(super) fn check(mut self, cluster: &Cluster) {
        self.stop.store(true, Ordering::SeqCst);
        let client = client(cluster, TOKEN).build().unwrap();
        for Writer {
            fsm,
            rounds,
            thread,
        } in std::mem::take(&mut self.writers)
        {
            assert!(thread.join().is_ok(), "a command to {fsm} has failed");
            let rounds = rounds.load(Ordering::SeqCst);
            println!("{fsm}: {rounds} rounds");
            let unanswered = if fsm == "shop/by-session" { RUN } else { 0 };
            let total = cluster.run(total(&client, fsm)).unwrap();
            assert!(
                (rounds..=rounds + unanswered).contains(&total),
                "{fsm} has {total} after {rounds} rounds"
            );
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
    }
}
