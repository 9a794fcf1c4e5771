//! A plugin as it was written against `coracle-guest` of 944e5cb. It never changes.
//!
//! It keeps notes of any shape, with who wrote them. Its state needs a format with names.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What a note says.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Content {
    /// A number.
    Number(f64),
    /// A text.
    Text(String),
}

/// A note.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Note {
    content: Content,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    by: Option<String>,
}

coracle_guest::machine! {
    /// The state.
    pub struct Notes { notes: BTreeMap<usize, Note>, last_index: u64 }

    impl Notes {
        fn apply(&mut self, content: Content, environment: &Environment) -> Result<usize, String> {
            let (number, by) = (self.notes.len(), environment.caller());
            self.notes.insert(number, Note { content, by });
            self.last_index = environment.index();
            Ok(number)
        }

        fn query(&self, number: usize) -> Result<Note, String> {
            self.notes.get(&number).cloned().ok_or_else(|| "no such note".into())
        }
    }
}
