//! Machines with methods, run natively.

mod calls; // arguments, refusals, timers and events
mod harness;
mod messages;
mod shapes; // the schema
mod string_kinds;
mod templates; // against the scripts of all languages
mod upgrades;
mod values; // conversions and mistakes in timers and messages
