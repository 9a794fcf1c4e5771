//! Tests that a call that is undone in place leaves exactly the instance that never made the call.

use super::*;

const PAGINGS: [Paging; 3] = [Paging::Tracked, Paging::Shared, Paging::Copied];

/// The scribbler with more room, and with the command `z`, which grows, toggles a handle, sets the globals and writes.
fn plugin_with(paging: Paging) -> (Engine, Plugin) {
    let text = ["0x67", "0x68", "0x76"].iter().fold(
        SCRIBBLER.replace("$pages 1 8", "$pages 1 24"),
        |text, letter| {
            let is = |letter| format!("(i32.eq (local.get $letter) (i32.const {letter}))");
            text.replace(
                &is(*letter),
                &format!("(i32.or {} {})", is(*letter), is("0x7a")),
            )
        },
    );
    let (engine, _) = scribbler(paging);
    let plugin = engine.stage(&component(&text)).unwrap();
    (engine, plugin)
}

struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) as usize % bound
    }

    fn command(&mut self, letters: &[u8]) -> Command {
        let letter = letters[self.below(letters.len())];
        let [low, middle, high] = [8, 256, 24].map(|bound| self.below(bound) as u8);
        [letter, low, middle, high]
    }

    /// Returns a command to keep. Few of them grow the memory, so that there is room left for undone growth.
    fn kept(&mut self) -> Command {
        match self.below(40) {
            0 => self.command(b"z"),
            _ => self.command(b"hvwwwwww"),
        }
    }

    fn undone(&mut self) -> Command {
        self.command(b"ghvzzwww")
    }
}

/// Mixes kept and undone commands with freezes and traps. A second instance gets only the kept commands.
fn mix(plugin: &Plugin, seed: u64) {
    let mut dice = Dice(seed);
    let (mut live, mut plain) = (after(plugin, &[]), after(plugin, &[]));
    let mut image = live.freeze().unwrap();
    let (mut saved, mut since_image) = (Saved::of(&*image), Vec::new());
    for step in 0..500 {
        match dice.below(150) {
            0 => {
                let older = image.generation();
                drop(image);
                image = live.freeze().unwrap();
                saved.follow(&*image, older);
                since_image.clear();
                let expected = Saved::of(&*plain.freeze().unwrap());
                assert!(saved == expected, "seed {seed}, step {step}");
            }
            1 => {
                live.prepare_undo().unwrap();
                let trap = frame(&[&dice.command(b"x")]);
                assert_eq!(class(live.apply(&ENVIRONMENT, &trap)), FailureClass::Trap);
                assert!(!live.undo());
                drop(live);
                live = fork(plugin, &image);
                for command in &since_image {
                    apply(&mut live, command);
                }
            }
            // Another instance overwrites the shared pages, which makes those of `live` writable without a fault.
            2 if seed.is_multiple_of(2) => {
                let mut other = fork(plugin, &image);
                (0..200).for_each(|_| _ = apply(&mut other, &dice.command(b"w")));
                other.freeze().unwrap();
            }
            roll @ ..75 => {
                let command = dice.kept();
                if roll > 15 {
                    live.prepare_undo().unwrap();
                }
                let expected = apply(&mut plain, &command);
                assert_eq!(
                    apply(&mut live, &command),
                    expected,
                    "seed {seed}, step {step}"
                );
                since_image.push(command);
            }
            _ => {
                live.prepare_undo().unwrap();
                apply(&mut live, &dice.undone());
                assert!(live.undo(), "seed {seed}, step {step}");
                assert_eq!(live.memory_bytes(), plain.memory_bytes());
            }
        }
    }
    let [live, plain] = [live, plain].map(|mut instance| Saved::of(&*instance.freeze().unwrap()));
    assert!(live == plain, "seed {seed}");
}

#[test]
fn undone_commands_change_no_reply_fuel_or_image() {
    for paging in PAGINGS {
        on_guest_stack(move || {
            let (engine, plugin) = plugin_with(paging);
            let before = engine.memory();
            (0..8).for_each(|seed| mix(&plugin, seed));
            assert_eq!(engine.memory(), before, "all memory has come back");
        });
    }
}

/// Undoes each query of a query instance, while the instance that applies commands goes on and is frozen.
fn query_and_undo(plugin: &Plugin, seed: u64) {
    let mut dice = Dice(seed);
    let mut live = after(plugin, &[dice.kept(), dice.command(b"g")]);
    let image = live.freeze().unwrap();
    let mut reader = plugin.fork(&spec(NEWEST), &*image, true).unwrap();
    for round in 0..60 {
        for _ in 0..dice.below(3) {
            reader.prepare_undo().unwrap();
            reader
                .query(&ENVIRONMENT, &frame(&[&dice.undone()]))
                .unwrap();
            if round % 7 == 3 {
                live.freeze().unwrap();
            }
            assert!(reader.undo(), "seed {seed}");
        }
        let command = dice.kept();
        assert_eq!(
            apply(&mut reader, &command),
            apply(&mut live, &command),
            "seed {seed}"
        );
    }
    reader.prepare_undo().unwrap();
    reader
        .query(&ENVIRONMENT, &frame(&[&dice.undone()]))
        .unwrap();
    drop(image);
    assert!(!reader.undo());
}

#[test]
fn queries_are_undone_without_a_trace_for_as_long_as_the_image_is_there() {
    for paging in PAGINGS {
        on_guest_stack(move || {
            let (_engine, plugin) = plugin_with(paging);
            (0..8).for_each(|seed| query_and_undo(&plugin, seed));
        });
    }
}

#[test]
fn a_write_to_a_page_that_another_freeze_has_detached_is_undone() {
    for paging in PAGINGS {
        on_guest_stack(move || {
            let (_engine, plugin) = plugin_with(paging);
            let mut live = after(&plugin, &[]);
            let image = live.freeze().unwrap();
            let mut reader = plugin.fork(&spec(NEWEST), &*image, true).unwrap();
            let mut undone = |command: &Command| {
                reader.prepare_undo().unwrap();
                let reply = apply(&mut reader, command);
                assert!(reader.undo());
                reply
            };
            let [_, _, before] = [b"a\0\0\0"; 3].map(&mut undone);
            apply(&mut live, b"w\x01\x30\0");
            live.freeze().unwrap();

            undone(b"w\x02\x30\0");

            assert_eq!(undone(b"a\0\0\0"), before);
        });
    }
}

#[test]
fn undone_growth_is_out_of_reach_and_counts_against_no_limit() {
    on_guest_stack(|| {
        let (_engine, plugin) = plugin_with(Paging::Tracked);
        let mut limited = spec(NEWEST);
        limited.limits.memory_bytes = 3 << 16;
        let mut live = plugin.start(&limited, &ENVIRONMENT, None, false).unwrap();
        let _image = live.freeze().unwrap();
        for _ in 0..3 {
            live.prepare_undo().unwrap();
            apply(&mut live, b"g\0\0\0");
            assert_eq!(live.memory_bytes(), 3 << 16);
            assert!(live.undo());
        }

        let read = live.apply(&ENVIRONMENT, &frame(&[b"r\0\0\x01"]));

        assert_eq!(class(read), FailureClass::Trap);
    });
}

#[test]
fn only_the_call_that_was_prepared_is_undone() {
    on_guest_stack(|| {
        let (_engine, plugin) = plugin_with(Paging::Tracked);
        let mut live = after(&plugin, &[]);
        let _image = live.freeze().unwrap();
        live.prepare_undo().unwrap();
        apply(&mut live, b"w\x01\0\0");
        apply(&mut live, b"w\x02\x10\0");
        assert!(!live.undo());
    });
}

#[test]
fn undoing_calls_that_write_the_same_pages_causes_almost_no_page_faults() {
    for paging in [Paging::Tracked, Paging::Shared] {
        on_guest_stack(move || {
            let (_engine, plugin) = plugin_with(paging);
            let mut live = after(&plugin, &[]);
            let _image = live.freeze().unwrap();
            let before = coracle_os::page_faults();
            for _ in 0..1000 {
                live.prepare_undo().unwrap();
                apply(&mut live, b"w\x01\x30\0");
                assert!(live.undo());
            }
            let faults = coracle_os::page_faults() - before;
            assert!(faults < 200, "{faults}");
        });
    }
}
