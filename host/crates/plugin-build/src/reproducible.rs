//! Makes two builds of the same source recognisable as such.
//!
//! Compiled languages give equal bytes once the paths of the build machine are removed. The toolchains of Python and
//! JavaScript save the memory of a randomly seeded interpreter, so their plugins carry a digest of their inputs
//! instead.

pub(crate) mod cargo;
pub(crate) mod line_tables;
pub(crate) mod python_inputs;
pub(crate) mod source_digest;
