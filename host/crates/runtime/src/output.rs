//! Forwards a plugin's output to the node's log line by line, and keeps its tail to explain failures.

use coracle_contract::printable;

use crate::log_limiter::LogHandle;

/// The size of the retained tail of a call's output, which holds any panic message.
const KEPT_BYTES: usize = 8 << 10;

/// The length at which a log line is split.
const LINE_BYTES: usize = 8 << 10;

/// The output of one instance. The guest cannot observe its state.
#[derive(Debug)]
pub(crate) struct Output {
    log_handle: LogHandle,
    /// The remaining log budget of the current call, in bytes.
    left: u64,
    /// The current unfinished line, whose level is `level`.
    line: Vec<u8>,
    level: u8,
    /// The tail of the current call's output.
    kept: Vec<u8>,
}

impl Output {
    pub(crate) fn new(log_handle: LogHandle, log_bytes: u64) -> Self {
        Self {
            log_handle,
            left: log_bytes,
            line: Vec::new(),
            level: 0,
            kept: Vec::new(),
        }
    }

    pub(crate) fn is_silent(&self) -> bool {
        self.log_handle.is_silent
    }

    pub(crate) fn set_silent(&mut self, is_silent: bool) {
        self.flush();
        self.log_handle.is_silent = is_silent;
    }

    pub(crate) fn begin_call(&mut self, log_bytes: u64) {
        self.flush();
        self.left = log_bytes;
        self.kept.clear();
    }

    /// Writes text that may end in the middle of a line.
    pub(crate) fn write(&mut self, level: u8, text: &[u8]) {
        self.keep(text);
        if self.log_handle.is_silent {
            return;
        }
        if level != self.level {
            self.flush();
            self.level = level;
        }
        let max_bytes = usize::try_from(self.left).unwrap_or(usize::MAX);
        let text = &text[..text.len().min(max_bytes)];
        self.left -= text.len() as u64;
        for piece in text.split_inclusive(|byte| *byte == b'\n') {
            let room = LINE_BYTES.saturating_sub(self.line.len());
            let (fits, more) = piece.split_at(piece.len().min(room));
            self.line.extend(fits);
            let shown = more.chunks(LINE_BYTES).all(|more| {
                let shown = self.flush();
                self.line.extend(more);
                shown
            });
            // Stop at the rate limit, because the guest's fuel does not cover processing the dropped text.
            if !shown || piece.ends_with(b"\n") && !self.flush() {
                self.line.clear();
                self.left = 0;
                break;
            }
        }
    }

    /// Writes a complete log message.
    pub(crate) fn write_message(&mut self, level: u8, text: &[u8]) {
        self.flush();
        self.write(level, text);
        self.keep(b"\n");
        self.flush();
    }

    /// Logs the current line, even if unfinished. Returns false if the rate limit dropped it.
    pub(crate) fn flush(&mut self) -> bool {
        let line = self.line.trim_ascii_end();
        let shown = line.is_empty() || self.log_handle.admits(line.len());
        if shown && !line.is_empty() {
            self.log_handle
                .log(self.level, &printable(&String::from_utf8_lossy(line)));
        }
        self.line.clear();
        shown
    }

    /// The last lines that this call has written.
    pub(crate) fn last_lines(&self) -> Vec<String> {
        let kept = &self.kept[self.kept.len().saturating_sub(KEPT_BYTES)..];
        let text = String::from_utf8_lossy(kept);
        let lines = text.lines().map(str::trim_end);
        let lines = lines.filter(|line| !line.is_empty());
        lines.map(|line| printable(line).into_owned()).collect()
    }

    fn keep(&mut self, text: &[u8]) {
        self.kept
            .extend(&text[text.len().saturating_sub(KEPT_BYTES)..]);
        if self.kept.len() > 2 * KEPT_BYTES {
            self.kept.drain(..self.kept.len() - KEPT_BYTES);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output() -> Output {
        Output::new(LogHandle::default(), 1 << 20)
    }

    #[test]
    fn a_line_is_one_however_many_writes_it_takes() {
        let mut output = output();
        for part in ["panic: ", "index", " 5\ngorou"] {
            output.write(3, part.as_bytes());
        }
        assert_eq!(output.line, b"gorou");
        assert_eq!(output.last_lines(), ["panic: index 5", "gorou"]);
        output.write_message(3, b"a message");
        assert_eq!(output.line, b"");
        output.begin_call(1 << 20);
        assert_eq!(output.last_lines(), [""; 0]);
    }

    #[test]
    fn the_end_is_kept_of_what_is_too_long_for_the_log() {
        let mut output = Output::new(LogHandle::default(), 9);
        for number in 0..100_000 {
            output.write(2, format!("{number}\n").as_bytes());
        }
        let lines = output.last_lines();
        assert_eq!(lines.last().map(String::as_str), Some("99999"));
        assert!(lines.len() < KEPT_BYTES / 5, "{}", lines.len());
        assert!(output.kept.capacity() <= 8 * KEPT_BYTES);
    }

    #[test]
    fn a_line_without_end_is_bounded() {
        let mut output = output();
        output.write(2, &[b'a'; 5 * LINE_BYTES / 2]);
        assert_eq!(output.line.len(), LINE_BYTES / 2);
    }

    #[test]
    fn a_plugin_that_writes_more_than_the_node_shows_costs_no_more_time() {
        let mut output = output();
        output.write(2, &b"a\n".repeat(100_000));
        assert_eq!(output.left, 0);
    }
}
