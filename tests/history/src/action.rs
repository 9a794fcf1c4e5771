//! The operations on a key, and their sequential semantics.

use serde::{Deserialize, Serialize};

use crate::Outcome;

/// An operation on one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Sets the value.
    Put(String),
    /// Appends to the value and returns the new value. A missing value counts as empty.
    Append(String),
    /// Adds to the numeric value and returns the sum. A missing value counts as 0.
    Add(i64),
    /// Sets the value if it is `old`.
    Cas {
        /// The expected value.
        old: String,
        /// The new value.
        new: String,
    },
    /// Removes the value.
    Delete,
    /// Reads the value by an entry of the log.
    Get,
    /// Reads the value by a query.
    Read(ReadKind),
}

/// The consistency level of a query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadKind {
    /// Sees every operation that completed before the query began. A quorum confirms the read.
    Linearizable,
    /// A linearizable read that relies on the leader's lease.
    Lease,
    /// Sees some prefix of the log.
    Stale {
        /// The read sees every operation that completed at least this many nanoseconds before it began.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        max_staleness: Option<u64>,
        /// The minimum index to see. Clients pass the last index they saw, which makes their reads monotonic.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        min_index: Option<u64>,
    },
}

/// The new value and the response that an action produces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Results {
    /// The value after the action, or `None` if the key is absent.
    pub value: Option<String>,
    /// The answer.
    pub outcome: Outcome,
}

impl Action {
    /// Applies the action to a key whose current value is `value`.
    pub fn apply(&self, value: Option<&str>) -> Results {
        let set = |value: String, outcome| Results {
            value: Some(value),
            outcome,
        };
        let keep = |outcome| Results {
            value: value.map(str::to_owned),
            outcome,
        };
        match (self, value) {
            (Self::Put(new), _) => set(new.clone(), Outcome::Done),
            (Self::Append(more), _) => {
                let new = format!("{}{more}", value.unwrap_or_default());
                set(new.clone(), Outcome::Value(new))
            }
            (Self::Add(number), _) => match value.unwrap_or("0").parse::<i64>() {
                Ok(old) => {
                    let sum = old.wrapping_add(*number).to_string();
                    set(sum.clone(), Outcome::Value(sum))
                }
                Err(_) => keep(Outcome::NotANumber),
            },
            (Self::Cas { old, new }, Some(value)) if old == value => {
                set(new.clone(), Outcome::Done)
            }
            (Self::Cas { .. }, Some(_)) => keep(Outcome::Mismatch),
            (Self::Delete, Some(_)) => Results {
                value: None,
                outcome: Outcome::Done,
            },
            (Self::Get | Self::Read(_), Some(value)) => keep(Outcome::Value(value.to_owned())),
            (Self::Cas { .. } | Self::Delete | Self::Get | Self::Read(_), None) => {
                keep(Outcome::Missing)
            }
        }
    }

    /// Returns whether the action is a query, and so has no log entry.
    pub fn is_query(&self) -> bool {
        matches!(self, Self::Read(_))
    }

    /// Returns whether the action may read stale state.
    pub fn is_stale(&self) -> bool {
        matches!(self, Self::Read(ReadKind::Stale { .. }))
    }

    /// Returns whether the action never changes the value.
    pub fn only_reads(&self) -> bool {
        matches!(self, Self::Get | Self::Read(_))
    }

    /// Formats the action as the body of a command or query, such as `put KEY VALUE`.
    pub fn body(&self, key: &str) -> String {
        match self {
            Self::Put(value) => format!("put {key} {value}"),
            Self::Append(value) => format!("append {key} {value}"),
            Self::Add(number) => format!("add {key} {number}"),
            Self::Cas { old, new } => format!("cas {key} {old} {new}"),
            Self::Delete => format!("del {key}"),
            Self::Get | Self::Read(_) => format!("get {key}"),
        }
    }

    /// Parses a command body into its key and action. Returns `None` if it is not a single-key command.
    pub fn parse(body: &str) -> Option<(&str, Self)> {
        let words: Vec<_> = body.split(' ').collect();
        let action = match words[..] {
            ["put", _, value] => Self::Put(value.into()),
            ["append", _, value] => Self::Append(value.into()),
            ["add", _, number] => Self::Add(number.parse().ok()?),
            ["cas", _, old, new] => Self::Cas {
                old: old.into(),
                new: new.into(),
            },
            ["del", _] => Self::Delete,
            ["get", _] => Self::Get,
            _ => return None,
        };
        Some((words[1], action))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_parsed_as_what_it_was_made_of() {
        for action in [
            Action::Put("v".into()),
            Action::Append("v;".into()),
            Action::Add(-3),
            Action::Cas {
                old: "v".into(),
                new: "w".into(),
            },
            Action::Delete,
            Action::Get,
        ] {
            let body = action.body("k");
            assert_eq!(Action::parse(&body), Some(("k", action)), "{body}");
        }
        assert_eq!(Action::parse("trap"), None);
        assert_eq!(Action::parse("put k two words"), None);
    }

    #[test]
    fn a_missing_value_is_empty_to_append_and_zero_to_add() {
        let value = |text: &str| Outcome::Value(text.into());
        assert_eq!(Action::Append("a".into()).apply(None).outcome, value("a"));
        assert_eq!(Action::Add(2).apply(None).outcome, value("2"));
        assert_eq!(Action::Add(2).apply(Some("x")).outcome, Outcome::NotANumber);
        assert_eq!(Action::Delete.apply(None).outcome, Outcome::Missing);
    }

    #[test]
    fn cas_changes_only_the_value_it_expects() {
        let cas = Action::Cas {
            old: "1".into(),
            new: "2".into(),
        };
        assert_eq!(cas.apply(Some("1")).value.as_deref(), Some("2"));
        assert_eq!(cas.apply(Some("3")).outcome, Outcome::Mismatch);
        assert_eq!(cas.apply(Some("3")).value.as_deref(), Some("3"));
        assert_eq!(cas.apply(None).outcome, Outcome::Missing);
    }
}
