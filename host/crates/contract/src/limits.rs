//! The resource limits of a state machine.
//!
//! *Fuel* is a deterministic measure of the instructions that a plugin executes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Generates [`Limits`] from a list of names, defaults and docs. The order is the storage order, so append new limits.
macro_rules! limits {
    ($($(#[doc = $doc:literal])+ $name:ident = $default:expr,)+) => {
        /// The resource limits of one state machine. They are replicated and change only through log entries, because a
        /// command that exceeds a limit must exceed it on every replica.
        ///
        /// Limits appear in entries, snapshots, the directory and calls. They are stored as a list of numbers, so that
        /// a new limit needs no new format version. `docs/internals/formats.md` shows how to add one.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(into = "Vec<u64>", try_from = "Vec<u64>")]
        pub struct Limits {
            $($(#[doc = $doc])+ pub $name: u64,)+
        }

        impl Default for Limits {
            fn default() -> Self {
                Self { $($name: $default,)+ }
            }
        }

        impl Limits {
            /// All limits by name, in the order in which they are stored.
            fn fields(&mut self) -> [(&'static str, &mut u64); [$(stringify!($name)),+].len()] {
                [$((stringify!($name), &mut self.$name)),+]
            }
        }
    };
}

limits! {
    /// The maximum total size of the linear memories, in bytes.
    memory_bytes = 256 << 20,
    /// The maximum total number of elements in WebAssembly tables.
    table_elements = 100_000,
    /// Fuel for one command. A call gets this much per command, for at most four commands from epoch 2 on.
    command_fuel = 50_000_000,
    /// Fuel for one query.
    query_fuel = 500_000_000,
    /// Fuel for instantiation, `init` and `describe`.
    start_fuel = 1_000_000_000,
    /// Fuel for `snapshot` and `restore` per MiB of linear memory (and one MiB more).
    state_fuel_per_mib = 2_000_000_000,
    /// The maximum size of one command, in bytes.
    command_bytes = 1 << 20,
    /// The maximum size of the reply to one command or query, in bytes.
    reply_bytes = 1 << 20,
    /// The maximum total size of one batch's replies, in bytes. Its public name is `batch_reply_bytes`.
    group_reply_bytes = 4 << 20,
    /// The maximum size of a portable snapshot, in bytes.
    snapshot_bytes = 1 << 30,
    /// The maximum log output per call, in bytes; the rest is dropped. One line longer than a reply fails the call.
    log_bytes = 64 << 10,
    /// The maximum total size of the timers, including 128 bytes per timer.
    timer_bytes = 32 << 20,
    /// The maximum total size of the retained events, including 96 bytes per event.
    event_bytes = 4 << 20,
    /// The maximum total size of all tables and indexes, including 32 bytes per row.
    store_bytes = 1 << 30,
    /// The least time for which an idempotency key is remembered, in milliseconds. With 0, only the newest keys are.
    key_ms = 60 * 60 * 1000,
    /// The total size of the idempotency keys on disk, beyond which commands with new keys are refused.
    key_bytes = 64 << 30,
}

/// How many limits every release knows. The others are stored only if one of them is not at its default.
const FIRST_LIMITS: usize = 11;

/// The number of limits in releases that have the feature `methods` but not `store`.
const LIMITS_BEFORE_STORE: usize = 13;

/// The number of limits before cluster version 0.5.
const LIMITS_BEFORE_KEYS: usize = 14;

/// The stored name and the public name of each renamed limit.
const RENAMED: [(&str, &str); 1] = [("group_reply_bytes", "batch_reply_bytes")];

/// A limit that is given under both of its names.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{former} is the former name of {name}: give only one of them")]
#[non_exhaustive]
pub struct LimitGivenTwice {
    pub name: &'static str,
    pub former: &'static str,
}

/// A name that no limit has.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("there is no limit {name}; there are {}", Limits::default().names())]
pub struct UnknownLimit {
    pub name: String,
}

impl Limits {
    /// All limits by name, in the order in which they are stored.
    pub fn by_name(mut self) -> impl Iterator<Item = (&'static str, u64)> {
        let fields = self.fields().map(|(name, value)| (name, *value));
        fields.into_iter()
    }

    /// Returns these limits with `changes` applied.
    ///
    /// # Errors
    /// Fails if a name is unknown.
    pub fn with(mut self, changes: &BTreeMap<String, u64>) -> Result<Self, UnknownLimit> {
        let mut fields = BTreeMap::from(self.fields());
        for (name, value) in changes {
            let field = fields.get_mut(name.as_str());
            **field.ok_or_else(|| UnknownLimit { name: name.clone() })? = *value;
        }
        Ok(self)
    }

    /// Returns the public name for a stored name from [`by_name`](Self::by_name).
    pub fn public_name(stored: &str) -> &str {
        let renamed = RENAMED.iter().find(|(former, _)| *former == stored);
        renamed.map_or(stored, |(_, name)| name)
    }

    /// Translates public names into the stored names that [`with`](Self::with) and all releases accept.
    ///
    /// # Errors
    /// Fails if a limit is given under both names.
    pub fn with_stored_names<T>(
        given: impl IntoIterator<Item = (String, T)>,
    ) -> Result<BTreeMap<String, T>, LimitGivenTwice> {
        let mut given = BTreeMap::from_iter(given);
        for (former, name) in RENAMED {
            if let Some(value) = given.remove(name)
                && given.insert(former.to_owned(), value).is_some()
            {
                return Err(LimitGivenTwice { name, former });
            }
        }
        Ok(given)
    }

    /// Returns true if nodes without the feature `methods` can read these limits.
    pub fn suit_older_nodes(self) -> bool {
        let later = |limits: Self| limits.by_name().skip(FIRST_LIMITS);
        later(self).eq(later(Self::default()))
    }

    /// Returns true if reading these limits needs the feature `store`.
    pub fn need_store(self) -> bool {
        self.store_bytes != Self::default().store_bytes
    }

    /// Returns true if reading these limits needs cluster version 0.5.
    pub fn need_version(self) -> bool {
        let later = |limits: Self| limits.by_name().skip(LIMITS_BEFORE_KEYS);
        later(self).ne(later(Self::default()))
    }

    fn names(self) -> String {
        let names = self.by_name().map(|(name, _)| Self::public_name(name));
        names.collect::<Vec<_>>().join(", ")
    }
}

impl From<Limits> for Vec<u64> {
    fn from(limits: Limits) -> Self {
        let mut numbers: Self = limits.by_name().map(|(_, value)| value).collect();
        if limits.suit_older_nodes() {
            numbers.truncate(FIRST_LIMITS);
        } else if !limits.need_version() {
            numbers.truncate(match limits.need_store() {
                true => LIMITS_BEFORE_KEYS,
                false => LIMITS_BEFORE_STORE,
            });
        }
        numbers
    }
}

impl TryFrom<Vec<u64>> for Limits {
    type Error = String;

    fn try_from(numbers: Vec<u64>) -> Result<Self, String> {
        let mut limits = Self::default();
        let fields = limits.fields();
        if ![
            FIRST_LIMITS,
            LIMITS_BEFORE_STORE,
            LIMITS_BEFORE_KEYS,
            fields.len(),
        ]
        .contains(&numbers.len())
        {
            return Err(format!(
                "{} limits, this build knows {}",
                numbers.len(),
                fields.len()
            ));
        }
        for ((_, field), number) in fields.into_iter().zip(numbers) {
            *field = number;
        }
        Ok(limits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_have_their_golden_bytes() {
        // The default of the time in which the golden file was written.
        let limits = Limits {
            state_fuel_per_mib: 200_000_000,
            ..Limits::default()
        };
        coracle_golden::check(
            "golden/limits.v1.hex",
            &[("default", limits)],
            |limits| postcard::to_stdvec(limits).expect("numbers encode"),
            |bytes| postcard::from_bytes(bytes).expect("limits"),
        );
    }

    #[test]
    fn the_later_limits_are_stored_only_if_one_is_set() {
        let limits = Limits {
            event_bytes: 1 << 20,
            ..Limits::default()
        };
        coracle_golden::check(
            "golden/limits.v2.hex",
            &[("fewer_events", limits)],
            |limits| postcard::to_stdvec(limits).expect("numbers encode"),
            |bytes| postcard::from_bytes(bytes).expect("limits"),
        );
        assert_eq!(Vec::from(Limits::default()).len(), FIRST_LIMITS);
    }

    #[test]
    fn the_limit_of_the_store_stands_last() {
        let limits = Limits {
            store_bytes: 5 << 30,
            ..Limits::default()
        };
        coracle_golden::check(
            "golden/limits.v3.hex",
            &[("more_rows", limits)],
            |limits| postcard::to_stdvec(limits).expect("numbers encode"),
            |bytes| postcard::from_bytes(bytes).expect("limits"),
        );
    }

    #[test]
    fn the_limits_of_keys_are_stored_only_if_one_is_set() {
        let limits = Limits {
            key_ms: 5000,
            ..Limits::default()
        };
        coracle_golden::check(
            "golden/limits.v4.hex",
            &[("shorter_keys", limits)],
            |limits| postcard::to_stdvec(limits).expect("numbers encode"),
            |bytes| postcard::from_bytes(bytes).expect("limits"),
        );
    }

    #[test]
    fn a_limit_that_this_build_does_not_know_is_refused_and_not_ignored() {
        let error = Limits::try_from(vec![1; 99]).expect_err("too many");
        assert!(error.starts_with("99 limits"), "{error}");
    }

    #[test]
    fn limits_are_changed_by_name() {
        let changes = |name: &str| BTreeMap::from([(name.to_owned(), 7)]);
        let changed = Limits::default().with(&changes("reply_bytes"));
        let expected = Limits {
            reply_bytes: 7,
            ..Limits::default()
        };
        assert_eq!(changed, Ok(expected));
        let unknown = Limits::default().with(&changes("reply"));
        let error = unknown.expect_err("no such limit").to_string();
        assert!(
            error.starts_with("there is no limit reply; there are memory_bytes, "),
            "{error}"
        );
    }
}
