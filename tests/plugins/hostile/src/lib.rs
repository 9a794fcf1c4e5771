//! A plugin that misbehaves on purpose, for tests of the host.
//!
//! Commands first increment a counter, so the query `count` shows whether a failed command changed the state.
//!
//! | command | behaviour |
//! |---|---|
//! | `ok` | returns `ok` |
//! | `refuse` | refuses without changing the state |
//! | `panic` | panics |
//! | `spin` | loops forever |
//! | `alloc` | allocates until memory runs out |
//! | `recurse` | recurses forever, with a frame on the shadow stack for each call |
//! | `recurse-bare` | recurses forever without using linear memory |
//! | `large` | returns a well-formed result of 2 MiB |
//! | `giant` | returns a length of 2 GiB with no memory behind it |
//! | `miscount` | returns zero outcomes for the whole batch |
//! | `time`, `clock` | return the time from the environment and from `std`, respectively |
//! | `random` | returns 16 random bytes in hex |
//! | `hash` | returns the iteration order of a `std` hash set |
//! | `log` | logs one line, prints another, and returns `ok` |
//!
//! The queries are `ok`, `count`, `spin`, `time` and `clock`. These settings enable a fault when set to `true`:
//! `start-spin` (in `init`), `init-err`, `snapshot-trap`, `snapshot-endless`, `restore-trap`, `query-trap` and
//! `query-spin`. For a trap in `describe`, which cannot read settings, use the plugin `hostile-describe-trap`.

#[cfg(target_family = "wasm")]
mod exports;
mod misdeed;
mod probe;

use std::io::{BufRead, Write};

use coracle_guest::{
    Environment, Error, Raw, StateMachine,
    state::{read_header, read_u64, unknown_format, write_header, write_u64},
};

const MAGIC: &[u8; 8] = b"hostile\0";
const FORMAT: u32 = 1;

/// The size of the result of `large`. The host's default limit is 1 MiB.
const LARGE_BYTES: usize = 2 << 20;

/// Counts the commands that succeeded.
#[derive(Debug)]
pub struct Hostile {
    count: u64,
}

impl StateMachine for Hostile {
    const NAME: &'static str = "hostile";
    const VERSION: &'static str = env!("CARGO_PKG_VERSION");
    type Format = Raw;
    type Command<'a> = &'a [u8];
    type Query<'a> = &'a [u8];
    type Reply = Vec<u8>;
    type Answer = Vec<u8>;
    type Refusal = String;

    fn init(environment: &Environment) -> Result<Self, Error> {
        if is_on(environment, "start-spin") {
            misdeed::spin();
        }
        if is_on(environment, "init-err") {
            return Err(Error::new("hostile was told to refuse its start"));
        }
        Ok(Self { count: 0 })
    }

    fn apply(&mut self, environment: &Environment, command: &[u8]) -> Result<Vec<u8>, String> {
        self.count += 1;
        match command {
            b"ok" => Ok(b"ok".to_vec()),
            b"panic" => panic!("hostile was told to panic"),
            b"spin" => misdeed::spin(),
            b"alloc" => misdeed::alloc(),
            b"recurse" => Ok(misdeed::recurse(self.count).to_string().into()),
            b"recurse-bare" => Ok(misdeed::recurse_bare(self.count).to_string().into()),
            b"large" => Ok(vec![b'x'; LARGE_BYTES]),
            b"time" => Ok(environment.time().to_string().into()),
            b"clock" => Ok(probe::clock().into()),
            b"random" => Ok(probe::random(environment).into()),
            b"hash" => Ok(probe::hash_order().into()),
            b"log" => {
                probe::write_log(environment);
                Ok(b"ok".to_vec())
            }
            _ => {
                self.count -= 1;
                Err(match command {
                    b"refuse" => "hostile was told to refuse".to_owned(),
                    _ => format!("unknown command \"{}\"", command.escape_ascii()),
                })
            }
        }
    }

    fn query(&self, environment: &Environment, query: &[u8]) -> Result<Vec<u8>, String> {
        if is_on(environment, "query-trap") {
            panic!("hostile was told to panic in a query");
        }
        if is_on(environment, "query-spin") {
            misdeed::spin();
        }
        match query {
            b"ok" => Ok(b"ok".to_vec()),
            b"spin" => misdeed::spin(),
            b"count" => Ok(self.count.to_string().into()),
            b"time" => Ok(environment.time().to_string().into()),
            b"clock" => Ok(probe::clock().into()),
            _ => Err(format!("unknown query \"{}\"", query.escape_ascii())),
        }
    }

    fn snapshot(&self, environment: &Environment, sink: &mut impl Write) -> Result<(), Error> {
        if is_on(environment, "snapshot-trap") {
            panic!("hostile was told to panic in a snapshot");
        }
        write_header(sink, MAGIC, FORMAT)?;
        write_u64(sink, self.count)?;
        while is_on(environment, "snapshot-endless") {
            sink.write_all(&[b'x'; 4096])?;
        }
        Ok(())
    }

    fn restore(environment: &Environment, source: &mut impl BufRead) -> Result<Self, Error> {
        if is_on(environment, "restore-trap") {
            panic!("hostile was told to panic in a restore");
        }
        let format = read_header(source, MAGIC)?;
        if format != FORMAT {
            return Err(unknown_format(format));
        }
        Ok(Self {
            count: read_u64(source)?,
        })
    }
}

fn is_on(environment: &Environment, setting: &str) -> bool {
    environment
        .config(setting)
        .is_some_and(|value| value == "true")
}

#[cfg(test)]
mod tests;
