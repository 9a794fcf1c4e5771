//! Machines with methods, run natively.

mod calls; // arguments, refusals, timers and events
mod harness;
mod messages;
mod shapes; // the schema
mod templates; // against the scripts of all languages
mod values; // conversions and mistakes in timers and messages
mod upgrades;
