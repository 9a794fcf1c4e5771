//! Entry points for `tests/fuzz`: the chunks of a transfer.

use bytes::Bytes;

pub(crate) use super::encode;
use super::{HEAD_BYTES, Head};

/// Reads the data of a transfer whose chunks are in memory. The reader takes them from a stream.
pub(crate) fn decode_all(chunks: &Bytes, length: u64) -> Result<Vec<u8>, String> {
    let mut rest = chunks.clone();
    let mut data = Vec::new();
    while (data.len() as u64) < length {
        let head = rest.first_chunk().ok_or("cut short in a head")?;
        let head = Head::decode(*head, length - data.len() as u64).map_err(|e| e.to_string())?;
        if rest.len() < HEAD_BYTES + head.coded {
            return Err("cut short in a chunk".to_owned());
        }
        let body = rest.slice(HEAD_BYTES..HEAD_BYTES + head.coded);
        rest = rest.slice(HEAD_BYTES + head.coded..);
        data.extend_from_slice(&head.open(body).map_err(|e| e.to_string())?);
    }
    Ok(data)
}
