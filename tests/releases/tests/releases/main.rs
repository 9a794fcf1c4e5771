//! The two promises: data keeps opening, and programs keep working.

#![allow(clippy::unwrap_used, reason = "a test says so by failing")]
#![allow(clippy::print_stdout, reason = "steps explain a failure")]

mod closed_types;
mod folder_944e5cb;
mod former_flags;
mod former_names;
mod image_only;
mod migration;
mod programs;
mod requests;
mod rolling;
mod surface;
mod tokenless;
