//! A closed-loop load generator: each client sends one command at a time.

use std::io::Write as _;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_client::{Client, Endpoint, Status};
use serde::Serialize;
use tokio::task::JoinSet;

use super::super::{Failure, Global};
use super::histogram::Histogram;

/// The number of consecutive failures after which a client stops.
const MAX_FAILURES: u32 = 10;

/// The parameters of one measurement.
pub(super) struct Load<'a> {
    /// The target fsms, each of which gets `clients` clients.
    pub(super) fsms: &'a [String],
    pub(super) http: bool,
    pub(super) keys: u64,
    pub(super) clients: u64,
    pub(super) size: u64,
    pub(super) time: Duration,
}

/// The result of one measurement.
#[derive(Debug, Serialize)]
pub(super) struct Measurement {
    pub(super) clients: u64,
    pub(super) size: u64,
    pub(super) commands: u64,
    pub(super) commands_per_second: f64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    /// The highest fsync rate of any node, if the nodes report it.
    pub(super) fsyncs_per_second: Option<f64>,
    pub(super) errors: u64,
}

impl Measurement {
    pub(super) fn commands_per_fsync(&self) -> Option<f64> {
        self.fsyncs_per_second
            .filter(|f| *f > 0.0)
            .map(|f| self.commands_per_second / f)
    }
}

struct ClientStats {
    latencies: Histogram,
    errors: u64,
    last_error: Option<Failure>,
}

impl Load<'_> {
    pub(super) async fn run(
        &self,
        global: &Global,
        nodes: &[Endpoint],
    ) -> Result<Measurement, Failure> {
        let before = statuses(global, nodes).await?;
        let builder = global.builder(leader_first(&self.fsms[0], nodes, &before))?;
        let client = builder.native(!self.http).build()?;
        let started = Instant::now();
        let (mut tasks, latencies) = (JoinSet::new(), Histogram::new());
        let fsms = self
            .fsms
            .iter()
            .flat_map(|fsm| (0..self.clients).map(move |number| (fsm, number)));
        for (fsm, number) in fsms {
            let client = client.clone();
            let (step, count) = (self.clients, self.keys);
            let keys = (0..).map(move |turn| (number + turn * step) % count);
            tasks.spawn(send(
                client,
                latencies.clone(),
                fsm.clone(),
                keys,
                self.size,
                started + self.time,
            ));
        }
        let mut all = ClientStats {
            latencies,
            errors: 0,
            last_error: None,
        };
        while let Some(sent) = tasks.join_next().await {
            let sent = sent.map_err(|e| Failure::other(e.to_string()))?;
            all.errors += sent.errors;
            all.last_error = sent.last_error.or(all.last_error);
        }
        let seconds = started.elapsed().as_secs_f64();
        if let (0, Some(error)) = (all.latencies.total(), all.last_error) {
            return Err(error);
        }
        let after = statuses(global, nodes).await?;
        Ok(Measurement {
            clients: self.clients,
            size: self.size,
            commands: all.latencies.total(),
            commands_per_second: all.latencies.total() as f64 / seconds,
            p50_ms: all.latencies.quantile_ms(0.5),
            p99_ms: all.latencies.quantile_ms(0.99),
            fsyncs_per_second: fsyncs(&before, &after).map(|n| n as f64 / seconds),
            errors: all.errors,
        })
    }
}

async fn send(
    client: Client,
    latencies: Histogram,
    fsm: String,
    mut keys: impl Iterator<Item = u64>,
    size: u64,
    end: Instant,
) -> ClientStats {
    let mut sent = ClientStats {
        latencies,
        errors: 0,
        last_error: None,
    };
    let mut failures = 0;
    while let started = Instant::now()
        && started < end
        && failures < MAX_FAILURES
        && let Some(key) = keys.next()
    {
        match client.apply(&fsm, command(key, size)).await {
            Ok(_) => {
                sent.latencies.record(started.elapsed());
                failures = 0;
            }
            Err(error) => {
                sent.errors += 1;
                sent.last_error = Some(error.into());
                failures += 1;
            }
        }
    }
    sent
}

/// Builds the command `put kNNNN xxx...`, padded to `size` bytes.
fn command(key: u64, size: u64) -> Bytes {
    let mut text = Vec::with_capacity(size as usize);
    write!(text, "put k{key:04} x").expect("invariant: writing to a Vec cannot fail");
    text.resize(text.len().max(size as usize), b'x');
    text.into()
}

pub(super) async fn statuses(
    global: &Global,
    nodes: &[Endpoint],
) -> Result<Vec<Option<Status>>, Failure> {
    let mut statuses = Vec::new();
    for node in nodes {
        statuses.push(global.client_of(vec![node.clone()])?.status().await.ok());
    }
    Ok(statuses)
}

/// Returns the endpoints with the fsm's leader first.
pub(super) fn leader_first(
    fsm: &str,
    nodes: &[Endpoint],
    statuses: &[Option<Status>],
) -> Vec<Endpoint> {
    let leads = |status: &Status| {
        status
            .fsms
            .iter()
            .any(|f| f.name == fsm && f.leader == Some(status.node))
    };
    let mut nodes = nodes.to_vec();
    let position = statuses
        .iter()
        .position(|status| status.as_ref().is_some_and(leads));
    if let Some(position) = position {
        nodes.swap(0, position);
    }
    nodes
}

fn fsyncs(before: &[Option<Status>], after: &[Option<Status>]) -> Option<u64> {
    let count = |status: &Option<Status>| status.as_ref().and_then(|s| s.fsyncs);
    let pairs = before.iter().zip(after);
    pairs
        .filter_map(|(b, a)| Some(count(a)?.saturating_sub(count(b)?)))
        .max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_has_exactly_the_size_asked_for() {
        for size in [super::super::MIN_SIZE, 16, 128, 1024] {
            assert_eq!(command(9999, size).len() as u64, size);
        }
        assert_eq!(command(7, 16), "put k0007 xxxxxx");
    }

    #[test]
    fn the_busiest_node_counts() {
        let status = |fsyncs| {
            Some(Status {
                node: 1,
                leader: None,
                term: 0,
                fsms: vec![],
                fsyncs,
                recovered: None,
            })
        };
        let before = [status(Some(10)), status(Some(5)), None];
        let after = [status(Some(30)), status(Some(45)), status(Some(1000))];
        assert_eq!(fsyncs(&before, &after), Some(40));
        assert_eq!(fsyncs(&[status(None)], &[status(None)]), None);
    }
}
