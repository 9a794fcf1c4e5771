//! Compatibility tests: data of every release still opens, and programs written for the last release still work.

#![allow(clippy::unwrap_used, reason = "a test says so by failing")]
#![allow(clippy::print_stdout, reason = "steps explain a failure")]

mod cluster_version;
mod folder_0a26aa28;
mod folder_642a4fd;
mod folder_944e5cb;
mod folder_bb35cae;
mod former_flags;
mod former_names;
mod image_only;
mod interrupted;
mod json_output;
mod log_targets;
mod migration;
mod programs;
mod requests;
mod rolling;
mod sdks;
mod sdks_0a26aa28;
mod sdks_642a4fd;
mod surface;
mod templates;
mod tokenless;
