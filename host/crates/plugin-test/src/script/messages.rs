//! The steps of a script that answer a message, or join a machine that does.

use coracle_contract::{MessageAnswer, MessageOutcome, is_link_name};
use coracle_driver::links::Attempt;
use serde_json::value::RawValue;

use super::{Mistake, first_word};
use crate::escape::{Known, read};
use crate::guest::CALLER;
use crate::kept::{Form, Kept};
use crate::outbox::Receipt;

/// `join NAME [FILE] [as NAME]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Join {
    /// That of the machine, and of the links that lead to it.
    pub(crate) name: String,
    /// None: the plugin that is tested.
    pub(crate) file: Option<String>,
    /// The name by which it knows the machine that is tested.
    pub(crate) back: String,
}

impl Join {
    pub(super) fn parse(text: &str) -> Result<Self, Mistake> {
        let text = text.split_once(" # ").map_or(text, |it| it.0).trim();
        let (text, back) = text.rsplit_once(" as ").unwrap_or((text, CALLER));
        let (name, file) = first_word(text);
        let (file, back) = (Some(file.trim()).filter(|it| !it.is_empty()), back.trim());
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

/// Reads what follows the word `answer`.
pub(crate) fn receipt(text: &str, kept: &Kept) -> Result<Receipt, Mistake> {
    let (link, rest) = first_word(text.trim());
    let (word, rest) = first_word(rest.trim_start());
    let rest = rest.trim_start();
    let bytes = |form| kept.insert(rest, form).map(|it| read(&it, Known::All));
    let outcome = MessageOutcome::ALL.into_iter().find(|it| it.name() == word);
    let answer = match (outcome, word.parse()) {
        _ if !is_link_name(link) => return Err(Mistake::Answer),
        (Some(MessageOutcome::Ok), _) if rest.is_empty() => MessageAnswer::ok(b"null"),
        (Some(MessageOutcome::Ok), _) => {
            let result = RawValue::from_string(kept.insert(rest, Form::Json)?);
            let result = result.map_err(|it| Mistake::NoJson(it.to_string()))?;
            MessageAnswer::ok(result.get().as_bytes())
        }
        (Some(outcome), _) => MessageAnswer::because(outcome, bytes(Form::Text)?),
        (None, Ok(status @ 200..600)) => response(status, bytes(Form::Mixed)?),
        (None, _) => return Err(Mistake::Answer),
    };
    let link = link.to_owned();
    Ok(Receipt { link, answer })
}

/// What a node makes of this response of a hook, if it tries no more.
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
            ["l 204", "l 402 declined", "l failed", "l 503"].map(|it| answer(it).outcome);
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
