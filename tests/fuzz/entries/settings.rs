//! Entry points for `tests/fuzz`: a file of settings that were changed at run time.

use super::file::Contents;
use super::{BTreeMap, Config, Value, merge};

/// A file with two settings and a feature.
pub(in crate::server) fn file() -> Vec<u8> {
    let changes = BTreeMap::from([
        ("raft.heartbeat_ms".to_owned(), Value::Integer(40)),
        ("log.level".to_owned(), Value::String("debug".to_owned())),
    ]);
    let features = ["clocks".to_owned()].into();
    Contents { changes, features }.encode()
}

/// Returns the re-encoded file and the resulting configuration.
pub(in crate::server) fn read(bytes: &[u8], file: &Config) -> Option<(Vec<u8>, Config)> {
    let contents = Contents::decode(bytes).ok()?;
    let config = merge(file, &contents.changes).ok()?;
    Some((contents.encode(), config))
}
