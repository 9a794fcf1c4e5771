//! The responses that the bank's clients received, as JSON lines. Times use the timeline's clock.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::failure::Failure;
use crate::manifest::unreadable;

/// The name of the file in the run directory.
pub(crate) const NOTES: &str = "bank.ndjson";

/// What each account has gained since the beginning.
pub(crate) type Balances = [i64; 4];

/// A journal entry written by a command or timer. The entry is also the call's event and reply.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The entry's place in the journal, from 1.
    pub(crate) number: usize,
    pub(crate) index: u64,
    /// The time by the log's clock, as is `due`.
    pub(crate) time: u64,
    pub(crate) due: Option<u64>,
    pub(crate) caller: Option<String>,
    pub(crate) method: String,
    /// The id of the order; for a timer, of the order that began it.
    pub(crate) id: String,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) amount: i64,
    /// The balances after this entry.
    pub(crate) balances: Balances,
    /// Whether the call observed a write made by a query.
    pub(crate) scribbled: bool,
}

/// The answer to the query `statement`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Statement {
    pub(crate) entries: usize,
    pub(crate) balances: Balances,
    pub(crate) next_due: Option<u64>,
    /// How many entries there were when a query first wrote into this state.
    pub(crate) scribbled_at: Option<usize>,
    pub(crate) caller: Option<String>,
    pub(crate) plugin: String,
}

/// The arguments of a command.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Order {
    /// The unique id of the order.
    pub(crate) id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) from: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) to: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) amount: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cheque: Option<String>,
}

/// The outcome of a call, as classified in `docs/authors/clients.md`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Answer<T> {
    Done { index: u64, value: T },
    Refused { index: Option<u64> },
    NotYet { index: Option<u64> },
    NotApplied { code: String },
    Unknown { code: String },
}

impl<T> Answer<T> {
    pub(crate) fn done(&self) -> Option<(u64, &T)> {
        match self {
            Self::Done { index, value } => Some((*index, value)),
            _ => None,
        }
    }

    pub(crate) fn code(&self) -> Option<&str> {
        match self {
            Self::NotApplied { code } | Self::Unknown { code } => Some(code),
            _ => None,
        }
    }
}

impl Answer<Value> {
    pub(crate) fn typed<T: DeserializeOwned>(self) -> Result<Answer<T>, Failure> {
        Ok(match self {
            Self::Done { index, value } => match T::deserialize(&value) {
                Ok(value) => Answer::Done { index, value },
                Err(error) => {
                    let what = format!("the bank gives no such answer: {value}: {error}");
                    return Err(Failure::Violation(what));
                }
            },
            Self::Refused { index } => Answer::Refused { index },
            Self::NotYet { index } => Answer::NotYet { index },
            Self::NotApplied { code } => Answer::NotApplied { code },
            Self::Unknown { code } => Answer::Unknown { code },
        })
    }
}

/// A command, with all its attempts.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Command {
    /// The name of the caller's token.
    pub(crate) client: String,
    pub(crate) begin: u64,
    pub(crate) end: u64,
    pub(crate) method: String,
    pub(crate) order: Order,
    /// The command was acknowledged before, under the same idempotency key.
    pub(crate) again: bool,
    pub(crate) answer: Answer<Entry>,
}

/// A query for a statement.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Query {
    pub(crate) client: String,
    pub(crate) begin: u64,
    pub(crate) end: u64,
    pub(crate) freshness: Freshness,
    pub(crate) answer: Answer<Statement>,
}

/// The consistency of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Freshness {
    Linearizable,
    Leader,
    /// A stale read with this minimum index.
    Stale(u64),
}

/// A part of the journal, which had `length` entries at `index`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Page {
    pub(crate) index: u64,
    pub(crate) length: usize,
    pub(crate) after: usize,
    pub(crate) entries: Vec<Entry>,
}

/// A step of a watcher.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Watched {
    pub(crate) client: String,
    pub(crate) at: u64,
    pub(crate) heard: Heard,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Heard {
    /// The watcher asks to watch from the index of a statement.
    From {
        index: u64,
        entries: usize,
    },
    /// The watch could not begin.
    Failed {
        code: String,
    },
    Event {
        index: u64,
        entry: Entry,
    },
    /// The library has given up a watch that had begun.
    Ended {
        code: String,
    },
}

/// One attempt at an upgrade, a rollback or a restore.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Asked {
    /// The name of a token that was used for nothing else.
    pub(crate) by: String,
    pub(crate) begin: u64,
    pub(crate) end: u64,
    /// The index of the snapshot, if this is a restore.
    pub(crate) saved: Option<u64>,
    pub(crate) answer: Answer<()>,
}

/// What `coracle fsm history` lists.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Change {
    pub(crate) index: u64,
    pub(crate) by: String,
    pub(crate) kind: String,
    /// The name of the plugin from then on.
    pub(crate) plugin: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Note {
    Command(Command),
    Query(Query),
    Page(Page),
    Watched(Watched),
    Asked(Asked),
    Change(Change),
    /// The time at which a suspended process was resumed.
    Resumed(u64),
    /// The final command. The run waited for all timers due by then, and for the watchers to receive this entry.
    Closed(Entry),
}

/// The record file and the number of records written. Clones share the file.
#[derive(Debug, Clone)]
pub(crate) struct Notebook(Arc<Mutex<(File, u64)>>);

impl Notebook {
    pub(crate) fn create(folder: &Path) -> Result<Self, Failure> {
        let file = File::create(folder.join(NOTES));
        let file = file.map_err(|error| Failure::harness("make the bank's notes", error))?;
        Ok(Self(Arc::new(Mutex::new((file, 0)))))
    }

    pub(crate) fn write(&self, note: &Note) {
        let mut line = serde_json::to_vec(note).unwrap_or_default();
        line.push(b'\n');
        let mut inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        inner.1 += 1;
        // The checker detects a failed write as a missing line.
        let _written = inner.0.write_all(&line);
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).1
    }
}

/// Reads the records from a run directory.
pub(crate) fn read(folder: &Path) -> Result<Vec<Note>, Failure> {
    let path = folder.join(NOTES);
    let file = File::open(&path).map_err(|error| unreadable(&path, error))?;
    let note = |line: std::io::Result<String>| {
        let line = line.map_err(|error| unreadable(&path, error))?;
        serde_json::from_str(&line).map_err(|error| unreadable(&path, error))
    };
    BufReader::new(file).lines().map(note).collect()
}
