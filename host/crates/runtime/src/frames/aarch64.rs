//! Reads frames and calls from machine code for aarch64.

use std::collections::BTreeSet;

/// One instruction.
#[derive(Clone, Copy)]
struct Word(u32);

impl Word {
    fn is(self, mask: u32, pattern: u32) -> bool {
        self.0 & mask == pattern
    }

    fn bits(self, lowest: u32, count: u32) -> i64 {
        i64::from((self.0 >> lowest) & ((1 << count) - 1))
    }

    fn signed(self, lowest: u32, count: u32) -> i64 {
        self.bits(lowest, count) << (64 - count) >> (64 - count)
    }

    /// Returns true for `b`, `bl`, `br`, `blr`, `ret` and `udf`. These never occur in a prologue, and precede any
    /// constants.
    fn is_control_transfer(self) -> bool {
        self.is(0x7c00_0000, 0x1400_0000)
            || self.is(0xfe00_0000, 0xd600_0000)
            || self.is(0xffff_0000, 0)
    }

    /// Returns the value of x16 after this instruction. That register holds the size of a large frame.
    fn x16(self, before: i64) -> i64 {
        let shift = 16 * self.bits(21, 2);
        let half = self.bits(5, 16) << shift;
        if self.is(0x7f80_001f, 0x5280_0010) {
            // movz
            half
        } else if self.is(0x7f80_001f, 0x7280_0010) {
            // movk
            before & !(0xffff << shift) | half
        } else if self.is(0xffc0_03ff, 0xb240_03f0) {
            // orr x16, xzr, a rotated run of ones
            let ones = u64::MAX >> (63 - self.bits(10, 6));
            ones.rotate_right(self.bits(16, 6) as u32).cast_signed()
        } else {
            before
        }
    }

    /// Returns the stack bytes that this instruction allocates, or a negative number if it frees some.
    fn allocated_bytes(self, x16: i64) -> i64 {
        let sign = 2 * self.bits(30, 1) - 1;
        if self.is(0xbf80_03ff, 0x9100_03ff) {
            // sub or add sp, sp, a number
            sign * (self.bits(10, 12) << (12 * self.bits(22, 1)))
        } else if self.is(0xbfff_ffff, 0x8b30_63ff) {
            // sub or add sp, sp, x16
            x16.saturating_mul(sign)
        } else if self.is(0xffc0_03e0, 0xa980_03e0) || self.is(0xffc0_03e0, 0x6d80_03e0) {
            // stp of integers or floats to [sp, -N]!
            -8 * self.signed(15, 7)
        } else if self.is(0x3b60_0fe0, 0x3800_0fe0) {
            // str to [sp, -N]!
            -self.signed(12, 9)
        } else {
            0
        }
    }
}

fn words(code: &[u8]) -> impl Iterator<Item = Word> {
    let words = code.as_chunks().0.iter();
    words.map(|bytes| Word(u32::from_le_bytes(*bytes)))
}

/// Whether the code at `offset` calls one of these functions by `bl`.
pub(super) fn calls(code: &[u8], offset: usize, functions: &BTreeSet<usize>) -> bool {
    words(code).zip((offset..).step_by(4)).any(|(word, at)| {
        let called = at.checked_add_signed(4 * word.signed(0, 26) as isize);
        word.is(0xfc00_0000, 0x9400_0000)
            && called.is_some_and(|target| functions.contains(&target))
    })
}

/// Returns a function's peak stack use before its first jump, call or return.
pub(super) fn native_frame(code: &[u8]) -> u64 {
    let (mut x16, mut allocated, mut peak) = (0, 0_i64, 0);
    for word in words(code).take_while(|word| !word.is_control_transfer()) {
        x16 = word.x16(x16);
        allocated = allocated.saturating_add(word.allocated_bytes(x16));
        peak = allocated.max(peak);
    }
    peak.cast_unsigned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const STP_FP_LR: u32 = 0xa9bf_7bfd;
    const SUB_4096: u32 = 0xd140_07ff;
    const ADD_4096: u32 = 0x9140_07ff;
    const SUB_X16: u32 = 0xcb30_63ff;
    const RET: u32 = 0xd65f_03c0;

    fn code(words: &[u32]) -> Vec<u8> {
        words.iter().flat_map(|word| word.to_le_bytes()).collect()
    }

    #[test]
    fn a_frame_is_read_in_each_form_that_the_compiler_writes() {
        for (words, bytes, what) in [
            (&[0xd100_83ff][..], 32, "sub sp, sp, 32"),
            (
                &[0xf81f_0ffc, 0xfc1f_0fe8, 0x6dbf_27e8],
                48,
                "saves x28; d8; d8 and d9",
            ),
            (
                &[SUB_4096, ADD_4096, 0xd282_0210, SUB_X16],
                0x1010,
                "a probe, movz",
            ),
            (&[0x5280_0210, 0x72a0_0030, SUB_X16], 0x1_0010, "movz, movk"),
            (&[0xb27c_33f0, SUB_X16], 0x1_fff0, "orr"),
            (&[RET, SUB_4096], 0, "a constant behind the code"),
        ] {
            let code = code(&[&[STP_FP_LR], words].concat());
            assert_eq!(native_frame(&code), 16 + bytes, "{what}");
        }
    }

    #[test]
    fn a_call_is_found_by_its_target_and_a_jump_is_none() {
        let (call_back, jump_back) = (0x97ff_ffff, 0x17ff_ffff);
        assert!(calls(&code(&[STP_FP_LR, call_back]), 64, &[64].into()));
        assert!(!calls(&code(&[STP_FP_LR, call_back]), 64, &[68].into()));
        assert!(!calls(&code(&[STP_FP_LR, jump_back]), 64, &[64].into()));
    }
}
