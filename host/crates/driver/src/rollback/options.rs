//! Determines the rollback options that an fsm's history allows.

use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use crate::directory::{DirectoryState, Refusal, Release, Revision, RevisionKind};
use crate::features::Feature;
use crate::payload::Body;

/// A rollback option for an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RollbackOption {
    Code,
    Replay,
}

/// The reason why a rollback option is unavailable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RollbackUnavailable {
    #[error(
        "no upgrade is on record; upgrades are recorded only once all nodes are up and support the feature history"
    )]
    NoRecords,
    #[error("no upgrade to another plugin is on record")]
    NoUpgrade,
    #[error("the last upgrade was rolled back already")]
    Undone,
    #[error("the last upgrade is older than `snapshot.rollback_ms`")]
    Expired,
    #[error("a plugin that the rollback needs is not allowed to run: {0}")]
    Plugin(Refusal),
    #[error("the state before the upgrade and the later commands exceed `snapshot.rollback_bytes`")]
    TooLarge,
    #[error(
        "the state before the upgrade and the later commands exceed the tenant's quota `snapshot_bytes`"
    )]
    OverQuota,
    #[error("the fsm was restored after the upgrade")]
    Restored,
    #[error("no reachable node has the state before the upgrade and the later commands")]
    Nowhere,
    #[error("the last upgrade is now the one at index {0}")]
    Superseded(Index),
}

/// Returns the upgrade that `way` would undo, according to the directory. Its index must equal `expected`, if given.
///
/// # Errors
/// Fails if the option is unavailable.
pub fn undoable(
    directory: &DirectoryState,
    group: GroupId,
    way: RollbackOption,
    expected: Option<Index>,
) -> Result<Revision, RollbackUnavailable> {
    if !directory.uses(Feature::History) {
        return Err(RollbackUnavailable::NoRecords);
    }
    let found = directory.fsm_of(group).zip(directory.histories.get(group));
    let ((name, _), history) = found.ok_or(RollbackUnavailable::NoUpgrade)?;
    let last = history
        .revisions
        .iter()
        .rfind(|revision| revision.from != revision.to)
        .ok_or(RollbackUnavailable::NoUpgrade)?;
    let upgrade = match (history.upgrade(), last.kind, way) {
        (Some(upgrade), RevisionKind::Upgrade, _) | (Some(upgrade), _, RollbackOption::Replay) => {
            upgrade
        }
        (None, RevisionKind::Upgrade, _) => return Err(RollbackUnavailable::Expired),
        _ => return Err(RollbackUnavailable::Undone),
    };
    if expected.is_some_and(|index| index != upgrade.index) {
        return Err(RollbackUnavailable::Superseded(upgrade.index));
    }
    directory
        .check_upgrade(name, upgrade.from)
        .map_err(RollbackUnavailable::Plugin)?;
    match history.kept.and_then(|kept| kept.released) {
        _ if way != RollbackOption::Replay => Ok(upgrade.clone()),
        Some(Release::TooLarge) => Err(RollbackUnavailable::TooLarge),
        Some(Release::OverQuota) => Err(RollbackUnavailable::OverQuota),
        Some(Release::Restored) => Err(RollbackUnavailable::Restored),
        None if directory.wants_plugin(&upgrade.to) => Ok(upgrade.clone()),
        None => Err(RollbackUnavailable::Plugin(Refusal::UnknownPlugin {
            plugin: upgrade.to,
        })),
    }
}

/// Returns true if an entry after the end of a replay would be lost by the rollback. `None` stands for a Raft-internal
/// entry.
pub fn overtakes_replay(body: Option<&Body>) -> bool {
    !matches!(
        body,
        None | Some(Body::Checkpoint | Body::Export | Body::Migration(_))
    )
}
