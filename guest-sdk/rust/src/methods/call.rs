//! The arguments and the result of one call.

use std::fmt;
use std::marker::PhantomData;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{HOOKS, Refusal, Shape, Signature, listed, ordered_shape, shortened, trace};
use crate::json::{self, Arguments, Writer};

/// Why a call has no result.
#[derive(Debug)]
pub enum Failure {
    /// The method has not run.
    BadCall(String),
    /// It has.
    Refused(Refusal),
}

/// The arguments of a call, as far as they are not read yet.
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

    /// The parameter whose value is next.
    ///
    /// # Errors
    /// The method has none of that name, or the arguments are no JSON object.
    pub fn next_name(&mut self) -> Result<Option<&'static str>, Failure> {
        let names = self.signature.params.iter().map(|it| it.name);
        while let Some(name) = self.arguments.name().map_err(|it| self.unread(it))? {
            if let Some(name) = names.clone().find(|it| *it == name) {
                self.name = name;
                return Ok(Some(name));
            }
            // A hook names only the arguments that it wants.
            if !HOOKS.contains(&self.signature.name) {
                let (name, known) = (shortened(&name), listed(names));
                return Err(self.bad(format_args!(" has no parameter {name:?}; it has {known}")));
            }
            self.arguments.pass().map_err(|it| self.unread(it))?;
        }
        Ok(None)
    }

    /// Reads the value of that parameter.
    ///
    /// # Errors
    /// It is of another type, or the second one.
    #[inline]
    pub fn read<T: Deserialize<'a>>(&mut self, place: &mut Option<T>) -> Result<(), Failure> {
        let value = self.arguments.value().map_err(|it| self.unread(it))?;
        match place.replace(value) {
            None => Ok(()),
            Some(_) => Err(self.bad(format_args!(" has got `{}` twice", self.name))),
        }
    }

    /// The value of an argument that is left out and has no default.
    ///
    /// # Errors
    /// It is no `Option`.
    pub fn absent<T: Deserialize<'a>>(&self, name: &str) -> Result<T, Failure> {
        trace::absent().ok_or_else(|| self.bad(format_args!(" needs the argument `{name}`")))
    }

    /// Whether a parameter of this type needs no argument.
    pub fn is_option<T: Deserialize<'a>>() -> bool {
        trace::absent::<T>().is_some()
    }

    /// Appends the result of a method.
    ///
    /// # Errors
    /// It has refused.
    ///
    /// # Panics
    /// The result's own `Serialize` fails.
    #[inline]
    pub fn answer<T: Serialize>(
        result: Result<T, Refusal>,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let value = result.map_err(Failure::Refused)?;
        Writer::answer(&value, out).expect("a result's Serialize does not fail");
        Ok(())
    }

    #[cold]
    fn unread(&self, error: json::Error) -> Failure {
        self.bad(format_args!(": {}", self.arguments.placed(error)))
    }

    #[cold]
    fn bad(&self, why: fmt::Arguments<'_>) -> Failure {
        Failure::BadCall(format!("{}{why}", self.signature.name))
    }
}

/// An identifier without `r#`, and without the underscore that marks it as unused.
pub const fn wire_name(identifier: &'static str) -> &'static str {
    match identifier.as_bytes() {
        [b'r', b'#', ..] => identifier.split_at(2).1,
        [b'_', b'a'..=b'z', ..] => identifier.split_at(1).1,
        _ => identifier,
    }
}

/// The return type of a method. Its own functions go before those of a trait, which tells a `Result` from other types.
#[derive(Debug)]
pub struct Returns<T>(pub PhantomData<T>);

impl<T, E> Returns<Result<T, E>> {
    /// What the method has returned, with the error as a refusal.
    ///
    /// # Errors
    /// It has refused.
    #[inline]
    pub fn settle(self, returned: Result<T, E>) -> Result<T, Refusal>
    where
        E: Into<Refusal>,
    {
        returned.map_err(Into::into)
    }

    /// The type of a success.
    pub fn success(self) -> Typed<T> {
        Typed(PhantomData)
    }
}

/// For the return types that are no `Result`.
pub trait Infallible<T>: Sized {
    /// What the method has returned.
    ///
    /// # Errors
    /// None.
    #[inline]
    fn settle(self, returned: T) -> Result<T, Refusal> {
        Ok(returned)
    }

    /// The type itself.
    fn success(self) -> Typed<T> {
        Typed(PhantomData)
    }
}

impl<T> Infallible<T> for Returns<T> {}

/// The type of a result or of an event.
#[derive(Debug)]
pub struct Typed<T>(pub PhantomData<T>);

impl<'de, T: Deserialize<'de>> Typed<T> {
    /// Its JSON Schema.
    pub fn shape(self) -> Shape {
        ordered_shape::<T>()
    }
}

/// For the types without `Deserialize`, which tell nothing of themselves without a value.
pub trait Untyped: Sized {
    /// Anything.
    fn shape(self) -> Shape {
        json!({})
    }
}

impl<T> Untyped for Typed<T> {}
