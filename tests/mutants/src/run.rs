//! Runs scenarios and searches, for one mutant or for the unmodified code.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use crate::Mutant;
use crate::catch::caught;
use crate::report::{Finding, Listed, Searched, Sound, Verdict};
use crate::scenario;
use crate::search::Search;

/// Plays the scenario of the mutant that is on, and searches for it in at most `budget` seeds.
pub fn mutant(mutant: Mutant, budget: u64) -> Verdict {
    let directed = timed(|| caught(|| scenario::play(mutant)));
    let random = (budget > 0).then(|| search(mutant, budget));
    let Listed { mutant, area, what } = Listed::of(mutant);
    Verdict {
        mutant,
        area,
        what,
        directed,
        random,
    }
}

fn search(mutant: Mutant, budget: u64) -> Searched {
    let search = Search::of(mutant);
    let mut seeds = Vec::new();
    let finding = timed(|| {
        for seed in search.seeds().take(budget as usize) {
            seeds.push(seed);
            caught(|| search.run(seed))?;
        }
        Ok(())
    });
    let last = seeds.last().copied().unwrap_or(0);
    Searched {
        search: search.to_string(),
        finding,
        seeds,
        budget,
        replay: search.replay(mutant, last),
    }
}

/// Runs one seed of the search again for the mutant that is on; the error says which rule was broken.
#[expect(clippy::missing_errors_doc, reason = "the line above is about it")]
pub fn replay(mutant: Mutant, seed: u64) -> Result<(), String> {
    caught(|| Search::of(mutant).run(seed))
}

/// Runs these mutants' scenarios and these seeds on the unmodified code, using `threads` threads.
pub fn sound(mutants: &[Mutant], seeds: &BTreeSet<(Search, u64)>, threads: usize) -> Sound {
    let begun = Instant::now();
    let mut work: Vec<Work> = mutants
        .iter()
        .map(|mutant| Work::Scenario(*mutant))
        .collect();
    work.extend(
        seeds
            .iter()
            .map(|(search, seed)| Work::Seed(*search, *seed)),
    );
    let next = AtomicUsize::new(0);
    let failures = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(work) = work.get(next.fetch_add(1, Ordering::SeqCst)) {
                    if let Err(failure) = work.run() {
                        let failures = failures.lock();
                        failures
                            .unwrap_or_else(PoisonError::into_inner)
                            .push(failure);
                    }
                }
            });
        }
    });
    Sound {
        scenarios: mutants.len() as u64,
        seeds: seeds.len() as u64,
        failures: failures
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner),
        millis: begun.elapsed().as_millis() as u64,
    }
}

/// A scenario or seed that the unmodified code must pass.
#[derive(Debug, Clone, Copy)]
enum Work {
    Scenario(Mutant),
    Seed(Search, u64),
}

impl Work {
    fn run(self) -> Result<(), String> {
        match self {
            Self::Scenario(mutant) => caught(|| scenario::play(mutant))
                .map_err(|broken| format!("scenario {}: {broken}", mutant.name())),
            Self::Seed(search, seed) => caught(|| search.run(seed))
                .map_err(|broken| format!("{search}, seed {seed}: {broken}")),
        }
    }
}

fn timed(work: impl FnOnce() -> Result<(), String>) -> Finding {
    let begun = Instant::now();
    let caught_by = work().err();
    Finding {
        caught_by,
        millis: begun.elapsed().as_millis() as u64,
    }
}
