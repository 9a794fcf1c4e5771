//! Functions that exhaust fuel, memory or the stack.

use std::{hint::black_box, mem};

/// The size of each allocation.
const ALLOC_BYTES: usize = 1 << 20;

/// The number of 64-bit words in each frame on the shadow stack.
const FRAME_WORDS: usize = 8;

pub(crate) fn spin() -> ! {
    loop {
        black_box(());
    }
}

pub(crate) fn alloc() -> ! {
    loop {
        // Leave the memory untouched: filling it would exhaust the fuel before the memory.
        mem::forget(black_box(Vec::<u8>::with_capacity(ALLOC_BYTES)));
    }
}

/// Overflows the shadow stack. Each call has an array whose address escapes, which forces a frame in linear memory.
#[inline(never)]
pub(crate) fn recurse(depth: u64) -> u64 {
    let frame = [depth; FRAME_WORDS];
    if black_box(&frame)[0] == u64::MAX {
        return depth;
    }
    recurse(depth + 1) ^ black_box(&frame)[1]
}

/// Overflows the call stack without using linear memory. The arithmetic is not associative, so the compiler cannot turn
/// the recursion into a loop. The base case is never reached in practice.
#[inline(never)]
pub(crate) fn recurse_bare(depth: u64) -> u64 {
    if depth == u64::MAX {
        return depth;
    }
    (recurse_bare(depth + 1).rotate_left(7) ^ depth).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
