//! The mutants of messages, which follow those of schema changes.

macro_rules! mutants_with_messages {
    ($($others:tt)*) => { two_phase::mutants_with_two_phase! { $($others)* Messages {
        RepeatApplied "repeat-applied"
            "A receiver applies a message that comes again."
            "host/crates/driver/src/fsm/plan.rs":
                "admitted.repeated.get(ordinal)" => "admitted.repeated.get(usize::MAX)"
        OutcomesNotSaved "outcomes-not-saved"
            "A snapshot lacks the outcomes that a receiver keeps."
            "host/crates/driver/src/links/table.rs":
                "end.push(digest, outcome);" => ""
        QueueNotSaved "queue-not-saved"
            "A snapshot lacks the messages of a queue."
            "host/crates/driver/src/links/table.rs":
                "queue.insert(number, message);" => ""
        AcknowledgedUnsettled "acknowledged-unsettled"
            "A parcel acknowledges outcomes whose receipts are not in the log."
            "host/crates/driver/src/links/table.rs":
                "end.acknowledge(header.acknowledged);" => "end.acknowledge(header.span.first);"
        NeverAcknowledged "never-acknowledged"
            "A new leader leaves the last outcomes at the receiver."
            "host/crates/driver/src/links/relay/deliveries.rs":
                "Some(context.now + ACKNOWLEDGE_DELAY)" => "None"
        RefusedAnswerVanishes "refused-answer-vanishes"
            "An answer is used up although its method refuses."
            "host/crates/driver/src/fsm/host_state.rs":
                "stays_dormant || refusal.is_some()" => "awaited.is_some() || refusal.is_some()"
        FullQueueLosesTimer "full-queue-loses-timer"
            "A timer is used up that finds its queue full."
            "host/crates/driver/src/fsm/host_state.rs":
                "stays_dormant || refusal.is_some()" => "(link.is_some() && !is_ok) || refusal.is_some()"
        RoomWakesNobody "room-wakes-nobody"
            "A command that waits for room on a link is not woken."
            "host/crates/driver/src/fsm/replicated.rs":
                "self.record_waits(&verdicts.all);" => ""
        QueueWithoutLimit "queue-without-limit"
            "A queue grows beyond its size."
            "host/crates/driver/src/fsm/sends.rs":
                "!self.has_capacity(&link, bytes, is_answer)?"
                    => "self.has_capacity(&link, bytes, is_answer).map(|_| false)?"
        UpgradeStrandsAnswers "upgrade-strands-answers"
            "An upgrade drops the method that takes answers."
            "host/crates/driver/src/fsm/checkpoint/upgrade.rs":
                "check_links(&next, schema.as_deref())?;" => ""
        GivenUpIsRefused "given-up-is-refused"
            "A message that is given up is refunded."
            "host/crates/driver/src/links/outgoing.rs":
                "MessageAnswer::because(MessageOutcome::Unknown, reason)"
                    => "MessageAnswer::because(MessageOutcome::Refused, reason)"
        ClosingDropsAnswers "closing-drops-answers"
            "The messages of a link that is removed get no answer."
            "host/crates/driver/src/links/table.rs":
                "queue.give_up(link, \"its link or its receiver was removed\")" => "Vec::new()"
        EndedLinkReturns "ended-link-returns"
            "Late parcels make a link anew that was removed."
            "host/crates/driver/src/links/fences.rs":
                "self.0.insert_mut(end, generation);" => ""
        LostTryRefused "lost-try-refused"
            "A hook's refusal counts behind a try that has timed out."
            "host/crates/driver/src/links/relay/requests.rs":
                "attempt.may_be_applied()" => "attempt.may_be_applied() && !matches!(attempt, Attempt::Lost(_))"
        TimedOutTryRefused "timed-out-try-refused"
            "A hook's refusal counts after a 408."
            "host/crates/driver/src/links/relay/requests.rs":
                "attempt.may_be_applied()" => "attempt.may_be_applied() && !matches!(attempt.status(), Some(408 | 499))"
        NotFoundIsFinal "not-found-is-final"
            "A proxy's 404 refuses a message at once."
            "host/crates/driver/src/links/relay/requests.rs":
                "since + self.retry_not_found" => "since"
        DrainForgetsDoubt "drain-forgets-doubt"
            "A planned leader change forgets which messages may have arrived."
            "host/crates/driver/src/links/outgoing.rs":
                "policy.doubtful.extend(&change.doubtful);" => ""
        NewTermHasNoDoubt "new-term-has-no-doubt"
            "A hook's refusal counts behind a try of an earlier leader."
            "host/crates/driver/src/links/table.rs":
                "queue.mark_window_in_doubt()" => "()"
        NewGenerationHasNoDoubt "new-generation-has-no-doubt"
            "The same behind a try from before somebody has linked again."
            "host/crates/driver/src/links/outgoing.rs":
                "self.mark_window_in_doubt();" => ""
        OrderedHookOvertakes "ordered-hook-overtakes"
            "An ordered hook sends a message before the last one is through."
            "host/crates/driver/src/links/relay/requests.rs":
                "self.next_in_order(context, queue)" => "self.next_unordered(context, queue, window)"
        ReceiverAheadIsCut "receiver-ahead-is-cut"
            "Snapshots pass for a cut although the receiver has more than was sent."
            "host/crates/driver/src/links/incoming.rs":
                "common.end == self.kept.len()" => "true"
        RestoreKeepsLinks "restore-keeps-links"
            "A restore replaces the state, and leaves the links."
            "host/crates/driver/src/fsm/host_state.rs":
                "saved.unwrap_or_default()" => "live.clone()"
    } } };
}

pub(super) use mutants_with_messages;
