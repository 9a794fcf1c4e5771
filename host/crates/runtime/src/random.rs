//! The random bytes that a guest draws.

use coracle_contract::{Draws, Environment};
use sha2::{Digest as _, Sha256};

/// The environment for `describe`, and for the instantiation of logical plugins and those from before 0.5. Hash seeds
/// are drawn there, and must not differ between an instance started at entry 1 and one restored at entry 1000.
pub(crate) const CONSTANT: Environment = Environment {
    index: 0,
    time: 0,
    seed: [0; 32],
};

/// The kind of call that draws from a stream. It separates the streams of one entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Call {
    Instantiate = 0,
    Init = 1,
    Restore = 2,
    Snapshot = 3,
    Apply = 4,
    Query = 5,
}

/// A stream of random bytes: SHA-256 of (seed, index, call, ordinal, counter). Hashing is lazy, because most calls draw
/// nothing.
#[derive(Debug)]
pub(crate) struct Random {
    seed: [u8; 32],
    index: u64,
    call: Call,
    ordinal: u32,
    counter: u64,
    block: [u8; 32],
    used: usize,
    drawn: Draws,
    /// The offset at which the stream switches to another ordinal, and that ordinal.
    turn: Option<(u64, u32)>,
}

impl Random {
    /// Creates a stream. `ordinal` counts the calls of this kind within one entry.
    pub(crate) fn new(environment: &Environment, call: Call, ordinal: u32) -> Self {
        let Environment { index, seed, .. } = *environment;
        Self {
            seed,
            index,
            call,
            ordinal,
            counter: 0,
            block: [0; 32],
            used: 32,
            drawn: Draws {
                stream: ordinal,
                ..Draws::default()
            },
            turn: None,
        }
    }

    /// Creates a stream that replays `draws`, and then continues with the stream `spare`.
    pub(crate) fn repeating(environment: &Environment, draws: Draws, spare: u32) -> Self {
        let mut random = Self::new(environment, Call::Apply, draws.stream);
        let block = random.block.len() as u64;
        random.counter = draws.from / block;
        random.refill();
        random.used = (draws.from % block) as usize;
        (random.drawn.from, random.drawn.to) = (draws.from, draws.from);
        random.turn = Some((draws.to, spare));
        random
    }

    pub(crate) fn drawn(&self) -> Draws {
        self.drawn
    }

    pub(crate) fn fill(&mut self, out: &mut [u8]) {
        for byte in out {
            if let Some((_, spare)) = self.turn.take_if(|(at, _)| *at <= self.drawn.to) {
                (self.ordinal, self.counter, self.used) = (spare, 0, self.block.len());
            }
            self.drawn.to += 1;
            if self.used == self.block.len() {
                self.refill();
            }
            *byte = self.block[self.used];
            self.used += 1;
        }
    }

    fn refill(&mut self) {
        let mut hash = Sha256::new();
        hash.update(self.seed);
        hash.update(self.index.to_le_bytes());
        hash.update([self.call as u8]);
        hash.update(self.ordinal.to_le_bytes());
        hash.update(self.counter.to_le_bytes());
        self.block = hash.finalize().into();
        self.counter += 1;
        self.used = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draw(environment: &Environment, call: Call, ordinal: u32) -> [u8; 48] {
        let mut bytes = [0; 48];
        Random::new(environment, call, ordinal).fill(&mut bytes);
        bytes
    }

    #[test]
    fn stream_depends_on_seed_index_call_and_ordinal() {
        let base = Environment {
            index: 7,
            time: 1,
            seed: [3; 32],
        };
        let first = draw(&base, Call::Apply, 0);
        assert_eq!(
            first,
            draw(&Environment { time: 2, ..base }, Call::Apply, 0)
        );
        assert_ne!(
            first,
            draw(&Environment { index: 8, ..base }, Call::Apply, 0)
        );
        assert_ne!(
            first,
            draw(
                &Environment {
                    seed: [4; 32],
                    ..base
                },
                Call::Apply,
                0
            )
        );
        assert_ne!(first, draw(&base, Call::Snapshot, 0));
        assert_ne!(first, draw(&base, Call::Apply, 1));
    }

    #[test]
    fn a_part_of_a_stream_is_repeated_and_what_follows_it_is_not() {
        let (mut own, mut spare, mut again) = ([0; 100], [0; 10], [0; 40]);
        Random::new(&CONSTANT, Call::Apply, 3).fill(&mut own);
        Random::new(&CONSTANT, Call::Apply, 9).fill(&mut spare);
        let (stream, from, to) = (3, 40, 70);
        let mut random = Random::repeating(&CONSTANT, Draws { stream, from, to }, 9);
        random.fill(&mut again);
        assert_eq!(again[..], [&own[40..70], &spare[..]].concat()[..]);
        assert_eq!(random.drawn().to, 80);
    }

    #[test]
    fn stream_does_not_depend_on_how_it_is_cut() {
        let mut random = Random::new(&CONSTANT, Call::Init, 0);
        let mut bytes = [0; 48];
        for part in bytes.chunks_mut(5) {
            random.fill(part);
        }
        assert_eq!(bytes, draw(&CONSTANT, Call::Init, 0));
    }
}
