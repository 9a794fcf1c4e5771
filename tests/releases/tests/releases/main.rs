//! The two promises: data keeps opening, and programs keep working.

#![allow(clippy::unwrap_used, reason = "a test says so by failing")]

mod closed_types;
mod folder_944e5cb;
mod former_flags;
mod image_only;
mod migration;
mod programs;
mod requests;
mod rolling;
mod surface;
mod tokenless;
