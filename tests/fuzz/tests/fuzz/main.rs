//! The fuzz targets, with one module for each part of the system that reads external input.

/// Runs a target on inputs of bounded size: its corpus, plus inputs generated from a seed or by a bolero engine.
macro_rules! fuzz {
    ($tapes:expr, $bytes:expr, $target:expr) => {{
        let target = std::panic::AssertUnwindSafe($target);
        coracle_fuzz::seeded($tapes, $bytes, &*target);
        bolero::check!()
            .with_iterations(0)
            .with_max_len($bytes)
            .for_each(|tape: &[u8]| (*target)(tape));
    }};
}

mod bombs;
mod client;
mod driver;
mod guest;
mod host;
mod http;
mod http_connection;
mod http_service;
mod links;
mod log_records;
mod log_store;
mod methods;
mod migration;
mod native;
mod plugins;
mod proto;
mod raft_step;
mod rows;
mod runtime;
mod snapshot_files;
mod transport;
