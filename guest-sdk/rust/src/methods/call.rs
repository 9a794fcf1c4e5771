//! Decodes the arguments of a method call and encodes its result.

use std::fmt;
use std::marker::PhantomData;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    LIFECYCLE_METHODS, Refusal, Shape, Signature, listed, ordered_shape, timer, trace,
    truncate_name,
};
use crate::json::{self, Arguments, Writer};

/// The longest default that the schema declares, in bytes of JSON.
const MAX_DEFAULT_BYTES: usize = 1024;

/// The reason that a call failed.
#[derive(Debug)]
pub enum Failure {
    /// The method name or the arguments are invalid, so the method did not run.
    BadCall(String),
    /// The method ran, and the call was refused.
    Refused(Refusal),
}

/// An incremental parser for the arguments of a call.
pub struct Call<'a> {
    signature: &'static Signature,
    pub(super) arguments: Arguments<'a>,
    /// The parameter whose value is next.
    name: &'static str,
}

impl fmt::Debug for Call<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.signature.name)
    }
}

impl<'a> Call<'a> {
    #[inline]
    pub(super) fn new(signature: &'static Signature, arguments: &'a str) -> Self {
        Self {
            signature,
            arguments: Arguments::new(arguments),
            name: "",
        }
    }

    /// Returns the name of the next argument, or `None` after the last argument.
    ///
    /// # Errors
    /// Fails if the method has no such parameter, or the arguments are not a JSON object.
    pub fn next_name(&mut self) -> Result<Option<&'static str>, Failure> {
        let names = self.signature.params.iter().map(|param| param.name);
        while let Some(name) = self
            .arguments
            .name()
            .map_err(|error| self.invalid_argument(error))?
        {
            if let Some(name) = names.clone().find(|param| *param == name) {
                self.name = name;
                return Ok(Some(name));
            }
            // A lifecycle method may declare only the parameters that it needs.
            if !LIFECYCLE_METHODS.contains(&self.signature.name) {
                let (name, known) = (truncate_name(&name), listed(names));
                return Err(self.bad(format_args!(" has no parameter {name:?}; it has {known}")));
            }
            self.arguments
                .pass()
                .map_err(|error| self.invalid_argument(error))?;
        }
        Ok(None)
    }

    /// Reads the value of the current argument into `place`.
    ///
    /// # Errors
    /// Fails if the value has the wrong type, or the argument is a duplicate.
    #[inline]
    pub fn read<T: Deserialize<'a>>(&mut self, place: &mut Option<T>) -> Result<(), Failure> {
        let value = self
            .arguments
            .value()
            .map_err(|error| self.invalid_argument(error))?;
        match place.replace(value) {
            None => Ok(()),
            Some(_) => Err(self.bad(format_args!(" has got `{}` twice", self.name))),
        }
    }

    /// Returns `None` as the value of an omitted argument that has no default.
    ///
    /// # Errors
    /// Fails if `T` is not an `Option`.
    pub fn absent<T: Deserialize<'a>>(&self, name: &str) -> Result<T, Failure> {
        trace::absent().ok_or_else(|| self.bad(format_args!(" needs the argument `{name}`")))
    }

    /// Returns whether an argument of type `T` may be omitted.
    pub fn is_option<T: Deserialize<'a>>() -> bool {
        trace::absent::<T>().is_some()
    }

    /// Appends the result of a method to `out`.
    ///
    /// # Errors
    /// Fails if the method refused the call.
    ///
    /// # Panics
    /// Panics if the result's `Serialize` implementation fails.
    #[inline]
    pub fn answer<T: Serialize>(
        result: Result<T, Refusal>,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let value = result.map_err(Failure::Refused)?;
        Writer::answer(&value, out).expect("cannot serialize the result");
        Ok(())
    }

    #[cold]
    fn invalid_argument(&self, error: json::Error) -> Failure {
        self.bad(format_args!(": {}", self.arguments.with_path(error)))
    }

    #[cold]
    fn bad(&self, why: fmt::Arguments<'_>) -> Failure {
        Failure::BadCall(format!("{}{why}", self.signature.name))
    }
}

/// Strips `r#`, or the underscore that marks an unused parameter, from an identifier.
pub const fn wire_name(identifier: &'static str) -> &'static str {
    match identifier.as_bytes() {
        [b'r', b'#', ..] => identifier.split_at(2).1,
        [b'_', b'a'..=b'z', ..] => identifier.split_at(1).1,
        _ => identifier,
    }
}

/// Dispatches on a method's return type. A `Result` uses the inherent methods, which take precedence, and other types
/// fall back to `Infallible`.
#[derive(Debug)]
pub struct Returns<T>(pub PhantomData<T>);

impl<T, E> Returns<Result<T, E>> {
    /// Converts the error of a method's return value to a refusal.
    ///
    /// # Errors
    /// Fails if the method returned an error.
    #[inline]
    pub fn settle(self, returned: Result<T, E>) -> Result<T, Refusal>
    where
        E: Into<Refusal>,
    {
        returned.map_err(Into::into)
    }

    /// Returns a marker for the `Ok` type.
    pub fn success(self) -> Typed<T> {
        Typed(PhantomData)
    }
}

/// The fallback for return types other than `Result`.
pub trait Infallible<T>: Sized {
    /// Wraps a method's return value in `Ok`.
    ///
    /// # Errors
    /// Never fails.
    #[inline]
    fn settle(self, returned: T) -> Result<T, Refusal> {
        Ok(returned)
    }

    /// Returns a marker for the return type.
    fn success(self) -> Typed<T> {
        Typed(PhantomData)
    }
}

impl<T> Infallible<T> for Returns<T> {}

/// A marker for the type of a result or an event.
#[derive(Debug)]
pub struct Typed<T>(pub PhantomData<T>);

impl<'de, T: Deserialize<'de>> Typed<T> {
    /// Returns the JSON Schema of `T`.
    pub fn shape(self) -> Shape {
        ordered_shape::<T>()
    }
}

/// The fallback for types without `Deserialize`, whose structure cannot be discovered without a value.
pub trait Untyped: Sized {
    /// Returns the schema that accepts any value.
    fn shape(self) -> Shape {
        json!({})
    }
}

impl<T> Untyped for Typed<T> {}

/// The default of a parameter, which the host needs to compare timers.
#[derive(Debug)]
pub struct Omitted<T>(pub T);

impl<T: Serialize> Omitted<T> {
    /// Returns the value as a timer would spell it.
    pub fn json(self) -> Option<Shape> {
        let mut json = Vec::new();
        Writer::answer(&self.0, &mut json).ok()?;
        // A long default would take the room of the types in the schema.
        let json = timer::canonical(&json).filter(|json| json.len() <= MAX_DEFAULT_BYTES)?;
        serde_json::from_slice(&json).ok()
    }
}

/// The fallback for types without `Serialize`.
pub trait Unserializable: Sized {
    /// Returns no value.
    fn json(self) -> Option<Shape> {
        None
    }
}

impl<T> Unserializable for Omitted<T> {}
