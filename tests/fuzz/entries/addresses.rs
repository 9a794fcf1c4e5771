//! Entry points for `tests/fuzz`: a file with the addresses of nodes.

use super::{Config, Entry, StoredAddresses, addresses, book, decode};

/// A file with the addresses of two nodes.
pub(in crate::server) fn file() -> Vec<u8> {
    let entry = |id: u64| Entry {
        id,
        quic: format!("127.0.0.1:{}", 7400 + id),
        http: format!("http://127.0.0.1:{}", 7500 + id),
    };
    let kept = StoredAddresses {
        configured: vec![entry(1)],
        nodes: vec![entry(1), entry(2)],
        index: 7,
        left: [(2, "db2:7400".to_owned())].into(),
    };
    serde_json::to_vec_pretty(&kept).unwrap_or_default()
}

/// Returns the addresses that a node loads from a file, and the re-encoded file.
pub(in crate::server) fn read(
    bytes: &[u8],
    config: &Config,
) -> Option<(crate::server::fuzzing::Addresses, Vec<u8>)> {
    let kept = decode(bytes).ok()?;
    let again = serde_json::to_vec_pretty(&kept).ok()?;
    Some((addresses(&book(kept, config)).into_iter().collect(), again))
}
