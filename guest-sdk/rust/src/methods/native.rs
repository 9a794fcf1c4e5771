//! Encodes calls as a client does and decodes outcomes as a node does, for native unit tests.

use serde::Serialize;

use super::context::{ADD, CANCEL, EMIT, EVERY_ANSWER, NO_ANSWER, SEND};
use super::dispatch::{BAD_CALL, BAD_QUERY, NOT_YET, OK, QUERY_WAITS, REFUSED, UNDO};
use super::{Context, Kind, Methods, Signature, all, listed};
use crate::json::{Dialect, Reader, Writer};
use crate::test_host::{frame, take_u32};
use crate::testing::timer_keys::equal_timers;
use crate::{Environment, Value, testing};

/// The decoded outcome of one call.
#[derive(Debug)]
pub(crate) struct Outcome {
    status: u8,
    reply: Vec<u8>,
    pub(crate) effects: Vec<Effect>,
}

#[derive(Debug)]
pub(crate) enum Effect {
    Emit {
        topic: String,
        data: String,
    },
    Add {
        due: u64,
        command: String,
    },
    Cancel {
        command: String,
    },
    Send {
        link: String,
        command: String,
        callback: Option<Callback>,
    },
}

/// The call that receives a message's answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Callback {
    pub(crate) command: String,
    pub(crate) takes_success: bool,
}

impl Outcome {
    fn new(status: u8, reply: Vec<u8>) -> Self {
        Self {
            status,
            reply,
            effects: Vec::new(),
        }
    }

    /// Decodes the output for a single-command frame, from a machine with or without methods.
    pub(crate) fn read(outcomes: &[u8]) -> Self {
        let (status, mut rest) = (outcomes[4], &outcomes[5..]);
        let mut outcome = Self::new(status, take(&mut rest));
        // Skip the effect count, because the effects extend to the end of the output.
        rest = rest.get(4..).unwrap_or_default();
        while let Some(&kind) = rest.split_off_first() {
            outcome.effects.push(match kind {
                EMIT => Effect::Emit {
                    topic: text(take(&mut rest)),
                    data: text(take(&mut rest)),
                },
                ADD => {
                    let (due, after) = rest
                        .split_first_chunk()
                        .expect("an encoded timer must have a due time");
                    rest = after;
                    Effect::Add {
                        due: u64::from_le_bytes(*due),
                        command: text(take(&mut rest)),
                    }
                }
                CANCEL => Effect::Cancel {
                    command: text(take(&mut rest)),
                },
                SEND => Effect::Send {
                    link: text(take(&mut rest)),
                    command: text(take(&mut rest)),
                    callback: match *rest
                        .split_off_first()
                        .expect("an encoded message is truncated")
                    {
                        NO_ANSWER => None,
                        when => Some(Callback {
                            command: text(take(&mut rest)),
                            takes_success: when == EVERY_ANSWER,
                        }),
                    },
                },
                other => panic!("an effect has the unknown kind {other}"),
            });
        }
        outcome
    }

    pub(crate) fn is_undone(&self) -> bool {
        !matches!(self.status, OK | BAD_CALL)
    }

    /// Drops the timers that `on_start` or `on_members` sets while an equal timer from before the call exists, because
    /// the host repeats these methods after every upgrade.
    pub(crate) fn skip_existing_timers<'a>(
        &mut self,
        call: &[u8],
        signatures: &[&Signature],
        existing: impl Iterator<Item = &'a String>,
    ) {
        let method = call.split(|byte| *byte == b' ').next();
        if !matches!(method, Some(b"on_start" | b"on_members")) {
            return;
        }
        let mut existing = Vec::from_iter(existing);
        self.effects.retain(|effect| {
            let (Effect::Add { command, .. } | Effect::Cancel { command }) = effect else {
                return true;
            };
            let cancel = Effect::Cancel {
                command: command.clone(),
            };
            let equal = equal_timers(signatures, &cancel, existing.iter().copied());
            let is_equal = |other: &&String| *other == command || equal.contains(*other);
            if matches!(effect, Effect::Add { .. }) {
                return !existing.iter().any(is_equal);
            }
            existing.retain(|other| !is_equal(other));
            true
        });
    }

    pub(crate) fn result(self) -> Result<String, testing::Failure> {
        let reply = text(self.reply);
        match self.status & !UNDO {
            OK => Ok(reply),
            REFUSED => Err(testing::Failure::Refused(reply)),
            NOT_YET => Err(testing::Failure::NotYet(reply)),
            BAD_CALL => Err(testing::Failure::BadCall(reply)),
            other => panic!("an outcome has the unknown status {other}"),
        }
    }
}

impl From<Result<Vec<u8>, Vec<u8>>> for Outcome {
    fn from(answer: Result<Vec<u8>, Vec<u8>>) -> Self {
        answer.map_or_else(|why| Self::new(REFUSED, why), |reply| Self::new(OK, reply))
    }
}

fn take(bytes: &mut &[u8]) -> Vec<u8> {
    let (length, rest) = take_u32(bytes);
    let (taken, rest) = rest.split_at(length as usize);
    *bytes = rest;
    taken.to_vec()
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes)
        .expect("a Harness requires UTF-8 results: use a TestHost for binary results")
}

pub(crate) fn signatures<M: Methods>() -> Vec<&'static Signature> {
    all::<M>().map(|method| &method.signature).collect()
}

pub(crate) fn apply<M: Methods>(
    machine: &mut M,
    environment: Environment,
    due: Option<u64>,
    command: &[u8],
) -> Outcome {
    let mut context = Context::of_commands::<M>(environment, due);
    let outcomes = super::apply_frame(machine, &mut context, &frame(&[command]));
    Outcome::read(&outcomes.expect("the frame was just built"))
}

pub(crate) fn query<M: Methods>(machine: &M, environment: Environment, request: &[u8]) -> Outcome {
    let answer = super::query(machine, &Context::of_query::<M>(environment), request);
    if let Err(error) = &answer {
        for (mark, status) in [(QUERY_WAITS, NOT_YET), (BAD_QUERY, BAD_CALL)] {
            if let Some(rest) = error.strip_prefix(mark) {
                return Outcome::new(status, rest.as_bytes().to_vec());
            }
        }
    }
    answer.map_err(String::into_bytes).into()
}

/// Finds a method among `kinds`, and returns its kind and the encoded call with named arguments.
pub(crate) fn encode_call(
    signatures: &[&'static Signature],
    kinds: [Kind; 2],
    name: &str,
    arguments: &impl Serialize,
) -> Result<(Kind, String), testing::Failure> {
    let candidates = || {
        signatures
            .iter()
            .filter(|signature| kinds.contains(&signature.kind))
    };
    let Some(Signature { kind, params, .. }) = candidates()
        .find(|signature| signature.name == name)
        .copied()
    else {
        let known = listed(candidates().map(|signature| signature.name));
        let why = format!("there is no method {name:?} of this kind; there are {known}");
        return Err(testing::Failure::BadCall(why));
    };
    let given = json(arguments);
    let named = match Reader::new(&given, Dialect::Command).all() {
        Ok(Value::Null) => "{}".to_owned(),
        Ok(Value::List(items)) if items.len() <= params.len() => {
            let names = params.iter().map(|param| param.name.to_owned());
            json(&Value::Object(names.zip(items).collect()))
        }
        // Pass other values through, so that the machine reports invalid arguments itself.
        _ => given.clone(),
    };
    Ok((*kind, format!("{name} {named}")))
}

pub(crate) fn json(value: &impl Serialize) -> String {
    let mut json = Vec::new();
    Writer::answer(value, &mut json).expect("cannot serialize the arguments");
    text(json)
}
