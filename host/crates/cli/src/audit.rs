//! `coracle audit`: who has changed what.

use clap::Args;
use coracle_client::Deed;

use super::times::moment;
use super::{Failure, Global, console};

#[derive(Debug, Args)]
#[command(after_help = "\
Shows the latest thousand operations that were to change something, where you are an admin. Each node
writes all of them to audit.jsonl in its data folder; `coracle events --kinds audit` follows them.")]
pub(super) struct Audit {}

impl Audit {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let trail = global.client()?.audit_trail().await?;
        if global.json() {
            return console::json(&trail);
        }
        let head = ["TIME", "WHO", "TOKEN", "FROM", "DID", "TO", "RESULT"];
        let head = head.map(str::to_owned).to_vec();
        let rows: Vec<_> = std::iter::once(head)
            .chain(trail.deeds.iter().map(row))
            .collect();
        console::data(&console::table(&rows))
    }
}

fn row(deed: &Deed) -> Vec<String> {
    vec![
        moment(deed.time_ms / 1000),
        deed.principal.clone(),
        deed.token.clone(),
        deed.from.clone(),
        deed.operation.clone(),
        deed.target.clone(),
        deed.outcome.clone().unwrap_or_else(|| "unknown".to_owned()),
    ]
}
