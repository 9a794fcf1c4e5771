//! Converts the encodings of 461fb13 that differ from the current ones. Malformed input yields `None`.
//!
//! 461fb13 is Coracle's first release, which is named by its commit. The *cluster directory* is the cluster's metadata
//! (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_contract::{Digest, Environment, Limits, MachineSpec};
use coracle_driver::directory::{
    ClusterMembers, DirectoryCommand, Fsm, GroupMembers, NewFsm, Placement, Plugin,
};
use coracle_driver::fsm::SnapshotHeader;
use coracle_driver::payload::{self, Body};
use coracle_proto::{Configuration, GroupId, LogId, NodeId};
use serde::Deserialize;

/// The format number of a snapshot header without an image, in both releases.
const HEADER_FORMAT: [u8; 4] = 1_u32.to_le_bytes();

/// The version of payloads and directory commands, in both releases.
const VERSION: u8 = 1;

/// The version of the directory's state.
const STATE_VERSION: u8 = 2;

/// The old encoding of limits, which has no length prefix.
#[derive(Deserialize)]
struct OldLimits([u64; 11]);

#[derive(Deserialize)]
struct OldSpec {
    plugin: Digest,
    config: Vec<(String, String)>,
    limits: OldLimits,
    contract: String,
    epoch: u32,
}

#[derive(Deserialize)]
struct OldFsm {
    group: GroupId,
    plugin: Digest,
    created: Digest,
    config: Vec<(String, String)>,
    limits: OldLimits,
    nodes: Vec<NodeId>,
    retiring: bool,
    placement: Placement,
    members: Option<GroupMembers>,
}

/// The old state of the cluster directory, decoded into the current types.
#[derive(Debug, Default)]
pub(super) struct OldState {
    pub(super) plugins: BTreeMap<Digest, Plugin>,
    pub(super) fsms: Vec<(String, Fsm)>,
    pub(super) members: ClusterMembers,
}

impl OldLimits {
    fn present(self) -> Option<Limits> {
        Limits::try_from(self.0.to_vec()).ok()
    }
}

impl OldSpec {
    fn present(self) -> Option<MachineSpec> {
        Some(MachineSpec {
            plugin: self.plugin,
            config: self.config,
            limits: self.limits.present()?,
            contract: self.contract,
            epoch: self.epoch,
        })
    }
}

fn whole<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Some(value),
        _ => None,
    }
}

/// Converts the cause and body of a log state record. The floor's snapshot had no plugin digest, so it gets zeros.
pub(super) fn state_record(cause: u8, body: &[u8]) -> Option<(u8, Vec<u8>)> {
    let cause = match cause {
        1 | 2 => cause,
        // An installed snapshot that the log matched, which is a checkpoint now.
        3 => 2,
        4 | 5 => cause - 1,
        _ => return None,
    };
    // After `born`, `applied` and the term come the vote, the floor's last entry and its configuration.
    let (has_vote, rest) = body.get(24..)?.split_first()?;
    let rest = rest.get(16 * usize::from(*has_vote) + 16..)?;
    let (len, rest) = rest.split_first_chunk()?;
    let has_snapshot = *rest.get(u32::from_le_bytes(*len) as usize)? == 1;
    let plugin = &MachineSpec::NATIVE.0[..32 * usize::from(has_snapshot)];
    Some((cause, [body, plugin].concat()))
}

/// Converts the payload of an entry that creates or upgrades an fsm. Other payloads need no conversion.
pub(super) fn payload_with_spec(old: &[u8]) -> Option<Bytes> {
    let ([kind, VERSION], rest) = old.split_first_chunk()? else {
        return None;
    };
    let entry = match kind {
        2 => Body::Create,
        3 => Body::Activate,
        _ => return None,
    };
    let (time, rest) = rest.split_first_chunk()?;
    let (seed, rest) = rest.split_first_chunk()?;
    let entry = entry(whole::<OldSpec>(rest)?.present()?);
    Some(payload::encode_host(
        u64::from_le_bytes(*time),
        *seed,
        &entry,
    ))
}

/// Converts a snapshot header.
pub(super) fn header(old: &[u8]) -> Option<SnapshotHeader> {
    type Before = (GroupId, LogId, Vec<u8>, Environment);
    let old = old.strip_prefix(&HEADER_FORMAT)?;
    let ((before, spec), behind) = postcard::take_from_bytes::<(Before, OldSpec)>(old).ok()?;
    let front = postcard::to_extend(&(before, spec.present()?), HEADER_FORMAT.to_vec()).ok()?;
    // The key count and chain are unchanged. Append an empty list of skipped entries.
    SnapshotHeader::decode(&[&front, behind, &[0]].concat()).ok()
}

/// Builds a snapshot header with no idempotency records and a new outcome chain.
pub(super) fn bare_header(
    last: LogId,
    configuration: &Configuration,
    time: u64,
    spec: &MachineSpec,
) -> Option<SnapshotHeader> {
    let environment = Environment {
        index: last.index,
        time,
        seed: [0; 32],
    };
    let configuration = configuration.encode().to_vec();
    let front = (GroupId::SYSTEM, last, configuration, environment, spec);
    let front = postcard::to_extend(&front, HEADER_FORMAT.to_vec()).ok()?;
    // No keys, a head of zeros, no recent heads, nothing skipped.
    SnapshotHeader::decode(&[&front[..], &[0; 1 + 32 + 1 + 1]].concat()).ok()
}

/// Converts an idempotency record. The old format had no term, so the term becomes zero.
pub(super) fn idempotency_record(old: &[u8]) -> Option<Vec<u8>> {
    let (key_and_digest, index_and_outcome) = old.split_at_checked(16 + 32)?;
    Some([key_and_digest, &[0], index_and_outcome].concat())
}

/// Converts a directory command. Also returns `None` for `RegisterNode`, which had no effect.
pub(super) fn command(old: &[u8]) -> Option<DirectoryCommand> {
    type Create = (
        String,
        Digest,
        Vec<(String, String)>,
        OldLimits,
        Vec<NodeId>,
    );
    let ([VERSION, variant], fields) = old.split_first_chunk()? else {
        return None;
    };
    let (variant, more): (u8, &[u8]) = match variant {
        1 => {
            let (name, plugin, config, limits, nodes) = whole::<Create>(fields)?;
            return Some(DirectoryCommand::CreateFsm(NewFsm {
                name,
                plugin,
                config,
                limits: limits.present()?,
                nodes,
            }));
        }
        0 | 2..=4 => (*variant, &[]),
        // `CompleteStaging` and `DropNode` gained the field `expected`, which is set to `None`.
        10 | 14 => (variant - 1, &[0]),
        6..=18 => (variant - 1, &[]),
        _ => return None,
    };
    DirectoryCommand::decode(&[&[VERSION, variant], fields, more].concat()).ok()
}

/// Converts the directory's state.
pub(super) fn state(old: &[u8]) -> Option<OldState> {
    type State = (
        BTreeMap<Digest, Plugin>,
        BTreeMap<String, OldFsm>,
        ClusterMembers,
    );
    let (plugins, fsms, members) = whole::<State>(old.strip_prefix(&[STATE_VERSION])?)?;
    let present = |(name, old): (String, OldFsm)| {
        let fsm = Fsm {
            group: old.group,
            plugin: old.plugin,
            created: old.created,
            planned: None,
            config: old.config,
            limits: old.limits.present()?,
            nodes: old.nodes,
            retiring: old.retiring,
            placement: old.placement,
            members: old.members,
        };
        Some((name, fsm))
    };
    Some(OldState {
        plugins,
        fsms: fsms.into_iter().map(present).collect::<Option<_>>()?,
        members,
    })
}
