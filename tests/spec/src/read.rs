//! Parses traces, which have one JSON object per line.

use std::io::BufRead;

use crate::event::Event;

/// The error for a line that is not a valid event.
#[derive(Debug)]
pub struct ReadError {
    /// The line number, starting at 1.
    pub line: usize,
    /// The reason why the line is invalid.
    pub reason: String,
}

/// Reads all events. A truncated last line is allowed: the node was killed while writing it, and so sent nothing that
/// depends on it.
pub fn read(source: impl BufRead) -> Result<Vec<Event>, ReadError> {
    let mut events = Vec::new();
    let mut cut: Option<ReadError> = None;
    for (at, text) in source.lines().enumerate() {
        if let Some(error) = cut {
            return Err(error);
        }
        let parsed = text.map_err(|error| error.to_string());
        let parsed =
            parsed.and_then(|text| serde_json::from_str(&text).map_err(|error| error.to_string()));
        match parsed {
            Ok(event) => events.push(event),
            Err(reason) => {
                let line = at + 1;
                cut = Some(ReadError { line, reason });
            }
        }
    }
    Ok(events)
}
