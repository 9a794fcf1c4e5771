//! `coracle bench`: measures throughput and latency, with the disk's sync rate for comparison.

mod cluster;
mod disk;
mod groups;
mod histogram;
mod load;
mod reads;

use std::time::Duration;

use clap::{Args, Subcommand};
use coracle_client::Endpoint;
use serde::Serialize;

use super::{Failure, Global, console, display, progress};
use cluster::ClusterArgs;
use load::Measurement;

/// The maximum number of concurrent clients.
const MAX_CLIENTS: u64 = 4096;
/// The minimum command size, which leaves space for a distinct key: `put kNNNN x`.
const MIN_SIZE: u64 = 12;
const MAX_SIZE: u64 = 1 << 20;
const MAX_SECONDS: u64 = 3600;

#[derive(Debug, Subcommand)]
pub(super) enum Bench {
    /// Measure commands per second and their latency
    Apply(Apply),
    /// Measure queries per second for each consistency level
    Reads(reads::Reads),
    /// Measure the idle cost and the combined throughput of many fsms
    Groups(groups::Groups),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Measures the cluster at --endpoint, or three nodes in this process if no endpoint is given. Each client sends
one command at a time to the leader (`put KEY VALUE`, BYTES long). The clients are tasks that share a
connection and a session, as in a program that uses the client library. FSYNCS/S is the highest rate of any
node. The last line shows the raw disk rate for 4 KiB writes to one file in --dir, each followed by fdatasync.

Examples:
  coracle bench apply kv.wasm
  coracle bench apply --endpoint http://127.0.0.1:7401 --clients 64 --sizes 128 --seconds 10 -o json")]
pub(super) struct Apply {
    /// The client counts to measure
    #[arg(
        long, value_name = "N,...", value_delimiter = ',', default_values_t = [1, 16, 64, 256],
        value_parser = clap::value_parser!(u64).range(1..=MAX_CLIENTS)
    )]
    clients: Vec<u64>,
    /// The command sizes to measure
    #[arg(
        long, value_name = "BYTES,...", value_delimiter = ',', default_values_t = [16, 128, 1024],
        value_parser = clap::value_parser!(u64).range(MIN_SIZE..=MAX_SIZE)
    )]
    sizes: Vec<u64>,
    /// Seconds for each measurement
    #[arg(
        long, value_name = "S", default_value_t = 5,
        value_parser = clap::value_parser!(u64).range(1..=MAX_SECONDS)
    )]
    seconds: u64,
    /// The fsm; it must understand `put KEY VALUE`
    #[arg(long, value_name = "NAME", default_value = "kv")]
    fsm: String,
    /// The number of fsms (NAME, NAME-2, ...); --clients applies to each fsm
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1024))]
    fsms: u64,
    /// The number of distinct keys to write
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    keys: u64,
    /// Send one HTTP request per command, with one connection per client
    #[arg(long)]
    http: bool,
    #[command(flatten)]
    at: ClusterArgs,
}

/// The results of `bench apply`.
#[derive(Debug, Serialize)]
struct Report {
    fdatasyncs_per_second: f64,
    results: Vec<Measurement>,
}

impl Bench {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Apply(apply) => apply.run(global).await,
            Self::Reads(reads) => reads.run(global).await,
            Self::Groups(groups) => groups.run(global).await,
        }
    }
}

impl Apply {
    async fn run(&self, global: &Global) -> Result<(), Failure> {
        let global = &mut global.clone();
        let (nodes, local) = self.at.open(global).await?;
        let result = self.measure(global, nodes).await;
        if let Some(local) = local {
            local.shutdown().await;
        }
        let report = result?;
        if global.json() {
            console::json(&report)
        } else {
            console::data(&text(&report))
        }
    }

    async fn measure(&self, global: &Global, nodes: Vec<Endpoint>) -> Result<Report, Failure> {
        let client = global.client_of(nodes.clone())?;
        let others = (2..=self.fsms).map(|number| format!("{}-{number}", self.fsm));
        let fsms: Vec<String> = std::iter::once(self.fsm.clone()).chain(others).collect();
        for fsm in &fsms {
            self.at.ensure_fsm(&client, fsm).await?;
        }
        let dir = self.at.dir.clone().unwrap_or_else(std::env::temp_dir);
        let raw = disk::fdatasyncs_per_second(dir);
        let raw = progress::during("measuring the disk", raw).await?;
        let mut results = Vec::new();
        for &size in &self.sizes {
            for &clients in &self.clients {
                let load = load::Load {
                    fsms: &fsms,
                    http: self.http,
                    keys: self.keys,
                    clients,
                    size,
                    time: self.time(),
                };
                let label = format!("{}, {size} bytes", display::count(clients, "client"));
                let cell = progress::during(&label, load.run(global, &nodes)).await?;
                results.push(cell);
            }
        }
        Ok(Report {
            fdatasyncs_per_second: raw,
            results,
        })
    }

    fn time(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

fn text(report: &Report) -> String {
    let head = [
        "BYTES",
        "CLIENTS",
        "COMMANDS/S",
        "P50 MS",
        "P99 MS",
        "FSYNCS/S",
        "COMMANDS/FSYNC",
        "ERRORS",
    ];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for cell in &report.results {
        let or_dash = |value: Option<f64>, digits| {
            value.map_or_else(|| "-".to_owned(), |value| format!("{value:.digits$}"))
        };
        rows.push(vec![
            cell.size.to_string(),
            cell.clients.to_string(),
            format!("{:.0}", cell.commands_per_second),
            format!("{:.2}", cell.p50_ms),
            format!("{:.2}", cell.p99_ms),
            or_dash(cell.fsyncs_per_second, 0),
            or_dash(cell.commands_per_fsync(), 1),
            cell.errors.to_string(),
        ]);
    }
    let raw = report.fdatasyncs_per_second;
    format!(
        "{}\nraw disk rate: {raw:.0} fdatasyncs/s of 4 KiB",
        console::table(&rows)
    )
}
