//! The rules that `coracle test` checks, and the reports of their violations.

use std::fmt;

use crate::history::{Call, format_pair};
use crate::rows;
use crate::states::{self, State};

/// A violation of a rule by a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flaw {
    /// The violated rule.
    pub rule: Rule,
    /// The first call that shows the violation, if it is tied to a call.
    pub call: Option<Call>,
    /// The expected and actual values, if the violation is a mismatch.
    pub values: Option<Values>,
    /// Additional information, such as the plugin's error message or a measurement.
    pub detail: Option<String>,
}

/// Two values that should be the same.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Values {
    /// The label and text of the first value.
    pub first: (&'static str, String),
    /// The label and text of the second value.
    pub second: (&'static str, String),
}

impl Flaw {
    /// Creates a flaw without a call or values.
    pub(crate) fn of(rule: Rule, detail: String) -> Self {
        Self {
            rule,
            call: None,
            values: None,
            detail: Some(detail),
        }
    }
}

impl Values {
    /// Describes the first value that differs between two states, or else the first differing bytes.
    pub(crate) fn of_states(
        one: &State,
        other: &State,
        names: (&'static str, &'static str),
    ) -> Self {
        // If rows cannot be read, fall back to comparing the tables' checksums.
        let mut differences = states::differences(one, other).into_iter().flatten();
        // Long values are truncated, so skip differences whose excerpts look the same.
        let (first, second) =
            match differences.find(|difference| difference.was != difference.would_be) {
                Some(entry) => {
                    let shown = |value: Option<String>| {
                        format!(
                            "`{}` is {}",
                            entry.at,
                            value.as_deref().unwrap_or("missing")
                        )
                    };
                    (shown(entry.was), shown(entry.would_be))
                }
                None if one.bytes == other.bytes => {
                    (differing_table(one, other), differing_table(other, one))
                }
                None => format_pair(('=', &one.bytes), ('=', &other.bytes)),
            };
        Self {
            first: (names.0, first),
            second: (names.1, second),
        }
    }

    /// Describes how a call changed the state.
    pub(crate) fn of_change(before: &State, after: &State) -> Self {
        Self::of_states(before, after, ("state before", "state after"))
    }
}

/// Describes the first table in `state` that is missing or different in `other`.
fn differing_table(state: &State, other: &State) -> String {
    let [own, others] = [state, other].map(|state| rows::tables(&state.rows()));
    match own.iter().find(|table| !others.contains(table)) {
        Some(entry) => format!(
            "the rows of `{}` have the hash {:016x}",
            entry.name, entry.sum
        ),
        None => "no such table".to_owned(),
    }
}

macro_rules! rules {
    ($($name:ident $code:literal $broken:literal $remedy:literal,)+) => {
        /// A requirement that a plugin must meet.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Rule {
            $(#[doc = $broken] $name,)+
        }

        impl Rule {
            /// Returns the rule's stable, machine-readable name.
            pub fn code(self) -> &'static str {
                match self { $(Self::$name => $code,)+ }
            }

            fn broken(self) -> &'static str {
                match self { $(Self::$name => $broken,)+ }
            }

            fn remedy(self) -> &'static str {
                match self { $(Self::$name => $remedy,)+ }
            }
        }
    };
}

// A new rule goes last, because programs can cast a rule to its number.
rules! {
    Answer "answer"
        "An answer does not match the script or the schema."
        "Fix the plugin, or update the script.",
    Trap "trap"
        "A call ended in a trap."
        "A trap indicates a bug, and forces every replica to roll back the command. Refuse invalid input instead.",
    Order "order"
        "An answer depends on the iteration order of a map or set."
        "The order changes after a restore. Sort the items before returning them.",
    SnapshotOrder "snapshot-order"
        "The snapshot depends on the iteration order of a map or set."
        "Sort the items before writing them, so that equal states have equal bytes. In Rust, keep a `BTreeMap` or \
         `BTreeSet` in the state.",
    Unread "unread-state"
        "The restored state differs from the saved state."
        "`restore` must read everything that `snapshot` writes.",
    Lost "lost-state"
        "A restored machine answers differently from a machine that never stopped."
        "The state is the same, so the answer depends on something that is not saved: a variable outside of the state, a cache, an address in memory, the order of a map or set, or a random generator.",
    Drift "drift"
        "A restored machine reaches a different state than a machine that never stopped."
        "A command depends on something that is not saved: a variable outside of the state, or a shared object \
         that is restored as two separate copies.",
    Stack "stack"
        "A call ran out of stack."
        "The recursion is too deep. Limit its depth, or use a loop.",
    Dear "dear"
        "A call ran out of fuel or memory."
        "Limit the size of the input, or raise the fsm's limits with `coracle fsm create --limit`.",
    Unsaved "snapshot"
        "The state cannot be saved."
        "Fix this before deploying the plugin: an fsm that cannot save its state cannot be upgraded.",
    Restore "restore"
        "The state cannot be restored from its own snapshot."
        "`restore` must read whatever `snapshot` writes.",
    Group "group"
        "A command returns a different answer when it is applied in a batch."
        "A busy cluster applies several commands in one call. Answers must not depend on batch boundaries or \
         memory addresses.",
    QueryWrites "query-writes"
        "A query changed the state."
        "Queries run on a copy of the state, so their changes are lost. Use a command instead.",
    RefusedWrites "refused-writes"
        "A refused command changed the state."
        "Run `coracle sdk update` and rebuild the plugin, so that every refusal is undone. Without an SDK, \
         validate the command before changing the state.",
    ChecksFirst "checks-first"
        "A method that declares `checks_first` changed the state, and then refused or waited."
        "Nodes do not roll back such a method. Run `coracle sdk update` and rebuild the plugin, so that \
         every refusal is undone.",
    Events "events"
        "The events of a step do not match the script or the schema."
        "Fix the plugin, or update the script. If a step has `~` lines, they must list all of its events in order.",
    Timer "timer"
        "A timer ended in a trap."
        "A node rolls back the call and suspends the timer until the next upgrade. Fix the timer's method.",
    TimerGone "timer-gone"
        "A timer calls a method that does not exist, or passes invalid arguments."
        "Timers survive upgrades. Keep a method and its parameters for as long as a timer may call it.",
    Endless "endless-timers"
        "Too many timers fire in one step."
        "Use a shorter `wait`, or make the timers fire less often.",
    Chance "chance"
        "Two instances behaved differently for the same calls."
        "This is a bug in Coracle. Please report it, and include the plugin.",
    Input "input"
        "Unusual input causes a trap."
        "Any client that may call the fsm can send this input. Validate and refuse it.",
    Cost "cost"
        "A command's fuel usage grows with the size of the state."
        "The command will eventually exceed the limit `command_fuel`. Avoid scanning the whole state in one \
         command.",
    Limit "limit"
        "With ten times the state, a limit is reached."
        "Reduce the plugin's resource usage, or raise the fsm's limits with `coracle fsm create --limit`.",
    Leak "leak"
        "Memory grows although the state does not."
        "The plugin retains memory for every command. Release data that is no longer needed.",
    Upgrade "upgrade"
        "An upgrade does not preserve the older build's state."
        "`restore` must read the snapshots of earlier versions without losing data or changing its meaning.",
    Sends "sends"
        "The messages of a step do not match the script."
        "Fix the plugin, or update the script. If a step has `>` lines, they must list all of its messages in \
         order.",
    Callback "callback"
        "A message's callback did not succeed."
        "A node retains the unhandled answer, which uses space in the link's queue. Handle every outcome in every \
         state. If the refusal is intended, expect it with `!` below an `answer`.",
    CallbackGone "callback-gone"
        "A message's callback does not exist, or does not accept its arguments."
        "Messages survive upgrades. Keep the callback and its parameters until all its messages are answered.",
    EndlessMessages "endless-messages"
        "Too many messages are delivered in one step."
        "Deliver more often, or end the loop in which each message sends another.",
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.rule.broken())?;
        if let Some(call) = &self.call {
            write!(f, "\nat {call}")?;
        }
        if let Some(values) = &self.values {
            let width = values.first.0.len().max(values.second.0.len());
            for (how, value) in [&values.first, &values.second] {
                write!(f, "\n  {how:width$}  {value}")?;
            }
        }
        if let Some(detail) = self.detail.as_deref().map(str::trim_end) {
            write!(f, "\n{detail}")?;
        }
        write!(f, "\n{}", self.rule.remedy())
    }
}
