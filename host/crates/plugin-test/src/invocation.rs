//! Parses the `METHOD NAME=VALUE ...` syntax shared by `coracle call`, `coracle dev` and test scripts.

mod words;

use std::collections::BTreeMap;
use std::fmt;

use coracle_contract::{BadCall, Method, Type, well_formed};
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use self::words::Word;
use crate::kept::{Kept, is_name, string, text_of};

/// A parsed call whose values have not yet been converted to the method's parameter types.
#[derive(Debug, Clone)]
pub struct Invocation {
    method: String,
    given: BTreeMap<String, Given>,
}

#[derive(Debug, Clone)]
enum Given {
    /// `NAME=VALUE`
    Text(String),
    /// `NAME:=JSON`
    Json(Box<RawValue>),
    /// `NAME=$VARIABLE`
    Kept(Box<RawValue>),
}

/// The arguments of a call, as a JSON object. Numbers are not rounded.
#[derive(Debug, Clone, Serialize)]
#[serde(transparent)]
pub struct Arguments(BTreeMap<String, Box<RawValue>>);

/// An error from parsing or resolving a call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    #[error("invalid method name {0:?}: expected a call such as `call push job=paint`")]
    Method(String),
    #[error("{0:?}: expected NAME=VALUE")]
    Word(String),
    #[error(
        "{0:?}: expected NAME=VALUE. The method comes first, without the name of an fsm, and a value with spaces \
         needs quotes"
    )]
    Unnamed(String),
    #[error(
        "{0:?}: options are not supported here. In a script, use `wait SECONDS` to advance the clock"
    )]
    Flag(String),
    #[error("{0} is given twice")]
    Twice(String),
    #[error("{name}: {why}")]
    Json { name: String, why: String },
    #[error("the quote {0} is not closed: close it, or write \\{0} for a literal quote")]
    Quote(char),
    #[error("{0} is a typographic quote: use ' or \" instead, or enclose the whole value in them")]
    Curly(char),
    #[error(
        "backslash escapes are not supported in a call: put a literal backslash in single quotes, or use JSON for \
         special characters, as in text:='\"a\\nb\"'"
    )]
    Backslash,
    #[error(
        "undefined variable `{0}`: set it first with `{0} = call ...`, or write \\$ for a literal dollar sign"
    )]
    NotKept(String),
    #[error("`{reference}`: there is no `{part}` in {value}")]
    NoPart {
        reference: String,
        part: String,
        value: String,
    },
    #[error("the machine has no methods: use `apply` for commands and `query` for queries")]
    NoMethods,
    #[error(transparent)]
    Unfit(#[from] BadCall),
}

impl Invocation {
    /// Parses arguments that a shell has already split into words.
    ///
    /// # Errors
    /// Fails at the first invalid or duplicate argument.
    pub fn new(method: &str, words: &[String]) -> Result<Self, CallError> {
        let word = |text: &String| Word {
            text: text.clone(),
            kept: None,
        };
        Self::of(method.to_owned(), words.iter().map(word).collect())
    }

    /// Parses `METHOD NAME=VALUE ...` with shell-style quoting, and substitutes `$NAME` variables.
    ///
    /// # Errors
    /// Fails on invalid syntax or an undefined variable. The call is not checked against a schema.
    pub fn parse(line: &str, kept: &Kept) -> Result<Self, CallError> {
        let mut words = words::split(line, kept)?.into_iter();
        let method = words.next().unwrap_or_default().text;
        if !is_name(&method) {
            return Err(CallError::Method(method));
        }
        let words: Vec<_> = words.collect();
        if let Some(flag) = words.iter().find(|word| word.text.starts_with("--")) {
            return Err(CallError::Flag(flag.text.clone()));
        }
        Self::of(method, words).map_err(|error| match error {
            CallError::Word(word) => CallError::Unnamed(word),
            other => other,
        })
    }

    /// Strips the keyword from `call METHOD ...`. Returns `None` for other lines, including calls to a method named
    /// `call`.
    pub fn behind_call(line: &str) -> Option<&str> {
        let (first, rest) = line.split_once(char::is_whitespace)?;
        let second = rest.split_whitespace().next()?;
        (first == "call" && is_name(second)).then_some(rest)
    }

    fn of(method: String, words: Vec<Word>) -> Result<Self, CallError> {
        let mut given = BTreeMap::new();
        for word in words {
            for (name, value) in members(word)? {
                if given.insert(name.clone(), value).is_some() {
                    return Err(CallError::Twice(name));
                }
            }
        }
        Ok(Self { method, given })
    }

    /// Returns the method name.
    pub fn method(&self) -> &str {
        &self.method
    }

    /// Converts the values to the method's parameter types.
    ///
    /// # Errors
    /// Fails at the first argument that is unknown, missing or of the wrong type.
    pub fn arguments(&self, method: &Method) -> Result<Arguments, BadCall> {
        let arguments = self.unchecked(Some(method));
        let values = arguments.0.iter();
        let values = values.map(|(name, raw)| (name.clone(), value_of(raw)));
        method.check(&values.collect())?;
        Ok(arguments)
    }

    /// Converts the values without validating them, using the method's parameter types if available.
    pub fn unchecked(&self, method: Option<&Method>) -> Arguments {
        let read = |(name, given): (&String, &Given)| {
            let mut parameters = method.iter().flat_map(|method| &method.params).flatten();
            let parameter = parameters.find(|parameter| parameter.name == *name);
            (
                name.clone(),
                given.read(parameter.map(|parameter| &parameter.shape)),
            )
        };
        Arguments(self.given.iter().map(read).collect())
    }
}

/// Parses one `NAME=VALUE` argument, or a JSON object of arguments.
fn members(Word { text, kept }: Word) -> Result<Vec<(String, Given)>, CallError> {
    let no_json = |name: &str, error: serde_json::Error| CallError::Json {
        name: name.to_owned(),
        why: error.to_string(),
    };
    if text.starts_with('{') {
        let all = json(&text).and_then(|_| serde_json::from_str::<BTreeMap<_, _>>(&text));
        let all = all
            .map_err(|error| no_json("the arguments", error))?
            .into_iter();
        return Ok(all.map(|(name, raw)| (name, Given::Json(raw))).collect());
    }
    let pair = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, value) = pair.ok_or_else(|| CallError::Word(text.clone()))?;
    let (name, given) = match (name.strip_suffix(':'), kept) {
        (Some(name), Some(kept)) => (name, Given::Json(kept)),
        (Some(name), None) => (
            name,
            Given::Json(json(value).map_err(|error| no_json(name, error))?),
        ),
        (None, Some(kept)) => (name, Given::Kept(kept)),
        (None, None) => (name, Given::Text(value.to_owned())),
    };
    Ok(vec![(name.to_owned(), given)])
}

impl Given {
    fn read(&self, shape: Option<&Type>) -> Box<RawValue> {
        match self {
            Self::Text(text) => typed(text, shape),
            Self::Json(value) => value.clone(),
            Self::Kept(kept) => {
                let value = value_of(kept);
                // One method may return an id as a number while another accepts it as a string.
                let may_convert = value.is_number() || value.is_string();
                match may_convert && shape.is_some_and(|shape| shape.check(&value).is_err()) {
                    true => typed(&text_of(kept), shape),
                    false => kept.clone(),
                }
            }
        }
    }
}

/// Converts text to a JSON string if the declared type accepts that string. Otherwise, or if the type is "any", parses
/// the text as JSON and falls back to a string.
fn typed(text: &str, shape: Option<&Type>) -> Box<RawValue> {
    let takes_text = |shape: &Type| *shape != Type::default() && shape.check(&text.into()).is_ok();
    let value = json(text).ok().filter(|_| !shape.is_some_and(takes_text));
    value.unwrap_or_else(|| string(text))
}

/// Checks that a node could parse the JSON, and returns it verbatim.
fn json(text: &str) -> Result<Box<RawValue>, serde_json::Error> {
    serde_json::from_slice::<Value>(&well_formed(text.as_bytes()))?;
    serde_json::from_str(text)
}

/// Parses JSON for type checking only, because numbers may be rounded.
fn value_of(raw: &RawValue) -> Value {
    let value = serde_json::from_slice(&well_formed(raw.get().as_bytes()));
    value.unwrap_or_else(|_| raw.get().into())
}

impl fmt::Display for Arguments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn method() -> Method {
        let params = json!([
            {"name": "id", "type": {"type": "string"}, "optional": true},
            {"name": "count", "type": {"type": "integer"}, "optional": true},
            {"name": "any", "optional": true},
        ]);
        let method = json!({"name": "add", "kind": "command", "params": params});
        serde_json::from_value(method).expect("a method")
    }

    fn read(line: &str) -> Result<String, CallError> {
        let mut kept = Kept::default();
        kept.keep("job", br#"{"name":"a \"b\"","n":7,"code":"007","no":null}"#);
        let arguments = Invocation::parse(line, &kept)?.arguments(&method())?;
        Ok(arguments.to_string())
    }

    #[track_caller]
    fn assert_reads(cases: &[(&str, &str)]) {
        for (words, sent) in cases {
            let read = read(&format!("add {words}"));
            assert_eq!(read.as_deref(), Ok(*sent), "{words}");
        }
    }

    #[test]
    fn a_value_is_read_by_its_type() {
        assert_reads(&[
            (
                "id=007 count=7 any=[1]",
                r#"{"any":[1],"count":7,"id":"007"}"#,
            ),
            (r#"id=a=b any:='"1"'"#, r#"{"any":"1","id":"a=b"}"#),
            ("id= any=word", r#"{"any":"word","id":""}"#),
            (
                "count=123456789012345678901234567890",
                r#"{"count":123456789012345678901234567890}"#,
            ),
            (r#"{"id": "a b"} count=1"#, r#"{"count":1,"id":"a b"}"#),
            (r#"id:='"\ud83d"'"#, r#"{"id":"\ud83d"}"#),
            ("", "{}"),
        ]);
    }

    #[test]
    fn quotes_and_comments_are_those_of_a_shell() {
        assert_reads(&[
            (r#"id="it's \"a\" \$b \n""#, r#"{"id":"it's \"a\" $b \\n"}"#),
            (r"'id=a b'\ c'$job\'", r#"{"id":"a b c$job\\"}"#),
            ("id=a#b\u{a0}\tcount=1 # id=c", r#"{"count":1,"id":"a#b"}"#),
            (r#"any='[{"a":"b c"}]'"#, r#"{"any":[{"a":"b c"}]}"#),
            (r#"any=[{\"a\":1}]"#, r#"{"any":[{"a":1}]}"#),
            ("id=$5", r#"{"id":"$5"}"#),
        ]);
    }

    #[test]
    fn a_list_or_an_object_needs_no_quotes() {
        assert_reads(&[
            (r#"any=[{"a": "b' ]"}, 2]"#, r#"{"any":[{"a": "b' ]"}, 2]}"#),
            (
                r#"any={"$ref":1} id=[a]"#,
                r#"{"any":{"$ref":1},"id":"[a]"}"#,
            ),
            ("id=[a]b", r#"{"id":"[a]b"}"#),
        ]);
    }

    #[test]
    fn a_kept_answer_keeps_its_type_where_that_fits() {
        assert_reads(&[
            ("id=$job.name", r#"{"id":"a \"b\""}"#),
            ("any=$job.code count=$job.n", r#"{"any":"007","count":7}"#),
            (r#"id="$job.n" any:=$job.no"#, r#"{"any":null,"id":"7"}"#),
            (
                "id=no-${job.n}th any=$job.n$job.n",
                r#"{"any":77,"id":"no-7th"}"#,
            ),
            (r#"any=[$job.name,"$job.n"]"#, r#"{"any":["a \"b\"","7"]}"#),
        ]);
    }

    #[test]
    fn wrong_words_are_named() {
        for (line, said) in [
            (
                "add count=many",
                "add: `count` is \"many\": expected integer",
            ),
            ("add id=$job.no", "add: `id` is null: expected string"),
            ("add id=1 id=2", "id is given twice"),
            (
                "jobs add id=1",
                "\"add\": expected NAME=VALUE. The method comes",
            ),
            ("add id = 1", "\"id\": expected NAME=VALUE"),
            ("add --wait=3s", "\"--wait=3s\": options are not supported"),
            ("add any:=word", "any: expected value"),
            (r#"add {"id":}"#, "the arguments: expected value"),
            ("add id='a", "the quote ' is not closed"),
            (
                "add id=\u{201c}a\u{201d}",
                "\u{201c} is a typographic quote",
            ),
            (r"add id=a\nb", "backslash escapes are not supported"),
            (r"add id=$'a\nb'", "backslash escapes are not supported"),
            ("add id=$jbo", "undefined variable `jbo`"),
            ("add any=[$jbo]", "undefined variable `jbo`"),
            ("add id=$job.nam", "`$job.nam`: there is no `nam` in {"),
            ("id=1", "invalid method name \"id=1\""),
            ("", "invalid method name \"\""),
        ] {
            let error = read(line).expect_err(line).to_string();
            assert!(error.starts_with(said), "{line}: {error}");
        }
    }

    proptest! {
        #[test]
        fn any_text_in_single_quotes_arrives_as_it_does_from_a_shell(text: String) {
            let line = format!("add id='{}'", text.replace('\'', r"'\''"));
            let split = Invocation::new("add", &[format!("id={text}")]).unwrap();
            prop_assert_eq!(read(&line).unwrap(), split.unchecked(Some(&method())).to_string());
        }

        #[test]
        fn any_line_is_an_object_or_an_error(words in r#"(id=|any:?=|\$job|\.n|[\[\]{}"'\\$# .0\u{e9}]){0,12}"#) {
            if let Ok(sent) = read(&format!("add {words}")) {
                prop_assert!(serde_json::from_str::<Value>(&sent).unwrap().is_object());
            }
        }
    }
}
