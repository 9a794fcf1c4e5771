//! The SDK for writing Coracle plugins (replicated state machines) in Rust.
//!
//! Most plugins use [`methods!`], which defines a machine with named methods, timers and events. Use
//! [`testing::Harness`] to run the machine in unit tests.
//!
//! [`machine!`] defines a simpler machine from a state and two functions. For full control, implement [`StateMachine`]
//! and pass the type to [`export!`]. A build for `wasm32-wasip2` produces a Coracle plugin. A native build omits the
//! exports, so that unit tests can run the machine on a [`TestHost`].
//!
//! This example implements the trait with typed commands:
//!
//! ```
//! use coracle_guest::{Environment, Error, Malformed, Postcard, StateMachine, TestHost, state};
//! use serde::{Deserialize, Serialize};
//! use std::io::{BufRead, Write};
//!
//! #[derive(Debug, Serialize, Deserialize)]
//! enum Command<'a> {
//!     Open { owner: &'a str },
//!     Pay { amount: u32 },
//! }
//!
//! #[derive(Debug, PartialEq, Serialize, Deserialize)]
//! enum Refusal {
//!     NotEnough { balance: u32 },
//!     Malformed(String),
//! }
//!
//! impl From<Malformed> for Refusal {
//!     fn from(why: Malformed) -> Self {
//!         Self::Malformed(why.to_string())
//!     }
//! }
//!
//! #[derive(Debug, Serialize, Deserialize)]
//! struct Account {
//!     owner: String,
//!     balance: u32,
//! }
//!
//! impl StateMachine for Account {
//!     const NAME: &'static str = "account";
//!     const VERSION: &'static str = "1.0.0";
//!     type Format = Postcard;
//!     type Command<'a> = Command<'a>;
//!     type Query<'a> = ();
//!     type Reply = u32;
//!     type Answer = u32;
//!     type Refusal = Refusal;
//!
//!     fn init(_: &Environment) -> Result<Self, Error> {
//!         Ok(Self { owner: String::new(), balance: 100 })
//!     }
//!
//!     fn apply(&mut self, _: &Environment, command: Command<'_>) -> Result<u32, Refusal> {
//!         match command {
//!             Command::Open { owner } => self.owner = owner.to_owned(),
//!             Command::Pay { amount } => {
//!                 let balance = self.balance;
//!                 let rest = balance.checked_sub(amount);
//!                 self.balance = rest.ok_or(Refusal::NotEnough { balance })?;
//!             }
//!         }
//!         Ok(self.balance)
//!     }
//!
//!     fn query(&self, _: &Environment, (): ()) -> Result<u32, Refusal> {
//!         Ok(self.balance)
//!     }
//!
//!     fn snapshot(&self, _: &Environment, sink: &mut impl Write) -> Result<(), Error> {
//!         state::save(self, sink)
//!     }
//!
//!     fn restore(_: &Environment, source: &mut impl BufRead) -> Result<Self, Error> {
//!         state::load(source)
//!     }
//! }
//!
//! coracle_guest::export!(Account);
//!
//! let mut host = TestHost::<Account>::new()?;
//! let pay = |amount| Postcard::bytes(&Command::Pay { amount });
//! assert_eq!(host.apply(pay(30)), Ok(Postcard::bytes(&70u32)));
//! assert_eq!(host.apply(pay(80)), Err(Postcard::bytes(&Refusal::NotEnough { balance: 70 })));
//! # Ok::<(), Error>(())
//! ```
//!
//! # Determinism
//!
//! A machine's results and state may depend only on its commands and the [`Environment`]. The host enforces this: a
//! plugin has no files or sockets, and the clocks and random numbers of `std` are derived from the log entry.

// Plugin authors read this crate's documentation without access to the repository.
#![warn(missing_docs)]

mod environment; // time, random numbers, settings and logging
mod error; // errors of init, snapshot and restore
mod export; // the `export!` macro
mod format; // encodings of commands and results
mod frame; // batches of commands
mod generators; // seeds the generators of other crates
mod json; // lossless JSON
mod machine; // the `StateMachine` trait
pub mod messages;
#[doc(hidden)]
pub mod methods; // named methods, timers and events
mod short; // the `machine!` macro
pub mod state;
pub mod store;
pub mod table;
mod value; // a value of any type

#[cfg(target_family = "wasm")]
pub mod guest;
#[cfg(not(target_family = "wasm"))]
mod test_host; // runs a machine in native unit tests
#[cfg(not(target_family = "wasm"))]
pub mod testing;

pub use environment::{Environment, Level};
pub use error::Error;
pub use format::{Decode, Encode, Json, Malformed, Postcard, Raw, Text};
pub use frame::{BadFrame, apply_frame, commands, query};
pub use machine::StateMachine;
pub use methods::{Context, Delay, Refusal, Wait};
#[cfg(not(target_family = "wasm"))]
pub use methods::{Ending, MethodHost};
pub use table::Table;
#[cfg(not(target_family = "wasm"))]
pub use test_host::{Outcome, TestHost, check_restore};
pub use value::{Tag, Value};
