//! Parses the `answer` and `join` steps of a script.

use coracle_contract::{MessageAnswer, MessageOutcome, is_link_name};
use coracle_driver::links::Attempt;
use serde_json::value::RawValue;

use super::{Mistake, first_word};
use crate::escape::{Extent, read};
use crate::guest::CALLER;
use crate::kept::{Form, Kept};
use crate::outbox::Receipt;

/// A parsed `join NAME [FILE] [as NAME]` step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Join {
    /// The name of the joined machine and of the links to it.
    pub(crate) name: String,
    /// The plugin file, or `None` for another instance of the plugin under test.
    pub(crate) file: Option<String>,
    /// The name that the joined machine uses for the machine under test.
    pub(crate) back: String,
}

impl Join {
    pub(super) fn parse(text: &str) -> Result<Self, Mistake> {
        let text = text.split_once(" # ").map_or(text, |parts| parts.0).trim();
        let (text, back) = text.rsplit_once(" as ").unwrap_or((text, CALLER));
        let (name, file) = first_word(text);
        let (file, back) = (
            Some(file.trim()).filter(|file| !file.is_empty()),
            back.trim(),
        );
        if !is_link_name(name) || !is_link_name(back) || name.ends_with(".wasm") {
            return Err(Mistake::Join);
        }
        Ok(Self {
            name: name.to_owned(),
            file: file.map(str::to_owned),
            back: back.to_owned(),
        })
    }
}

/// Parses the text after the `answer` keyword.
pub(crate) fn receipt(text: &str, kept: &Kept) -> Result<Receipt, Mistake> {
    let (link, rest) = first_word(text.trim());
    let (word, rest) = first_word(rest.trim_start());
    let rest = rest.trim_start();
    let bytes = |form| kept.insert(rest, form).map(|text| read(&text, Extent::All));
    let outcome = MessageOutcome::ALL
        .into_iter()
        .find(|outcome| outcome.name() == word);
    let answer = match (outcome, word.parse()) {
        _ if !is_link_name(link) => return Err(Mistake::Answer),
        (Some(MessageOutcome::Ok), _) if rest.is_empty() => MessageAnswer::ok(b"null"),
        (Some(MessageOutcome::Ok), _) => {
            let result = RawValue::from_string(kept.insert(rest, Form::Json)?);
            let result = result.map_err(|error| Mistake::NoJson(error.to_string()))?;
            MessageAnswer::ok(result.get().as_bytes())
        }
        (Some(outcome), _) => MessageAnswer::because(outcome, bytes(Form::Text)?),
        (None, Ok(status @ 200..600)) => response(status, bytes(Form::Mixed)?),
        (None, _) => return Err(Mistake::Answer),
    };
    let link = link.to_owned();
    Ok(Receipt { link, answer })
}

/// Returns the answer that a node produces for a webhook's response on the final attempt.
pub(crate) fn response(status: u16, body: Vec<u8>) -> MessageAnswer {
    let attempt = Attempt::Response {
        status,
        body,
        retry_after: None,
    };
    attempt.answer()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_an_outcome_or_the_response_of_a_hook() {
        let mut kept = Kept::default();
        kept.keep("id", br#""a""#);
        let answer = |text| receipt(text, &kept).expect(text).answer;
        assert_eq!(answer("l ok").result(), Some("null"));
        assert_eq!(answer("l  ok [$id]").result(), Some(r#"["a"]"#));
        assert_eq!(answer("l refused no $id").reason, "no a");
        assert_eq!(answer(r#"l 200 {"id":$id}"#).body, r#"{"id":"a"}"#);
        let outcomes =
            ["l 204", "l 402 declined", "l failed", "l 503"].map(|line| answer(line).outcome);
        assert_eq!(outcomes, MessageOutcome::ALL);
    }

    #[test]
    fn a_join_may_name_a_file_and_the_way_back() {
        for (text, file, back) in [
            ("b", None, "test"),
            ("b as a # why", None, "a"),
            ("b ../my bank/b.wasm as a", Some("../my bank/b.wasm"), "a"),
        ] {
            let join = Join::parse(text).expect(text);
            assert_eq!(
                (&*join.name, join.file.as_deref(), &*join.back),
                ("b", file, back)
            );
        }
    }
}
