//! The client libraries, installed from the files of `cargo xtask clients`, against three real nodes.

mod browser; // the TypeScript library in Chromium
mod example; // the manual's client in Rust
mod habits; // what only one language has: forks, event loops, signals
mod installed; // installs the packages, and builds programs with them
mod manual; // the blocks of the libraries' pages
mod nodes; // the cluster, and how programs find it
mod outage; // watches during a long outage
mod pattern; // what an answer has to be like
mod placement; // which node gets a call, among mocks
mod proxy; // meddles with requests
mod queue; // workers in three languages
mod relay; // forgets connections
mod released; // programs that were written against the last release
mod runner; // talks to the program that uses a library
mod suite; // the cases, which all libraries have to pass
