//! The command of a timer. Its bytes are the timer's name, so the SDKs of all languages write the same.

use super::{Call, Failure, Kind, Methods, Target, find};
use crate::Value;
use crate::json::{Dialect, Reader, Writer};

/// `NAME {"a":1}`, of arguments in JSON: an object, a list in the order of the parameters, or `null`.
pub(super) fn command<M: Methods>(name: &str, arguments: &[u8]) -> Result<Vec<u8>, String> {
    let method = find::<M>(name.as_bytes(), &[Kind::Command, Kind::Timer])?;
    let params = method.signature.params;
    let arguments = String::from_utf8_lossy(arguments);
    let value = Reader::new(&arguments, Dialect::Command).all();
    let mut named = Value::Object(match value.map_err(|it| it.to_string())? {
        Value::Null => Vec::new(),
        Value::Object(members) => members,
        Value::List(items) if items.len() <= params.len() => {
            params.iter().map(|it| it.name.into()).zip(items).collect()
        }
        _ => {
            let count = params.len();
            return Err(format!(
                "{name} has {count} parameters and gets {arguments:.80}: give a tuple or an array with one item for each"
            ));
        }
    });
    make_canonical(&mut named);
    let mut command = [name.as_bytes(), b" "].concat();
    Writer::answer(&named, &mut command).map_err(|it| it.to_string())?;
    let checked = {
        let arguments = String::from_utf8_lossy(&command[name.len()..]);
        let mut call = Call::new(&method.signature, &arguments);
        (method.run)(Target::Nothing, &mut call, &mut Vec::new())
    };
    match checked {
        Err(Failure::BadCall(why)) => Err(why),
        _ => Ok(command),
    }
}

/// Sorts keys, and makes integers of whole floats.
fn make_canonical(value: &mut Value) {
    match value {
        Value::Float(number) if number.fract() == 0.0 && number.abs() < i128::MAX as f64 => {
            *value = Value::Int(*number as i128);
        }
        Value::List(items) => items.iter_mut().for_each(make_canonical),
        Value::Object(members) => {
            members.sort_unstable_by(|a, b| a.0.cmp(&b.0));
            members.iter_mut().for_each(|it| make_canonical(&mut it.1));
        }
        _ => {}
    }
}
