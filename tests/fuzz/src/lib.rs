//! Helpers shared by the fuzz targets in `tests/fuzz`.
//!
//! Every target reads its random choices from a byte string, the [`Tape`]. `cargo test` generates tapes from a seed.
//! Under `cargo xtask fuzz` and `cargo bolero`, a bolero engine generates them.

mod allocation;
mod damage;
mod seeded;
mod tape;

pub use allocation::{peak_bytes, within};
pub use damage::{damaged, input};
pub use seeded::seeded;
pub use tape::Tape;
