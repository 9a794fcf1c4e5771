//! JSON errors and their locations.

use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;

use serde::de::{self, Expected, Unexpected};

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// A JSON error. It is boxed to keep stack frames small while a deeply nested state is processed.
#[derive(Debug)]
pub(crate) struct Error(Box<Details>);

#[derive(Debug)]
struct Details {
    message: Cow<'static, str>,
    /// The byte offset of the value that could not be read.
    offset: Option<usize>,
    path: String,
    loses: bool,
    /// The first field that the type does not have.
    unknown: Option<Unknown>,
}

#[derive(Debug)]
enum Unknown {
    /// The field's value begins at this offset.
    At(usize),
    /// The field is a member of the value that could not be read.
    Named(String),
}

/// Records the errors created during a probe (see `probe`), including those that serde discards to try another variant.
#[derive(Default)]
pub(super) struct Trace {
    pub(super) errors: usize,
    /// The types that serde expected in place of the probe's invalid value.
    pub(super) expected: Vec<String>,
}

thread_local! {
    /// Thread-local because serde's error constructors have no access to the deserializer.
    static TRACE: RefCell<Option<Trace>> = const { RefCell::new(None) };
}

pub(super) fn traced<T>(run: impl FnOnce() -> T) -> (T, Trace) {
    let outer = TRACE.replace(Some(Trace::default()));
    let result = run();
    (result, TRACE.replace(outer).unwrap_or_default())
}

impl Error {
    #[cold]
    pub(super) fn new(message: impl Into<Cow<'static, str>>) -> Self {
        Self(Box::new(Details {
            message: message.into(),
            offset: None,
            path: String::new(),
            loses: false,
            unknown: None,
        }))
    }

    /// Creates an error for a value that matches its type, but could only be read by losing data.
    pub(super) fn loss(message: String) -> Self {
        let mut error = Self::new(message);
        error.0.loses = true;
        error
    }

    /// Records the offset of an unknown field's value.
    pub(super) fn unknown_at(mut self, offset: usize) -> Self {
        self.0.unknown = Some(Unknown::At(offset));
        self
    }

    /// Returns the keys that lead to the unknown field in `text`, with `None` for each list item. The result is empty
    /// if the error is not about an unknown field.
    pub(crate) fn unknown_field_path(&self, text: &str) -> Vec<Option<String>> {
        match &self.0.unknown {
            Some(Unknown::At(offset)) => super::scan::keys(text, *offset),
            Some(Unknown::Named(name)) => {
                let owner = self.0.offset.map(|offset| super::scan::keys(text, offset));
                let mut keys = owner.unwrap_or_default();
                keys.push(Some(name.clone()));
                keys
            }
            None => Vec::new(),
        }
    }

    pub(crate) fn is_loss(&self) -> bool {
        self.0.loses
    }

    /// Records the offset of the offending value, unless a nested value has already recorded an offset.
    #[cold]
    pub(super) fn at(mut self, offset: usize) -> Self {
        self.place(offset);
        self
    }

    pub(super) fn place(&mut self, offset: usize) {
        self.0.offset.get_or_insert(offset);
    }

    /// Clears the location, for an error whose offsets refer to temporary text instead of the original input.
    pub(super) fn without_location(mut self) -> Self {
        (self.0.offset, self.0.unknown) = (None, None);
        self
    }

    /// Resolves the error's offset to a path in `text`.
    pub(crate) fn within(mut self, text: &str) -> Self {
        if let Some(offset) = self.0.offset {
            self.0.path = super::scan::path(text, offset);
        }
        self
    }

    /// Prepends a member name to the path.
    #[cold]
    pub(super) fn in_member(mut self, name: &str) -> Self {
        self.0.path.insert_str(0, &super::step(name));
        self
    }

    #[cold]
    pub(super) fn in_item(mut self, index: usize) -> Self {
        self.0.path.insert_str(0, &format!("[{index}]"));
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.path.trim_start_matches('.') {
            "" => f.write_str(&self.0.message),
            path => write!(f, "`{path}`: {}", self.0.message),
        }
    }
}

impl std::error::Error for Error {}

impl serde::ser::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::new(message.to_string())
    }
}

impl de::Error for Error {
    #[cold]
    fn custom<T: fmt::Display>(message: T) -> Self {
        let count = |trace: &mut Option<Trace>| trace.as_mut().map(|trace| trace.errors += 1);
        match TRACE.with_borrow_mut(count) {
            Some(()) => Self::new("nobody reads the error of a probe"),
            None => Self::new(message.to_string()),
        }
    }

    #[cold]
    fn unknown_field(name: &str, expected: &'static [&'static str]) -> Self {
        let mut error = Self::custom(<de::value::Error as de::Error>::unknown_field(
            name, expected,
        ));
        error.0.unknown = Some(Unknown::Named(name.to_owned()));
        error
    }

    #[cold]
    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        TRACE.with_borrow_mut(|trace| {
            if let (Some(trace), Unexpected::NewtypeStruct) = (trace, found) {
                trace.expected.push(expected.to_string());
            }
        });
        let found = match found {
            Unexpected::Unit => Unexpected::Other("null"),
            found => found,
        };
        Self::custom(format_args!("invalid type: {found}, expected {expected}"))
    }
}
