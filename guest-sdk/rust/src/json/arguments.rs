//! The named arguments of a call, read in one pass.

use std::borrow::Cow;
use std::ops::Range;

use serde::Deserialize;

use super::{Dialect, Error, Reader, Result};

/// The places of the values that can be written in several ways, in the order in which they end.
#[derive(Default)]
pub(crate) struct Spans {
    pub(crate) sets: Vec<Range<usize>>,
    pub(crate) decimals: Vec<Range<usize>>,
}

/// An object whose members each have a type of their own.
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
    pub(crate) fn set_origin(&mut self, is_from_machine: &'a dyn Fn() -> bool) {
        self.reader.is_from_machine = is_from_machine;
    }

    /// While this is `Some`, the reader records spans in it.
    pub(crate) fn spans(&mut self) -> &mut Option<Box<Spans>> {
        &mut self.reader.spans
    }

    /// The name of the next argument, or none at the end of the text.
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

    /// Passes over the value, and answers its spelling.
    pub(crate) fn pass(&mut self) -> Result<&'a str> {
        self.reader.scanner.value()
    }

    /// The error with the way to its value.
    pub(crate) fn placed(&self, error: Error) -> Error {
        error.within(self.reader.scanner.text)
    }
}
