//! Deserializes enum values from newer nodes as the closest variant that this release knows.
//!
//! Only response fields use this fallback. The enums themselves stay strict, because nodes also use them to parse
//! requests, and must not mistake an unknown role for another.

use serde::de::value::{Error, StrDeserializer};
use serde::de::{Deserialize, DeserializeOwned, Deserializer};

use crate::{FsmState, MemberRole, Outcome, Role, Stage};

/// An enum with a fallback variant for unknown names.
pub(crate) trait Nearest: DeserializeOwned {
    /// The fallback, which is the variant that promises the least.
    const NEAREST: Self;
}

impl Nearest for FsmState {
    const NEAREST: Self = Self::Waiting;
}

impl Nearest for MemberRole {
    const NEAREST: Self = Self::Learner;
}

impl Nearest for Outcome {
    const NEAREST: Self = Self::Unknown;
}

impl Nearest for Role {
    const NEAREST: Self = Self::Read;
}

impl Nearest for Stage {
    const NEAREST: Self = Self::Unknown;
}

/// Returns the variant with the given name, or `None` if the name is unknown.
pub(crate) fn known<T: DeserializeOwned>(word: &str) -> Option<T> {
    T::deserialize(StrDeserializer::<Error>::new(word)).ok()
}

/// Deserializes a variant, using the fallback for an unknown name. For use with `#[serde(deserialize_with)]`.
pub(crate) fn word<'de, T: Nearest, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    // Binary formats encode variants as numbers.
    if !from.is_human_readable() {
        return T::deserialize(from);
    }
    Ok(known(&String::deserialize(from)?).unwrap_or(T::NEAREST))
}

/// Deserializes an optional variant, using the fallback for an unknown name.
pub(crate) fn optional<'de, T: Nearest, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    #[derive(serde::Deserialize)]
    #[serde(transparent, bound = "")]
    struct Word<T: Nearest>(#[serde(deserialize_with = "word")] T);
    Ok(Option::deserialize(from)?.map(|Word(value)| value))
}
