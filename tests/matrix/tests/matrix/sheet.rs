//! One column of the matrix: all rows through a node in one condition.

use std::time::Instant;

use crate::rows::{self, Row, Serves};
use crate::stage::{Stage, each};
use crate::trial::{Answer, Trial};

/// The errors allowed when a node lacks a requested local file or log entry.
const NOT_HERE: &[&str] = &["not-found", "conflict"];

#[must_use = "its cells are judged when the condition has ended"]
pub(crate) struct Sheet(Vec<(&'static Row, Answer)>);

impl Sheet {
    /// Sends all rows concurrently. `true_here` lists the non-retryable errors that are correct in this condition.
    #[expect(
        clippy::print_stdout,
        reason = "the test's own output explains its failure"
    )]
    pub(crate) fn fill(stage: &Stage, serves: Serves, true_here: &[&'static str]) -> Self {
        let began = Instant::now();
        let cells = each(&rows::all(), |&row| {
            let (leader, must_serve) = (&stage.leader, row.needs <= serves);
            let mut answers = (row.send)(&Trial {
                stage,
                leader,
                row,
                must_serve,
            });
            let seconds = began.elapsed().as_secs_f32();
            for answer in &mut answers {
                answer.look(leader);
                let cell = &mut answer.cell;
                cell.must_serve = must_serve;
                cell.true_here.extend(true_here);
                if row.needs == Serves::ItsFiles {
                    cell.true_here.extend(NOT_HERE);
                }
            }
            answers
                .into_iter()
                .map(|answer| (row, answer, seconds))
                .collect::<Vec<_>>()
        });
        let shown = cells.into_iter().flatten().map(|(row, answer, seconds)| {
            let (verdict, faults) = (&answer.cell.verdict, answer.cell.faults());
            println!("{seconds:4.1} s  {row}: {verdict} {faults:?}");
            (row, answer)
        });
        Self(shown.collect())
    }

    /// Looks at the state once more, and fails if any cell is wrong. The condition must have ended.
    pub(crate) fn judge(self, stage: &Stage) {
        stage.settle();
        let mut wrong = Vec::new();
        for (row, answer) in self.0 {
            let cell = answer.finish(&stage.leader);
            let faults = cell.faults();
            if !faults.is_empty() {
                wrong.push(format!("{row}: {faults:?}\n    {}", cell.verdict));
            }
        }
        assert!(wrong.is_empty(), "wrong cells:\n{}", wrong.join("\n"));
    }
}
