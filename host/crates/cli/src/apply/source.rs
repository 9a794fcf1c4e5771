//! Reads the input lines of `apply --lines` and `fsm create-many` on a background thread.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::thread;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;

use super::super::Failure;
use coracle_node::text::Lines;

/// The maximum number of lines in a chunk.
const MAX_CHUNK_LINES: usize = 8192;
/// The maximum number of chunks that are read ahead of the consumer.
const READ_AHEAD_CHUNKS: usize = 4;

/// An input line and its position in the source.
pub(crate) struct Line {
    pub(crate) number: u64,
    pub(crate) command: Bytes,
    /// The byte offset of the end of the line. Approximate if the source is not UTF-8.
    pub(super) offset: u64,
}

/// A group of consecutive lines, or the error that ended reading.
pub(crate) type LineChunk = Result<Vec<Line>, Failure>;

/// Starts reading a file, or stdin for `-`. Returns the receiver of the lines and the source's size, if known.
pub(crate) fn open(
    file: &Path,
    lines: Lines,
) -> Result<(mpsc::Receiver<LineChunk>, Option<u64>), Failure> {
    let is_stdin = file == Path::new("-");
    let name = match is_stdin {
        true => "stdin".to_owned(),
        false => file.display().to_string(),
    };
    let failed = move |e| Failure::other(format!("cannot read {name}: {e}"));
    let (source, total): (Box<dyn Read + Send>, _) = if is_stdin {
        (Box::new(io::stdin()), None)
    } else {
        let opened = File::open(file).map_err(&failed)?;
        let metadata = opened.metadata().map_err(&failed)?;
        (
            Box::new(opened),
            metadata.is_file().then_some(metadata.len()),
        )
    };
    let (sender, chunks) = mpsc::channel(READ_AHEAD_CHUNKS);
    thread::spawn(move || {
        if let Err(error) = read(source, lines, &sender) {
            let _ignored = sender.blocking_send(Err(failed(error)));
        }
    });
    Ok((chunks, total))
}

/// Returns a digest of a file, or of stdin for `-`. A pipe has none, because it can be read only once.
pub(super) fn digest(file: &Path) -> Result<Option<u64>, Failure> {
    let read = || -> io::Result<Option<u64>> {
        let opened = match file == Path::new("-") {
            true => File::from(io::stdin().as_fd().try_clone_to_owned()?),
            // Opening a named pipe would take it away from the reader.
            false if !file.metadata()?.is_file() => return Ok(None),
            false => File::open(file)?,
        };
        if !opened.metadata()?.is_file() {
            return Ok(None);
        }
        let (mut hasher, mut buffer, mut offset) = (Sha256::new(), vec![0; 1 << 20], 0);
        while let length @ 1.. = opened.read_at(&mut buffer, offset)? {
            hasher.update(&buffer[..length]);
            offset += length as u64;
        }
        let hash = hasher.finalize();
        Ok(Some(u64::from_be_bytes(std::array::from_fn(|at| hash[at]))))
    };
    read().map_err(|error| Failure::other(format!("cannot read {}: {error}", file.display())))
}

/// Reads lines until the input ends, an error occurs or the receiver is dropped.
fn read(
    mut source: impl Read,
    mut lines: Lines,
    sender: &mpsc::Sender<LineChunk>,
) -> io::Result<()> {
    let mut bytes = 0;
    loop {
        let mut chunk = Vec::new();
        while chunk.len() < MAX_CHUNK_LINES {
            match lines.take() {
                Ok(Some(line)) if line.bytes.is_empty() => {}
                Ok(Some(line)) => chunk.push(Line {
                    number: line.number,
                    command: line.bytes,
                    offset: u64::saturating_sub(bytes, lines.waiting() as u64),
                }),
                Err(error) if chunk.is_empty() => return Err(error.into()),
                // `take` returns the error again after the preceding lines have been sent.
                Ok(None) | Err(_) => break,
            }
        }
        // Send the buffered lines before blocking on more input.
        if !chunk.is_empty() {
            if sender.blocking_send(Ok(chunk)).is_err() {
                return Ok(());
            }
        } else if lines.has_ended() {
            return Ok(());
        } else {
            bytes += lines.read(&mut source)? as u64;
        }
    }
}

#[cfg(test)]
mod tests {
    use coracle_node::text::MAX_LINE_BYTES;

    use super::*;

    fn read_all(text: &'static [u8]) -> Vec<(u64, Vec<u8>, u64)> {
        let (sender, mut receiver) = mpsc::channel(16);
        read(text, Lines::commands(MAX_LINE_BYTES), &sender).expect("readable");
        drop(sender);
        let mut lines = Vec::new();
        while let Some(chunk) = receiver.blocking_recv() {
            for line in chunk.expect("readable") {
                lines.push((line.number, line.command.to_vec(), line.offset));
            }
        }
        lines
    }

    #[test]
    fn lines_keep_their_numbers_and_bytes_and_empty_ones_are_skipped() {
        let lines = read_all(b"put a 1\n\nput b \xff\r\n  \nput c 3");
        assert_eq!(
            lines,
            [
                (1, b"put a 1".to_vec(), 8),
                (3, b"put b \xff".to_vec(), 18),
                (4, b"  ".to_vec(), 21),
                (5, b"put c 3".to_vec(), 28),
            ]
        );
    }
}
