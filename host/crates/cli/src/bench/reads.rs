//! `coracle bench reads`: measures query throughput for each consistency level.

use std::time::{Duration, Instant};

use clap::Args;
use coracle_client::{Client, Consistency, Endpoint, QueryOptions};
use serde::Serialize;
use tokio::task::JoinSet;

use super::super::{Failure, Global, console, display, progress};
use super::cluster::ClusterArgs;
use super::histogram::Histogram;
use super::load::{leader_first, statuses};
use super::{MAX_CLIENTS, MAX_SECONDS};

/// The number of consecutive failures after which a client stops.
const MAX_FAILURES: u32 = 10;

/// The consistency levels to compare.
const MODES: [(&str, Consistency); 4] = [
    ("linearizable", Consistency::Linearizable),
    ("leader", Consistency::Leader),
    ("lease", Consistency::Lease),
    ("stale", Consistency::Stale),
];

#[derive(Debug, Args)]
#[command(after_help = "\
Each client sends one query at a time (`get bench`) to the leader. The clients share a connection.

Example:
  coracle bench reads kv.wasm --clients 1,64")]
pub(crate) struct Reads {
    /// The client counts to measure
    #[arg(
        long, value_name = "N,...", value_delimiter = ',', default_values_t = [1, 16, 64],
        value_parser = clap::value_parser!(u64).range(1..=MAX_CLIENTS)
    )]
    clients: Vec<u64>,
    /// Seconds for each measurement
    #[arg(
        long, value_name = "S", default_value_t = 5,
        value_parser = clap::value_parser!(u64).range(1..=MAX_SECONDS)
    )]
    seconds: u64,
    /// The fsm; it must understand `put KEY VALUE` and `get KEY`
    #[arg(long, value_name = "NAME", default_value = "kv")]
    fsm: String,
    #[command(flatten)]
    at: ClusterArgs,
}

/// The result of one measurement.
#[derive(Debug, Serialize)]
struct Measurement {
    consistency: &'static str,
    clients: u64,
    queries_per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    errors: u64,
}

impl Reads {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let global = &mut global.clone();
        let (nodes, local) = self.at.open(global).await?;
        let result = self.measure(global, &nodes).await;
        if let Some(local) = local {
            local.shutdown().await;
        }
        let cells = result?;
        if global.json() {
            return console::json(&cells);
        }
        let head = [
            "CONSISTENCY",
            "CLIENTS",
            "QUERIES/S",
            "P50 MS",
            "P99 MS",
            "ERRORS",
        ];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        rows.extend(cells.iter().map(|cell| {
            vec![
                cell.consistency.to_owned(),
                cell.clients.to_string(),
                format!("{:.0}", cell.queries_per_second),
                format!("{:.2}", cell.p50_ms),
                format!("{:.2}", cell.p99_ms),
                cell.errors.to_string(),
            ]
        }));
        console::data(&console::table(&rows))
    }

    async fn measure(
        &self,
        global: &Global,
        nodes: &[Endpoint],
    ) -> Result<Vec<Measurement>, Failure> {
        let client = global.client_of(nodes.to_vec())?;
        self.at.ensure_fsm(&client, &self.fsm).await?;
        client.apply(&self.fsm, "put bench x".into()).await?;
        let mut cells = Vec::new();
        for (word, consistency) in MODES {
            for &clients in &self.clients {
                let label = format!("{word}, {}", display::count(clients, "client"));
                let cell = self.cell(global, nodes, word, consistency, clients);
                cells.push(progress::during(&label, cell).await?);
            }
        }
        Ok(cells)
    }

    async fn cell(
        &self,
        global: &Global,
        nodes: &[Endpoint],
        word: &'static str,
        consistency: Consistency,
        clients: u64,
    ) -> Result<Measurement, Failure> {
        let statuses = statuses(global, nodes).await?;
        let client = global.client_of(leader_first(&self.fsm, nodes, &statuses))?;
        let began = Instant::now();
        let end = began + Duration::from_secs(self.seconds);
        let (mut tasks, all) = (JoinSet::new(), Histogram::new());
        for _ in 0..clients {
            tasks.spawn(run_queries(
                client.clone(),
                all.clone(),
                self.fsm.clone(),
                consistency,
                end,
            ));
        }
        let mut errors = 0;
        while let Some(joined) = tasks.join_next().await {
            let failed = joined.map_err(|e| Failure::other(e.to_string()))?;
            errors += failed;
        }
        Ok(Measurement {
            consistency: word,
            clients,
            queries_per_second: all.total() as f64 / began.elapsed().as_secs_f64(),
            p50_ms: all.quantile_ms(0.5),
            p99_ms: all.quantile_ms(0.99),
            errors,
        })
    }
}

async fn run_queries(
    client: Client,
    latencies: Histogram,
    fsm: String,
    consistency: Consistency,
    end: Instant,
) -> u64 {
    let mut errors = 0;
    let mut in_a_row = 0;
    let options = QueryOptions {
        consistency,
        ..QueryOptions::default()
    };
    while let began = Instant::now()
        && began < end
        && in_a_row < MAX_FAILURES
    {
        match client.query(&fsm, "get bench".into(), options).await {
            Ok(_) => {
                latencies.record(began.elapsed());
                in_a_row = 0;
            }
            Err(_) => {
                errors += 1;
                in_a_row += 1;
            }
        }
    }
    errors
}
