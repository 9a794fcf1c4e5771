//! Tests the actions that the reconciler returns for a given view.

mod discards;
mod focus;
mod fsms;
mod healing;
mod moves;
mod nodes;
mod operations;
mod rig;
