//! The pages that a memory keeps as copies of its own, although the plot has the same bytes.
//!
//! To give a copy up and to make it again takes three times as long as to write to it again. So a busy memory keeps
//! those that it has written to lately: few if its commands are few, and all if it writes everywhere as fast as it can.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};

use coracle_contract::Generation;

use super::runs;

/// For so long a copy is kept without being written.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// About so many pages are given up one by one at a freeze, for commands wait meanwhile.
const GIVEN_UP_PAGES: usize = 2048;

/// The oldest come first. A page may be in several batches, and may be a copy no longer.
#[derive(Debug, Default)]
pub(super) struct Copies(VecDeque<Batch>);

/// The pages that were written before one freeze, in ascending order.
#[derive(Debug)]
struct Batch {
    at: Instant,
    generation: Generation,
    pages: Vec<usize>,
}

impl Copies {
    /// How many of these pages were written before the last freeze, too.
    pub(super) fn count_rewritten(&self, pages: &[usize]) -> usize {
        let last = self.0.back().map_or(&[][..], |it| &it.pages);
        let is_rewritten = |page: &&usize| last.binary_search(page).is_ok();
        pages.iter().filter(is_rewritten).count()
    }

    /// Keeps the pages of a freeze, and names those that are given up. `changed`: when each page has last changed.
    ///
    /// A memory that has written nothing is idle, and gives up all.
    pub(super) fn renew(
        &mut self,
        (at, generation): (Instant, Generation),
        pages: Vec<usize>,
        changed: &[Generation],
    ) -> Vec<Range<usize>> {
        let is_idle = pages.is_empty();
        let is_old = |batch: &mut Batch| is_idle || at.duration_since(batch.at) > KEPT_FOR;
        let mut unused = Vec::new();
        while (is_idle || unused.len() < GIVEN_UP_PAGES)
            && let Some(batch) = self.0.pop_front_if(is_old)
        {
            let is_unused = |page: &usize| {
                let changed = changed.get(*page);
                changed.is_some_and(|it| is_idle || *it <= batch.generation)
            };
            unused.extend(batch.pages.into_iter().filter(is_unused));
        }
        if is_idle {
            self.0.shrink_to_fit();
        } else {
            self.0.push_back(Batch {
                at,
                generation,
                pages,
            });
        }
        unused.sort_unstable();
        unused.dedup();
        match unused[..] {
            // The pages between them are the plot's, and only have to be mapped again.
            [first, .., last] if is_idle && unused.len() > GIVEN_UP_PAGES => {
                std::iter::once(first..last + 1).collect()
            }
            _ => runs(&unused, usize::MAX).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first and last pages of what is given up at each of these freezes, which have a second and their pages.
    fn given_up(freezes: &[(u64, Vec<usize>)]) -> Vec<Vec<(usize, usize)>> {
        let (mut copies, began) = (Copies::default(), Instant::now());
        let mut changed = vec![Generation::default(); 4 * GIVEN_UP_PAGES];
        let freeze = |(generation, (second, pages)): (u64, &(u64, Vec<usize>))| {
            let now = (began + Duration::from_secs(*second), Generation(generation));
            pages.iter().for_each(|page| changed[*page] = now.1);
            let unused = copies.renew(now, pages.clone(), &changed);
            unused.iter().map(|it| (it.start, it.end - 1)).collect()
        };
        (1..).zip(freezes).map(freeze).collect()
    }

    #[test]
    fn a_busy_memory_gives_up_the_copies_that_it_has_not_written_to_lately_and_an_idle_one_all() {
        let freezes = [
            (0, vec![1, 2, 4]),
            (9, vec![2]),
            (11, vec![7]),
            (12, vec![]),
        ];
        let unused = given_up(&freezes);
        assert_eq!(unused[..3], [vec![], vec![], vec![(1, 1), (4, 4)]]);
        assert_eq!(unused[3], [(2, 2), (7, 7)]);
    }

    #[test]
    fn many_copies_are_given_up_in_parts_while_commands_come_and_at_once_when_they_end() {
        let many = GIVEN_UP_PAGES;
        let part = |at: usize| (0, (1 + at * many..=(at + 1) * many).collect());
        let freezes = [part(0), part(1), part(2), (11, vec![0]), (12, vec![])];
        assert_eq!(given_up(&freezes)[3..], [[(1, many)], [(0, 3 * many)]]);
    }
}
