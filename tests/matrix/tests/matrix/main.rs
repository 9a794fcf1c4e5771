//! Sends each fsm operation through a node in each condition, and checks that the response agrees with the state.
//!
//! A test in `conditions` starts a cluster (`stage`), puts the target node into a condition, and sends all requests
//! (`rows`) through it. `judge` checks each response against the `manual` and the state on the `leader`.
#![expect(clippy::unwrap_used, reason = "a step that fails fails its test")]

mod conditions;
mod fsms;
mod http;
mod judge;
mod leader;
mod manual;
mod routes;
mod rows;
mod sheet;
mod stage;
mod trial;
mod verdict;
