//! The environment of a state machine: time, random numbers, settings and the log.

/// Provides the time, random numbers, settings and logging. In a command, the values come from the log entry being
/// applied, so they are the same on every replica.
#[derive(Debug)]
pub struct Environment(world::World);

impl Environment {
    /// Returns the log entry's time, in nanoseconds since the Unix epoch. Only `coracle time rewind` can decrease it.
    ///
    /// In a query, returns the serving node's time or the time of the last entry, whichever is later.
    pub fn time(&self) -> u64 {
        self.0.time()
    }

    /// Returns the index of the log entry. The index never decreases, but commands in one batch share an index.
    ///
    /// In a query, returns the index of the last applied entry.
    pub fn index(&self) -> u64 {
        self.0.index()
    }

    /// Returns the name of the caller's access token, as shown by `coracle token list`.
    ///
    /// Returns `None` if the caller was not recorded, for example because the command was submitted before the fsm was
    /// upgraded to a plugin that uses this method. Such a plugin receives commands individually, which is slower.
    pub fn caller(&self) -> Option<String> {
        self.0.caller()
    }

    /// Fills `bytes` with random data that is the same on every replica. Each query gets fresh random data.
    pub fn random(&self, bytes: &mut [u8]) {
        self.0.random(bytes);
    }

    /// Returns a random number that is the same on every replica.
    pub fn random_u64(&self) -> u64 {
        let mut bytes = [0; 8];
        self.random(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    /// Returns the value of one of the fsm's settings, or `None` if the setting is missing or is not UTF-8.
    pub fn config(&self, key: &str) -> Option<String> {
        self.0.config(key)
    }

    /// Writes a message to the node's diagnostic log.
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

/// The severity of a log message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Level {
    /// Detailed tracing of each step.
    Trace,
    /// Information for debugging.
    Debug,
    /// Information about normal operation.
    Info,
    /// A possible problem that an operator should investigate.
    Warn,
    /// A failure that requires an operator's attention.
    Error,
}

#[cfg(target_family = "wasm")]
impl Environment {
    /// The environment that the host provides to the current call.
    pub(crate) const HOST: Self = Self(world::World);
}

#[cfg(not(target_family = "wasm"))]
impl Environment {
    /// Creates an environment for native tests, with time 0, log index 0, random seed 0 and no settings.
    pub fn test() -> Self {
        Self(world::World::default())
    }

    /// Creates the environment of a log entry. `index` is also the random seed.
    pub(crate) fn at(time: u64, index: u64) -> Self {
        Self(world::World {
            time,
            index,
            stream: index.into(),
            ..world::World::default()
        })
    }

    /// Adds a setting.
    #[must_use]
    pub fn with_config(mut self, key: &str, value: &str) -> Self {
        self.0.config.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Returns a copy that gives a repeated call the same inputs.
    pub(crate) fn fork(&self) -> Self {
        let copy = self.0.clone();
        copy.lines.take();
        Self(copy)
    }

    pub(crate) fn set_caller(&mut self, caller: Option<&str>) {
        self.0.caller = caller.map(str::to_owned);
    }

    /// Simulates the next log entry: increments the index, and sets the time and the random seed.
    pub fn enter(&mut self, time: u64, seed: u64) {
        self.0.time = time;
        self.0.index += 1;
        self.0.stream.set(seed);
    }

    /// Returns the messages logged so far.
    pub fn logged(&self) -> Vec<(Level, String)> {
        self.0.lines.borrow().clone()
    }
}

/// Implements the environment with the host's imports.
#[cfg(target_family = "wasm")]
mod world {
    use crate::guest::bindings::coracle::fsm::{caller, environment, log};

    use super::Level;

    /// The maximum number of random bytes per host call (`wit/coracle-fsm.wit`).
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

/// Simulates the environment in native tests.
#[cfg(not(target_family = "wasm"))]
mod world {
    use std::{
        cell::{Cell, RefCell},
        collections::BTreeMap,
    };

    use super::Level;

    #[derive(Debug, Clone, Default)]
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
