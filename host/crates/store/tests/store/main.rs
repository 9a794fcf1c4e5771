//! Rows in real files.

#![allow(clippy::unwrap_used, reason = "a test says so by failing")]

mod damage;
mod fixture;
mod formats;
mod model;
mod room;
mod steps;
