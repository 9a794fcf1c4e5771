//! The methods, timers and events of the key-value machine, which the setting `methods` enables.
//!
//! A command is one or more steps with `;` between them, and has the result of the last. A step is a command of the
//! plain machine, a step on [rows](super::rows), or one of these:
//!
//! | step | what it does |
//! |---|---|
//! | `note TEXT` | nothing, so that commands can differ |
//! | `emit TOPIC DATA` | an event |
//! | `at TIME COMMAND`, `after NANOS COMMAND`, `cancel COMMAND` | timers; `,` stands for the `;` of their command |
//! | `also NANOS COMMAND` | like `after`, but keeps the equal timers |
//! | `again NANOS` | a timer for the command itself |
//! | `every NANOS` | like `again`, but relative to the command's own due time |
//! | `due` | answers the time of the timer that runs, or 0 |
//! | `take KEY` | counts the number at that key down, or waits for the topic `KEY` |
//! | `draw KEY` | mixes the next random number of the call into the value, and answers that |
//! | `burn FUEL` | uses fuel, of which a call has `command_fuel` for each command |
//! | `refuse` | refuses |
//! | `garble` | makes the call return a frame that the host cannot read |
//! | `pad BYTES` | returns a JSON string of `BYTES` letters |
//! | `frail` | nothing; with the setting `frail=trap` it traps, with `frail=gone` it is a bad call, and with `frail=refuse` it refuses |
//!
//! Only `get` and `take` check first, and only if nothing but notes come before them. Any other refusal spoils the key
//! that its step names. With the setting `hooks` it has `on_start` and `on_members`, which emit their arguments under
//! their names. The setting `schema` replaces the schema that it declares.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use coracle_contract::migration::CONVERT;
use coracle_contract::{
    Draws, Effect, Ending, Environment, FILL_INDEXES, FailureClass, Fault, MachineSpec, ON_MEMBERS,
    ON_START, Origin, Reply, Returned, Schema, read_commands,
};
use sha2::{Digest as _, Sha256};

use super::NativeKv;
use super::declared::Variant;
use super::messages::{self, ANSWER, DEAF_PLUGIN};

/// The state of a call in progress.
struct Call<'a> {
    environment: &'a Environment,
    origin: &'a Origin,
    is_alone: bool,
    /// The position at which `draw` switches to another random stream.
    turn: Option<(u64, u32)>,
    fuel_left: u64,
    /// The effects of the current command.
    effects: Vec<Effect>,
}

pub(super) fn variant(spec: &MachineSpec) -> Option<Variant> {
    let is_declared = spec.config.iter().any(|(key, _)| key == "declared");
    is_declared.then(|| Variant::of(spec.plugin))
}

/// Returns the schema for this spec. It declares only timer methods, because the host ignores the others.
pub(super) fn schema(spec: &MachineSpec) -> Option<Arc<Schema>> {
    let is_set = |name: &str| spec.config.iter().any(|(key, _)| key == name);
    let hooks = [ON_START, ON_MEMBERS].into_iter();
    let answer = (is_set("messages") && spec.plugin != DEAF_PLUGIN).then_some(ANSWER);
    let names = hooks.filter(|_| is_set("hooks")).chain(answer);
    let methods =
        Vec::from_iter(names.map(|name| format!(r#"{{"name":"{name}","kind":"timer"}}"#)));
    is_set("methods").then(|| {
        let text = format!(r#"{{"methods":[{}]}}"#, methods.join(","));
        let text = variant(spec).map_or(text, Variant::schema);
        let given = spec.config.iter().find(|(key, _)| key == "schema");
        let text = given.map_or(&text, |(_, schema)| schema);
        Arc::new(Schema::decode(text.as_bytes()).expect("invariant: it is a schema"))
    })
}

impl NativeKv {
    pub(super) fn call_methods(
        &mut self,
        environment: &Environment,
        frame: &[u8],
        origin: &Origin,
    ) -> Result<Vec<Returned>, Fault> {
        self.usable()?;
        self.poisoned = true;
        self.calls.fetch_add(1, Ordering::Relaxed);
        self.went_through(
            environment,
            &[format!("{origin:?}").as_bytes(), frame].concat(),
        );
        let commands = read_commands(frame).map_err(|error| Fault::Host(error.to_string()))?;
        let fuel = self
            .limits
            .command_fuel
            .saturating_mul(commands.len() as u64);
        let given = self.next_draws.take();
        let (stream, from) =
            given.map_or((origin.stream, 0), |(draws, _)| (draws.stream, draws.from));
        self.drawn = Draws {
            stream,
            from,
            to: from,
        };
        let mut call = Call {
            environment,
            origin,
            is_alone: commands.len() == 1,
            turn: given.map(|(draws, spare)| (draws.to, spare)),
            fuel_left: fuel,
            effects: Vec::new(),
        };
        let mut all: Vec<Returned> = Vec::new();
        for (position, place) in commands.into_iter().enumerate() {
            let client = origin.client(position);
            self.caller = client.map(|name| String::from_utf8_lossy(name).into_owned());
            let command = &frame[place];
            all.push(
                match self.variant.zip(command.strip_prefix(CONVERT.as_bytes())) {
                    Some((variant, [b' ', request @ ..])) => Returned {
                        ending: variant.convert(request, environment, stream),
                        needs_undo: false,
                        effects: Vec::new(),
                    },
                    _ => self.method(&mut call, &String::from_utf8_lossy(command))?,
                },
            );
            if all[position].needs_undo {
                self.awaits_undo = Some("a command that refused or waited");
                break;
            }
        }
        self.fuel += all.len() as u64 + (fuel - call.fuel_left);
        self.touched += all.len() as u64;
        self.poisoned = false;
        Ok(all)
    }

    fn method(&mut self, call: &mut Call<'_>, command: &str) -> Result<Returned, Fault> {
        let (mut ending, mut needs_undo) = (Ending::Ok(Bytes::new()), false);
        // A trailing semicolon belongs to the last step, as in the lists that clients append to.
        let borders = command.trim_end_matches(';').matches(';').count();
        let steps = match self.settings.contains_key("messages") {
            true => messages::steps(command),
            false => command.splitn(borders + 1, ';').map(Into::into).collect(),
        };
        for step in &steps {
            let (name, rest) = step.split_once(' ').unwrap_or((step, ""));
            ending = self.step(call, command, (name, rest))?;
            let has_succeeded = matches!(ending, Ending::Ok(_));
            let checks_first = matches!(name, "get" | "take" | "frail") && !has_succeeded;
            needs_undo |= name != "note" && !checks_first;
            if has_succeeded {
                continue;
            }
            if needs_undo {
                let key = rest.split(' ').next().unwrap_or_default();
                self.map.insert(key.into(), "spoiled".into());
            }
            call.effects.clear();
            break;
        }
        Ok(Returned {
            needs_undo: needs_undo && !matches!(ending, Ending::Ok(_)),
            ending,
            effects: std::mem::take(&mut call.effects),
        })
    }

    fn step(
        &mut self,
        call: &mut Call<'_>,
        command: &str,
        (name, rest): (&str, &str),
    ) -> Result<Ending, Fault> {
        let is = |key: &str, value: &str| {
            self.settings
                .get(key)
                .is_some_and(|setting| setting == value)
        };
        let is_hook = self.settings.contains_key("hooks") && call.origin.due.is_some();
        match name {
            ON_START | ON_MEMBERS if is_hook => call.emit(name, rest),
            ON_START | ON_MEMBERS => return Ok(Ending::BadCall(text("no such method"))),
            "frail" if is("frail", "gone") => return Ok(Ending::BadCall(text("no such method"))),
            "frail" if is("frail", "trap") => return Err(self.fail(FailureClass::Trap)),
            "frail" if is("frail", "refuse") => return Ok(Ending::Refused(text("asked for"))),
            "note" | "frail" => {}
            "send" | "ask" | "try" => call.effects.push(messages::send(name, rest)),
            "garble" => return Err(self.fail(FailureClass::BadResult)),
            "pad" => {
                let letters = "x".repeat(number(rest) as usize);
                return Ok(Ending::Ok(format!("\"{letters}\"").into()));
            }
            "emit" | "at" | "also" | "after" | "again" | "every" | "cancel" => {
                call.effect(command, name, rest)
            }
            "due" => return Ok(Ending::Ok(call.origin.due.unwrap_or(0).to_string().into())),
            "take" => return Ok(self.take(rest)),
            "draw" => return Ok(self.draw(call, rest)),
            "count" | "erase" | "fill" | "pop" | "clear" | "list" | "back"
                if self.rows.is_some() =>
            {
                return Ok(Ending::Ok(self.step_on_rows(name, rest)?.into()));
            }
            "insert" | "delete" | "swap" | "truncate" | FILL_INDEXES if self.variant.is_some() => {
                return self.step_on_declared(name, rest);
            }
            "burn" => {
                let left = call.fuel_left.checked_sub(number(rest));
                call.fuel_left = left.ok_or_else(|| self.fail(FailureClass::Fuel))?;
            }
            "refuse" => return Ok(Ending::Refused(text("asked for"))),
            _ => {
                let step = format!("{name} {rest}");
                return Ok(
                    match self.command(call.environment, step.trim_end(), call.is_alone)? {
                        Reply::Ok(result) => Ending::Ok(result),
                        Reply::Refused(reason) => Ending::Refused(reason),
                    },
                );
            }
        }
        Ok(Ending::Ok(Bytes::new()))
    }

    fn take(&mut self, key: &str) -> Ending {
        let there = self.map.get(key).map_or(0, |value| number(value));
        let Some(left) = there.checked_sub(1) else {
            return Ending::NotYet(text(key));
        };
        self.map.insert(key.into(), left.to_string());
        Ending::Ok(left.to_string().into())
    }

    fn draw(&mut self, call: &Call<'_>, key: &str) -> Ending {
        self.drawn.to += 1;
        let (stream, place) = match call.turn {
            Some((end, spare)) if self.drawn.to > end => (spare, self.drawn.to - end),
            _ => (self.drawn.stream, self.drawn.to),
        };
        let value = self.map.entry(key.into()).or_default();
        let digest = Sha256::new()
            .chain_update(call.environment.seed)
            .chain_update(format!("{stream} {place} {value}"))
            .finalize();
        *value = u32::from_le_bytes([digest[0], digest[1], digest[2], digest[3]]).to_string();
        Ending::Ok(text(value))
    }
}

impl Call<'_> {
    fn emit(&mut self, topic: &str, data: &str) {
        let (topic, data) = (text(topic), text(data));
        self.effects.push(Effect::Emit { topic, data });
    }

    fn effect(&mut self, own: &str, name: &str, rest: &str) {
        let (first, second) = rest.split_once(' ').unwrap_or((rest, ""));
        let timer = |steps: &str| Bytes::from(steps.replace(',', ";"));
        let later = self.environment.time.saturating_add(number(first));
        let (due, command) = match name {
            "emit" => return self.emit(first, second),
            "cancel" => {
                let command = timer(rest);
                return self.effects.push(Effect::Cancel { command });
            }
            "at" => (number(first), timer(second)),
            "after" | "also" => (later, timer(second)),
            "every" => {
                let due = self.origin.due.unwrap_or(self.environment.time);
                (due.saturating_add(number(first)), text(own))
            }
            _ => (later, text(own)),
        };
        let due = due.max(1);
        self.effects.push(match name {
            "also" => Effect::Add { due, command },
            _ => Effect::Set { due, command },
        });
    }
}

fn text(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn number(text: &str) -> u64 {
    text.parse().unwrap_or(0)
}
