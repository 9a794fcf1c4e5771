//! `coracle table`: reads the stored rows of an fsm.

mod export;

use clap::{Args, Subcommand};
use coracle_client::{Client, ScanOptions, StoredRow};
use coracle_contract::catalog::key::printable_json;
use serde::Serialize;

use super::{Failure, Global, console};

#[derive(Debug, Subcommand)]
pub(super) enum Table {
    /// List the tables and indexes of an fsm
    List {
        /// The name of the fsm
        fsm: String,
    },
    /// Show one row
    Get(Get),
    /// Show a page of rows, in key order
    Scan(Scan),
    /// Write a whole table as JSON Lines, from one consistent point
    Export(export::Export),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Prints the value as it is stored, without calling the plugin. The exit code is 5 if there is no such row.

Examples:
  coracle table get shop customers ann
  coracle table get shop orders '\"ann\",7'
  coracle table get shop 'orders[\"ann\", 7]'")]
pub(super) struct Get {
    /// The name of the fsm
    fsm: String,
    /// The table, or the table and key as the error of an upgrade shows them
    table: String,
    /// The parts of the key as JSON, separated by commas; a key that is one string needs no quotes
    #[arg(allow_negative_numbers = true)]
    key: Option<String>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Each page shows the current state. Long values are shortened, except with `-o json`.

Examples:
  coracle table scan shop orders
  coracle table scan shop orders --after '\"ann\",7' --limit 10")]
pub(super) struct Scan {
    /// The name of the fsm
    fsm: String,
    /// The table or index
    table: String,
    /// Start after this key
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    after: Option<String>,
    /// The maximum number of rows
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    limit: u16,
}

impl Table {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        match self {
            Self::List { fsm } => list(&client, fsm, global).await,
            Self::Get(get) => get.run(&client, global).await,
            Self::Scan(scan) => scan.run(&client, global).await,
            Self::Export(export) => export.run(&client).await,
        }
    }
}

async fn list(client: &Client, fsm: &str, global: &Global) -> Result<(), Failure> {
    let list = client.list_tables(fsm).await?;
    if global.json() {
        return console::json(&list);
    }
    let mut lines = vec![["TABLE", "ROWS", "BYTES"].map(str::to_owned).to_vec()];
    for table in list.tables {
        lines.push(vec![
            table.name,
            table.rows.to_string(),
            table.bytes.to_string(),
        ]);
    }
    console::data(&console::table(&lines))
}

impl Get {
    async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let (table, key) = match (&self.key, self.table.find('[')) {
            (Some(key), _) => (self.table.as_str(), key.as_str()),
            (None, Some(bracket)) => self.table.split_at(bracket),
            (None, None) => {
                let hint = "add the key, or list the rows with `coracle table scan FSM TABLE`";
                return Err(Failure::usage("the key is missing").hint(hint));
            }
        };
        let row = client.get_row(&self.fsm, table, key).await?;
        match global.json() {
            true => console::data(&json_line(&row)),
            false => console::data(&value_text(&row)),
        }
    }
}

impl Scan {
    async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let mut options = ScanOptions::default();
        (options.after, options.limit) = (self.after.clone(), Some(self.limit));
        let page = client.scan_table(&self.fsm, &self.table, &options).await?;
        if global.json() {
            return console::data(&json_line(&page));
        }
        let mut lines = vec![["KEY", "VALUE"].map(str::to_owned).to_vec()];
        lines.extend(
            page.rows
                .iter()
                .map(|row| vec![row.key.to_string(), value_text(row)]),
        );
        console::data(&console::table(&lines))?;
        if let Some(next) = &page.next {
            let (shown, total) = (page.rows.len(), page.total);
            // The JSON escape keeps an apostrophe from ending the shell's quotes.
            let next = next.replace('\'', r"\u0027");
            console::message(&format!(
                "{shown} of {total} rows; continue with --after '{next}'"
            ));
        }
        Ok(())
    }
}

/// Serializes a value as one line with control characters escaped, because rows contain untrusted text.
fn json_line(value: &impl Serialize) -> String {
    printable_json(&serde_json::to_string(value).expect("invariant: a reply encodes"))
}

fn value_text(row: &StoredRow) -> String {
    match (&row.value, &row.mark, &row.base64) {
        (Some(value), Some(mark), _) => format!("{} {}", json_line(value), json_line(mark)),
        (Some(value), None, _) => json_line(value),
        (None, _, Some(base64)) => format!("base64:{base64}"),
        (None, _, None) => json_line(&row.text),
    }
}
