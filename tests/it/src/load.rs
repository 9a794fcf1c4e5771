//! Background writers that run during faults and record which writes were acknowledged.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use coracle_client::{Client, Outcome, QueryOptions};
use tokio::task::JoinHandle;

use crate::Cluster;
use crate::wait::eventually;

/// The number of concurrent writers.
const WRITERS: u64 = 4;

/// The polling interval of a paused writer.
const PAUSE: Duration = Duration::from_millis(5);

/// Writers that put distinct keys into the fsm `kv`, each waiting for its answer.
#[derive(Debug)]
pub struct Load {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    fsm: String,
    /// The delay between a writer's writes.
    rest: Duration,
    stop: AtomicBool,
    paused: AtomicBool,
    /// The number of writers that have paused.
    idle: AtomicU64,
    acknowledged: Mutex<Vec<String>>,
    count: AtomicU64,
    latencies: Mutex<Vec<Duration>>,
    failures: Mutex<Vec<String>>,
}

impl Load {
    /// Starts writers that use all nodes of a cluster.
    pub fn start(cluster: &Cluster, fsm: &str) -> Self {
        Self::start_with(cluster, fsm, Duration::ZERO, || cluster.client())
    }

    /// Starts writers that sleep for `rest` after each write, to limit their CPU use.
    pub fn start_calm(cluster: &Cluster, fsm: &str, rest: Duration) -> Self {
        Self::start_with(cluster, fsm, rest, || cluster.client())
    }

    /// Starts writers that use nodes 1 to `last`, including nodes that join later.
    pub fn start_up_to(cluster: &Cluster, fsm: &str, last: u64) -> Self {
        Self::start_with(cluster, fsm, Duration::ZERO, || cluster.client_up_to(last))
    }

    /// Like `start_up_to`, but sleeps for `rest` after each write.
    pub fn start_calm_up_to(cluster: &Cluster, fsm: &str, rest: Duration, last: u64) -> Self {
        Self::start_with(cluster, fsm, rest, || cluster.client_up_to(last))
    }

    fn start_with(
        cluster: &Cluster,
        fsm: &str,
        rest: Duration,
        client: impl Fn() -> Client,
    ) -> Self {
        let shared = Arc::new(Shared {
            fsm: fsm.to_owned(),
            rest,
            stop: AtomicBool::new(false),
            paused: AtomicBool::new(false),
            idle: AtomicU64::new(0),
            acknowledged: Mutex::default(),
            count: AtomicU64::new(0),
            latencies: Mutex::default(),
            failures: Mutex::default(),
        });
        let writers = (0..WRITERS)
            .map(|writer| {
                let client = client();
                let shared = Arc::clone(&shared);
                cluster.runtime().spawn(write(writer, client, shared))
            })
            .collect();
        Self { shared, writers }
    }

    /// How many writes were acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.shared.count.load(Ordering::SeqCst)
    }

    /// Returns the latencies of the writes acknowledged since the previous call.
    pub fn latencies(&self) -> Vec<Duration> {
        let latencies = self.shared.latencies.lock();
        std::mem::take(&mut *latencies.expect("no writer panicked"))
    }

    /// Writes that ended in an error after all attempts of the client.
    pub fn failures(&self) -> Vec<String> {
        let failures = self.shared.failures.lock();
        failures.expect("no writer panicked").clone()
    }

    /// Waits until `more` further writes were acknowledged.
    pub fn wait_for(&self, more: u64) {
        let goal = self.acknowledged() + more;
        eventually("writes to be acknowledged", || match self.acknowledged() {
            count if count >= goal => Ok(()),
            count => Err(format!(
                "{count} of {goal}; last failures: {:?}",
                self.shared
                    .failures
                    .lock()
                    .expect("no writer panicked")
                    .last()
            )),
        });
    }

    /// Pauses the writers and waits until no write is in flight.
    pub fn pause(&self) {
        self.shared.paused.store(true, Ordering::SeqCst);
        eventually("the writers to stand still", || {
            match self.shared.idle.load(Ordering::SeqCst) {
                WRITERS => Ok(()),
                idle => Err(format!("{idle} of {WRITERS} do")),
            }
        });
    }

    /// Resumes the writers.
    pub fn resume(&self) {
        self.shared.paused.store(false, Ordering::SeqCst);
    }

    /// Stops the writers and checks that every acknowledged write can be read.
    pub fn check(self, cluster: &Cluster) -> u64 {
        self.shared.stop.store(true, Ordering::SeqCst);
        for writer in self.writers {
            cluster.run(writer).expect("a writer does not panic");
        }
        let keys = self
            .shared
            .acknowledged
            .lock()
            .expect("no writer panicked")
            .clone();
        let client = cluster.client();
        for key in &keys {
            let request = format!("get {key}");
            let answer = cluster.run(client.query(
                &self.shared.fsm,
                request.into(),
                QueryOptions::default(),
            ));
            match answer {
                Ok(answer) => assert_eq!(answer.reply.as_ref(), key.as_bytes(), "value of {key}"),
                Err(error) => panic!("acknowledged write of {key} is lost: {error}"),
            }
        }
        keys.len() as u64
    }
}

async fn stand_still(shared: &Shared) {
    let must = || shared.paused.load(Ordering::SeqCst) && !shared.stop.load(Ordering::SeqCst);
    if must() {
        shared.idle.fetch_add(1, Ordering::SeqCst);
        while must() {
            tokio::time::sleep(PAUSE).await;
        }
        shared.idle.fetch_sub(1, Ordering::SeqCst);
    }
}

async fn write(writer: u64, client: Client, shared: Arc<Shared>) {
    for number in 0.. {
        if shared.stop.load(Ordering::SeqCst) {
            return;
        }
        stand_still(&shared).await;
        let key = format!("w{writer}-{number}");
        let command = format!("put {key} {key}");
        let began = Instant::now();
        match client.apply(&shared.fsm, command.into()).await {
            Ok(_) => {
                let latencies = shared.latencies.lock();
                latencies.expect("no writer panicked").push(began.elapsed());
                shared
                    .acknowledged
                    .lock()
                    .expect("no writer panicked")
                    .push(key);
                shared.count.fetch_add(1, Ordering::SeqCst);
            }
            Err(error) => {
                assert_ne!(
                    error.outcome(),
                    Outcome::Applied,
                    "a put is never refused: {error}"
                );
                let mut failures = shared.failures.lock().expect("no writer panicked");
                failures.push(format!("{key}: {error}"));
            }
        }
        if !shared.rest.is_zero() {
            tokio::time::sleep(shared.rest).await;
        }
    }
}
