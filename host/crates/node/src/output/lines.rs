//! A line writer for streams that may block or fail.

use std::fmt;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::Level;

use super::{LogFormat, json};

/// The maximum bytes queued for a slow reader. Further lines are dropped.
const MAX_WAITING_BYTES: usize = 4 << 20;

/// The retry delay after `WouldBlock`.
const PAUSE: Duration = Duration::from_millis(10);

/// A lossy line writer. Each write must be one whole line, and succeeds immediately.
pub struct Lines {
    pub format: LogFormat,
    stream: Mutex<Stream>,
    /// The writer thread's queue, or `None` if callers write directly.
    waiting: Option<Mutex<LineQueue>>,
    changed: Condvar,
    dropped: AtomicU64,
}

struct Stream {
    to: Box<dyn Write + Send>,
    /// The number of dropped lines already reported on the stream.
    reported: u64,
    /// Whether the last write ended in the middle of a line.
    is_torn: bool,
}

#[derive(Default)]
struct LineQueue {
    lines: Vec<Vec<u8>>,
    /// The bytes that are queued or being written.
    bytes: usize,
}

impl Lines {
    /// Creates a synchronous writer, for a stream that can fail but never blocks.
    pub(super) fn direct(to: impl Write + Send + 'static, format: LogFormat) -> Arc<Self> {
        Self::new(Box::new(to), format, None)
    }

    /// Creates a writer with a background thread, for a stream that can block.
    pub(super) fn queued(
        to: impl Write + Send + 'static,
        format: LogFormat,
    ) -> io::Result<Arc<Self>> {
        let lines = Self::new(Box::new(to), format, Some(Mutex::default()));
        let own = Arc::clone(&lines);
        let thread = std::thread::Builder::new().name("stderr".to_owned());
        thread.spawn(move || own.run())?;
        Ok(lines)
    }

    fn new(
        to: Box<dyn Write + Send>,
        format: LogFormat,
        waiting: Option<Mutex<LineQueue>>,
    ) -> Arc<Self> {
        let (reported, is_torn) = (0, false);
        Arc::new(Self {
            format,
            stream: Mutex::new(Stream {
                to,
                reported,
                is_torn,
            }),
            waiting,
            changed: Condvar::new(),
            dropped: AtomicU64::new(0),
        })
    }

    /// Returns the number of dropped lines.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Writes a line, bypassing the log filter.
    pub fn say(&self, level: Level, text: &str) {
        self.push(self.line(level, text).as_bytes());
    }

    pub(super) fn wait_until_written(&self, timeout: Duration) {
        if let Some(waiting) = &self.waiting {
            drop(
                self.changed
                    .wait_timeout_while(lock(waiting), timeout, |queue| queue.bytes > 0),
            );
        }
    }

    fn line(&self, level: Level, text: &str) -> String {
        match self.format {
            LogFormat::Text => format!("{text}\n"),
            LogFormat::Json => json::message(level, text),
        }
    }

    fn push(&self, line: &[u8]) {
        let Some(mut waiting) = self.waiting.as_ref().map(lock) else {
            return self.write_now(line);
        };
        if waiting.bytes + line.len() > MAX_WAITING_BYTES {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        waiting.bytes += line.len();
        waiting.lines.push(line.to_vec());
        self.changed.notify_all();
    }

    fn run(&self) {
        while let Some(waiting) = &self.waiting {
            let some = self
                .changed
                .wait_while(lock(waiting), |queue| queue.lines.is_empty());
            let lines = std::mem::take(&mut some.unwrap_or_else(PoisonError::into_inner).lines);
            for line in lines {
                self.write_now(&line);
                lock(waiting).bytes -= line.len();
            }
            self.changed.notify_all();
        }
    }

    fn write_now(&self, line: &[u8]) {
        let mut stream = lock(&self.stream);
        let dropped = self.dropped();
        if dropped > stream.reported {
            let count = dropped - stream.reported;
            let text = format!("{count} log lines were dropped: stderr was blocked or failed");
            if stream.put(self.line(Level::WARN, &text).as_bytes()) {
                stream.reported = dropped;
            }
        }
        if !stream.put(line) {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Stream {
    /// Writes a line, and returns whether it was written completely.
    fn put(&mut self, mut line: &[u8]) -> bool {
        if self.is_torn && self.to.write_all(b"\n").is_err() {
            return false;
        }
        self.is_torn = false;
        while !line.is_empty() {
            match self.to.write(line) {
                Ok(written @ 1..) => {
                    line = &line[written..];
                    self.is_torn = !line.is_empty();
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    std::thread::sleep(PAUSE)
                }
                Ok(0) | Err(_) => return false,
            }
        }
        true
    }
}

impl Write for &Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl fmt::Debug for Lines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lines").finish_non_exhaustive()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn nobody_waits_for_a_reader_and_it_hears_how_many_lines_it_has_missed() {
        const LINES: u64 = 100;
        let (reader, writer) = io::pipe().unwrap();
        let lines = Lines::queued(writer, LogFormat::Text).unwrap();
        let long = "x".repeat(MAX_WAITING_BYTES / 10);

        (0..LINES).for_each(|_| lines.say(Level::INFO, &long));

        assert!(lines.dropped() >= LINES - 10);
        let mut read = BufReader::new(reader).lines().map(Result::unwrap);
        let mut accounted = 0;
        while accounted < LINES {
            let line = read.next().unwrap();
            let reported = line.split_once(" log lines were dropped");
            accounted += reported.map_or(1, |(count, _)| count.parse().unwrap());
        }
        assert_eq!(accounted, LINES);
    }
}
