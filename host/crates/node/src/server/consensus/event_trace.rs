//! Writes the trace of `coracle start --trace-events FILE`, for validation against a Raft specification.
//!
//! A *turn* is one step of the consensus state machine: it consumes the queued events, and produces log writes,
//! messages and other actions for this crate to perform.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom, Write};
use std::path::Path;

use coracle_driver::{Event, NodeConfig, Outbox, Recovered, Tracer};
use tracing::error;

/// An append-only trace file that spans restarts. Lines are written to the kernel before their effects leave the node,
/// so killing the process loses no event that another node may have observed.
#[derive(Debug)]
pub(crate) struct EventTrace {
    file: File,
    tracer: Tracer,
    /// The buffered lines of the current turn.
    lines: String,
    failed: bool,
}

impl EventTrace {
    /// Opens the trace file for appending, creating it if necessary.
    pub(crate) fn open(
        path: &Path,
        config: &NodeConfig,
        recovered: &Recovered,
    ) -> io::Result<Self> {
        let mut file = crate::files::private_file()
            .read(true)
            .append(true)
            .open(path)?;
        let (lines, end) = whole_lines(&file)?;
        // Remove any partial line left by a killed process.
        file.set_len(end)?;
        file.seek(SeekFrom::End(0))?;
        let mut trace = Self {
            file,
            tracer: Tracer::new(config, lines),
            lines: String::new(),
            failed: false,
        };
        trace.tracer.started(recovered, &mut trace.lines);
        trace.flush();
        Ok(trace)
    }

    /// Records the events that the node is about to process.
    pub(crate) fn record_input(&mut self, events: &[Event]) {
        let (tracer, lines) = (&mut self.tracer, &mut self.lines);
        events.iter().for_each(|event| tracer.takes(event, lines));
    }

    /// Records a turn's output. Must be called before that output is dispatched.
    pub(crate) fn record_output(&mut self, outbox: &Outbox) {
        self.tracer.turned(outbox, &mut self.lines);
        self.flush();
    }

    fn flush(&mut self) {
        if !self.failed
            && !self.lines.is_empty()
            && let Err(error) = self.file.write_all(self.lines.as_bytes())
        {
            self.failed = true;
            error!(%error, "cannot write the event trace; tracing has stopped");
        }
        self.lines.clear();
    }
}

/// Returns the number of complete lines, and the offset at which the last one ends.
fn whole_lines(file: &File) -> io::Result<(u64, u64)> {
    let mut reader = BufReader::new(file);
    let (mut lines, mut end) = (0, 0);
    let mut line = Vec::new();
    while reader.read_until(b'\n', &mut line)? > 0 {
        if line.ends_with(b"\n") {
            lines += 1;
            end += line.len() as u64;
        }
        line.clear();
    }
    Ok((lines, end))
}

#[cfg(test)]
mod tests {
    use coracle_proto::NodeId;

    use super::*;

    fn sequence(line: &str) -> u64 {
        let line: serde_json::Value = serde_json::from_str(line).expect("a line of JSON");
        line["seq"].as_u64().expect("a number")
    }

    #[test]
    fn a_later_life_goes_on_after_the_last_whole_line() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("n1.ndjson");
        let config = NodeConfig::new(NodeId(1));
        for _ in 0..2 {
            EventTrace::open(&path, &config, &Recovered::default()).expect("a file");
            let mut file = File::options().append(true).open(&path).expect("a file");
            file.write_all(b"{\"cut o").expect("a write");
        }
        EventTrace::open(&path, &config, &Recovered::default()).expect("a file");

        let text = std::fs::read_to_string(&path).expect("text");
        let numbers: Vec<u64> = text.lines().map(sequence).collect();
        assert_eq!(numbers, [0, 1, 2]);
    }
}
