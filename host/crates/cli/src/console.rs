//! Terminal output: results go to stdout, and messages to stderr.

use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};

use coracle_contract::printable;
use data_encoding::BASE64;
use serde::Serialize;
use serde_json::{Map, Value};
use tracing::Level;

use super::Failure;

/// Prints a line of results to stdout.
pub(super) fn data(line: &str) -> Result<(), Failure> {
    bytes(line.as_bytes())
}

/// Prints a single value, such as an index or a digest: `sentence` on a terminal, and only `bare` otherwise.
pub(super) fn value(bare: impl Display, sentence: &str) -> Result<(), Failure> {
    match io::stdout().is_terminal() {
        true => data(sentence),
        false => data(&bare.to_string()),
    }
}

/// Prints a log index, preceded on a terminal by the description `what`.
pub(super) fn index(index: u64, what: &str) -> Result<(), Failure> {
    value(index, &format!("{what} log index {index}"))
}

/// Writes bytes and a newline to stdout.
pub(super) fn bytes(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    let written = out
        .write_all(bytes)
        .and_then(|()| out.write_all(b"\n"))
        .and_then(|()| out.flush());
    match written {
        // A closed pipe, as with `| head`, is not an error.
        Err(e) if e.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(e) => Err(Failure::other(format!("cannot write to stdout: {e}"))),
        Ok(()) => Ok(()),
    }
}

/// Prints a JSON document as one line.
pub(super) fn json(value: &impl Serialize) -> Result<(), Failure> {
    let text = serde_json::to_string(value).map_err(|e| Failure::other(e.to_string()))?;
    data(&text)
}

/// Prints a message to stderr. Control characters are escaped, because names and reasons are untrusted.
pub(super) fn message(line: &str) {
    message_at_level(Level::INFO, &printable_lines(line, ""));
}

/// Makes each line of a text [`printable`], and indents all but the first, so that untrusted lines cannot be mistaken
/// for this program's messages.
pub(super) fn printable_lines(text: &str, indent: &str) -> String {
    Vec::from_iter(text.split('\n').map(printable)).join(&format!("\n{indent}"))
}

/// Prints a line to stderr without escaping. `level` applies if stderr is a node's log.
pub(super) fn message_at_level(level: Level, line: &str) {
    if let Some(lines) = coracle_node::output::detached() {
        return lines.say(level, line);
    }
    // There is nowhere to report a failed write to stderr.
    let _ = writeln!(io::stderr().lock(), "{line}");
}

/// Returns whether stderr is a terminal.
pub(super) fn stderr_is_terminal() -> bool {
    io::stderr().is_terminal()
}

/// Adds a reply to a JSON object as `reply`, or as `reply_base64` if it is not UTF-8.
pub(super) fn add_reply_fields(object: &mut Map<String, Value>, reply: &[u8]) {
    match std::str::from_utf8(reply) {
        Ok(text) => object.insert("reply".into(), text.into()),
        Err(_) => object.insert("reply_base64".into(), BASE64.encode(reply).into()),
    };
}

/// The maximum number of characters in a table cell. Longer text is truncated, except with `-o json`.
const MAX_CELL_CHARS: usize = 120;

fn cell(text: &str) -> String {
    let text = printable(text);
    match text.char_indices().nth(MAX_CELL_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into_owned(),
    }
}

/// Formats rows in aligned columns. The first row is the header. Cells are untrusted, so they are escaped.
pub(super) fn table(rows: &[Vec<String>]) -> String {
    let shown = |row: &Vec<String>| row.iter().map(|text| cell(text)).collect();
    let rows: Vec<Vec<String>> = rows.iter().map(shown).collect();
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |c: usize| {
        rows.iter()
            .filter_map(|r| r.get(c))
            .map(|v| v.chars().count())
            .max()
    };
    let widths: Vec<usize> = (0..columns).map(|c| width(c).unwrap_or(0)).collect();
    let lines = rows.iter().map(|row| {
        let cells = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell:width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let row = |cells: [&str; 2]| cells.map(str::to_owned).to_vec();
        let text = table(&[row(["NAME", "AT"]), row(["a", "1"]), row(["longer", ""])]);
        assert_eq!(text, "NAME    AT\na       1\nlonger");
    }

    #[test]
    fn a_long_cell_is_cut() {
        let text = table(&[vec!["\u{e9}".repeat(100_000), "b".to_owned()]]);
        assert_eq!(text, format!("{}...  b", "\u{e9}".repeat(MAX_CELL_CHARS)));
    }

    #[test]
    fn a_cell_gives_the_terminal_no_orders() {
        let row = ["a\nb", "\u{1b}[2J"].map(str::to_owned).to_vec();
        assert_eq!(table(&[row]), r"a\nb  \u{1b}[2J");
    }
}
