//! Test doubles: a simulated disk in the place of a real one, and a key-value machine in the place of
//! a sandboxed plugin. Both fail on demand.

pub mod disk;
mod image;
pub mod kv;
