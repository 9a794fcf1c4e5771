//! What a steward wants, given what it sees.

mod discards;
mod focus;
mod fsms;
mod healing;
mod moves;
mod nodes;
mod operations;
mod rig;
