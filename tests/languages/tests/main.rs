//! Plugins in every language, built with that language's own tools.

mod dev;
mod environment;
mod flawed;
mod pages;
mod relay;
mod templates;
