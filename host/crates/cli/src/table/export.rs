//! `coracle table export`: writes a table as JSON Lines, one page at a time.

use std::io::{self, Write as _};

use clap::Args;
use coracle_client::{Client, Code, RowPage, ScanOptions};
use tokio::time::{Duration, Instant, sleep};

use super::json_line;
use crate::Failure;

/// The maximum number of rows per page. The node also limits a page's size, which bounds the memory of an export.
const PAGE_ROWS: u16 = 10_000;

/// The maximum time to retry a page while the tenant is throttled or the node has no free read view.
const MAX_PAGE_WAIT: Duration = Duration::from_secs(5 * 60);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
#[command(after_help = "\
Prints one line for each row, in key order. All rows are read at the same log index, while commands continue. The last
line has \"complete\":true and the number of rows. Output without that line is truncated.

Example:
  coracle table export shop orders > orders.jsonl")]
pub(crate) struct Export {
    /// The name of the fsm
    fsm: String,
    /// The table or index
    table: String,
}

impl Export {
    pub(super) async fn run(&self, client: &Client) -> Result<(), Failure> {
        let mut options = ScanOptions::default();
        (options.consistent, options.limit) = (true, Some(PAGE_ROWS));
        let mut page = self.page(client, &options).await?;
        let (index, total, mut written) = (page.index, page.total, 0);
        let incomplete = |failure: Failure| failure.at("the export is incomplete");
        loop {
            let lines: String = page.rows.iter().map(|row| json_line(row) + "\n").collect();
            write(&lines).map_err(incomplete)?;
            written += page.rows.len() as u64;
            if page.next.is_none() {
                break;
            }
            (options.after, options.view) = (page.next, page.view);
            page = self.page(client, &options).await.map_err(incomplete)?;
        }
        if (page.index, written) != (index, total) {
            return Err(incomplete(Failure::other(format!(
                "expected {total} rows at log index {index}, but received {written} at {}",
                page.index
            ))));
        }
        write(&format!(
            "{{\"complete\":true,\"rows\":{total},\"index\":{index}}}\n"
        ))
        .map_err(incomplete)
    }

    async fn page(&self, client: &Client, options: &ScanOptions) -> Result<RowPage, Failure> {
        let deadline = Instant::now() + MAX_PAGE_WAIT;
        loop {
            let page = client.scan_table(&self.fsm, &self.table, options).await;
            let code = page.as_ref().err().and_then(|error| error.code());
            if !matches!(code, Some(Code::Throttled | Code::Busy)) || Instant::now() >= deadline {
                return Ok(page?);
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Writes to stdout. A closed pipe is an error here, because exit code 0 promises that every row was written.
fn write(lines: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    let written = out.write_all(lines.as_bytes()).and_then(|()| out.flush());
    written.map_err(|error| Failure::other(format!("cannot write to stdout: {error}")))
}
