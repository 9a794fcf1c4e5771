//! A plugin as it was written against `coracle-guest` of 461fb13. It never changes.
//!
//! It keeps the shortest way between two places. JSON can hold neither its keys nor its infinity.

use std::collections::BTreeMap;
use std::io::{BufRead, Write};

use coracle_guest::{BadFrame, Environment, Error, Level, StateMachine, Text, state};
use serde::{Deserialize, Serialize};

/// The state.
#[derive(Debug, Serialize, Deserialize)]
pub struct Ways {
    lengths: BTreeMap<(String, String), f64>,
    longest_allowed: f64,
}

impl StateMachine for Ways {
    const NAME: &'static str = "ways";
    const VERSION: &'static str = "1.0.0";
    type Format = Text;
    type Command<'a> = String;
    type Query<'a> = String;
    type Reply = f64;
    type Answer = f64;
    type Refusal = String;

    fn init(_: &Environment) -> Result<Self, Error> {
        Ok(Self {
            lengths: BTreeMap::new(),
            longest_allowed: f64::INFINITY,
        })
    }

    fn apply(&mut self, environment: &Environment, command: String) -> Result<f64, String> {
        let [from, to, length] = command.split(' ').collect::<Vec<_>>()[..] else {
            return Err("want: FROM TO LENGTH".into());
        };
        let length: f64 = length.parse().map_err(|_| "that is no length")?;
        environment.log(Level::Debug, format!("a way at {}", environment.time()));
        let known = self.lengths.entry((from.into(), to.into()));
        let known = known.or_insert(self.longest_allowed);
        *known = known.min(length);
        Ok(*known)
    }

    fn query(&self, _: &Environment, query: String) -> Result<f64, String> {
        let (from, to) = query.split_once(' ').ok_or("want: FROM TO")?;
        let known = self.lengths.get(&(from.into(), to.into()));
        Ok(*known.unwrap_or(&self.longest_allowed))
    }

    fn snapshot(&self, _: &Environment, sink: &mut impl Write) -> Result<(), Error> {
        state::save(self, sink)
    }

    fn restore(_: &Environment, source: &mut impl BufRead) -> Result<Self, Error> {
        state::load(source)
    }
}

coracle_guest::export!(Ways);

/// Compiles as long as the SDK's enums have the variants that they had.
pub fn is_serious(level: Level, frame: BadFrame) -> bool {
    match (level, frame) {
        (Level::Trace | Level::Debug | Level::Info, _) => false,
        (Level::Warn | Level::Error, BadFrame::Short { at: _ } | BadFrame::Long { extra: _ }) => {
            true
        }
    }
}
