//! Fuzzes the validation of plugins, compiled code and guest output.

use std::fs::{self, OpenOptions};

use coracle_contract::printable;
use coracle_fuzz::{Tape, damaged, input, within};
use coracle_runtime::fuzzing;

/// The memory that the validator needs for any component.
const SLACK: usize = 4 << 20;

#[test]
fn components() {
    let seeds = [include_bytes!("../../../conformance/contract-0.1.0/machine.wasm").to_vec()];
    let sound = fuzzing::instrumented(&seeds[0]).expect("the seed is a plugin");
    sound.expect("and stays one");
    fuzz!(4_000, 100, |tape: &[u8]| {
        let bytes = input(&mut Tape::new(tape), &seeds);
        let done = within(SLACK + 64 * bytes.len(), || fuzzing::instrumented(&bytes));
        if let Some(result) = done {
            assert!(
                result.is_ok(),
                "what passes inspection stays valid: {result:?}"
            );
        }
    });
}

#[test]
fn guest_texts() {
    let seeds = [
        "line\nnext \u{1b}[31m red",
        "\u{202e}\u{2028}\u{9b}2J",
        "plain",
    ]
    .map(|text| text.as_bytes().to_vec());
    fuzz!(20_000, 200, |tape: &[u8]| {
        let bytes = input(&mut Tape::new(tape), &seeds);
        let text = String::from_utf8_lossy(&bytes);
        let shown = within(1024 + 16 * text.len(), || printable(&text).into_owned());
        let plain = |letter: char| letter == '\t' || !letter.is_control();
        assert!(shown.chars().all(plain), "{shown:?}");
        assert_eq!(printable(&shown), shown, "once is enough");
    });
}

#[test]
fn compiler_answers() {
    let seeds = fuzzing::compiler_answers();
    fuzz!(20_000, 200, |tape: &[u8]| {
        let bytes = input(&mut Tape::new(tape), &seeds);
        let read = within(4096 + 16 * bytes.len(), || {
            fuzzing::read_compiler_answer(&bytes)
        });
        if let Some(again) = read {
            assert_eq!(
                fuzzing::read_compiler_answer(&again),
                Some(again),
                "it comes back"
            );
        }
    });
}

/// The memory that the engine needs to load valid code.
const LOADED_BYTES: usize = 1 << 20;

/// Longer than any file that is read.
const ENDLESS: u64 = 1 << 36;

#[test]
fn compiled_code() {
    let folder = tempfile::tempdir().expect("a folder");
    let (compiled, good) = fuzzing::Compiled::new(folder.path()).expect("an engine");
    assert!(compiled.load().expect("a file"), "the seed is sound");
    fuzz!(1_000, 200, |tape: &[u8]| {
        let mut tape = Tape::new(tape);
        let endless = tape.byte() < 16;
        let bytes = damaged(&mut tape, good.clone());
        fs::write(compiled.path(), &bytes).expect("a folder");
        if endless {
            let file = OpenOptions::new().write(true).open(compiled.path());
            let grown = file.and_then(|file| file.set_len(ENDLESS));
            grown.expect("a file with a hole");
        }
        let taken = within(LOADED_BYTES + 2 * bytes.len(), || compiled.load());
        let sound = bytes == good && !endless;
        assert_eq!(taken.expect("a file"), sound, "only what was written here");
    });
}

#[test]
fn packs() {
    /// The end of a pack, where its entries are.
    const TAIL: usize = 100;
    let folder = tempfile::tempdir().expect("a folder");
    fuzzing::write_pack(folder.path()).expect("a folder");
    assert_eq!(fuzzing::read_pack(folder.path()), Some(true));
    let mut files = fs::read_dir(folder.path()).expect("a folder").flatten();
    let path = files.next().expect("a pack").path();
    let mut code = fs::read(&path).expect("a pack");
    let tail = code.split_off(code.len() - TAIL);
    fuzz!(500, 100, |tape: &[u8]| {
        let end = damaged(&mut Tape::new(tape), tail.clone());
        fs::write(&path, [&code[..], &end[..]].concat()).expect("a folder");
        let read = within(SLACK + fuzzing::MAX_CODE_BYTES, || {
            fuzzing::read_pack(folder.path())
        });
        assert_ne!(read, Some(false), "only what was written here");
    });
}

#[test]
fn compiler_requests() {
    let folder = tempfile::tempdir().expect("a folder");
    let seeds = [fuzzing::requests()];
    assert!(fuzzing::is_served(folder.path(), &seeds[0]));
    fuzz!(2_000, 200, |tape: &[u8]| {
        let bytes = input(&mut Tape::new(tape), &seeds);
        within(SLACK + fuzzing::MAX_CODE_BYTES, || {
            fuzzing::is_served(folder.path(), &bytes)
        });
    });
}
