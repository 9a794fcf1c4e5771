//! Creates plugin projects, and builds them into WebAssembly components with each language's toolchain.
//!
//! This crate embeds the SDKs in `guest-sdk/` and the plugin contract, so neither has to be downloaded.

mod bodies;
mod clients;
mod component;
mod error;
mod interpreter;
mod language;
mod languages;
mod module;
mod project;
mod python_imports;
mod python_paths;
mod quickjs;
mod reproducible;
mod sdk_copy;
mod tool;
mod unit_tests;
mod warnings;

pub use component::finished;
pub use error::BuildError;
pub use language::{LANGUAGES, Language};
pub use project::Project;
pub use reproducible::source_digest::SourceDigest;
pub use sdk_copy::{
    BehaviourChange, FileAction, FileUpdate, SdkError, SdkUpdate, SdkVersion, UpdateOptions,
};
pub use tool::Tool;
