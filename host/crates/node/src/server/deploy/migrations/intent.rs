//! A requested upgrade or code rollback, in the form from which any leader can propose its switch.
//!
//! Here, an *operation* is a change of plugin that first converts tables in the background, in *steps* of one log entry
//! each. The *switch* is the final entry, which activates the plugin. A *code rollback* returns to the old plugin but
//! keeps the current state.

use coracle_client::Code;
use coracle_contract::migration::Operation;
use coracle_contract::{Digest, MachineSpec};
use coracle_driver::directory::{
    Author, DirectoryState, Dropped, Probation, Revision, RevisionKind,
};
use coracle_driver::migration::MigrationEntry;
use coracle_driver::payload::Body;
use coracle_driver::rollback::{Field, Rollback, RollbackOption, StateAfter, undoable};
use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use crate::server::deploy::revisions::Revisions;
use crate::server::rpc::Failure;

/// The request of an operation. Logs and snapshots store it in the `postcard` binary format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Intent {
    pub(crate) change: Change,
    pub(crate) plugin: Digest,
    pub(crate) by: Author,
}

/// The kind of plugin change. The variant index is the first stored byte, so change the format only by appending
/// variants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    Upgrade {
        probation: Option<Probation>,
    },
    Rollback {
        /// The index of the upgrade to undo.
        upgrade: Index,
        /// The fields of the state that the old plugin does not know.
        fields: Vec<Field>,
        drops_timers: bool,
        /// The losses for the history.
        dropped: Vec<Dropped>,
    },
    /// An upgrade that drops the timers whose method the plugin lacks. Requires the cluster version 0.5.
    UpgradeDroppingTimers {
        /// The losses for the history.
        dropped: Vec<Dropped>,
    },
}

impl Intent {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Failure> {
        postcard::from_bytes(bytes).map_err(|error| {
            let text = format!("the stored request cannot be read ({error}): repeat the request");
            Failure::not_applied(Code::Conflict, text)
        })
    }

    fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, Vec::new()).expect("invariant: the value is serializable")
    }

    pub(super) fn is_rollback(&self) -> bool {
        matches!(self.change, Change::Rollback { .. })
    }

    /// Whether the pending operation does all that this upgrade asks for, including its probation or its dropping of
    /// timers.
    pub(super) fn joins(&self, pending: &Operation) -> bool {
        let drops_timers = |change: &Change| matches!(change, Change::UpgradeDroppingTimers { .. });
        let has_same_terms = self.change == Change::Upgrade { probation: None }
            || Self::decode(&pending.request).is_ok_and(|first| {
                first.change == self.change
                    || (drops_timers(&first.change) && drops_timers(&self.change))
            });
        !pending.is_rollback && pending.plugin == self.plugin && has_same_terms
    }

    /// Refuses a rollback that the history no longer allows.
    pub(super) fn check(&self, directory: &DirectoryState, group: GroupId) -> Result<(), Failure> {
        if let Change::Rollback { upgrade, .. } = self.change {
            undoable(directory, group, RollbackOption::Code, Some(upgrade))?;
        }
        Ok(())
    }

    pub(super) fn begin(&self) -> MigrationEntry {
        let dropped = match &self.change {
            Change::Upgrade { .. } | Change::UpgradeDroppingTimers { .. } => Vec::new(),
            Change::Rollback { fields, .. } => fields.clone(),
        };
        MigrationEntry::Begin {
            plugin: self.plugin,
            is_rollback: self.is_rollback(),
            dropped,
            request: self.encode(),
        }
    }

    /// Returns the history record and the log entry of a switch that follows the entry `seen`.
    pub(super) fn into_switch(
        self,
        revisions: &Revisions,
        current_spec: MachineSpec,
        seen: Index,
    ) -> (Revision, Body) {
        let (plugin, from) = (self.plugin, current_spec.plugin);
        let draft = |kind| revisions.draft(kind, self.by, (from, plugin), seen);
        match self.change {
            Change::Upgrade { probation } => {
                let probation = probation.filter(|_| from != plugin);
                let revision = Revision {
                    probation,
                    ..draft(RevisionKind::Upgrade)
                };
                (
                    revision,
                    Body::Activate(MachineSpec {
                        plugin,
                        ..current_spec
                    }),
                )
            }
            Change::UpgradeDroppingTimers { dropped } => {
                let revision = Revision {
                    dropped,
                    ..draft(RevisionKind::Upgrade)
                };
                let spec = MachineSpec {
                    plugin,
                    ..current_spec
                };
                (revision, Body::ActivateDroppingTimers(spec))
            }
            Change::Rollback {
                fields,
                drops_timers,
                dropped,
                ..
            } => {
                let state = StateAfter::Present {
                    dropped: fields,
                    drops_timers,
                };
                let revision = Revision {
                    dropped,
                    ..draft(RevisionKind::RollbackCode)
                };
                (revision, Body::Rollback(Rollback { plugin, state }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_have_their_golden_bytes() {
        let probation = Some(Probation {
            percent: 5,
            min_calls: 20,
            duration_ms: 300,
            end: None,
        });
        let rollback = Change::Rollback {
            upgrade: 9,
            fields: vec![Field(vec![None, Some(b"a".into())])],
            drops_timers: true,
            dropped: vec![Dropped::Field("/*/a".into())],
        };
        let intent = |change| Intent {
            change,
            plugin: Digest([7; 32]),
            by: Author::Principal("admin".into()),
        };
        coracle_golden::check(
            "../../golden/migration-requests.v1.hex",
            &[
                ("upgrade", intent(Change::Upgrade { probation })),
                ("rollback", intent(rollback)),
            ],
            Intent::encode,
            |bytes| Intent::decode(bytes).unwrap(),
        );
        let dropped = vec![Dropped::Timers("ring".into())];
        coracle_golden::check(
            "../../golden/migration-requests.v2.hex",
            &[(
                "dropping-timers",
                intent(Change::UpgradeDroppingTimers { dropped }),
            )],
            Intent::encode,
            |bytes| Intent::decode(bytes).unwrap(),
        );
    }
}
