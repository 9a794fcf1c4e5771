//! Directed scenarios: for each mutant, a short sequence of steps that exposes it.

mod apply;
mod directory;
mod election;
mod log;
mod membership;
mod messages;
mod methods;
mod operations;
mod placement;
mod reads;
mod replication;
mod rollbacks;
mod rows;
mod schema_changes;
mod snapshot;
mod steward;
mod transport;
mod worker;

use crate::{Mutant, access, shares};

/// The number of seeds of the backup simulation. Each takes milliseconds, and together they cover every fault.
const STORIES_OF_BACKUPS: u64 = 20;

/// The result of a scenario. The error describes the violated rule.
pub type Outcome = Result<(), String>;

/// Runs the scenario for `mutant`, regardless of which mutant is enabled.
pub fn play(mutant: Mutant) -> Outcome {
    match mutant {
        Mutant::VoteTwice => election::vote_twice(),
        Mutant::VoteNotWritten => election::vote_not_written(),
        Mutant::VoteBeforeSync => election::vote_before_sync(),
        Mutant::VoteForLowerLog => election::lower_log(false),
        Mutant::PreVoteForLowerLog => election::lower_log(true),
        Mutant::PreVoteOfOldTerm => election::pre_vote_of_old_term(),
        Mutant::PromiseBroken => election::promise_broken(),
        Mutant::CheckQuorumNever => election::check_quorum_never(),
        Mutant::TimeoutNowOfOldTerm => election::timeout_now_of_old_term(),
        Mutant::LeadsOnInNextTerm => election::leads_on_in_next_term(),
        Mutant::LowerTermUnanswered => election::lower_term_unanswered(),
        Mutant::RefusalTermIgnored => election::refusal_term_ignored(),
        Mutant::LearnerGivesNoVote => election::learner_gives_no_vote(),
        Mutant::TransferAsksFirst => election::transfer_asks_first(),
        Mutant::CommitOldTermByCount => replication::commit_old_term_by_count(),
        Mutant::CommitUnsyncedLeader => replication::commit_unsynced_leader(),
        Mutant::CommitInOneZone => replication::second_zone_is_away(false),
        Mutant::WitnessCountsForZone => replication::second_zone_is_away(true),
        Mutant::CommitBeyondMatch => replication::commit_beyond_match(),
        Mutant::ApplyUnsynced => replication::apply_unsynced(),
        Mutant::AckBeforeSync => replication::ack_before_sync(),
        Mutant::AckWholeLog => replication::ack_whole_log(),
        Mutant::PrevNotChecked => replication::prev_not_checked(),
        Mutant::TruncateAlways => replication::truncate_always(),
        Mutant::StaleAppendReply => replication::stale_append_reply(),
        Mutant::NextAtMatch => replication::next_at_match(),
        Mutant::ProbeAsMatch => replication::probe_as_match(),
        Mutant::WitnessFirst => replication::witness_first(),
        Mutant::FullWindowUnasked => replication::full_window_unasked(),
        Mutant::ReadWithoutRound => reads::read_without_round(),
        Mutant::ReadStaleEcho => reads::read_stale_echo(),
        Mutant::ReadBeforeOwnCommit => reads::read_before_own_commit(),
        Mutant::LeaseOfPausedClock => reads::lease_of_paused_clock(),
        Mutant::LeaseKeptOnTransfer => reads::lease_kept_on_transfer(),
        Mutant::ReadRefusalDropped => reads::read_refusal_dropped(),
        Mutant::TwoChangesInFlight => membership::two_changes_in_flight(),
        Mutant::ChangeBeforeOwnCommit => membership::change_before_own_commit(),
        Mutant::JointIncomingOnly => membership::joint_incoming_only(),
        Mutant::LearnerCounted => membership::learner_counted(),
        Mutant::BornReused => membership::born_reused(),
        Mutant::BornNotChecked => membership::born_not_checked(),
        Mutant::ConfigurationNotRolledBack => membership::configuration_not_rolled_back(),
        Mutant::RemovedLeaderStays => membership::removed_leader_stays(),
        Mutant::JointOfAnotherKept => membership::joint_of_another_kept(),
        // The same scenario applies, because it checks the configuration's index.
        Mutant::SnapshotMovesConfiguration => snapshot::snapshot_keeps_configuration(),
        Mutant::SnapshotForMembersOnly => snapshot::snapshot_for_members_only(),
        Mutant::SnapshotOfferedOnce => snapshot::snapshot_offered_once(),
        Mutant::SnapshotKeepsConfiguration => snapshot::snapshot_keeps_configuration(),
        Mutant::SnapshotKeepsTail => log::snapshot_keeps_tail(),
        Mutant::SnapshotNotVerified => snapshot::snapshot_not_verified(),
        Mutant::SnapshotWithoutSessions => apply::snapshot_without_sessions(),
        Mutant::SnapshotWithoutChain => apply::snapshot_without_chain(),
        Mutant::AppliedTwiceAfterRestart => apply::applied_twice_after_restart(),
        Mutant::CheckpointAtCommit => apply::checkpoint_at_commit(),
        Mutant::DedupTooEarly => apply::dedup_too_early(),
        Mutant::SessionsExpireLocally => apply::sessions_expire_locally(),
        Mutant::ChainSkipsOutcomes => apply::chain_skips_outcomes(),
        Mutant::WaiterIdByIndexAlone => apply::waiter_by_index_alone(),
        Mutant::DetoursForgotten => apply::detours_forgotten(),
        Mutant::TrapKeepsInstance => apply::trap_keeps_instance(),
        Mutant::ReadBeforeApplied => apply::read_before_applied(),
        Mutant::SkippedEntryStays => apply::skipped_entry_stays(),
        Mutant::SkipNotInSnapshot => apply::skip_not_in_snapshot(),
        Mutant::RefusalNotUndone | Mutant::UndoneRepeated => methods::undo(),
        Mutant::CallsMerged | Mutant::FiredNotRepeated => methods::rebuild(),
        Mutant::TimerEarly
        | Mutant::TimerComesAgain
        | Mutant::CancelIgnored
        | Mutant::CancelledInEntryComes
        | Mutant::SnapshotWithoutTimers
        | Mutant::NextTimerUntold => methods::timers(),
        Mutant::DormantForEver | Mutant::UpgradeWakesNobody => methods::dormant(),
        Mutant::TimersWithoutLimit => methods::room(),
        Mutant::EventRepeated | Mutant::HeartbeatAhead | Mutant::GapUntold => methods::watch(),
        Mutant::UnsavedEventsShelved => methods::sleep(),
        Mutant::TryUsesKey | Mutant::FinalRefusalForgotten => methods::tries(),
        Mutant::OnlyFirstWoken | Mutant::EventOfSameEntryMissed => methods::wakeups(),
        Mutant::MembersUntold | Mutant::JointMembersTold => methods::members(),
        Mutant::DeletedRowReturns
        | Mutant::SpilledRowReturns
        | Mutant::ClearedRowsReturn
        | Mutant::GapHidesRow
        | Mutant::FlushLosesTables
        | Mutant::StaleRowScanned
        | Mutant::ReverseOutOfOrder => rows::scans(),
        Mutant::RowsWithoutLimit => rows::room(),
        Mutant::ChainWithoutRows | Mutant::EffectsHideRows => rows::chain(),
        Mutant::RowsNotSaved | Mutant::RowsNotLoaded | Mutant::UpgradeLosesRows => {
            rows::snapshots()
        }
        Mutant::RestoreKeepsRows | Mutant::ReplayKeepsRows => rows::uploads(),
        Mutant::WriteNotTracked
        | Mutant::DeletionNotTracked
        | Mutant::TrackingEndsWithScan
        | Mutant::ClearKeepsShadows
        | Mutant::SwitchWithoutDrain
        | Mutant::OutdatedEntryKept
        | Mutant::SwapIsDuplicate
        | Mutant::ShadowAdmitsDuplicate
        | Mutant::RetainedAfterWrite
        | Mutant::ReplacedTableDeleted
        | Mutant::RetainedBeyondLimit
        | Mutant::UndoForgetsBackfill
        | Mutant::CheckpointEndsBackfill
        | Mutant::LegacyIndexUnfilled => schema_changes::story(mutant),
        Mutant::RepeatApplied
        | Mutant::OutcomesNotSaved
        | Mutant::QueueNotSaved
        | Mutant::AcknowledgedUnsettled
        | Mutant::NeverAcknowledged
        | Mutant::RefusedAnswerVanishes
        | Mutant::FullQueueLosesTimer
        | Mutant::RoomWakesNobody
        | Mutant::QueueWithoutLimit
        | Mutant::UpgradeStrandsAnswers
        | Mutant::GivenUpIsRefused
        | Mutant::ClosingDropsAnswers
        | Mutant::EndedLinkReturns
        | Mutant::LostTryRefused
        | Mutant::TimedOutTryRefused
        | Mutant::NotFoundIsFinal
        | Mutant::DrainForgetsDoubt
        | Mutant::NewTermHasNoDoubt
        | Mutant::NewGenerationHasNoDoubt
        | Mutant::OrderedHookOvertakes
        | Mutant::ReceiverAheadIsCut
        | Mutant::RestoreKeepsLinks => messages::story(mutant),
        Mutant::LockIgnored
        | Mutant::OperationIdIgnored
        | Mutant::CommitBeforeLastReport
        | Mutant::FreshSeedAtCommit
        | Mutant::UploadNotPinned
        | Mutant::AbortAfterCommit
        | Mutant::StaleDirectoryAborts
        | Mutant::AbortLeavesFrozen
        | Mutant::AbandonedMemberAborts
        | Mutant::FrozenAnswersQueries
        | Mutant::SealIgnored
        | Mutant::MarkNotRestored
        | Mutant::RestoreDuringSchemaChange
        | Mutant::RestoreLeavesLinksHeld => operations::story(mutant),
        Mutant::RecordChecksumSkipped => log::record_checksum_skipped(),
        Mutant::AnchorNotChecked => log::anchor_not_checked(),
        Mutant::HardStateLostOnCompaction => log::hard_state_lost_on_compaction(),
        Mutant::HeirForgetsVote => log::heir_forgets_vote(),
        Mutant::AppliedHintAhead => log::applied_hint_ahead(),
        Mutant::OldTailKept => log::old_tail_kept(),
        Mutant::FloorIsSnapshot => log::floor_is_snapshot(),
        Mutant::RowsDeletedTooEarly => log::rows_deleted_too_early(),
        Mutant::SyncSkipped => log::sync_skipped(),
        Mutant::SenderNotChecked => transport::sender_not_checked(),
        Mutant::TrailingBytesIgnored => transport::trailing_bytes_ignored(),
        Mutant::UnpackLimitIgnored => transport::unpack_limit_ignored(),
        Mutant::PreviousNotFollowed => transport::previous_not_followed(),
        Mutant::BulkOffsetIgnored => transport::bulk_offset_ignored(),
        Mutant::TokenUsedAgain => directory::token_used_again(),
        Mutant::TokenNeverExpires => directory::token_never_expires(),
        Mutant::NodeIdReused => directory::node_id_reused(),
        Mutant::JoinBeforeFounders => directory::join_before_founders(),
        Mutant::LastPlaceLost => directory::last_place_lost(),
        Mutant::MostlyWitnesses => directory::mostly_witnesses(),
        Mutant::OneNodeMigrated => directory::one_node_migrated(),
        Mutant::OpenWithTokens => directory::open_with_tokens(),
        Mutant::FeatureAfterJoin => directory::feature_after_join(),
        Mutant::RetiringNotHosted => steward::retiring_not_hosted(),
        Mutant::OldReportDeletes => steward::old_report_deletes(),
        Mutant::OldDirectoryDeletes => steward::old_directory_deletes(),
        Mutant::RetiringDeleted => steward::retiring_deleted(),
        Mutant::ForgottenTooEarly => steward::forgotten_too_early(),
        Mutant::ReportsUncommitted => steward::reports_uncommitted(),
        Mutant::DropsNodeInUse => steward::drops_node_in_use(),
        Mutant::LeavesTooEarly => steward::leaves_too_early(),
        Mutant::VotesWithoutLog => steward::votes_without_log(),
        Mutant::GoesBeforeSuccessor => steward::goes_before_successor(),
        Mutant::CurrentCopyGoes => steward::current_copy_goes(),
        Mutant::OldGoalTakesVotes => steward::old_goal_takes_votes(),
        Mutant::ReplacedAtOnce => placement::replaced_at_once(),
        Mutant::ShrinksNeedlessly | Mutant::NeverRedirected => placement::successors(),
        Mutant::BalanceOvershoots => placement::balance_overshoots(),
        Mutant::ZoneStaysLost => placement::zone_stays_lost(),
        Mutant::LateMoveCounts => placement::late_move_counts(),
        // One scenario covers all access mutants.
        Mutant::RoleIgnored
        | Mutant::TenantIgnored
        | Mutant::OutlivesMaker
        | Mutant::EndedMakes
        | Mutant::ChildMakes
        | Mutant::MoreThanMaker
        | Mutant::NameOfAnother
        | Mutant::ChildrenStay
        | Mutant::LastAdminGoes
        | Mutant::TokensWithoutEnd
        | Mutant::OneTooMany
        | Mutant::TenantKeepsTokens
        | Mutant::UsedTenantGoes
        | Mutant::PluginOfAnother
        | Mutant::UpgradeToAnother
        | Mutant::AnySignature
        | Mutant::UpgradeUnsigned => access::story(),
        Mutant::BucketNeverEmpty
        | Mutant::BucketNeverRefills
        | Mutant::BucketOverflows
        | Mutant::ReservationIgnored
        | Mutant::DebtForgotten
        | Mutant::WaitsOnIdleNode
        | Mutant::QueryWaitsForLog
        | Mutant::ShutOut
        | Mutant::WaitsForEver
        | Mutant::WeightIgnored
        | Mutant::LogNotShared => shares::story(),
        Mutant::DormantTimerPasses
        | Mutant::DormantTimerForgotten
        | Mutant::EarlyTimerForgotten
        | Mutant::PassesBeforeTimer
        | Mutant::PassesUnconfirmed
        | Mutant::PassesEarly
        | Mutant::ProbationGivesUp
        | Mutant::FailsOnFewCalls
        | Mutant::RefusalClosesReplay
        | Mutant::UnseenRestoreUndone
        | Mutant::RevisionInLaterTerm
        | Mutant::ReplayAfterRestore
        | Mutant::ExpiresOnProbation
        | Mutant::SweepsByOldDirectory
        | Mutant::OldTrialCounts => rollbacks::story(mutant),
        Mutant::PrunesOthers
        | Mutant::PrunesByHand
        | Mutant::FailedTrialIsGood
        | Mutant::FullRunIsGood
        | Mutant::VerifiedGoes
        | Mutant::HurtCounts
        | Mutant::DoubtIgnored
        | Mutant::NeverVerifiedAgain
        | Mutant::OrderedByClock
        | Mutant::SuccessorAlwaysWins => {
            (0..STORIES_OF_BACKUPS).try_for_each(coracle_sim::backups::run)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sound_code_passes_every_scenario() {
        let broken = |mutant: &Mutant| {
            let rule = play(*mutant).err()?;
            Some(format!("{}: {rule}", mutant.name()))
        };
        let broken: Vec<_> = Mutant::ALL.iter().filter_map(broken).collect();
        assert!(broken.is_empty(), "{broken:#?}");
    }
}
