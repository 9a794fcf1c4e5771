//! The long tests of the simulator, in a program that the slice `sim` can build alone.

#![allow(clippy::unwrap_used, reason = "a test says so by failing")]

mod operations;
mod seeds;
