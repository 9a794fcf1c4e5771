//! For each mutant of replicated operations, the requests whose exhaustive search finds it.

use coracle_sim::operations::Request::{
    CancelOperation, CancelRestore, ChangeSchema, Pay, Recover, RestoreAwaiting, RestoreBadCut,
    RestoreCut, Unlink,
};
use coracle_sim::operations::{Explorer, Request};

use super::Outcome;
use crate::Mutant;

pub(super) fn story(mutant: Mutant) -> Outcome {
    use Mutant as M;
    let requests: &[Request] = match mutant {
        M::LockIgnored | M::OperationIdIgnored => &[RestoreAwaiting, CancelRestore],
        M::FreshSeedAtCommit | M::UploadNotPinned => &[RestoreAwaiting],
        M::CommitBeforeLastReport
        | M::StaleDirectoryAborts
        | M::FrozenAnswersQueries
        | M::RestoreLeavesLinksHeld => &[RestoreCut],
        M::AbortAfterCommit => &[RestoreAwaiting, CancelOperation],
        M::AbortLeavesFrozen => &[RestoreBadCut],
        M::AbandonedMemberAborts => &[RestoreCut, Recover],
        M::SealIgnored => &[Unlink, Pay],
        M::MarkNotRestored => &[Unlink],
        M::RestoreDuringSchemaChange => &[RestoreBadCut, ChangeSchema],
        other => return Err(format!("{} has no story of operations", other.name())),
    };
    let coverage = Explorer::new(true).and_then(|mut explorer| explorer.explore(requests, 0));
    coverage
        .map(drop)
        .map_err(|violation| violation.to_string().replace('\n', " "))
}
