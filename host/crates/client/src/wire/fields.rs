//! Encodes and decodes the fields of native protocol frames.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, TryGetError};

use super::{MAX_BATCH, WireError};
use crate::SessionId;

/// The encoding of an absent duration.
const NO_TIME: u64 = u64::MAX;

impl From<TryGetError> for WireError {
    fn from(_: TryGetError) -> Self {
        Self::Short
    }
}

pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32_le(bytes.len() as u32);
    out.put_slice(bytes);
}

pub(super) fn bytes(frame: &mut Bytes) -> Result<Bytes, WireError> {
    let length = frame.try_get_u32_le()? as usize;
    (length <= frame.len())
        .then(|| frame.split_to(length))
        .ok_or(WireError::Short)
}

pub(super) fn text(frame: &mut Bytes) -> Result<String, WireError> {
    String::from_utf8(bytes(frame)?.to_vec()).map_err(|_| WireError::Bad("text"))
}

/// Decodes a count followed by that many items.
pub(super) fn list<T>(
    frame: &mut Bytes,
    item: impl Fn(&mut Bytes) -> Result<T, WireError>,
) -> Result<Vec<T>, WireError> {
    let count = frame.try_get_u32_le()? as usize;
    if count > MAX_BATCH {
        return Err(WireError::Bad("count"));
    }
    let mut items = Vec::with_capacity(count);
    for _ in 0..count {
        items.push(item(frame)?);
    }
    Ok(items)
}

pub(super) fn flag(frame: &mut Bytes) -> Result<bool, WireError> {
    match frame.try_get_u8()? {
        flag @ (0 | 1) => Ok(flag == 1),
        _ => Err(WireError::Bad("flag")),
    }
}

/// Decodes a node id, term or index, where 0 means `None`.
pub(super) fn number(frame: &mut Bytes) -> Result<Option<u64>, WireError> {
    Ok(Some(frame.try_get_u64_le()?).filter(|number| *number > 0))
}

pub(super) fn put_time(out: &mut Vec<u8>, time: Option<Duration>) {
    out.put_u64_le(
        time.and_then(|time| time.as_millis().try_into().ok())
            .unwrap_or(NO_TIME),
    );
}

pub(super) fn time(frame: &mut Bytes) -> Result<Option<Duration>, WireError> {
    let millis = frame.try_get_u64_le()?;
    Ok((millis != NO_TIME).then(|| Duration::from_millis(millis)))
}

pub(super) fn put_session(out: &mut Vec<u8>, session: SessionId) {
    out.put_u64_le(session.group);
    out.put_u64_le(session.since);
    out.put_u128_le(session.nonce);
}

pub(super) fn session(frame: &mut Bytes) -> Result<SessionId, WireError> {
    Ok(SessionId {
        group: frame.try_get_u64_le()?,
        since: frame.try_get_u64_le()?,
        nonce: frame.try_get_u128_le()?,
    })
}

pub(super) fn end<T>(frame: &Bytes, read: T) -> Result<T, WireError> {
    frame
        .is_empty()
        .then_some(read)
        .ok_or(WireError::Trailing(frame.len()))
}
