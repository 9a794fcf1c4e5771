//! The mutants of rollbacks and backups, which follow those of the node.

macro_rules! mutants_with_operations {
    ($($others:tt)*) => { placement::mutants_with_placement! { $($others)*
    Rollbacks {
        DormantTimerPasses "dormant-timer-passes"
            "An upgrade that makes a timer dormant passes its probation."
            "host/crates/driver/src/rollback/probations.rs":
                "replica.made_dormant > 0" => "false"
        DormantTimerForgotten "dormant-timer-forgotten"
            "The same after a restart."
            "host/crates/driver/src/rollback/probations.rs":
                "replica.dormant_due >= upgraded" => "false"
        EarlyTimerForgotten "early-timer-forgotten"
            "The same for a timer that was due before the upgrade was noted."
            "host/crates/driver/src/rollback/probations.rs":
                "replica.upgraded.unwrap_or(upgrade.time)" => "upgrade.time"
        PassesBeforeTimer "passes-before-timer"
            "A probation passes before a timer has fired that was due within it."
            "host/crates/driver/src/rollback/probations.rs":
                "due <= end" => "false"
        PassesUnconfirmed "passes-unconfirmed"
            "A leader that is behind lets a probation pass."
            "host/crates/driver/src/rollback/probations.rs":
                "Some(ProbationTaskKind::Confirm)" => "Some(ProbationTaskKind::End(ProbationEnd::Passed))"
        PassesEarly "passes-early"
            "A probation passes before its time."
            "host/crates/driver/src/rollback/probations.rs":
                "now.time < end" => "false"
        ProbationGivesUp "probation-gives-up"
            "A probation tries its rollback only once."
            "host/crates/driver/src/rollback/probations.rs":
                "*tries >= MAX_ATTEMPTS" => "true"
        FailsOnFewCalls "fails-on-few-calls"
            "The first call that fails ends a probation."
            "host/crates/driver/src/directory/history.rs":
                "calls >= self.min_calls" => "true"
        RefusalClosesReplay "refusal-closes-replay"
            "A refused restore closes the replay if its leader is gone."
            "host/crates/driver/src/rollback/revising.rs":
                "replica.replaced >= pending.index" => "true"
        UnseenRestoreUndone "unseen-restore-undone"
            "A restore that the next leader has not seen leaves the replay open."
            "host/crates/driver/src/rollback/revising.rs":
                "replica.replaced >= pending.index" => "false"
        RevisionInLaterTerm "revision-in-later-term"
            "A leader proposes a change that another has settled meanwhile."
            "host/crates/driver/src/rollback/revising.rs":
                "self.term == term" => "true"
        ReplayAfterRestore "replay-after-restore"
            "A replay undoes a restore."
            "host/crates/driver/src/rollback/options.rs":
                "Err(RollbackUnavailable::Restored)" => "Ok(upgrade.clone())"
        ExpiresOnProbation "expires-on-probation"
            "The ways back expire during a probation."
            "host/crates/driver/src/rollback/retention.rs":
                "history.probation().is_none()" => "true"
        SweepsByOldDirectory "sweeps-by-old-directory"
            "A node removes a kept state of which its directory has not heard yet."
            "host/crates/driver/src/rollback/retention.rs":
                "self.has_caught_up && self.unneeded.contains(place)" => "self.unneeded.contains(place)"
        OldTrialCounts "old-trial-counts"
            "A way back is called open because it was before the last command."
            "host/crates/driver/src/rollback/trials.rs":
                "last.trial == trial" => "true"
    }
    Backups {
        PrunesOthers "prunes-others"
            "A schedule prunes the backups of every cluster that has its name."
            "host/crates/driver/src/backups/scheduler.rs":
                "series.newest().owner == *own" => "series.newest().owner.cluster == own.cluster"
        PrunesByHand "prunes-by-hand"
            "A schedule prunes backups that were taken by hand."
            "host/crates/driver/src/backups/scheduler.rs":
                "series.newest().listing.is_scheduled" => "true"
        FailedTrialIsGood "failed-trial-is-good"
            "A run is good although its backup did not restore."
            "host/crates/driver/src/backups/scheduler.rs":
                "self.outcome.error.get_or_insert(reason);" => "self.outcome.backup.get_or_insert(reason);"
        FullRunIsGood "full-run-is-good"
            "A run is good although the repository had no room for its backup."
            "host/crates/driver/src/backups/scheduler.rs":
                "self.outcome.error = Some(reason);" => "drop(reason);"
        VerifiedGoes "verified-goes"
            "The newest backup that is known to restore is pruned like any other."
            "host/crates/driver/src/backups/pruning.rs":
                "!spared.contains(&Some(*at))" => "true"
        HurtCounts "hurt-counts"
            "Hurt backups push sound ones out."
            "host/crates/driver/src/backups/pruning.rs":
                "backup.listing.soundness > VerificationStatus::Hurt" => "true"
        DoubtIgnored "doubt-ignored"
            "Backups that do not restore push out those that might."
            "host/crates/driver/src/backups/pruning.rs":
                "!is_fallback(*at)" => "true"
        NeverVerifiedAgain "never-verified-again"
            "A large backup is verified only once."
            "host/crates/driver/src/backups/pruning.rs":
                "age / MICROS_PER_SECOND >= interval_seconds - tolerance" => "false"
        OrderedByClock "ordered-by-clock"
            "A backup from when the clock was ahead stays the newest."
            "host/crates/driver/src/backups/catalog.rs":
                "time.max(highest.saturating_add(1))" => "time"
        SuccessorAlwaysWins "successor-always-wins"
            "A restore takes the backup of a drill, although the real cluster has written one since."
            "host/crates/driver/src/backups/catalog.rs":
                "last <= *at" => "true"
    }
    } };
}

pub(super) use mutants_with_operations;
