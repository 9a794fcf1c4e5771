//! Multipart plugin uploads, for proxies that limit the body size. Parts are buffered in memory and hold an upload
//! slot.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use coracle_client::Code;
use coracle_contract::Digest;
use tokio::time::{Instant, sleep_until};

use crate::api::ApiError;
use crate::api::admission::{GuardedBytes, Slot};

/// How long parts are kept after their last request. This allows a retry after a proxy's one-minute timeout.
const PARTS_TTL: Duration = Duration::from_secs(90);

/// The token and plugin digests. The token keeps clients from modifying each other's uploads.
pub(super) type Key = (Digest, Digest);

#[derive(Debug, Default)]
pub(super) struct Parts(Mutex<BTreeMap<Key, PartialUpload>>);

#[derive(Debug)]
struct PartialUpload {
    bytes: Vec<u8>,
    slot: Arc<Slot>,
    until: Instant,
}

impl Parts {
    /// Adds a part to a plugin of at most `limit` bytes, and returns the bytes received. Offset 0 restarts the upload.
    pub(super) fn add(
        self: &Arc<Self>,
        key: Key,
        (offset, part): (usize, &[u8]),
        limit: usize,
        take_slot: impl FnOnce() -> Result<Slot, ApiError>,
    ) -> Result<usize, ApiError> {
        let mut all = self.all();
        if offset == 0 && !all.contains_key(&key) {
            let begun = PartialUpload {
                bytes: Vec::new(),
                slot: Arc::new(take_slot()?),
                until: Instant::now(),
            };
            all.insert(key, begun);
            tokio::spawn(Arc::clone(self).expire(key));
        }
        let begun = all
            .get_mut(&key)
            .filter(|upload| offset <= upload.bytes.len());
        let begun = begun.ok_or_else(|| missing(offset))?;
        if offset + part.len() > limit {
            all.remove(&key);
            let detail = format!("the plugin exceeds the size limit of {limit} bytes");
            return Err(ApiError::new(Code::TooLarge, detail));
        }
        begun.bytes.truncate(offset);
        begun.bytes.extend_from_slice(part);
        begun.until = Instant::now() + PARTS_TTL;
        Ok(begun.bytes.len())
    }

    /// Copies the first `length` bytes. The parts are kept in case the client retries.
    pub(super) fn whole(&self, key: Key, length: usize) -> Result<Bytes, ApiError> {
        let mut all = self.all();
        let begun = all
            .get_mut(&key)
            .filter(|upload| length <= upload.bytes.len());
        let begun = begun.ok_or_else(|| missing(length))?;
        begun.until = Instant::now() + PARTS_TTL;
        // A second copy would use memory that no slot accounts for.
        if Arc::strong_count(&begun.slot) > 1 {
            return Err(ApiError::new(
                Code::Busy,
                "another request is already storing the plugin",
            ));
        }
        let bytes = Bytes::copy_from_slice(&begun.bytes[..length]);
        Ok(Bytes::from_owner(GuardedBytes(
            bytes,
            Arc::clone(&begun.slot),
        )))
    }

    pub(super) fn forget(&self, key: Key) {
        self.all().remove(&key);
    }

    async fn expire(self: Arc<Self>, key: Key) {
        let until = || self.all().get(&key).map(|upload| upload.until);
        while let Some(until) = until().filter(|until| *until > Instant::now()) {
            sleep_until(until).await;
        }
        self.forget(key);
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<Key, PartialUpload>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn missing(offset: usize) -> ApiError {
    let detail = format!("the first {offset} bytes of the plugin are not on this node");
    ApiError::new(Code::Conflict, detail)
        .with_hint("send all parts to one node, from offset 0 and without a long pause")
}
