//! The commands of an operator, and what their exit codes promise.

use std::process::{Child, ExitStatus};

use super::{ARCHIVE, BRANCHES, NEXT, TENANT, backup_folder};
use crate::failure::Failure;
use crate::rng::Rng;
use crate::run::Run;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Task {
    /// Restores all fsms of the tenant from the backup with this number.
    Restore(u64),
    /// Removes the link from the first branch to the second.
    Unlink,
    /// Removes the archive.
    Remove,
    /// Takes the backup with this number.
    BackUp(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Applied,
    NotApplied,
    Unknown,
}

impl Task {
    pub(super) fn draw_pair(rng: &mut Rng, next_backup: u64) -> [Self; 2] {
        let first = [
            Self::Restore(0),
            Self::Restore(0),
            Self::Restore(0),
            Self::Remove,
            Self::Unlink,
        ];
        let second = [
            Self::Restore(1),
            Self::Restore(1),
            Self::BackUp(next_backup),
            Self::Remove,
            Self::Unlink,
        ];
        [first, second].map(|choices| choices[rng.below(choices.len() as u64) as usize])
    }

    pub(super) fn start(self, run: &Run) -> Result<Child, Failure> {
        match self {
            Self::Restore(number) => run.beside(&[
                "restore",
                &backup_folder(run, number),
                "--tenant",
                TENANT,
                "--replace",
            ]),
            Self::Unlink => run.beside(&["fsm", "unlink", BRANCHES[0], NEXT]),
            Self::Remove => run.beside(&["fsm", "remove", ARCHIVE]),
            Self::BackUp(number) => run.beside(&["backup", &backup_folder(run, number)]),
        }
    }
}

impl Ending {
    pub(super) fn of(status: ExitStatus) -> Self {
        match status.code() {
            Some(0) => Self::Applied,
            // Conflict, and unavailable.
            Some(6 | 7) => Self::NotApplied,
            _ => Self::Unknown,
        }
    }
}
