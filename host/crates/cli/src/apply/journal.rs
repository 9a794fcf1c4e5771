//! Records digests of the lines that a load reads from a pipe, so that `--resume` can refuse other lines.
//!
//! The cluster only counts a session's lines. A file's digest is part of the resume token, but a pipe's content is not
//! known in advance. Each *checkpoint* has a number of lines and their digest, and is durable before they are sent.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::{mem, thread};

use coracle_client::SessionId;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;

use super::super::{Failure, context};
use super::source::{Line, LineChunk};

/// A number of lines in 8 bytes, and then the start of their digest.
type Checkpoint = [u8; 16];

pub(super) struct Journal {
    file: File,
    /// The checkpoints of earlier runs that the input has not reached yet.
    expected: VecDeque<Checkpoint>,
    count: u64,
    hasher: Sha256,
    /// The lines after the last checkpoint.
    held: Vec<Line>,
}

/// Returns the path of a session's journal.
pub(super) fn path(session: SessionId) -> io::Result<PathBuf> {
    let contexts = context::file().ok_or_else(|| io::Error::other("HOME is not set"))?;
    Ok(contexts.with_extension("loads").join(session.to_string()))
}

impl Journal {
    /// Opens the journal of a resumed load, or creates one.
    pub(super) fn open(path: &Path, is_resumed: bool) -> io::Result<Self> {
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder)?;
        }
        let mut options = File::options();
        let mut file = options
            .read(true)
            .append(true)
            .create(!is_resumed)
            .open(path)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        // The lines of a torn checkpoint were never sent.
        let (expected, torn) = bytes.as_chunks();
        file.set_len((bytes.len() - torn.len()) as u64)?;
        Ok(Self {
            file,
            expected: expected.iter().copied().collect(),
            count: 0,
            hasher: Sha256::new(),
            held: Vec::new(),
        })
    }

    /// Passes lines on once they are recorded, or have matched the record.
    pub(super) fn guard(
        mut self,
        mut input: mpsc::Receiver<LineChunk>,
    ) -> mpsc::Receiver<LineChunk> {
        let (sender, output) = mpsc::channel(1);
        thread::spawn(move || {
            while let Some(chunk) = input.blocking_recv() {
                let passed = chunk.and_then(|lines| self.pass(lines));
                let has_failed = passed.is_err();
                if sender.blocking_send(passed).is_err() || has_failed {
                    return;
                }
            }
            if !self.expected.is_empty() {
                let _ignored = sender.blocking_send(Err(differs()));
            }
        });
        output
    }

    fn pass(&mut self, lines: Vec<Line>) -> LineChunk {
        let mut passed = Vec::new();
        for line in lines {
            self.hasher.update(line.number.to_le_bytes());
            self.hasher
                .update((line.command.len() as u64).to_le_bytes());
            self.hasher.update(&line.command);
            self.count += 1;
            self.held.push(line);
            let count = self.count.to_le_bytes();
            if let Some(expected) = self.expected.pop_front_if(|next| next.starts_with(&count)) {
                if expected != self.checkpoint() {
                    return Err(differs());
                }
                passed.append(&mut self.held);
            }
        }
        if self.expected.is_empty() && !self.held.is_empty() {
            let checkpoint = self.checkpoint();
            let written = self
                .file
                .write_all(&checkpoint)
                .and_then(|()| self.file.sync_data());
            written.map_err(|error| Failure::other(format!("cannot record the load: {error}")))?;
            passed.extend(mem::take(&mut self.held));
        }
        Ok(passed)
    }

    fn checkpoint(&self) -> Checkpoint {
        let mut checkpoint = [0; 16];
        checkpoint[..8].copy_from_slice(&self.count.to_le_bytes());
        checkpoint[8..].copy_from_slice(&self.hasher.clone().finalize()[..8]);
        checkpoint
    }
}

fn differs() -> Failure {
    Failure::usage("the input does not begin with the lines that the interrupted load has read")
        .hint("resume with the same lines in the same order, or start a new load with --from-line")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a load whose input arrives in these chunks, and returns the lines that pass and whether it fails.
    fn load(path: &Path, chunks: &[&'static str]) -> (String, bool) {
        let (sender, input) = mpsc::channel(16);
        let mut numbers = 1..;
        for chunk in chunks {
            let lines = chunk
                .split(' ')
                .zip(&mut numbers)
                .map(|(command, number)| Line {
                    number,
                    command: command.into(),
                    offset: 0,
                });
            assert!(sender.try_send(Ok(lines.collect())).is_ok());
        }
        drop(sender);
        let mut output = Journal::open(path, path.exists())
            .expect("opens")
            .guard(input);
        let mut passed = String::new();
        while let Some(chunk) = output.blocking_recv() {
            let Ok(lines) = chunk else {
                return (passed, true);
            };
            passed.extend(
                lines
                    .iter()
                    .map(|line| String::from_utf8_lossy(&line.command)),
            );
        }
        (passed, false)
    }

    #[test]
    fn only_lines_that_continue_the_recorded_ones_pass() {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("loads/journal");
        assert_eq!(load(&path, &["a b", "c d"]), ("abcd".into(), false));

        assert_eq!(load(&path, &["new a b c d"]), (String::new(), true));
        assert_eq!(load(&path, &["a b", "c x e"]), ("ab".into(), true));
        assert_eq!(load(&path, &["a b c"]), ("ab".into(), true));

        let mut file = File::options().append(true).open(&path).expect("opens");
        file.write_all(b"torn").expect("writes");
        assert_eq!(load(&path, &["a", "b c d e"]), ("abcde".into(), false));
        assert_eq!(load(&path, &["a b c d", "x"]), ("abcd".into(), true));
    }
}
