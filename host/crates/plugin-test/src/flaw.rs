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
                            value.as_deref().unwrap_or("not there")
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
        "An answer is not what the script or the schema says."
        "Change the plugin, or the script.",
    Trap "trap"
        "A call ended in a trap."
        "A trap is for bugs: every replica has to undo the command. Refuse what you do not want.",
    Order "order"
        "The order of a map or set reached an answer."
        "It is another one after a restore. Sort before you answer.",
    SnapshotOrder "snapshot-order"
        "The order of a map or set reached the snapshot."
        "Sort before you write, so that equal states have equal bytes. In Rust, keep a `BTreeMap` or `BTreeSet` in the state.",
    Unread "unread-state"
        "The state is another one after it was restored."
        "`restore` must read all that `snapshot` writes.",
    Lost "lost-state"
        "A restored machine answers otherwise than one that never stopped."
        "The state is the same, so the answer depends on something that is not saved: a variable outside of the state, a cache, an address in memory, the order of a map or set, or a random generator.",
    Drift "drift"
        "A restored machine comes to another state than one that never stopped."
        "A command depends on something that is not saved: a variable outside of the state, or an object that stands in two places of it and is two objects after a restore.",
    Stack "stack"
        "A call ran out of stack."
        "A function calls itself too often. Limit how deep it goes, or use a loop.",
    Dear "dear"
        "A call ran out of fuel or memory."
        "Limit the length of what you accept, or give the fsm more with `coracle fsm create --limit`.",
    Unsaved "snapshot"
        "The state cannot be saved."
        "Mend this before the plugin runs: an fsm that cannot be saved cannot hand its state to a new build.",
    Restore "restore"
        "The state cannot be restored from its own snapshot."
        "`restore` must read whatever `snapshot` writes.",
    Group "group"
        "A command has another answer when it comes together with others."
        "A busy cluster gives several commands in one call. No answer may depend on where a call begins, nor on addresses in memory.",
    QueryWrites "query-writes"
        "A query changed the state."
        "Queries run on a copy, so what they change is lost. Make it a command.",
    RefusedWrites "refused-writes"
        "A refused command changed the state."
        "Check everything first, then change.",
    ChecksFirst "checks-first"
        "A method that declares `checks_first` changed the state, and then refused or waited."
        "Nodes do not undo such a method. Check everything before the first change, or take `checks_first` away.",
    Events "events"
        "The events of a step are not what the script or the schema says."
        "Change the plugin, or the script. If a step has `~` lines, they are all of its events, in their order.",
    Timer "timer"
        "A timer ended in a trap."
        "A node undoes it, and does not fire it again before an upgrade. Mend its method.",
    TimerGone "timer-gone"
        "A timer calls a method that is not there, or with arguments that do not fit."
        "Timers outlast upgrades. Keep a method and its parameters for as long as a timer may name it.",
    Endless "endless-timers"
        "Too many timers fire in one step."
        "Let less time pass in one `wait`, or have the timers come less often.",
    Chance "chance"
        "Two instances that were given the same calls differ."
        "This should be impossible, whatever a plugin does. Please report it, with the plugin.",
    Input "input"
        "Odd input ends in a trap."
        "Anybody who may send commands can send this. Refuse it.",
    Cost "cost"
        "A command costs more, the larger the state is."
        "One day it will reach the limit `command_fuel`. Do not walk through the whole state for one command.",
    Limit "limit"
        "With ten times the state, a limit is reached."
        "Use less, or give the fsm more with `coracle fsm create --limit`.",
    Leak "leak"
        "Memory grows although the state does not."
        "Something remembers every command. Remove what is not needed any more.",
    Upgrade "upgrade"
        "After an upgrade the plugin does not go on where the older one stopped."
        "`restore` must read the snapshots of earlier versions, with everything in them, and with the meaning that it had.",
    Sends "sends"
        "The messages of a step are not what the script says."
        "Change the plugin, or the script. If a step has `>` lines, they are all of its messages, in their order.",
    Callback "callback"
        "The method that takes the answer to a message did not succeed."
        "A node keeps such an answer, and it takes room in the link's queue. Take every outcome, in every state. If a refusal is meant, expect it with `!` below an `answer`.",
    CallbackGone "callback-gone"
        "The answer to a message goes to a timer method that is not there, or with arguments that do not fit."
        "Messages outlast upgrades. Keep that method and its parameters until all of them are answered.",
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
