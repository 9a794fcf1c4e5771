//! Scenarios for messages between fsms and to webhooks, checked by the simulator's invariants.

use coracle_driver::links::Drain::Graceful;
use coracle_driver::links::Resumption::{Exact, GiveUp};
use coracle_sim::links::Kind::{Gated, Plain, Timed};
use coracle_sim::links::Luck::{Doubled, Fine, Lost};
use coracle_sim::links::Response::{Broken, Busy, Declined, NotFound, TimedOut};
use coracle_sim::links::Step::{
    Checkpoint, Crash, Drain, Elect, Gate, Link, Millis, Move, Respond, Restore, Round, Save,
    Transfer, Unlink, Upgrade,
};
use coracle_sim::links::{HOOK, ORDERED_HOOK, Step, play};

use super::Outcome;
use crate::Mutant;

/// A transfer from fsm 0 to fsm 1.
const PAY: Step = Transfer(0, Plain);

const GO: Step = Round(Fine);

/// The receiver has applied a transfer, and its reply is on the way. The next is the same for a hook.
const DELIVERED: &[Step] = &[PAY, GO, GO];
const CHARGED: &[Step] = &[Transfer(HOOK, Plain), GO, GO];

const DECLINED: &[Step] = &[Respond(Declined), GO, GO, GO, Millis(1000), GO, GO];

pub(super) fn story(mutant: Mutant) -> Outcome {
    use Mutant as M;
    let parts: &[&[Step]] = match mutant {
        M::RepeatApplied => &[DELIVERED, &[Round(Lost)]],
        M::OutcomesNotSaved => &[DELIVERED, &[Checkpoint(1), GO, Crash(1, 0)]],
        M::QueueNotSaved => &[&[PAY, Checkpoint(0), GO, Crash(0, 0)]],
        // The second batch overtakes the acknowledgement of the first, which is lost with its leader.
        M::AcknowledgedUnsettled => &[&[PAY, GO], DELIVERED, &[Move(0, Fine), Elect(0, 1)]],
        M::NeverAcknowledged => &[DELIVERED, &[GO, GO, Crash(0, 0)]],
        M::RefusedAnswerVanishes => &[&[Gate(0, false), Transfer(0, Gated)], &[GO; 4]],
        M::FullQueueLosesTimer => &[&[Transfer(0, Timed); 20]],
        M::RoomWakesNobody | M::QueueWithoutLimit => &[&[PAY; 40]],
        M::UpgradeStrandsAnswers => &[DELIVERED, &[Upgrade(0, None)]],
        M::GivenUpIsRefused => &[DELIVERED, &[Link(0, GiveUp), Round(Lost)]],
        M::ClosingDropsAnswers => &[&[PAY, Unlink(0), GO, GO]],
        M::EndedLinkReturns => &[
            &[Link(0, GiveUp)],
            &[GO, GO, Round(Doubled), GO, GO, GO],
            &[PAY, GO, Round(Doubled), Unlink(0)],
            &[GO; 6],
        ],
        M::LostTryRefused => &[CHARGED, &[Round(Lost)], DECLINED],
        M::TimedOutTryRefused => &[&[Respond(TimedOut)], CHARGED, DECLINED],
        M::NotFoundIsFinal => &[&[Respond(NotFound)], CHARGED],
        M::DrainForgetsDoubt => &[
            &[Respond(Broken)],
            CHARGED,
            &[Drain(0, Some(Graceful)), GO, GO, GO, Elect(0, 1)],
            DECLINED,
        ],
        M::NewTermHasNoDoubt => &[CHARGED, &[Elect(0, 1)], DECLINED],
        M::NewGenerationHasNoDoubt => {
            &[&[Respond(Broken)], CHARGED, &[Link(HOOK, Exact)], DECLINED]
        }
        M::OrderedHookOvertakes => &[
            &[Transfer(ORDERED_HOOK, Plain); 2],
            &[Respond(Busy), GO, GO],
        ],
        M::ReceiverAheadIsCut => &[&[Save(0)], DELIVERED, &[Save(1), Save(2)]],
        M::RestoreKeepsLinks => &[&[Save(0), Save(1), Save(2), PAY, GO, Restore]],
        other => return Err(format!("{} has no story of messages", other.name())),
    };
    play(&parts.concat()).map_err(|error| error.to_string())
}
