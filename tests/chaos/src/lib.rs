//! Chaos tests, which inject real faults into real processes. Each run starts a cluster in a private network namespace
//! and derives its faults from a seed. Clients record their responses in files, which are checked afterwards.

pub mod bank;
pub mod cluster;
pub mod ends;
pub mod failure;
pub mod inside;
pub mod load;
pub mod manifest;
pub mod network;
pub mod play;
pub mod program;
pub mod progress;
pub mod relay;
pub mod rng;
pub mod run;
pub mod scenario;
pub mod scenarios;
pub mod scrape;
pub mod steps;
pub mod summary;
pub mod timeline;
pub mod tool;
pub mod verdict;
pub mod watch;
pub mod weather;
