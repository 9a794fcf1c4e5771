//! Decides which private page copies a memory keeps after a freeze, although the region has the same bytes.
//!
//! Discarding a copy and faulting it in again takes three times as long as rewriting it. A busy memory therefore keeps
//! its recently written pages: few under a light load, and all if it writes everywhere at full speed.
//!
//! To *freeze* an instance is to take a memory image of it. A *region* is the part of a shared in-memory file that
//! holds the pages of an instance's newest image.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};

use coracle_contract::Generation;

use super::runs;

/// How long a copy is kept after its last write.
const RETENTION: Duration = Duration::from_secs(10);

/// The approximate maximum of pages discarded individually per freeze, which blocks commands.
const MAX_DISCARDED_PAGES: usize = 2048;

/// The maximum number of page numbers in all batches, per page of memory.
const MAX_LISTED_PER_PAGE: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// The batches, oldest first. A page may appear in several, and may no longer be a copy.
    batches: VecDeque<Batch>,
    /// The total number of page numbers in the batches.
    listed_pages: usize,
}

/// The pages that were written before one freeze, in ascending order.
#[derive(Debug)]
struct Batch {
    at: Instant,
    generation: Generation,
    pages: Vec<usize>,
}

impl Copies {
    /// Counts the `pages` that were also written before the previous freeze.
    pub(super) fn count_rewritten(&self, pages: &[usize]) -> usize {
        let last = self.batches.back().map_or(&[][..], |batch| &batch.pages);
        let is_rewritten = |page: &&usize| last.binary_search(page).is_ok();
        pages.iter().filter(is_rewritten).count()
    }

    /// Records a freeze's pages, and returns the ranges to discard. `changed` has each page's last generation.
    ///
    /// A memory that has written nothing, or is rarely frozen, discards all its earlier copies.
    pub(super) fn renew(
        &mut self,
        (at, generation): (Instant, Generation),
        pages: Vec<usize>,
        changed: &[Generation],
    ) -> Vec<Range<usize>> {
        let is_old = |batch: &Batch| at.duration_since(batch.at) > RETENTION;
        let unused = match pages.is_empty() || self.batches.back().is_some_and(is_old) {
            true => self.discard_all(changed.len()),
            false => self.discard_some(is_old, changed),
        };
        if !pages.is_empty() {
            self.listed_pages += pages.len();
            self.batches.push_back(Batch {
                at,
                generation,
                pages,
            });
        }
        unused
    }

    fn discard_some(
        &mut self,
        is_old: impl Fn(&Batch) -> bool,
        changed: &[Generation],
    ) -> Vec<Range<usize>> {
        let (mut unused, max_pages) = (Vec::new(), MAX_LISTED_PER_PAGE * changed.len());
        while unused.len() < MAX_DISCARDED_PAGES
            && let Some(batch) = self
                .batches
                .pop_front_if(|batch| is_old(batch) || self.listed_pages > max_pages)
        {
            self.listed_pages -= batch.pages.len();
            let is_unused = |page: &usize| {
                changed
                    .get(*page)
                    .is_some_and(|generation| *generation <= batch.generation)
            };
            unused.extend(batch.pages.into_iter().filter(is_unused));
        }
        unused.sort_unstable();
        unused.dedup();
        runs(&unused, usize::MAX).collect()
    }

    /// Returns all copies for discarding. `size` is the current page count, which may have shrunk after a failed call.
    fn discard_all(&mut self, size: usize) -> Vec<Range<usize>> {
        let batches = std::mem::take(self).batches.into_iter();
        let mut unused: Vec<_> = batches
            .flat_map(|batch| batch.pages)
            .filter(|page| *page < size)
            .collect();
        unused.sort_unstable();
        unused.dedup();
        match unused[..] {
            // Discard one large range. The other pages in it belong to the region, and only need to be mapped again.
            [first, .., last] if unused.len() > MAX_DISCARDED_PAGES => {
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
        let mut changed = vec![Generation::default(); 4 * MAX_DISCARDED_PAGES];
        let freeze = |(generation, (second, pages)): (u64, &(u64, Vec<usize>))| {
            let now = (began + Duration::from_secs(*second), Generation(generation));
            pages.iter().for_each(|page| changed[*page] = now.1);
            let unused = copies.renew(now, pages.clone(), &changed);
            unused
                .iter()
                .map(|range| (range.start, range.end - 1))
                .collect()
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
        let many = MAX_DISCARDED_PAGES;
        let part = |at: usize| (0, (1 + at * many..=(at + 1) * many).collect());
        let freezes = [
            part(0),
            part(1),
            part(2),
            (9, vec![0]),
            (11, vec![0]),
            (12, vec![]),
        ];
        assert_eq!(given_up(&freezes)[4..], [[(1, many)], [(0, 3 * many)]]);
    }

    #[test]
    fn a_trickle_of_commands_does_not_keep_the_copies_of_a_burst() {
        let part = |at: usize| {
            (
                0,
                (at * MAX_DISCARDED_PAGES..(at + 1) * MAX_DISCARDED_PAGES).collect(),
            )
        };
        let freezes = [part(1), part(2), (1000, vec![0])];
        assert_eq!(
            given_up(&freezes)[2],
            [(MAX_DISCARDED_PAGES, 3 * MAX_DISCARDED_PAGES - 1)]
        );
    }

    #[test]
    fn what_is_remembered_of_a_small_memory_stays_small_however_often_it_is_frozen() {
        let (mut copies, now) = (Copies::default(), Instant::now());
        for generation in (1..1000).map(Generation) {
            assert_eq!(
                copies.renew((now, generation), vec![0, 1], &[generation; 2]),
                []
            );
        }
        assert_eq!(copies.batches.len(), MAX_LISTED_PER_PAGE + 1);
    }
}
