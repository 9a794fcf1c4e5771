//! The mutants of replicated operations, which follow those of messages.

macro_rules! mutants_with_two_phase {
    ($($others:tt)*) => { form::mutants! { $($others)* Operations {
        LockIgnored "lock-ignored"
            "An operation begins on an fsm that another operation has locked."
            "host/crates/driver/src/directory/operations/begin.rs":
                "self.state.operations.check_unlocked(&self.state.fsms, group)?;" => ""
        OperationIdIgnored "operation-id-ignored"
            "A member applies a late entry of an earlier operation."
            "host/crates/driver/src/fsm/participant.rs":
                "mark.id > entry.id" => "false"
        CommitBeforeLastReport "commit-before-last-report"
            "An operation commits while one member has not prepared."
            "host/crates/driver/src/directory/operations/steps.rs":
                "operation.phase == OperationPhase::Preparing && operation.waits_for().next().is_none()"
                    => "operation.phase == OperationPhase::Preparing && operation.waits_for().count() <= 1"
        FreshSeedAtCommit "fresh-seed-at-commit"
            "A restored snapshot has the index and seed of the commit, which the guest never saw."
            "host/crates/driver/src/fsm/checkpoint/restore.rs":
                "header.environment = staged.environment;" => ""
        UploadNotPinned "upload-not-pinned"
            "An upload is discarded while a restore needs it."
            "host/crates/driver/src/directory/operations.rs":
                "state.image == *image" => "false"
        AbortAfterCommit "abort-after-commit"
            "A committed operation can be cancelled."
            "host/crates/driver/src/directory/operations/steps.rs":
                "return Err(OperationRefusal::Committed { id });"
                    => "self.state.operations.store(Operation {
                        phase: OperationPhase::Aborted(AbortReason::Cancelled), ..operation });"
        StaleDirectoryAborts "stale-directory-aborts"
            "A leader aborts an operation that its copy of the directory has not seen begin."
            "host/crates/driver/src/operations/next_step.rs":
                "mark.id > directory.last_operation_id()" => "false"
        AbortLeavesFrozen "abort-leaves-frozen"
            "A member that has refused its state stays frozen."
            "host/crates/driver/src/operations/next_step.rs":
                "mark.needs_decision()" => "mark.is_prepared()"
        AbandonedMemberAborts "abandoned-member-aborts"
            "A member that was given up as lost aborts a committed restore when it comes back."
            "host/crates/driver/src/operations/next_step.rs":
                "directory.last_restore_of(group) == Some(mark.id)" => "false"
        FrozenAnswersQueries "frozen-answers-queries"
            "A frozen fsm answers queries from its old state."
            "host/crates/driver/src/fsm/reader.rs":
                "self.published.refuses_queries()" => "false"
        SealIgnored "seal-ignored"
            "A sealed link accepts messages."
            "host/crates/driver/src/fsm/sends.rs":
                "self.host_state.is_sealed(link)" => "false"
        MarkNotRestored "mark-not-restored"
            "A replica that starts from a snapshot forgets the last operation."
            "host/crates/driver/src/fsm/state_file.rs":
                "sessions.mark = Some(mark);" => ""
        RestoreDuringSchemaChange "restore-during-schema-change"
            "An fsm prepares a restore while a schema change is pending."
            "host/crates/driver/src/fsm/participant.rs":
                "status.pending.is_some()" => "false"
        RestoreLeavesLinksHeld "restore-leaves-links-held"
            "The restore of a cut does not resume its links."
            "host/crates/driver/src/directory/operations/steps.rs":
                "Restorer::new(self.state).finish(now, &operation);" => ""
    } } };
}

pub(super) use mutants_with_two_phase;
