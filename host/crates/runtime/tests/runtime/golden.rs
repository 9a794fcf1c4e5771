//! Pins the engine epochs: if one of these moves, metering or semantics have changed, and the change
//! needs an epoch of its own.

use coracle_runtime::TEST_EPOCHS;

use super::*;

/// Command, fuel of a fresh instance for one of it, counter after it.
type Vectors = [(&'static [u8], u64, u64); 5];

const FIRST: Vectors = [
    (b"a", 237, 1),
    (b"n", 224, 0),
    (b"t", 339, 1_000),
    (b"R", 426, 17_112_758_681_110_393_419),
    (b"W", 390_258, 1),
];

const SECOND: Vectors = [
    (b"a", 281, 1),
    (b"n", 269, 0),
    (b"t", 690, 1_000),
    (b"R", 784, 17_112_758_681_110_393_419),
    (b"W", 460_310, 1),
];

/// Fuel and results of an epoch.
fn vectors(engine: &Engine, epoch: u32) -> Vectors {
    let plugin = engine.stage_for(&component(MACHINE), epoch).unwrap();
    let commands: [&[u8]; 5] = [b"a", b"n", b"t", b"R", b"W"];
    commands.map(|command| {
        let mut instance = plugin
            .start(&spec(epoch), &ENVIRONMENT, None, false)
            .unwrap();
        let replies = instance.apply(&ENVIRONMENT, &frame(&[command])).unwrap();
        (command, instance.fuel_used(), number(&replies[0]))
    })
}

#[test]
fn fuel_and_results_of_each_epoch() {
    assert_eq!(on_guest_stack(|| vectors(engine(), 1)), FIRST);
    assert_eq!(on_guest_stack(|| vectors(engine(), 2)), SECOND);
    assert_eq!(on_guest_stack(|| vectors(engine(), 3)), SECOND);
    assert_eq!(on_guest_stack(|| vectors(engine(), 4)), SECOND);
}

#[test]
fn an_engine_runs_each_of_its_epochs_by_its_own_rules_and_says_which_it_does_not_know() {
    on_guest_stack(|| {
        let newer = Engine::new(EngineOptions {
            epochs: TEST_EPOCHS,
            ..EngineOptions::default()
        });
        let newer = newer.unwrap();

        assert_eq!(vectors(&newer, 1), FIRST);
        // `t` calls one import, which costs 400 in the second epoch and 100,000 in the fifth.
        let dearer = vectors(&newer, 5)[2];
        assert_eq!(dearer, (&b"t"[..], SECOND[2].1 + 99_600, SECOND[2].2));
        let unknown = engine().knows(&spec(5)).unwrap_err().to_string();
        assert_eq!(
            unknown,
            "engine epoch 5 is not supported by this binary, which runs 1, 2, 3, 4: upgrade the node"
        );
    });
}
