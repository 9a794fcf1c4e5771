//! The environment of a state machine: time, random numbers, settings and the log.

/// What a machine may know of the world, the same on every replica: each answer comes from the log
/// entry being applied.
#[derive(Debug)]
pub struct Environment(world::World);

impl Environment {
    /// The time of the log entry, in nanoseconds since the Unix epoch. It decreases only by `coracle time rewind`.
    /// In queries: the clock of the node that answers, but never before the last entry.
    pub fn time(&self) -> u64 {
        self.0.time()
    }

    /// The log index of the entry. It never falls, but commands that came together have the same.
    /// In queries: that of the last entry that was applied.
    pub fn index(&self) -> u64 {
        self.0.index()
    }

    /// Who gives the command or query: the name of the access token that it comes with, as `coracle token list` shows
    /// it. None if nobody knows, as of commands that were given before the fsm was upgraded to a plugin that asks.
    ///
    /// A plugin that uses this gets each command in a call of its own, which is slower.
    pub fn caller(&self) -> Option<String> {
        self.0.caller()
    }

    /// Fills `bytes` with random numbers, the same on every replica. Constant in queries.
    pub fn random(&self, bytes: &mut [u8]) {
        self.0.random(bytes);
    }

    /// Eight random bytes as a number.
    pub fn random_u64(&self) -> u64 {
        let mut bytes = [0; 8];
        self.random(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    /// A setting given when the fsm was created. Text that is not UTF-8 reads as none.
    pub fn config(&self, key: &str) -> Option<String> {
        self.0.config(key)
    }

    /// Writes a line into the log of the node, for people.
    pub fn log(&self, level: Level, message: impl AsRef<str>) {
        self.0.log(level, message.as_ref());
    }
}

/// Logs a probable mistake that a correct program could also make on purpose.
pub(crate) fn warn(warning: &str) {
    #[cfg(target_family = "wasm")]
    Environment::HOST.log(Level::Warn, warning);
    // The test runner would hide the output of `eprintln!` in a test that passes.
    #[cfg(not(target_family = "wasm"))]
    drop(std::io::Write::write_fmt(
        &mut std::io::stderr(),
        format_args!("warning: {warning}\n"),
    ));
}

/// The level of a line in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Level {
    /// Every step.
    Trace,
    /// Decisions.
    Debug,
    /// What an operator may want to know.
    Info,
    /// What an operator should look at.
    Warn,
    /// What an operator must look at.
    Error,
}

#[cfg(target_family = "wasm")]
impl Environment {
    /// The one the host gives to the call that runs now.
    pub(crate) const HOST: Self = Self(world::World);
}

#[cfg(not(target_family = "wasm"))]
impl Environment {
    /// For native tests: the Unix epoch, log index 0, random numbers from seed 0, no settings.
    pub fn test() -> Self {
        Self(world::World::default())
    }

    /// The environment of the entry with this time and index. The index seeds its random numbers.
    pub(crate) fn at(time: u64, index: u64) -> Self {
        Self(world::World {
            time,
            index,
            stream: index.into(),
            ..world::World::default()
        })
    }

    /// With a setting.
    #[must_use]
    pub fn with_config(mut self, key: &str, value: &str) -> Self {
        self.0.config.insert(key.to_owned(), value.to_owned());
        self
    }

    pub(crate) fn set_caller(&mut self, caller: Option<&str>) {
        self.0.caller = caller.map(str::to_owned);
    }

    /// Moves the clock and starts another stream of random numbers, as the next entry does.
    pub fn enter(&mut self, time: u64, seed: u64) {
        self.0.time = time;
        self.0.index += 1;
        self.0.stream.set(seed);
    }

    /// The lines written so far.
    pub fn logged(&self) -> Vec<(Level, String)> {
        self.0.lines.borrow().clone()
    }
}

/// The world as the host gives it.
#[cfg(target_family = "wasm")]
mod world {
    use crate::guest::bindings::coracle::fsm::{caller, environment, log};

    use super::Level;

    /// What one call may ask for (`wit/coracle-fsm.wit`).
    const MAX_RANDOM: usize = 65_536;

    #[derive(Debug)]
    pub(super) struct World;

    impl World {
        pub(super) fn time(&self) -> u64 {
            environment::time()
        }

        pub(super) fn index(&self) -> u64 {
            environment::index()
        }

        pub(super) fn caller(&self) -> Option<String> {
            String::from_utf8(caller::client()?).ok()
        }

        pub(super) fn random(&self, bytes: &mut [u8]) {
            for chunk in bytes.chunks_mut(MAX_RANDOM) {
                chunk.copy_from_slice(&environment::random(chunk.len() as u32));
            }
        }

        pub(super) fn config(&self, key: &str) -> Option<String> {
            String::from_utf8(environment::config(key.as_bytes())?).ok()
        }

        pub(super) fn log(&self, level: Level, message: &str) {
            log::write(level as u8, message.as_bytes());
        }
    }
}

/// The world in native tests.
#[cfg(not(target_family = "wasm"))]
mod world {
    use std::{
        cell::{Cell, RefCell},
        collections::BTreeMap,
    };

    use super::Level;

    #[derive(Debug, Default)]
    pub(super) struct World {
        pub(super) time: u64,
        pub(super) index: u64,
        pub(super) caller: Option<String>,
        pub(super) stream: Cell<u64>,
        pub(super) config: BTreeMap<String, String>,
        pub(super) lines: RefCell<Vec<(Level, String)>>,
    }

    impl World {
        pub(super) fn time(&self) -> u64 {
            self.time
        }

        pub(super) fn index(&self) -> u64 {
            self.index
        }

        pub(super) fn caller(&self) -> Option<String> {
            self.caller.clone()
        }

        pub(super) fn random(&self, bytes: &mut [u8]) {
            for chunk in bytes.chunks_mut(8) {
                let next = self.next().to_le_bytes();
                chunk.copy_from_slice(&next[..chunk.len()]);
            }
        }

        /// SplitMix64 (Steele, Lea, Flood 2014).
        fn next(&self) -> u64 {
            let state = self.stream.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
            self.stream.set(state);
            let z = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            z ^ (z >> 31)
        }

        pub(super) fn config(&self, key: &str) -> Option<String> {
            self.config.get(key).cloned()
        }

        pub(super) fn log(&self, level: Level, message: &str) {
            self.lines.borrow_mut().push((level, message.to_owned()));
        }
    }
}
