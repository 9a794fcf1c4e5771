//! Implements `put` and `get` of the plugin `probe` without methods or events. An fsm can be upgraded from this plugin
//! to `probe`.

use std::collections::BTreeMap;
use std::io::{BufRead, Write};

use coracle_guest::{
    Decode, Encode, Environment, Error, Json, Malformed, Raw, StateMachine, state,
};
use serde::{Deserialize, Serialize};

/// A key-value store.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Plain {
    #[serde(default)]
    values: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Put {
    key: String,
    value: String,
}

#[derive(Deserialize)]
struct Get {
    key: String,
}

fn arguments<'a, T: Deserialize<'a>>(method: &str, call: &'a [u8]) -> Result<T, Malformed> {
    match call.strip_prefix(method.as_bytes()) {
        Some([b' ', json @ ..]) => Json::decode(json),
        _ => Err(Malformed::new(format_args!("want `{method} {{...}}`"))),
    }
}

impl StateMachine for Plain {
    const NAME: &'static str = env!("CARGO_PKG_NAME");
    const VERSION: &'static str = env!("CARGO_PKG_VERSION");
    type Format = Raw;
    type Command<'a> = &'a [u8];
    type Query<'a> = &'a [u8];
    type Reply = &'static str;
    type Answer = Vec<u8>;
    type Refusal = String;

    fn init(_: &Environment) -> Result<Self, Error> {
        Ok(Self::default())
    }

    fn apply(&mut self, _: &Environment, command: &[u8]) -> Result<&'static str, String> {
        let Put { key, value } = arguments("put", command)?;
        // Refusing after the change shows whether the host undoes it.
        let is_refused = value == "refuse";
        self.values.insert(key, value);
        match is_refused {
            true => Err("no".into()),
            false => Ok("null"),
        }
    }

    fn query(&self, _: &Environment, query: &[u8]) -> Result<Vec<u8>, String> {
        let Get { key } = arguments("get", query)?;
        let mut answer = Vec::new();
        Json::encode(&self.values.get(&key), &mut answer);
        Ok(answer)
    }

    fn snapshot(&self, _: &Environment, sink: &mut impl Write) -> Result<(), Error> {
        state::save(self, sink)
    }

    fn restore(_: &Environment, source: &mut impl BufRead) -> Result<Self, Error> {
        state::load(source)
    }
}

coracle_guest::export!(Plain);
