//! Entry points for `tests/fuzz`: the decoders that no other crate may use.

use bytes::Bytes;
use coracle_proto::NodeId;

use crate::bulk::fuzzing as bulk;
use crate::hello::Hello;
use crate::versions::Versions;

/// A hello with these epochs; if there are none, also without an introduction.
pub fn hello(epochs: Vec<u32>) -> Vec<u8> {
    let hello = Hello {
        versions: Versions::SUPPORTED,
        cluster: "prod".to_owned(),
        node: NodeId(7),
        incarnation: 0x0123_4567_89ab_cdef,
        introduction: (!epochs.is_empty()).then(|| crate::Introduction {
            release: "0.2.0 (0123abc)".to_owned(),
            features: ["tokenless".to_owned()].into(),
            migrated: true,
            zone: Some("eu-1a".to_owned()),
        }),
        epochs,
        time: Some(1_800_000_000),
    };
    hello.encode().map_or_else(|_| Vec::new(), Into::into)
}

/// Decodes a hello and re-encodes it.
pub fn read_hello(bytes: &[u8]) -> Option<Vec<u8>> {
    Hello::decode(bytes).ok()?.encode().ok().map(Into::into)
}

/// A batch in compressed form, however little that saves.
pub fn packed(batch: &[u8]) -> Vec<u8> {
    crate::codec::packed(batch).into()
}

/// A piece of a transfer.
pub fn chunk(data: &[u8], compress: bool) -> Bytes {
    bulk::encode(data, compress)
}

/// Reads the pieces of a transfer of `length` bytes; the data, if all of it is there.
pub fn read_chunks(bytes: &Bytes, length: u64) -> Result<Vec<u8>, String> {
    bulk::decode_all(bytes, length)
}
