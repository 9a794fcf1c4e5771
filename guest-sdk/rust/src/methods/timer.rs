//! Encodes the commands of timers, messages and callbacks.
//!
//! The encoded command is a timer's name, so the SDKs of all languages must produce the same bytes.

use super::{Call, Failure, Kind, Method, Methods, Target, find, timer_names, truncate_name};
use crate::Value;
use crate::json::{Dialect, Reader, Spans, Writer};

/// The callback parameter whose value the host supplies.
const ANSWER: &str = "answer";

/// A placeholder answer, used to validate a callback's other arguments.
const SAMPLE_ANSWER: &str = r#"{"outcome":"ok","status":0}"#;

/// The name of a timer, and other names under which an equal timer may have been set. Only `cancel` needs those.
pub(super) struct Names {
    pub(super) command: Vec<u8>,
    pub(super) others: Vec<Vec<u8>>,
}

/// Encodes a timer's command as `NAME {"a":1}`. `arguments` is a JSON object, a list in parameter order, or `null`.
pub(super) fn names<M: Methods>(
    name: &str,
    arguments: &[u8],
    to_cancel: bool,
) -> Result<Names, String> {
    let method = find::<M>(name.as_bytes(), &[Kind::Command, Kind::Timer])?;
    let params = method.signature.params.iter().map(|param| param.name);
    let command = encode_command(name, named(name, params, arguments)?)?;
    let verbatim = String::from_utf8_lossy(&command[name.len()..]);
    let spans = check(method, &verbatim)?;
    if spans.sets.is_empty() && spans.decimals.is_empty() {
        return Ok(Names {
            command,
            others: Vec::new(),
        });
    }
    let sorted = timer_names::with_sorted_sets(&verbatim, &spans);
    // SDKs up to 0.3.0 did not sort sets, so an existing timer may have the unsorted arguments.
    let mut others = vec![verbatim.into_owned()];
    if to_cancel && !spans.decimals.is_empty() {
        let spans = check(method, &sorted)?;
        others.extend(timer_names::with_other_places(&sorted, &spans));
    }
    others.retain(|other| *other != sorted);
    others.dedup();
    let call = |arguments: &String| [name, arguments].concat().into_bytes();
    Ok(Names {
        command: call(&sorted),
        others: others.iter().map(call).collect(),
    })
}

/// Encodes a call to a callback, without the `answer` argument.
pub(super) fn callback<M: Methods>(name: &str, arguments: &[u8]) -> Result<Vec<u8>, String> {
    let method = find::<M>(name.as_bytes(), &[Kind::Timer])?;
    let params = method.signature.params.iter().map(|param| param.name);
    if !params.clone().any(|param| param == ANSWER) {
        return Err(format!("{name} needs a parameter `answer: Answer`"));
    }
    let named = named(name, params.filter(|param| *param != ANSWER), arguments)?;
    if named.get(ANSWER).is_some() {
        return Err(format!(
            "the host passes `answer` to {name}: omit that argument"
        ));
    }
    let command = encode_command(name, named)?;
    let arguments = String::from_utf8_lossy(&command[name.len() + 1..]);
    check(method, &with_answer(&arguments, SAMPLE_ANSWER))?;
    Ok(command)
}

/// Encodes a call to another machine. The receiver's parameters are unknown, so the arguments must be named.
pub(super) fn message(name: &str, arguments: &[u8]) -> Result<Vec<u8>, String> {
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!(
            "{:?} is not a valid method name",
            truncate_name(name)
        ));
    }
    if !arguments.starts_with(b"{") && arguments != b"null" {
        return Err(format!(
            "{name} needs its arguments by name: pass a struct, a map or `json!({{..}})`"
        ));
    }
    encode_command(name, named(name, std::iter::empty(), arguments)?)
}

/// Prepends an answer to a callback's arguments, as the host does.
pub(crate) fn with_answer(arguments: &str, answer: &str) -> String {
    let comma = if arguments == "{}" { "" } else { "," };
    [r#"{ "answer":"#, answer, comma, &arguments[1..]].concat()
}

fn named(
    name: &str,
    params: impl Iterator<Item = &'static str> + Clone,
    arguments: &[u8],
) -> Result<Value, String> {
    let count = params.clone().count();
    let arguments = String::from_utf8_lossy(arguments);
    let value = Reader::new(&arguments, Dialect::Command).all();
    Ok(Value::Object(
        match value.map_err(|error| error.to_string())? {
            Value::Null => Vec::new(),
            Value::Object(members) => members,
            Value::List(items) if items.len() <= count => {
                params.map(Into::into).zip(items).collect()
            }
            _ => {
                return Err(format!(
                    "{name} has {count} parameters but received {arguments:.80}: pass a tuple or an array with \
                     one item per parameter"
                ));
            }
        },
    ))
}

fn encode_command(name: &str, mut named: Value) -> Result<Vec<u8>, String> {
    make_canonical(&mut named);
    let mut command = [name.as_bytes(), b" "].concat();
    Writer::answer(&named, &mut command).map_err(|error| error.to_string())?;
    Ok(command)
}

/// Returns the JSON of one argument as a timer spells it.
pub(super) fn canonical(json: &[u8]) -> Option<Vec<u8>> {
    let text = String::from_utf8_lossy(json);
    let mut value = Reader::new(&text, Dialect::Command).all().ok()?;
    make_canonical(&mut value);
    let mut out = Vec::new();
    Writer::answer(&value, &mut out).ok().map(|()| out)
}

fn check<M>(method: &'static Method<M>, arguments: &str) -> Result<Box<Spans>, String> {
    let mut call = Call::new(&method.signature, arguments);
    *call.arguments.spans() = Some(Box::default());
    match (method.run)(Target::Nothing, &mut call, &mut Vec::new()) {
        Err(Failure::BadCall(why)) => Err(why),
        _ => Ok(call.arguments.spans().take().unwrap_or_default()),
    }
}

/// Sorts object keys, and converts floats without a fractional part to integers.
fn make_canonical(value: &mut Value) {
    match value {
        Value::Float(number) if number.fract() == 0.0 && number.abs() < i128::MAX as f64 => {
            *value = Value::Int(*number as i128);
        }
        Value::List(items) => items.iter_mut().for_each(make_canonical),
        Value::Object(members) => {
            members.sort_unstable_by(|a, b| a.0.cmp(&b.0));
            members
                .iter_mut()
                .for_each(|member| make_canonical(&mut member.1));
        }
        _ => {}
    }
}
