//! Dispatches commands and queries to methods.
//!
//! The outcomes are encoded as `u32 m`, then m times (`u8` status, `u32 len`, bytes). A successful outcome is followed
//! by `u32 k` and k effects.

use super::context::check_topic;
use super::{Call, Context, Failure, Kind, Method, Methods, Refusal, Target, find, sized};
use crate::table::convert;
use crate::table::fields::finish;
use crate::{BadFrame, commands, generators};

pub(super) const OK: u8 = 0;
pub(super) const REFUSED: u8 = 1;
pub(super) const NOT_YET: u8 = 2;
pub(super) const BAD_CALL: u8 = 3;
/// A status flag that makes the host roll back the plugin's memory. No further command may run in the same call.
pub(super) const UNDO: u8 = 128;

/// A query has no status byte, so these prefixes identify the kind of error.
pub(super) const QUERY_WAITS: &str = "\x02not yet: ";
pub(super) const BAD_QUERY: &str = "\x03bad call: ";

/// The capacity reserved for each outcome, which is enough for a small event.
const USUAL_OUTCOME_BYTES: usize = 64;

/// Applies a frame's commands, stopping after the first that must be rolled back. Returns the encoded outcomes.
pub(crate) fn apply_frame<M: Methods>(
    machine: &mut M,
    context: &mut Context,
    frame: &[u8],
) -> Result<Vec<u8>, BadFrame> {
    let commands = commands(frame)?;
    let mut out = Vec::with_capacity(4 + commands.len() * USUAL_OUTCOME_BYTES);
    out.extend_from_slice(&[0; 4]);
    context.position = 0;
    for command in commands {
        generators::seed();
        let start = out.len();
        out.push(OK);
        let status = sized(&mut out, |out| apply(machine, context, command, out));
        out[start] = status;
        if let Some(effects) = context.effects.as_mut().map(|effects| effects.get_mut()) {
            if status == OK {
                out.extend_from_slice(&effects.count.to_le_bytes());
                out.extend_from_slice(&effects.bytes);
            }
            effects.count = 0;
            effects.bytes.clear();
        }
        context.position += 1;
        if status & UNDO != 0 {
            break;
        }
    }
    out[..4].copy_from_slice(&context.position.to_le_bytes());
    Ok(out)
}

/// Applies one command, appends its reply to `out`, and returns its status.
#[inline]
fn apply<M: Methods>(machine: &mut M, context: &Context, command: &[u8], out: &mut Vec<u8>) -> u8 {
    if let Some(tables) = M::TABLES
        && context.due.is_some()
        && let Some([b' ', request @ ..]) = command.strip_prefix(convert::METHOD.as_bytes())
    {
        let Err(why) = (tables.convert)(&tables, machine, request, out) else {
            return OK;
        };
        out.extend_from_slice(why.as_bytes());
        return REFUSED | UNDO;
    }
    let kinds: &[Kind] = match context.due {
        Some(_) => &[Kind::Command, Kind::Timer],
        None => &[Kind::Command],
    };
    let ran = split::<M>(command, kinds).and_then(|(method, arguments)| {
        let is_message = || {
            context
                .caller()
                .is_some_and(|name| name.starts_with("fsm:"))
        };
        let mut call = Call::new(&method.signature, arguments);
        call.arguments
            .set_origin(&is_message, context.due.is_some());
        let start = out.len();
        let ran = (method.run)(Target::Change(machine, context), &mut call, out);
        let finished = finish(machine, ran.is_ok());
        if finished.is_err() {
            out.truncate(start);
        }
        finished.and(ran)
    });
    let (status, text) = match ran {
        Ok(()) => return OK,
        Err(Failure::BadCall(why)) => (BAD_CALL, why),
        Err(Failure::Refused(Refusal::Reason(reason))) => (REFUSED | UNDO, reason),
        Err(Failure::Refused(Refusal::NotYet(topic))) => {
            check_topic(topic.as_bytes());
            (NOT_YET | UNDO, topic)
        }
    };
    out.extend_from_slice(text.as_bytes());
    status
}

/// Runs one query.
pub(crate) fn query<M: Methods>(
    machine: &M,
    context: &Context,
    request: &[u8],
) -> Result<Vec<u8>, String> {
    generators::seed();
    let mut answer = Vec::new();
    let ran = split::<M>(request, &[Kind::Query]).and_then(|(method, arguments)| {
        let mut call = Call::new(&method.signature, arguments);
        // A query that has panicked in a unit test may have left a refusal behind.
        #[cfg(not(target_family = "wasm"))]
        drop(finish(machine, false));
        let ran = (method.run)(Target::Read(machine, context), &mut call, &mut answer);
        finish(machine, false).and(ran)
    });
    match ran {
        Ok(()) => Ok(answer),
        Err(Failure::BadCall(why)) => Err([BAD_QUERY, &why].concat()),
        Err(Failure::Refused(Refusal::Reason(why))) => Err(why),
        Err(Failure::Refused(Refusal::NotYet(topic))) => {
            check_topic(topic.as_bytes());
            Err([QUERY_WAITS, &topic].concat())
        }
    }
}

#[inline]
fn split<'a, M: Methods>(
    call: &'a [u8],
    kinds: &[Kind],
) -> Result<(&'static Method<M>, &'a str), Failure> {
    let end = call.iter().position(|byte| *byte == b' ');
    let (name, arguments) = call.split_at(end.unwrap_or(call.len()));
    let method = find::<M>(name, kinds).map_err(Failure::BadCall)?;
    let name = method.signature.name;
    let no_text = |_| Failure::BadCall(format!("{name}: the arguments are not UTF-8"));
    Ok((method, str::from_utf8(arguments).map_err(no_text)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Environment;
    use crate::test_host::frame;

    crate::methods! {
        struct Door { knocks: u8 }

        impl Door {
            #[command]
            fn knock(&mut self, context: &Context) -> u8 {
                self.knocks += 1;
                context.emit("k", true);
                context.at(7, "knock", ());
                context.cancel("push", ());
                self.knocks
            }

            #[command]
            fn ring(&mut self, context: &Context) {
                context.send("l", "a", ());
                context.send("l", "b", serde_json::json!({"n": 1.0})).bounced("rung", ());
                context.send("l", "c", ()).then("rung", ());
            }

            #[timer]
            fn rung(&mut self, _answer: crate::messages::Answer) {}

            #[command]
            fn push(&mut self, context: &Context) -> Result<(), crate::Wait<&str>> {
                context.emit("dropped", ());
                Err(crate::Wait("b"))
            }
        }
    }

    #[test]
    fn messages_are_written_as_the_contract_says() {
        let mut context = Context::of_commands::<Door>(Environment::test(), None);
        let expected: [&[u8]; 4] = [
            b"\x01\0\0\0\0\x04\0\0\0null\x03\0\0\0",
            b"\x03\x01\0\0\0l\x04\0\0\0a {}\0",
            b"\x03\x01\0\0\0l\x09\0\0\0b {\"n\":1}\x01\x07\0\0\0rung {}",
            b"\x03\x01\0\0\0l\x04\0\0\0c {}\x02\x07\0\0\0rung {}",
        ];
        let outcomes = apply_frame(&mut Door::default(), &mut context, &frame(&["ring"]));
        assert_eq!(outcomes, Ok(expected.concat()));
    }

    #[test]
    fn a_frame_ends_with_the_first_outcome_that_is_to_be_undone() {
        let mut door = Door::default();
        let mut context = Context::of_commands::<Door>(Environment::test(), None);
        let commands = frame(&["knock 1", "knock", "push", "knock"]);
        let expected: [&[u8]; 7] = [
            b"\x03\0\0\0",
            b"\x03\x27\0\0\0knock: the arguments are no JSON object",
            b"\0\x01\0\0\x001\x03\0\0\0",
            b"\0\x01\0\0\0k\x04\0\0\0true",
            b"\x04\x07\0\0\0\0\0\0\0\x08\0\0\0knock {}",
            b"\x02\x07\0\0\0push {}",
            b"\x82\x01\0\0\0b",
        ];
        let outcomes = apply_frame(&mut door, &mut context, &commands);
        assert_eq!(outcomes, Ok(expected.concat()));
        assert_eq!(door.knocks, 1);
    }
}
