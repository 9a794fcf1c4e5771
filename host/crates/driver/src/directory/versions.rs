//! The format versions of the directory's state.
//!
//! Each version appends fields, which encode as zeros while empty. An older format is therefore the current one without
//! its trailing bytes. No other module handles older versions.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::borrow::Cow;

/// The version that has all fields.
const CURRENT_VERSION: u8 = 16;

/// Each version after the first, and the bytes that its fields take while they are empty: one for a map, two for the
/// trail and for the authorities.
const ADDED: [(u8, usize); 15] = [
    (2, 7),  // `access` to `trail`
    (3, 2),  // `authorities`
    (4, 1),  // `limits`
    (5, 1),  // `features`
    (6, 1),  // `bases`
    (7, 1),  // `histories`
    (8, 1),  // `backups`
    (9, 1),  // `for_restore`
    (10, 2), // `verification`, `lineage`
    (11, 5), // `placement`
    (12, 4), // `links`
    (13, 5), // `operations`
    (14, 2), // `ownership`
    (15, 2), // `recoveries`
    (16, 3), // `fsm_tokens` and `ended_schedule`
];

/// The last fields of a state, and whether each is in use.
#[derive(Debug, Clone, Copy)]
pub(super) struct InUse {
    pub(super) limits: bool,
    pub(super) features: bool,
    pub(super) bases: bool,
    pub(super) histories: bool,
    pub(super) backups: bool,
    pub(super) for_restore: bool,
    pub(super) lineage: bool,
    pub(super) placement: bool,
    pub(super) links: bool,
    pub(super) operations: bool,
    pub(super) ownership: bool,
    pub(super) recoveries: bool,
    pub(super) version5: bool,
}

/// Converts the current encoding to the oldest lossless version, which older nodes can read and would write too.
pub(super) fn pack(current: &[u8], in_use: InUse) -> Vec<u8> {
    let version = match in_use {
        InUse { version5: true, .. } => 16,
        InUse {
            recoveries: true, ..
        } => 15,
        InUse {
            ownership: true, ..
        } => 14,
        InUse {
            operations: true, ..
        } => 13,
        InUse { links: true, .. } => 12,
        InUse {
            placement: true, ..
        } => 11,
        InUse { lineage: true, .. } => 10,
        InUse {
            for_restore: true, ..
        } => 9,
        InUse { backups: true, .. } => 8,
        InUse {
            histories: true, ..
        } => 7,
        InUse { bases: true, .. } => 6,
        InUse { features: true, .. } => 5,
        InUse { limits: true, .. } => 4,
        _ => 3,
    };
    [
        &[version],
        &current[..current.len() - omitted_bytes(version)],
    ]
    .concat()
}

/// Converts a state of any version to the current encoding.
pub(super) fn unpack(bytes: &[u8]) -> Result<Cow<'_, [u8]>, String> {
    match bytes.split_first() {
        Some((&CURRENT_VERSION, rest)) => Ok(rest.into()),
        Some((&version @ 1..CURRENT_VERSION, rest)) => {
            Ok([rest, &vec![0; omitted_bytes(version)]].concat().into())
        }
        Some((version, _)) => Err(format!(
            "unsupported directory state of version {version}: this build reads versions 1 to {CURRENT_VERSION}"
        )),
        None => Err("empty directory state".into()),
    }
}

/// Returns the number of trailing bytes that `version` omits.
fn omitted_bytes(version: u8) -> usize {
    let later = ADDED.iter().filter(|(since, _)| *since > version);
    later.map(|(_, bytes)| bytes).sum()
}
