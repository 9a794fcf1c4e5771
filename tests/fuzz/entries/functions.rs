//! Entry points for `tests/fuzz`: packs on the disk, and what a compiler asks of them.

use std::io;
use std::path::Path;

use super::packs::MIN_PACK_BYTES;
use super::{Function, Key, Packs, Pipe, Store as _, serve};
use crate::secret::Secret;

const KEY: Key = [7; 32];

/// The most that a length in a pack or in a request makes a node allocate.
pub const MAX_CODE_BYTES: usize = super::MAX_CODE_BYTES;

fn open(folder: &Path, spare_bytes: u64) -> Packs {
    Packs::open(folder, &Secret([5; 32]), b"", spare_bytes)
}

fn function(bytes: u64) -> Function {
    let code = vec![1; bytes as usize];
    Function { micros: 7, code }
}

/// Leaves a pack with one function in the directory.
///
/// # Errors
/// If the pack cannot be written.
pub fn write_pack(folder: &Path) -> io::Result<()> {
    let packs = open(folder, u64::MAX);
    packs.put(&KEY, &function(MIN_PACK_BYTES));
    packs.keep()
}

/// Reads the function of [`write_pack`], if the directory gives one, and returns true if it is unchanged.
pub fn read_pack(folder: &Path) -> Option<bool> {
    Some(open(folder, 0).get(&KEY)? == function(MIN_PACK_BYTES))
}

/// One request of each kind.
pub fn requests() -> Vec<u8> {
    let mut requests = Vec::new();
    Pipe::new(io::empty(), &mut requests).get(&KEY);
    Pipe::new(io::empty(), &mut requests).put(&KEY, &function(20));
    requests
}

/// Returns true if a node with the packs of this directory serves these requests.
pub fn is_served(folder: &Path, mut requests: &[u8]) -> bool {
    serve(&open(folder, 0), &mut requests, &mut io::sink()).is_ok()
}
