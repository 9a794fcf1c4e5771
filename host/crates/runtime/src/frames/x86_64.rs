//! Reads frames and calls from machine code for x86-64.

use std::collections::BTreeSet;

/// Return address and frame pointer.
const CALL_BYTES: u64 = 16;

/// Whether the code at `offset` calls one of these functions by its address.
///
/// ```text
/// e8 00 01 00 00      call 256 bytes behind this instruction
/// ```
pub(super) fn calls(code: &[u8], offset: usize, functions: &BTreeSet<usize>) -> bool {
    const LENGTH: i64 = 5;
    let instructions = code.windows(LENGTH as usize).enumerate();
    let mut calls = instructions.filter_map(|(at, bytes)| match bytes {
        [0xe8, distance @ ..] => {
            let distance = i32::from_le_bytes(distance.try_into().ok()?);
            let next_instruction = offset as i64 + at as i64 + LENGTH;
            usize::try_from(next_instruction + i64::from(distance)).ok()
        }
        _ => None,
    });
    calls.any(|called| functions.contains(&called))
}

/// Returns the size of a function's stack frame, by finding the `sub rsp` instruction in its prologue.
///
/// ```text
/// 55             push rbp
/// 48 89 e5       mov  rbp, rsp
/// ...            compares the stack pointer with its limit, touches pages of a large frame
/// 48 83 ec 20    sub  rsp, 0x20            or 48 81 ec and four bytes
/// ```
///
/// The code is not disassembled, so other bytes may match by accident. That can only overestimate the frame.
pub(super) fn native_frame(code: &[u8]) -> u64 {
    /// The number of bytes to scan, which covers the prologue and the probes of a large frame.
    const PROLOGUE: usize = 128;
    let prologue = &code[..code.len().min(PROLOGUE)];
    let allocations = prologue
        .windows(4)
        .enumerate()
        .filter_map(|(at, bytes)| match bytes {
            [0x48, 0x83, 0xec, small] => Some(u64::from(*small)),
            [0x48, 0x81, 0xec, _] => {
                let bytes = prologue.get(at + 3..)?.first_chunk()?;
                Some(u64::from(u32::from_le_bytes(*bytes)))
            }
            _ => None,
        });
    CALL_BYTES + allocations.max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_read_from_the_beginning_of_a_function() {
        let begin = [0x55, 0x48, 0x89, 0xe5];
        let small = [&begin[..], &[0x48, 0x83, 0xec, 0x20]].concat();
        assert_eq!(native_frame(&small), 16 + 32);
        let large = [&begin[..], &[0x48, 0x81, 0xec, 0, 0x10, 0, 0]].concat();
        assert_eq!(native_frame(&large), 16 + 4096);
        assert_eq!(native_frame(&begin), 16);
    }
}
