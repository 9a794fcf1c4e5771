//! A reply with all that the node has said, also what this release does not know.

use std::ops::Deref;

use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error as _};
use serde_json::Value;

/// A reply or an event, and the JSON that it was read from.
///
/// The enums of this crate are closed. A state, role or event that is newer than they are is the nearest old one in `T`,
/// and [`word`](Self::word) says which it is. [`Client::exact`](crate::Client::exact) and
/// [`EventStream::next_exact`](crate::EventStream::next_exact) give these.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Exact<T> {
    pub(crate) known: T,
    pub(crate) json: Value,
}

impl<T> Exact<T> {
    /// The node's own word at a JSON pointer: `/fsms/0/state` of a status, `/type` of an event.
    ///
    /// A node sends a word that older clients would fail on beside the nearest one that they know: `exact_state` beside
    /// `state`. This prefers it.
    pub fn word(&self, pointer: &str) -> Option<&str> {
        let (parent, field) = pointer.rsplit_once('/')?;
        let exact = self.json.pointer(&format!("{parent}/exact_{field}"));
        exact.or_else(|| self.json.pointer(pointer))?.as_str()
    }

    /// All of it, with the fields that `T` does not have.
    pub fn json(&self) -> &Value {
        &self.json
    }

    /// What this release knows of it.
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
