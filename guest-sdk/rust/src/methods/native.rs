//! Calls of a machine in native unit tests: how a client spells them, and how a node reads their outcomes.

use serde::Serialize;

use super::context::{CANCEL, EMIT, EVERY_ANSWER, NO_ANSWER, SEND, SET};
use super::dispatch::{BAD_CALL, BAD_QUERY, NOT_YET, OK, QUERY_WAITS, REFUSED, UNDO};
use super::{Context, Kind, Methods, Signature, all, listed};
use crate::json::{Dialect, Reader, Writer};
use crate::test_host::{frame, take_u32};
use crate::{Environment, Value, testing};

/// How one call has ended.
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
    Set {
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

/// The call that takes a message's answer.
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

    /// Reads the answer to a frame of one command, from either kind of machine.
    pub(crate) fn read(outcomes: &[u8]) -> Self {
        let (status, mut rest) = (outcomes[4], &outcomes[5..]);
        let mut outcome = Self::new(status, take(&mut rest));
        // The number of effects says no more than their end.
        rest = rest.get(4..).unwrap_or_default();
        while let Some(&kind) = rest.split_off_first() {
            outcome.effects.push(match kind {
                EMIT => Effect::Emit {
                    topic: text(take(&mut rest)),
                    data: text(take(&mut rest)),
                },
                SET => {
                    let (due, after) = rest.split_first_chunk().expect("a timer has a time");
                    rest = after;
                    Effect::Set {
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
                    callback: match *rest.split_off_first().expect("a message is whole") {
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
        self.status & UNDO != 0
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
        answer.map_or_else(|why| Self::new(REFUSED, why), |it| Self::new(OK, it))
    }
}

fn take(bytes: &mut &[u8]) -> Vec<u8> {
    let (length, rest) = take_u32(bytes);
    let (taken, rest) = rest.split_at(length as usize);
    *bytes = rest;
    taken.to_vec()
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).expect("a Harness wants answers that are text; a TestHost takes any")
}

pub(crate) fn signatures<M: Methods>() -> Vec<&'static Signature> {
    all::<M>().map(|it| &it.signature).collect()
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

/// The kind of a method, which must be one of these, and its call with the arguments by name.
pub(crate) fn spell(
    signatures: &[&'static Signature],
    kinds: [Kind; 2],
    name: &str,
    arguments: &impl Serialize,
) -> Result<(Kind, String), testing::Failure> {
    let reached = || signatures.iter().filter(|it| kinds.contains(&it.kind));
    let Some(Signature { kind, params, .. }) = reached().find(|it| it.name == name).copied() else {
        let known = listed(reached().map(|it| it.name));
        let why = format!("there is no method {name:?} to be called so; there are {known}");
        return Err(testing::Failure::BadCall(why));
    };
    let given = json(arguments);
    let named = match Reader::new(&given, Dialect::Command).all() {
        Ok(Value::Null) => "{}".to_owned(),
        Ok(Value::List(items)) if items.len() <= params.len() => {
            let names = params.iter().map(|it| it.name.to_owned());
            json(&Value::Object(names.zip(items).collect()))
        }
        // The machine says what is wrong with anything but an object.
        _ => given.clone(),
    };
    Ok((*kind, format!("{name} {named}")))
}

pub(crate) fn json(value: &impl Serialize) -> String {
    let mut json = Vec::new();
    Writer::answer(value, &mut json).expect("an argument's Serialize does not fail");
    text(json)
}
