//! Scenarios of failing upgrades, checked by the simulator's invariants.

use coracle_driver::rollback::RollbackOption;
use coracle_sim::rollbacks::Luck::{Fine, Lost};
use coracle_sim::rollbacks::Step::{
    Apply, Ask, Calls, Elect, Fire, History, Judge, Jump, Learn, Restart, Retain, Seconds, Work,
};
use coracle_sim::rollbacks::{Plugin, Request, Step, play};

use super::Outcome;
use crate::Mutant;

/// Node 0 takes a change through all its stages.
const THROUGH: [Step; 3] = [Work(0, Fine); 3];

const JUDGE: Step = Judge(0, Fine);

pub(super) fn story(mutant: Mutant) -> Outcome {
    use Mutant as M;
    let replay = [
        Ask(Request::RollBack(RollbackOption::Replay)),
        Work(1, Fine),
        Work(1, Fine),
    ];
    // The leader is gone before it can note how its restore has ended.
    let restore = |fails| {
        vec![
            Ask(Request::Restore(fails)),
            Work(0, Fine),
            Work(0, Fine),
            Restart(0, true),
        ]
    };
    let (plugin, probation, steps) = match mutant {
        M::DormantTimerPasses | M::PassesBeforeTimer => (
            Plugin::KillsTimer,
            10,
            vec![Seconds(10), Apply(0), JUDGE, JUDGE],
        ),
        M::DormantTimerForgotten => {
            let steps = vec![Seconds(7), Fire, Apply(0), Restart(0, true), Elect(0)];
            (Plugin::KillsTimer, 10, steps)
        }
        M::EarlyTimerForgotten => {
            // The timer is due between the entry of a second upgrade and the note of its end.
            let upgrade = Ask(Request::Upgrade(Plugin::KillsTimer, Some(10), false));
            let slow = [
                upgrade,
                Work(0, Fine),
                Work(0, Fine),
                Seconds(8),
                Work(0, Fine),
            ];
            let restart = [Fire, Apply(0), Restart(0, true), Elect(0)];
            (Plugin::Flaky, 10, [&slow[..], &restart].concat())
        }
        M::PassesUnconfirmed => {
            let steps = vec![Seconds(7), Fire, Apply(0), Calls(10), Seconds(3), JUDGE];
            (Plugin::Traps, 10, steps)
        }
        M::PassesEarly => (Plugin::Flaky, 5, vec![Apply(0), JUDGE, JUDGE]),
        M::FailsOnFewCalls => (Plugin::Flaky, 10, vec![Calls(1)]),
        M::ProbationGivesUp => (Plugin::Traps, 10, vec![Calls(10), Apply(0), Judge(0, Lost)]),
        M::ExpiresOnProbation => (Plugin::Flaky, 40, vec![Seconds(40), Retain(0, Fine)]),
        M::RefusalClosesReplay => (Plugin::Flaky, 10, restore(true)),
        M::UnseenRestoreUndone | M::ReplayAfterRestore => {
            let steps = [&restore(false)[..], &[Jump(1), Elect(1)], &replay].concat();
            (Plugin::Flaky, 10, steps)
        }
        M::RevisionInLaterTerm => {
            let begin = [Ask(Request::Restore(false)), Work(0, Fine)];
            let between = [Elect(1), Learn(1), Retain(1, Fine), Elect(0)];
            (Plugin::Flaky, 10, [&begin[..], &between].concat())
        }
        M::SweepsByOldDirectory => (
            Plugin::Flaky,
            10,
            vec![Apply(1), Retain(1, Lost), Retain(1, Lost)],
        ),
        M::OldTrialCounts => (Plugin::Flaky, 10, vec![History(0), Calls(1), History(0)]),
        other => return Err(format!("{} has no story of rollbacks", other.name())),
    };
    let upgrade = [Ask(Request::Upgrade(plugin, Some(probation), false))];
    play(&[&upgrade[..], &THROUGH, &steps].concat()).map_err(|error| error.to_string())
}
