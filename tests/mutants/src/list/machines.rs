//! The mutants of state machines and their methods, which follow those of consensus.

macro_rules! mutants_with_machines {
    ($($others:tt)*) => { node::mutants_with_node! { $($others)*
    Apply {
        AppliedTwiceAfterRestart "applied-twice-after-restart"
            "A rebuilt state machine has gone one entry too far already."
            "host/crates/driver/src/fsm/applier.rs":
                "self.guest.rebuild(applied, link)"
                    => "self.guest.rebuild(applied + u64::from(applied < self.lookahead.commit()), link)"
        CheckpointAtCommit "checkpoint-at-commit"
            "A checkpoint or upgrade counts from the commit index instead of its entry."
            "host/crates/driver/src/fsm/checkpoint/saving.rs":
                "Base::of(header, &snapshot)"
                    => "Base { from: self.lookahead.commit(), ..Base::of(header, &snapshot) }"
        DedupTooEarly "dedup-too-early"
            "Keys are forgotten after two commands."
            "host/crates/driver/src/fsm/keys.rs":
                "self.order.len() > capacity"
                    => "self.order.len() > if matches!(overflow, Overflow::Forget) { 2 } else { capacity }"
        SessionsExpireLocally "sessions-expire-locally"
            "Keys are forgotten when this node happens to be idle."
            "host/crates/driver/src/fsm/applier.rs":
                "self.guest.publish(self.applied(), state);"
                    => "if self.applied() >= commit { self.replicated.replace_keys(Default::default()); } self.guest.publish(self.applied(), state);"
        ChainSkipsOutcomes "chain-skips-outcomes"
            "The outcome chain leaves the outcomes out."
            "host/crates/driver/src/fsm/chain.rs":
                "hash(&mut hasher, verdict);" => ""
        WaiterIdByIndexAlone "waiter-by-index-alone"
            "A client that waits at an index is answered by any entry there."
            "host/crates/driver/src/fsm/outbox.rs":
                "term != position.term" => "false"
        DetoursForgotten "detours-forgotten"
            "A rebuild repeats commands that had failed."
            "host/crates/driver/src/fsm/guest.rs":
                "instance.replay(context, group, applied, &self.call_records)"
                    => "instance.replay(context, group, applied, &CallRecords::new())"
        TrapKeepsInstance "trap-keeps-instance"
            "An instance goes on after a trap."
            "host/crates/driver/src/fsm/guest.rs":
                "drop(self.live.take());" => ""
        ReadBeforeApplied "read-before-applied"
            "A read is answered before its index is applied."
            "host/crates/driver/src/fsm/outbox.rs":
                "index <= applied" => "true"
        SkippedEntryStays "skipped-entry-stays"
            "A replica that has applied an entry keeps its effect when it is skipped."
            "host/crates/driver/src/fsm/applier/skipping.rs":
                "index > self.applied()" => "true"
        SkipNotInSnapshot "skip-not-in-snapshot"
            "A snapshot does not say that an entry was skipped on the way to it."
            "host/crates/driver/src/fsm/checkpoint/saving.rs":
                "self.lookahead.last_skipped(self.position.index)" => "0"
    }
    Methods {
        RefusalNotUndone "refusal-not-undone"
            "An instance goes on behind a refusal that has changed it."
            "host/crates/driver/src/fsm/executor.rs":
                "self.spent.undone += 1; self.guest.undo();" => "self.spent.undone += 1;"
        UndoneRepeated "undone-repeated"
            "A rebuild repeats commands that were undone."
            "host/crates/driver/src/fsm/replicated.rs":
                "verdicts.left_out.extend(effects.undone);" => ""
        CallsMerged "calls-merged"
            "A rebuild makes one call of several, which draws other random numbers."
            "host/crates/driver/src/fsm/replicated.rs":
                "effects.calls.into_iter().skip(1).collect()" => "Vec::new()"
        FiredNotRepeated "fired-not-repeated"
            "A rebuild leaves the calls of timers out."
            "host/crates/driver/src/fsm/calls.rs":
                "!effects.fired.is_empty()" => "false"
        TimerEarly "timer-early"
            "A timer comes with another that is due a little sooner."
            "host/crates/driver/src/fsm/firing.rs":
                "timers.due_at(time)" => "timers.due_at(time + 50_000_000)"
            "host/crates/driver/src/fsm/rerun.rs":
                "state.timers().due_at(time)" => "state.timers().due_at(time + 50_000_000)"
        TimerComesAgain "timer-comes-again"
            "A timer stays after it has fired."
            "host/crates/driver/src/fsm/host_state.rs":
                "self.timers.fired(command, *due, outcome, is_kept)" => "()"
        CancelIgnored "cancel-ignored"
            "A timer that was cancelled comes."
            "host/crates/driver/src/fsm/host_state.rs":
                "self.timers.cancel(command);" => ""
        CancelledInEntryComes "cancelled-in-entry-comes"
            "A timer comes that the one before it has cancelled."
            "host/crates/driver/src/fsm/firing.rs":
                "firing.draft.has_changed(command)" => "false"
        SnapshotWithoutTimers "snapshot-without-timers"
            "Timers are lost when a snapshot is installed."
            "host/crates/driver/src/fsm/host_state.rs":
                "self.timers.restore(&command, place, is_dormant)" => "()"
        NextTimerUntold "next-timer-untold"
            "A leader does not hear when the next timer is due."
            "host/crates/driver/src/fsm/worker.rs":
                "Progress::NextTimer(timer.0)" => "Progress::NextTimer(None)"
        DormantForEver "dormant-for-ever"
            "An upgrade revives no timer."
            "host/crates/driver/src/fsm/timers.rs":
                "self.pending.len() < self.by_command.len()" => "false"
        TimersWithoutLimit "timers-without-limit"
            "Timers take any number of bytes."
            "host/crates/driver/src/fsm/timers.rs":
                "max_growth == 0" => "true"
        EventRepeated "event-repeated"
            "A watcher that comes from a query hears the events of that query's entry."
            "host/crates/driver/src/events/feed.rs":
                "event.index <= index" => "event.index < index"
        HeartbeatAhead "heartbeat-ahead"
            "A heartbeat names an entry whose events are still to come."
            "host/crates/driver/src/events/feed.rs":
                "page.next.index = shown.applied;" => "page.next.index = shown.applied + 1;"
        GapUntold "gap-untold"
            "A watcher whose next events are gone goes on with later ones."
            "host/crates/driver/src/events/feed.rs":
                "index < marks.dropped.1" => "false"
        UnsavedEventsShelved "unsaved-events-shelved"
            "An fsm that falls asleep gives up events that no snapshot has."
            "host/crates/driver/src/events.rs":
                "self.marks.last_index <= index" => "true"
        TryUsesKey "try-uses-key"
            "The first try of a command that waits uses its key up."
            "host/crates/driver/src/fsm/replicated.rs":
                "batch.is_tentative(ordinal)" => "false"
        FinalRefusalForgotten "final-refusal-forgotten"
            "The last try of a command that waits leaves its key open."
            "host/crates/driver/src/fsm/replicated.rs":
                "batch.is_tentative(ordinal)" => "true"
        OnlyFirstWoken "only-first-woken"
            "An event wakes only the oldest waiter."
            "host/crates/driver/src/wakeups.rs":
                "self.schedule(id, now + wave_delay(before + at));" => ""
        EventOfSameEntryMissed "event-of-same-entry-missed"
            "An event wakes nobody who waits since its own entry."
            "host/crates/driver/src/wakeups.rs":
                "waiter.since <= index" => "waiter.since < index"
        UpgradeWakesNobody "upgrade-wakes-nobody"
            "Commands wait on after an upgrade."
            "host/crates/driver/src/fsm/host_state.rs":
                "self.events.wake_waiters(entry.index);" => ""
        MembersUntold "members-untold"
            "A machine does not hear of a change of its members."
            "host/crates/driver/src/fsm/host_state.rs":
                "self.observes_members && configuration.outgoing.is_empty()" => "false"
        JointMembersTold "joint-members-told"
            "A machine hears of a joint configuration."
            "host/crates/driver/src/fsm/host_state.rs":
                "configuration.outgoing.is_empty()" => "true"
    }
    } };
}

pub(super) use mutants_with_machines;
