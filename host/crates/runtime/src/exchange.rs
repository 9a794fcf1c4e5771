//! Streams a snapshot between the guest's thread and the caller's thread.
//!
//! Imports can use only data that the store owns, but sinks and sources are borrowed from the caller. Such a call
//! therefore runs on its own thread, with a guest-sized stack, while the caller's thread serves it.
//!
//! A *guest* is a running instance of a plugin.

use std::cell::Cell;
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use coracle_contract::{Fault, Sink, Source};
use rustix::time::{ClockId, clock_gettime};

use crate::engine::STACK_BYTES;
use crate::fault::HostError;
use crate::urgency::Urgency;

/// The chunk size between the threads, regardless of the sizes that the guest reads or writes.
const CHUNK_BYTES: usize = 64 << 10;

/// The maximum number of chunks queued for a sink.
const CHUNKS_IN_FLIGHT: usize = 4;

thread_local! {
    static HELPER_CPU_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Returns the CPU time of this thread's `snapshot` and `restore` calls, which its own CPU clock does not include.
pub fn time_beside() -> Duration {
    HELPER_CPU_TIME.get()
}

/// The guest's end of a sink. Buffered bytes are flushed on drop.
#[derive(Debug)]
pub(crate) struct SinkPort {
    chunks: BufWriter<Outgoing>,
    pub(crate) limit: u64,
    remaining_bytes: u64,
}

#[derive(Debug)]
struct Outgoing(SyncSender<Vec<u8>>);

impl Write for Outgoing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        let sent = self.0.send(chunk.to_vec());
        sent.map_err(|_| ErrorKind::BrokenPipe)?;
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SinkPort {
    /// Writes `bytes`, or returns false if they would exceed the snapshot's limit.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<bool, HostError> {
        let Some(remaining_bytes) = self.remaining_bytes.checked_sub(bytes.len() as u64) else {
            return Ok(false);
        };
        self.remaining_bytes = remaining_bytes;
        let written = self.chunks.write_all(bytes);
        written.map_err(|_| HostError("cannot write the snapshot".into()))?;
        Ok(true)
    }
}

/// The guest's end of a source.
#[derive(Debug)]
pub(crate) struct SourcePort(BufReader<Incoming>);

#[derive(Debug)]
struct Incoming {
    requests: SyncSender<usize>,
    chunks: Receiver<Vec<u8>>,
    ended: bool,
}

impl Read for Incoming {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.ended || into.is_empty() {
            return Ok(0);
        }
        let asked = self.requests.send(into.len());
        asked.map_err(|_| ErrorKind::BrokenPipe)?;
        let chunk = self.chunks.recv().map_err(|_| ErrorKind::BrokenPipe)?;
        self.ended = chunk.is_empty();
        into[..chunk.len()].copy_from_slice(&chunk);
        Ok(chunk.len())
    }
}

impl SourcePort {
    /// Reads `len` bytes, or fewer at the end of the source.
    pub(crate) fn read(&mut self, len: usize) -> Result<Vec<u8>, HostError> {
        let mut bytes = Vec::new();
        let read = self.0.by_ref().take(len as u64).read_to_end(&mut bytes);
        read.map_err(|_| HostError("cannot read the snapshot".into()))?;
        Ok(bytes)
    }
}

/// Runs `call` on a new thread while this thread writes to `sink`. The call consumes the port, which ends the stream.
pub(crate) fn with_sink<T: Send>(
    sink: &mut dyn Sink,
    limit: u64,
    call: impl FnOnce(SinkPort) -> Result<T, Fault> + Send,
) -> Result<T, Fault> {
    let (chunks, receiver) = sync_channel(CHUNKS_IN_FLIGHT);
    let port = SinkPort {
        chunks: BufWriter::with_capacity(CHUNK_BYTES, Outgoing(chunks)),
        limit,
        remaining_bytes: limit,
    };
    run_concurrently(
        move || call(port),
        move || {
            receiver
                .iter()
                .try_for_each(|chunk: Vec<u8>| sink.write(&chunk))
        },
    )
}

/// Runs `call` on a thread of its own while this thread reads for it from `source`.
pub(crate) fn with_source<T: Send>(
    source: &mut dyn Source,
    call: impl FnOnce(SourcePort) -> Result<T, Fault> + Send,
) -> Result<T, Fault> {
    let (requests, asked) = sync_channel(1);
    let (sender, chunks) = sync_channel(1);
    let incoming = Incoming {
        requests,
        chunks,
        ended: false,
    };
    let port = SourcePort(BufReader::with_capacity(CHUNK_BYTES, incoming));
    run_concurrently(
        move || call(port),
        move || {
            for max_bytes in asked {
                let chunk = source.read(max_bytes)?;
                if chunk.len() > max_bytes {
                    let given = chunk.len();
                    return Err(format!(
                        "the snapshot source returned {given} bytes, expected at most {max_bytes}"
                    ));
                }
                if sender.send(chunk).is_err() {
                    break;
                }
            }
            Ok(())
        },
    )
}

/// Runs `call` on a new thread and `serve` on this one. An error from `serve` is the root cause, so it takes
/// precedence.
fn run_concurrently<T: Send>(
    call: impl FnOnce() -> Result<T, Fault> + Send,
    serve: impl FnOnce() -> Result<(), String>,
) -> Result<T, Fault> {
    thread::scope(|scope| {
        let guest = thread::Builder::new()
            .name("coracle-state".into())
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, || {
                // On failure, the thread keeps its parent's priority.
                let _unchanged = Urgency::Patient.apply();
                (call(), clock_gettime(ClockId::ThreadCPUTime))
            })
            .map_err(|error| Fault::NoRoom(format!("cannot start a thread: {error}")))?;
        let served = serve();
        let (result, cpu_time) = guest
            .join()
            .map_err(|_| Fault::Host("a guest call panicked".into()))?;
        HELPER_CPU_TIME.set(time_beside() + Duration::try_from(cpu_time).unwrap_or_default());
        served.map_err(Fault::Host)?;
        result
    })
}
