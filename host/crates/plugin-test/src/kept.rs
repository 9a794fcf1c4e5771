//! Script variables: `NAME = call ...` saves a result, and `$NAME.field` refers to it.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::escape::escape;
use crate::history::excerpt;
use crate::invocation::CallError;

/// Keywords that cannot be variable names. For example, `apply = 5` is a command.
const STEPS: [&str; 6] = ["apply", "query", "snapshot", "restore", "wait", "fill"];

/// The variables that earlier lines have set. Values are stored as raw JSON, so numbers are not rounded.
#[derive(Debug, Clone, Default)]
pub struct Kept(BTreeMap<String, Option<Box<RawValue>>>);

/// A reference to a variable: `$NAME`, `$NAME.field[0]` or `${NAME.field}`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reference<'a> {
    pub(crate) written: &'a str,
    name: &'a str,
    /// The field and index accesses after the name.
    path: &'a str,
}

/// The syntax of the text into which variables are substituted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// Script text with backslash escapes.
    Text,
    /// Script text in which objects and lists are JSON.
    Mixed,
    /// Like `Mixed`, but without escapes.
    Typed,
    Json,
}

impl Kept {
    /// Splits a line into the variable of an optional `NAME =` prefix and the rest.
    pub fn split(line: &str) -> (Option<&str>, &str) {
        let named = line.strip_prefix('$').unwrap_or(line);
        let (name, rest) = named.split_at(word_length(named));
        match rest.trim_start().strip_prefix('=') {
            Some(rest) if is_name(name) && !STEPS.contains(&name) => {
                (Some(name), rest.trim_start())
            }
            _ => (None, line),
        }
    }

    /// Sets a variable. A reply that is not valid JSON is stored as a string.
    pub fn keep(&mut self, name: &str, reply: &[u8]) {
        let reply = String::from_utf8_lossy(reply);
        let value = serde_json::from_str(&reply).unwrap_or_else(|_| string(&reply));
        self.0.insert(name.to_owned(), Some(value));
    }

    /// Declares a variable without a value. References to it evaluate to `1`, so that lines can be checked before they
    /// run.
    pub(crate) fn declare(&mut self, name: &str) {
        self.0.insert(name.to_owned(), None);
    }

    pub(crate) fn get(&self, reference: Reference<'_>) -> Result<Box<RawValue>, CallError> {
        let kept = self.0.get(reference.name);
        let kept = kept.ok_or_else(|| CallError::NotKept(reference.name.to_owned()))?;
        let Some(mut value) = kept.as_deref() else {
            return Ok(RawValue::from_string("1".into()).expect("invariant: `1` is valid JSON"));
        };
        let steps = reference.path.split(['.', '[', ']']);
        for step in steps.filter(|step| !step.is_empty()) {
            value = part(value, step).ok_or_else(|| CallError::NoPart {
                reference: reference.written.to_owned(),
                part: step.to_owned(),
                value: excerpt(value.get().as_bytes()),
            })?;
        }
        Ok(value.to_owned())
    }

    /// Substitutes variables into a command from an interactive shell, which has no script escapes.
    ///
    /// # Errors
    /// Fails if a reference names a field or item that does not exist.
    pub fn command(&self, text: &str) -> Result<String, CallError> {
        self.insert(text, Form::Typed)
    }

    /// Substitutes variables into `text`. An undefined `$NAME` stays literal, except where it would be invalid JSON.
    pub(crate) fn insert(&self, text: &str, form: Form) -> Result<String, CallError> {
        let (mut done, mut rest, mut nesting) = (String::new(), text, Nesting::new(form));
        while let Some(letter) = rest.chars().next() {
            let is_needed = form == Form::Json && !nesting.is_in_string;
            let reference = Reference::read(rest)
                .filter(|reference| is_needed || self.0.contains_key(reference.name));
            let Some(reference) = reference else {
                nesting.take(letter);
                done.push(letter);
                rest = &rest[letter.len_utf8()..];
                continue;
            };
            rest = &rest[reference.written.len()..];
            if std::mem::take(&mut nesting.is_escaped) {
                done.pop();
                done.push_str(reference.written);
            } else {
                done.push_str(&nesting.encode(&self.get(reference)?));
            }
        }
        Ok(done)
    }
}

impl<'a> Reference<'a> {
    /// Parses the reference at the start of `text`.
    pub(crate) fn read(text: &'a str) -> Option<Self> {
        let rest = text.strip_prefix('$')?;
        let (inner, signs) = match rest.strip_prefix('{') {
            Some(braced) => (braced.split_once('}')?.0, "${}"),
            None => (&rest[..path_length(rest)], "$"),
        };
        let (name, path) = inner.split_at(word_length(inner));
        let is_path = path.is_empty() || path.starts_with(['.', '[']);
        (is_name(name) && is_path).then(|| Self {
            written: &text[..inner.len() + signs.len()],
            name,
            path,
        })
    }
}

/// Tracks the JSON context while text is scanned character by character.
#[derive(Debug)]
pub(crate) struct Nesting {
    form: Form,
    /// The number of open lists and objects.
    pub(crate) depth: usize,
    pub(crate) is_in_string: bool,
    /// Whether the previous character was an unescaped backslash.
    is_escaped: bool,
}

impl Nesting {
    pub(crate) fn new(form: Form) -> Self {
        Self {
            form,
            depth: 0,
            is_in_string: false,
            is_escaped: false,
        }
    }

    pub(crate) fn take(&mut self, letter: char) {
        if std::mem::take(&mut self.is_escaped) {
            return;
        }
        match letter {
            '\\' => self.is_escaped = true,
            '"' if self.is_json() => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string || self.form == Form::Text => {}
            '[' | '{' => self.depth += 1,
            ']' | '}' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
    }

    fn is_json(&self) -> bool {
        self.form == Form::Json || self.depth > 0
    }

    /// Formats and escapes a value for the current context.
    fn encode(&self, value: &RawValue) -> String {
        if self.is_in_string {
            let quoted = string(&text_of(value));
            return quoted.get()[1..quoted.get().len() - 1].to_owned();
        }
        match self.is_json() {
            true => value.get().to_owned(),
            false if self.form == Form::Typed => text_of(value),
            false => escape(text_of(value).as_bytes()),
        }
    }
}

/// Returns the contents of a JSON string, or the JSON text of any other value.
pub(crate) fn text_of(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}

pub(crate) fn string(text: &str) -> Box<RawValue> {
    serde_json::value::to_raw_value(text)
        .expect("invariant: every string can be serialized as JSON")
}

/// Looks up an object's field or a list's item.
fn part<'a>(value: &'a RawValue, step: &str) -> Option<&'a RawValue> {
    if let Ok(mut fields) = serde_json::from_str::<BTreeMap<String, &RawValue>>(value.get()) {
        return fields.remove(step);
    }
    let items: Vec<&RawValue> = serde_json::from_str(value.get()).ok()?;
    items.get(step.parse::<usize>().ok()?).copied()
}

/// Returns whether `text` is a valid name for a variable, method or parameter.
pub(crate) fn is_name(text: &str) -> bool {
    word_length(text) == text.len()
        && text.starts_with(|character: char| !character.is_ascii_digit())
}

fn word_length(text: &str) -> usize {
    let is_of_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    text.bytes().take_while(is_of_word).count()
}

/// Returns the length of a name together with its `.field` and `[0]` suffixes.
fn path_length(text: &str) -> usize {
    let step = |rest: &str| {
        let length = word_length(rest.get(1..)?);
        let is_closed = rest[1 + length..].starts_with(']');
        match rest.as_bytes()[0] {
            b'.' if length > 0 => Some(length + 1),
            b'[' if length > 0 && is_closed => Some(length + 2),
            _ => None,
        }
    };
    let mut length = word_length(text);
    while let Some(more) = step(&text[length..]) {
        length += more;
    }
    length
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept() -> Kept {
        let mut kept = Kept::default();
        let order = r#"{"id":"a\"b","lines":[{"n":123456789012345678901234567890}],"x-y":true}"#;
        kept.keep("order", order.as_bytes());
        kept.keep("word", b"two\nlines");
        kept
    }

    #[test]
    fn an_answer_is_inserted_as_its_place_needs_it() {
        for (form, text, inserted) in [
            (Form::Json, "$order.id", r#""a\"b""#),
            (Form::Json, r#""no. $order.id""#, r#""no. a\"b""#),
            (Form::Text, "[$order.id] is gone.", r#"[a"b] is gone."#),
            (
                Form::Mixed,
                r#"put $word {"a":$word,"b":"$word!"}"#,
                r#"put two\nlines {"a":"two\nlines","b":"two\nlines!"}"#,
            ),
            (
                Form::Json,
                "[$order.lines[0].n,$order.lines.0.n]",
                "[123456789012345678901234567890,123456789012345678901234567890]",
            ),
            (Form::Typed, "$word [$word]", "two\nlines [\"two\\nlines\"]"),
            (Form::Text, "${order.x-y}s$order.id...", r#"truesa"b..."#),
        ] {
            assert_eq!(kept().insert(text, form).as_deref(), Ok(inserted));
        }
    }

    #[test]
    fn a_dollar_that_names_no_answer_is_itself() {
        for text in ["$5 $ $other ${other} ${ $.a $\u{e9}", r#"{"$ref":"\\"}"#] {
            assert_eq!(kept().insert(text, Form::Mixed).as_deref(), Ok(text));
        }
        let escaped = kept().insert(r"\$word \\$order.id", Form::Text);
        assert_eq!(escaped.as_deref(), Ok(r#"$word \\a"b"#));
    }

    #[test]
    fn a_missing_part_is_named_with_what_is_there() {
        let error = kept().insert("$order.lines.1", Form::Text).unwrap_err();
        let said = r#"`$order.lines.1`: there is no `1` in [{"n":123456789012345678901234567890}]"#;
        assert_eq!(error.to_string(), said);
    }

    #[test]
    fn a_name_is_no_step_and_no_argument() {
        for line in ["job = call take", "job=call take", "$job = call take"] {
            assert_eq!(Kept::split(line), (Some("job"), "call take"));
        }
        for line in ["apply = 5", "push job=a", "= 5", "1 = call take"] {
            assert_eq!(Kept::split(line), (None, line));
        }
    }
}
