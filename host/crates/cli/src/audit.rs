//! `coracle audit`: shows the audit trail.

use clap::Args;
use coracle_client::Deed;

use super::times::format_timestamp;
use super::{Failure, Global, console};

#[derive(Debug, Args)]
#[command(after_help = "\
Shows the latest 1,000 attempted changes in the scope for which you are an admin. Each node writes the full
audit trail to audit.jsonl in its data directory. Use `coracle events --kinds audit` to follow new records.")]
pub(super) struct Audit {}

impl Audit {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let trail = global.client()?.exact().audit_trail().await?;
        if global.json() {
            return console::json(trail.json());
        }
        let head = ["TIME", "WHO", "TOKEN", "FROM", "DID", "TO", "RESULT"];
        let head = head.map(str::to_owned).to_vec();
        let deeds = trail.deeds.iter().enumerate();
        let rows = deeds.map(|(at, deed)| row(deed, trail.word(&format!("/deeds/{at}/subject"))));
        let rows: Vec<_> = std::iter::once(head).chain(rows).collect();
        console::data(&console::table(&rows))
    }
}

fn row(deed: &Deed, subject: Option<&str>) -> Vec<String> {
    let subject = subject
        .map(|subject| format!(" ({subject})"))
        .unwrap_or_default();
    vec![
        format_timestamp(deed.time_ms / 1000),
        deed.principal.clone(),
        deed.token.clone(),
        deed.from.clone(),
        deed.operation.clone(),
        format!("{}{subject}", deed.target),
        deed.outcome.clone().unwrap_or_else(|| "unknown".to_owned()),
    ]
}
