//! Decides when a leader proposes the entry that creates the state machine.
//!
//! A *worker* applies one group's committed entries to its state machine.

use coracle_contract::{Limits, MachineSpec};
use coracle_proto::{GroupId, Index};

/// The `Create` entry of a group: what it says, whether the log lacks it, and where it was proposed.
#[derive(Debug)]
pub(super) struct Creation {
    spec: Option<MachineSpec>,
    is_missing: bool,
    proposed: Option<Index>,
}

impl Creation {
    /// Creates the initial state. Only the machine of group 0 is known in advance.
    pub(super) fn new(group: GroupId) -> Self {
        Self {
            spec: (group == GroupId::SYSTEM).then(directory_spec),
            is_missing: false,
            proposed: None,
        }
    }

    pub(super) fn spec(&self) -> Option<&MachineSpec> {
        self.spec.as_ref()
    }

    pub(super) fn set_spec(&mut self, spec: MachineSpec) {
        self.spec = Some(spec);
    }

    /// Records that the worker has found no `Create` in the log.
    pub(super) fn report_missing(&mut self) {
        self.is_missing = true;
    }

    /// The machine that a leader is to propose now.
    pub(super) fn wanted(&self) -> Option<&MachineSpec> {
        self.spec()
            .filter(|_| self.is_missing && self.proposed.is_none())
    }

    pub(super) fn proposed(&mut self, index: Index) {
        debug_assert_eq!(
            self.proposed, None,
            "only one `Create` entry may be in flight"
        );
        self.proposed = Some(index);
    }

    /// Records that the worker has applied up to `index`. The worker reports again if `Create` is still missing.
    pub(super) fn on_applied(&mut self, index: Index) {
        self.is_missing = false;
        self.proposed = self.proposed.filter(|at| *at > index);
    }

    /// Forgets the proposed entry, which a leader change may have lost.
    pub(super) fn on_leader_changed(&mut self) {
        self.proposed = None;
    }
}

fn directory_spec() -> MachineSpec {
    MachineSpec {
        plugin: MachineSpec::NATIVE,
        config: Vec::new(),
        limits: Limits::default(),
        contract: String::new(),
        epoch: 0,
    }
}
