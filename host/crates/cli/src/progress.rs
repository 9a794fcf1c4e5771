//! Reports progress: as a bar if stderr is a terminal, and otherwise as a line every few seconds.

use std::future::Future;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use indicatif::{HumanDuration, ProgressBar, ProgressStyle};

use super::console;

/// The interval between progress lines if stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between status updates if stderr is a terminal.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between spinner frames.
const TICK: Duration = Duration::from_millis(120);

/// The unit in which progress is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Bytes,
    Commands,
    Fsms,
}

/// A progress indicator for countable work, whose total may be unknown.
#[derive(Debug)]
pub(super) struct Progress {
    label: String,
    unit: Unit,
    total: Option<u64>,
    renderer: Renderer,
    added: AtomicU64,
}

#[derive(Debug)]
enum Renderer {
    Bar(ProgressBar),
    Lines {
        started: Instant,
        last: Mutex<Instant>,
    },
}

impl Progress {
    pub(super) fn new(label: impl Into<String>, unit: Unit, total: Option<u64>) -> Self {
        let label = label.into();
        let renderer = if console::stderr_is_terminal() {
            let bar = total.map_or_else(ProgressBar::new_spinner, ProgressBar::new);
            bar.set_style(style(unit, total.is_some()));
            bar.set_message(label.clone());
            Renderer::Bar(bar)
        } else {
            let started = Instant::now();
            Renderer::Lines {
                started,
                last: Mutex::new(started),
            }
        };
        Self {
            label,
            unit,
            total,
            renderer,
            added: AtomicU64::new(0),
        }
    }

    /// Adds to the completed amount.
    pub(super) fn add(&self, more: u64) {
        self.set(self.added.fetch_add(more, Ordering::Relaxed) + more);
    }

    /// Sets the completed amount.
    pub(super) fn set(&self, done: u64) {
        match &self.renderer {
            Renderer::Bar(bar) => bar.set_position(done),
            Renderer::Lines { started, last } => {
                // A poisoned lock only means that another thread panicked while it printed.
                let mut last = last.lock().unwrap_or_else(|e| e.into_inner());
                if last.elapsed() >= LINE_INTERVAL {
                    *last = Instant::now();
                    console::message(&line(
                        &self.label,
                        self.unit,
                        done,
                        self.total,
                        started.elapsed(),
                    ));
                }
            }
        }
    }

    /// Awaits `work`, and periodically shows the status text that `fetch_status` returns.
    pub(super) async fn during<T>(
        &self,
        work: impl Future<Output = T>,
        fetch_status: impl AsyncFn() -> Option<String>,
    ) -> T {
        let label = &self.label;
        let interval = match self.renderer {
            Renderer::Bar(_) => STATUS_INTERVAL,
            Renderer::Lines { .. } => LINE_INTERVAL,
        };
        let show = |message: Option<String>| match (&self.renderer, message) {
            (Renderer::Bar(bar), Some(message)) => bar.set_message(format!("{label}: {message}")),
            (Renderer::Bar(bar), None) => bar.set_message(label.clone()),
            (Renderer::Lines { .. }, Some(message)) => {
                console::message(&format!("{label}: {message}"))
            }
            // `set` prints the amount separately.
            (Renderer::Lines { .. }, None) => {}
        };
        poll_while(work, interval, fetch_status, show).await
    }

    /// Removes the progress bar.
    pub(super) fn finish(&self) {
        if let Renderer::Bar(bar) = &self.renderer {
            bar.finish_and_clear();
        }
    }
}

fn style(unit: Unit, bounded: bool) -> ProgressStyle {
    let template = match (unit, bounded) {
        (Unit::Bytes, true) => "{msg} [{bar:30}] {bytes}/{total_bytes} {bytes_per_sec} eta {eta}",
        (Unit::Bytes, false) => "{msg} {spinner} {bytes} {bytes_per_sec}",
        (Unit::Commands | Unit::Fsms, true) => "{msg} [{bar:30}] {pos}/{len} {per_sec} eta {eta}",
        (Unit::Commands | Unit::Fsms, false) => "{msg} {spinner} {pos} {per_sec}",
    };
    let style = ProgressStyle::with_template(template);
    style
        .expect("invariant: the templates above are valid")
        .progress_chars("=> ")
}

fn line(label: &str, unit: Unit, done: u64, total: Option<u64>, elapsed: Duration) -> String {
    let word = match unit {
        Unit::Bytes => "bytes",
        Unit::Commands => "commands",
        Unit::Fsms => "fsms",
    };
    let of = total.map_or_else(String::new, |total| {
        let percent = done.saturating_mul(100).checked_div(total).unwrap_or(100);
        format!(" of {total} ({percent} %)")
    });
    let rate = done as f64 / elapsed.as_secs_f64();
    let left = total.and_then(|total| {
        Duration::try_from_secs_f64(total.saturating_sub(done) as f64 / rate).ok()
    });
    let left = left.map_or_else(String::new, |left| {
        format!(", {} left", HumanDuration(left))
    });
    format!(
        "{label}: {done}{of} {word} after {}, {rate:.0} {word}/s{left}",
        HumanDuration(elapsed)
    )
}

/// Awaits `work` while showing a spinner, or periodic lines with the elapsed time.
pub(super) async fn during<T>(label: &str, work: impl Future<Output = T>) -> T {
    with_status(label, work, || std::future::ready(None)).await
}

/// Like [`during`], and shows the text that `status` returns.
pub(super) async fn with_status<T, F: Future<Output = Option<String>>>(
    label: &str,
    work: impl Future<Output = T>,
    status: impl Fn() -> F,
) -> T {
    if console::stderr_is_terminal() {
        let spinner = ProgressBar::new_spinner().with_message(label.to_owned());
        spinner.enable_steady_tick(TICK);
        let show = |text: Option<String>| {
            spinner.set_message(
                text.map_or_else(|| label.to_owned(), |text| format!("{label}: {text}")),
            );
        };
        let result = poll_while(work, STATUS_INTERVAL, async || status().await, show).await;
        spinner.finish_and_clear();
        return result;
    }
    let started = Instant::now();
    let show = |text: Option<String>| {
        let text = text.unwrap_or_else(|| HumanDuration(started.elapsed()).to_string());
        console::message(&format!("{label}: {text}"));
    };
    poll_while(work, LINE_INTERVAL, async || status().await, show).await
}

/// Runs blocking `work`, and shows a spinner if stderr is a terminal.
pub(super) fn spinning<T>(label: &'static str, work: impl FnOnce() -> T) -> T {
    let spinner = ProgressBar::new_spinner().with_message(label);
    spinner.enable_steady_tick(TICK);
    let result = work();
    spinner.finish_and_clear();
    result
}

/// Awaits `work`, and passes the result of `fetch_status` to `show` at each interval.
async fn poll_while<T>(
    work: impl Future<Output = T>,
    interval: Duration,
    fetch_status: impl AsyncFn() -> Option<String>,
    show: impl Fn(Option<String>),
) -> T {
    let report = async {
        loop {
            tokio::time::sleep(interval).await;
            show(fetch_status().await);
        }
    };
    tokio::select! {
        result = work => result,
        () = report => unreachable!("invariant: the loop has no end"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_says_how_far_it_is() {
        let second = Duration::from_secs(1);
        let text = line("uploading", Unit::Bytes, 50, Some(200), second);
        assert_eq!(
            text,
            "uploading: 50 of 200 (25 %) bytes after 1 second, 50 bytes/s, 3 seconds left"
        );
        let text = line("applying", Unit::Commands, 7, None, second);
        assert_eq!(text, "applying: 7 commands after 1 second, 7 commands/s");
        assert!(line("x", Unit::Bytes, 0, Some(0), second).contains("100 %"));
    }
}
