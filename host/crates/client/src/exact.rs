//! A response that preserves the node's original JSON, including values that this release does not know.

use std::ops::Deref;

use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error as _};
use serde_json::Value;

/// A response or event, together with its original JSON.
///
/// This crate's enums cannot represent states, roles or events from newer releases. `T` contains the closest known
/// variant, and [`word`](Self::word) returns the original value. See [`Client::exact`](crate::Client::exact) and
/// [`EventStream::next_exact`](crate::EventStream::next_exact).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Exact<T> {
    pub(crate) known: T,
    pub(crate) json: Value,
}

impl<T> Exact<T> {
    /// Returns the original string at a JSON pointer, such as `/fsms/0/state` in a status or `/type` in an event.
    ///
    /// If older clients cannot parse a value, the node sends a fallback in the usual field, such as `state`, and the
    /// actual value in `exact_state`. This method prefers the `exact_` field.
    pub fn word(&self, pointer: &str) -> Option<&str> {
        let (parent, field) = pointer.rsplit_once('/')?;
        let exact = self.json.pointer(&format!("{parent}/exact_{field}"));
        exact.or_else(|| self.json.pointer(pointer))?.as_str()
    }

    /// Returns the complete JSON, including fields that `T` lacks.
    pub fn json(&self) -> &Value {
        &self.json
    }

    /// Returns the deserialized value and discards the JSON.
    pub fn into_known(self) -> T {
        self.known
    }
}

impl<T> Deref for Exact<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.known
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Exact<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(from)?;
        let known = T::deserialize(&json).map_err(D::Error::custom)?;
        Ok(Self { known, json })
    }
}
