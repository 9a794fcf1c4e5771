//! Splits a line into words, as a shell does before `coracle call` sees them.

use serde_json::value::RawValue;

use super::CallError;
use crate::kept::{Form, Kept, Nesting, Reference, text_of};

/// The typographic opening quotes that word processors insert.
const CURLY: [char; 4] = ['\u{2018}', '\u{201c}', '\u{201d}', '\u{201e}'];

/// A word without its quotes.
#[derive(Debug, Default)]
pub(super) struct Word {
    pub(super) text: String,
    /// The variable's JSON, if a reference makes up the whole value, as in `ticket=$job.ticket`.
    pub(super) kept: Option<Box<RawValue>>,
}

pub(super) fn split(line: &str, kept: &Kept) -> Result<Vec<Word>, CallError> {
    let mut reader = Reader {
        rest: line.trim_start(),
        kept,
    };
    let mut words = Vec::new();
    while !reader.rest.is_empty() && !reader.rest.starts_with('#') {
        words.push(reader.word()?);
        reader.rest = reader.rest.trim_start();
    }
    Ok(words)
}

struct Reader<'a> {
    rest: &'a str,
    kept: &'a Kept,
}

impl Word {
    /// Returns whether the word so far is exactly `NAME=`.
    fn is_at_value(&self) -> bool {
        let name = self.text.strip_suffix('=');
        name.is_some_and(|name| !name.contains('='))
    }

    fn push(&mut self, text: &str) {
        self.text.push_str(text);
        self.kept = None;
    }
}

impl<'a> Reader<'a> {
    fn word(&mut self) -> Result<Word, CallError> {
        let (mut word, mut quote) = (Word::default(), None);
        while let Some(letter) = self.rest.chars().next() {
            if quote.is_none() && letter.is_whitespace() {
                break;
            }
            if quote == Some(letter) || quote.is_none() && matches!(letter, '\'' | '"') {
                quote = quote.xor(Some(letter));
                self.take(1);
                continue;
            }
            match quote {
                None => self.bare(letter, &mut word)?,
                Some('"') => self.expanded(letter, &mut word)?,
                Some(_) => word.push(self.take(letter.len_utf8())),
            }
        }
        quote.map_or(Ok(word), |open| Err(CallError::Quote(open)))
    }

    /// Consumes the unquoted input that starts with `letter`.
    fn bare(&mut self, letter: char, word: &mut Word) -> Result<(), CallError> {
        let is_first = word.text.is_empty() || word.is_at_value();
        let next = self.rest.chars().nth(1);
        match (letter, next) {
            // Reject this ambiguous backslash: a shell would drop it, but other script lines treat it as an escape.
            ('\\', next) if next.is_none_or(char::is_alphanumeric) => Err(CallError::Backslash),
            ('$', Some('\'')) if is_first => Err(CallError::Backslash),
            ('\\', Some(next)) => {
                word.push(&self.take(1 + next.len_utf8())[1..]);
                Ok(())
            }
            _ if is_first && CURLY.contains(&letter) => Err(CallError::Curly(letter)),
            _ => match is_first.then(|| json_length(self.rest)).flatten() {
                Some(length) => {
                    let json = self.take(length);
                    word.push(&self.kept.insert(json, Form::Json)?);
                    Ok(())
                }
                None => self.expanded(letter, word),
            },
        }
    }

    /// Consumes a variable reference, an escape or a literal character.
    fn expanded(&mut self, letter: char, word: &mut Word) -> Result<(), CallError> {
        if let Some(reference) = Reference::read(self.rest) {
            let (value, is_all) = (self.kept.get(reference)?, word.is_at_value());
            self.take(reference.written.len());
            word.push(&text_of(&value));
            word.kept = is_all.then_some(value);
        } else if letter == '\\' && self.rest[1..].starts_with(['"', '\\', '$', '`']) {
            word.push(&self.take(2)[1..]);
        } else {
            word.push(self.take(letter.len_utf8()));
        }
        Ok(())
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }
}

/// Returns the length of a JSON list or object that extends to the end of the word. Such JSON needs no shell quoting.
fn json_length(text: &str) -> Option<usize> {
    let mut nesting = Nesting::new(Form::Json);
    text.starts_with(['[', '{']).then_some(())?;
    for (at, letter) in text.char_indices() {
        // The word uses shell quoting, so it is not plain JSON.
        if matches!(letter, '\\' | '\'') && !nesting.is_in_string {
            return None;
        }
        nesting.take(letter);
        if nesting.depth == 0 {
            let next = text[at + 1..].chars().next();
            return next.is_none_or(char::is_whitespace).then_some(at + 1);
        }
    }
    None
}
