//! Parses the named arguments of a call in one pass.

use std::borrow::Cow;
use std::ops::Range;

use serde::Deserialize;

use super::{Dialect, Error, Reader, Result};

/// The byte ranges of values that have several equivalent encodings, ordered by end offset.
#[derive(Default)]
pub(crate) struct Spans {
    pub(crate) sets: Vec<Range<usize>>,
    pub(crate) decimals: Vec<Range<usize>>,
}

/// A parser for a JSON object whose members are each deserialized into a different type.
pub(crate) struct Arguments<'a> {
    reader: Reader<'a, 'a>,
    is_first: bool,
}

impl<'a> Arguments<'a> {
    #[inline]
    pub(crate) fn new(text: &'a str) -> Self {
        Self {
            reader: Reader::new(text, Dialect::Command),
            is_first: true,
        }
    }

    #[inline]
    pub(crate) fn set_origin(&mut self, is_from_machine: &'a dyn Fn() -> bool, is_timer: bool) {
        self.reader.is_timer = is_timer;
        self.reader.is_from_machine = is_from_machine;
    }

    /// Returns the recorded spans. Set the option to `Some` to enable recording.
    pub(crate) fn spans(&mut self) -> &mut Option<Box<Spans>> {
        &mut self.reader.spans
    }

    /// Returns the name of the next argument, or `None` at the end of the input.
    pub(crate) fn name(&mut self) -> Result<Option<Cow<'a, str>>> {
        let scanner = &mut self.reader.scanner;
        let is_first = std::mem::take(&mut self.is_first);
        if is_first && !scanner.take(b'{') {
            return match scanner.is_at_end() {
                true => Ok(None),
                false => Err(Error::new("the arguments are no JSON object")),
            };
        }
        if scanner.take(b'}') {
            return self.reader.finish().map(|()| None);
        }
        if !is_first {
            scanner.expect(b',')?;
        }
        let name = scanner.string()?;
        scanner.expect(b':').map(|()| Some(name))
    }

    #[inline]
    pub(crate) fn value<T: Deserialize<'a>>(&mut self) -> Result<T> {
        self.reader.typed()
    }

    /// Skips the next value and returns its JSON text.
    pub(crate) fn pass(&mut self) -> Result<&'a str> {
        self.reader.scanner.value()
    }

    /// Adds the path of the offending value to the error.
    pub(crate) fn with_path(&self, error: Error) -> Error {
        error.within(self.reader.scanner.text)
    }
}
