//! Test doubles: a simulated disk and store in the place of real ones, and a key-value machine in the place of
//! a sandboxed plugin. All fail on demand.

pub mod disk;
mod image;
pub mod kv;
pub mod store;
