//! Test doubles with fault injection: a simulated disk, an in-memory row store, and a key-value state machine that
//! replaces a sandboxed plugin.

pub mod disk;
mod image;
pub mod kv;
pub mod store;
