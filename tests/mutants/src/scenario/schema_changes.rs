//! Schema changes with a write at the critical moment, under the invariants of the simulator.

use coracle_doubles::kv::declared::Variant;
use coracle_sim::schema_changes::Step::{
    Activate, Checkpoint, Command, Convert, Crash, Fill, Limit, Rollback, Switch, Undone, Upgrade,
};
use coracle_sim::schema_changes::Write::{Delete, Insert, Swap};
use coracle_sim::schema_changes::{Step, play};

use super::Outcome;
use crate::Mutant;

const TARGET: Variant = Variant {
    has_index: true,
    is_unique: true,
    has_token: true,
    is_migrated: false,
    folds_keys: false,
    is_legacy: false,
};
const SMALLER: Variant = Variant {
    has_token: false,
    is_migrated: true,
    ..TARGET
};
const LEGACY: Variant = Variant {
    has_token: false,
    is_legacy: true,
    ..TARGET
};

const UPGRADE: Step = Upgrade(TARGET);
/// Converts all rows.
const SCAN: Step = Convert(100);

pub(super) fn story(mutant: Mutant) -> Outcome {
    use Mutant as M;
    let steps: &[Step] = match mutant {
        M::WriteNotTracked
        | M::TrackingEndsWithScan
        | M::SwitchWithoutDrain
        | M::OutdatedEntryKept => &[UPGRADE, SCAN, Command(0, Insert('a', 50)), Switch],
        M::DeletionNotTracked => &[UPGRADE, Convert(2), Command(0, Delete('a')), Switch],
        M::ClearKeepsShadows => &[UPGRADE, SCAN, Fill(2), Switch],
        M::SwapIsDuplicate => &[UPGRADE, SCAN, Command(0, Swap('a', 'b')), Switch],
        M::ShadowAdmitsDuplicate => &[UPGRADE, SCAN, Command(0, Insert('a', 1)), Switch],
        M::RetainedAfterWrite => &[UPGRADE, Switch, Command(0, Delete('a')), Rollback, Switch],
        M::ReplacedTableDeleted => &[UPGRADE, Switch, Rollback, Switch],
        M::RetainedBeyondLimit => &[
            UPGRADE,
            Switch,
            Activate(SMALLER),
            Limit(Some(0)),
            Rollback,
            Switch,
        ],
        M::UndoForgetsBackfill => &[UPGRADE, SCAN, Undone(0, Delete('a'), "trap")],
        M::CheckpointEndsBackfill => &[UPGRADE, SCAN, Checkpoint, Crash(0), Switch],
        M::LegacyIndexUnfilled => &[Upgrade(LEGACY), Switch],
        other => return Err(format!("{} has no story of schema changes", other.name())),
    };
    play(steps).map_err(|violation| violation.to_string())
}
