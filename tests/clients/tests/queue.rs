//! A queue with workers in three languages loses and doubles no job, whatever happens to nodes and workers.
//!
//! A worker writes `taken JOB TICKET` before it calls `done`, and then `done`, `failed` or `unknown` likewise. If it is
//! killed in between, only the fsm's events tell whether the job is done. `CORACLE_JOBS` is the number of jobs.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use coracle_client::{Client, Fsm, QueryOptions, WatchFrom};
use coracle_it::{Cluster, TOKEN, eventually, eventually_for, plugin};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::installed::Language;
use crate::nodes::{self, IDS, Process};

const JOBS: usize = 100_000;

/// Jobs that one worker has at a time.
const AT_ONCE: usize = 64;
const PUSHERS: usize = 64;

/// The timeout for the jobs of one round.
const PATIENCE: Duration = Duration::from_secs(240);

#[derive(Clone, Copy)]
enum Fault {
    KillLeader,
    KillWorkers,
    Upgrade,
    Restart(u64),
}

/// The fault of each round, injected halfway through the round's jobs.
const ROUNDS: [Fault; 10] = [
    Fault::KillLeader,
    Fault::KillWorkers,
    Fault::KillLeader,
    Fault::Upgrade,
    Fault::KillWorkers,
    Fault::Restart(1),
    Fault::Restart(2),
    Fault::Restart(3),
    Fault::KillWorkers,
    Fault::KillLeader,
];

fn report_file(cluster: &Cluster, language: Language) -> PathBuf {
    cluster.folder().join(format!("{language:?}.txt"))
}

fn start_workers(cluster: &Cluster) -> [Process; 3] {
    Language::ALL.map(|language| {
        let mut options = File::options();
        let report = options.create(true).append(true);
        let report = report.open(report_file(cluster, language)).expect("a file");
        let mut worker = language.program("worker");
        let worker = nodes::in_context(cluster, &mut worker).arg(AT_ONCE.to_string());
        Process(worker.stdout(report).spawn().expect("a worker starts"))
    })
}

fn kill_workers(workers: [Process; 3]) {
    for (mut worker, language) in workers.into_iter().zip(Language::ALL) {
        let ended = worker.0.try_wait().expect("a child");
        assert_eq!(
            ended, None,
            "the worker in {language:?} has ended by itself"
        );
    }
}

/// Writes an equivalent plugin with a different digest.
fn next_build(cluster: &Cluster) -> String {
    const CUSTOM_SECTION: &[u8] = b"\x00\x05\x04next";
    let (file, built) = (
        cluster.folder().join("next.wasm"),
        fs::read(plugin("queue")),
    );
    fs::write(
        &file,
        [&built.expect("the plugin"), CUSTOM_SECTION].concat(),
    )
    .expect("a file");
    file.display().to_string()
}

async fn push(queue: Fsm, jobs: std::ops::Range<usize>) {
    let mut pushers = JoinSet::new();
    for first in 0..PUSHERS {
        let (queue, jobs) = (queue.clone(), jobs.clone().skip(first).step_by(PUSHERS));
        pushers.spawn(async move {
            for job in jobs {
                let pushed = queue.command::<u64>("push", json!({"job": job.to_string()}));
                pushed.await.expect("a push succeeds");
            }
        });
    }
    pushers.join_all().await;
}

/// Compares what the workers were told with the events, by which each job is done once.
fn check_reports(cluster: &Cluster, jobs: usize) {
    let mut tries: BTreeMap<u64, (usize, String)> = BTreeMap::new();
    for language in Language::ALL {
        let report = fs::read_to_string(report_file(cluster, language)).expect("a report");
        assert!(report.contains("done"), "{language:?} has done no job");
        for line in report.lines() {
            let words: Vec<&str> = line.split(' ').collect();
            let (job, ticket) = (words[1].parse().expect(line), words[2].parse().expect(line));
            let earlier = tries.insert(ticket, (job, words[0].to_owned()));
            let expected = (words[0] != "taken").then(|| (job, "taken".to_owned()));
            assert_eq!(earlier, expected, "{language:?}: {line}");
        }
    }
    let mut outcomes = vec![Vec::new(); jobs];
    for (job, outcome) in tries.values() {
        outcomes[*job].push(outcome.as_str());
    }
    for (job, outcomes) in outcomes.iter().enumerate() {
        // Only the last try can have succeeded, and its worker was not told that it has failed.
        let (last, earlier) = outcomes.split_last().unwrap_or((&"failed", &[]));
        let is_right = *last != "failed" && !earlier.contains(&"done");
        assert!(is_right, "job {job} is done, after the tries {outcomes:?}");
    }
}

#[test]
fn workers_in_three_languages_lose_and_double_no_job() {
    if !Language::ALL.into_iter().all(Language::is_here) {
        return;
    }
    let jobs = std::env::var("CORACLE_JOBS").map_or(JOBS, |text| text.parse().expect("a number"));
    let mut cluster = Cluster::start(3);
    nodes::select_context(&cluster);
    cluster.create_fsm("jobs", "queue", &[]);
    // The watcher must not fall so far behind that events are dropped.
    cluster.coracle_ok(&["fsm", "limits", "jobs", "event_bytes=33554432"]);
    let endpoints = IDS.map(|id| cluster.http(id).parse().expect("an endpoint"));
    let client = Client::builder(endpoints.into()).token(TOKEN);
    let client = client.timeout(PATIENCE / 4).build().expect("a client");
    let queue = client.fsm("jobs");

    let done = Arc::new(Mutex::new(Vec::new()));
    let watch = cluster.run(queue.watch(&["done", "dead"], WatchFrom::Now));
    let (mut watch, heard, reviver) = (watch.expect("a watch"), Arc::clone(&done), queue.clone());
    let watcher = cluster.runtime().spawn(async move {
        loop {
            let event = watch.next().await.expect("no gap");
            if event.topic == "dead" {
                // Three workers in a row were killed while holding this job.
                let revived = reviver.command::<u64>("revive", ()).await;
                revived.expect("it is ready again");
            } else {
                let job = event
                    .data
                    .as_str()
                    .and_then(|text| text.parse::<usize>().ok());
                heard.lock().expect("no panic").push(job.expect("a job"));
            }
        }
    });
    let wait_for = |count: usize| {
        eventually_for(PATIENCE, &format!("{count} jobs to be done"), || {
            assert!(!watcher.is_finished(), "the watcher has failed");
            let done = done.lock().expect("no panic").len();
            (done >= count).then_some(()).ok_or(format!("{done} are"))
        });
    };

    let mut workers = start_workers(&cluster);
    for (round, fault) in ROUNDS.into_iter().enumerate() {
        let [first, end] = [round, round + 1].map(|boundary| boundary * jobs / ROUNDS.len());
        let leader = cluster.wait_for_fsm_leader("jobs");
        let pushed = cluster.runtime().spawn(push(queue.clone(), first..end));
        wait_for(first + (end - first) / 4);
        match fault {
            Fault::KillLeader => cluster.kill(leader),
            Fault::KillWorkers => {
                kill_workers(workers);
                workers = start_workers(&cluster);
            }
            Fault::Upgrade => drop(cluster.coracle_ok(&["upgrade", "jobs", &next_build(&cluster)])),
            Fault::Restart(id) => assert!(cluster.stop(id).success(), "node {id} ends well"),
        }
        wait_for(first + (end - first) / 2);
        nodes::restart(&mut cluster);
        cluster.run(pushed).expect("all jobs are pushed");
    }
    wait_for(jobs);

    // Nothing is left that could be done a second time.
    let stats = cluster.run(queue.query::<Value>("stats", (), QueryOptions::default()));
    let empty = json!({"dead": 0, "ready": 0, "taken": 0});
    assert_eq!(stats.expect("stats").value, empty);
    // Once the watcher receives the event of one more job, it has received all earlier events.
    cluster.run(push(queue, jobs..jobs + 1));
    let mut done = eventually("the last job to be done", || {
        let done = done.lock().expect("no panic");
        let is_last = done.last() == Some(&jobs);
        is_last.then(|| done.clone()).ok_or("it is not".to_owned())
    });
    kill_workers(workers);
    done.sort_unstable();
    let wrong = done.iter().enumerate().find(|(at, job)| at != *job);
    assert_eq!((wrong, done.len()), (None, jobs + 1));
    check_reports(&cluster, jobs + 1);
    cluster.converged_chain("jobs");
}
