//! Tests the validator with valid and invalid traces.

mod command;
mod right;
mod trace;
mod wrong;
mod wrong_talk;
