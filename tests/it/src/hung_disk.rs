//! A disk that hangs for as long as a test wants.

use std::fs::{self, File};
use std::process::Command;

use crate::{Cluster, skip};

/// Returns true if a disk can be made to hang here. Otherwise it reports the test as skipped.
pub fn can_hang_disks() -> bool {
    let has_compiler = Command::new("cc").arg("--version").output().is_ok();
    let is_possible = cfg!(target_os = "linux") && has_compiler;
    if !is_possible {
        skip("a disk that hangs needs Linux and `cc`");
    }
    is_possible
}

impl Cluster {
    /// Starts a node whose syncs wait while the returned file is locked. Ask [`can_hang_disks`] first.
    ///
    /// A lock ends with its holder, so a test that dies leaves no node hanging.
    pub fn start_node_with_sync_gate(&mut self, id: u64) -> File {
        let [source, library, gate] =
            ["hung_disk.c", "hung_disk.so", "gate"].map(|name| self.folder().join(name));
        fs::write(&source, include_str!("hung_disk.c")).expect("the folder takes a file");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o"]);
        let built = compiler.args([&library, &source]).status();
        assert!(built.expect("cc runs").success(), "cc has failed");
        let file = File::create(&gate).expect("the folder takes a file");
        let environment = [("LD_PRELOAD", &library), ("SYNC_GATE", &gate)]
            .map(|(name, path)| (name, path.to_str().expect("a plain path")));
        self.start_node_with(id, &environment);
        file
    }
}
