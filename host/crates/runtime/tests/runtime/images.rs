mod segments;
mod undo;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use coracle_contract::{Generation, Image, PAGE_BYTES, Page, Pages};
use coracle_runtime::{Obstacle, Paging};

use super::*;

const SCRIBBLER: &str = include_str!("scribbler.wat");

type Command = [u8; 4];

/// An image as a file has it.
#[derive(Clone, Default, PartialEq)]
struct Saved {
    outline: Vec<u8>,
    pages: BTreeMap<u32, Page>,
}

/// All that is known of an instance or an image without looking at it.
#[derive(Clone, Default)]
struct Past {
    commands: Vec<Command>,
    /// The last image that it comes from, put together from what has changed each time.
    saved: Saved,
    generation: Generation,
}

struct Given<'a>(std::collections::btree_map::Iter<'a, u32, Page>);

impl Pages for Given<'_> {
    fn next(&mut self) -> Result<Option<(u32, &Page)>, Fault> {
        Ok(self.0.next().map(|(number, page)| (*number, page)))
    }
}

impl Saved {
    fn follow(&mut self, image: &dyn Image, older: Generation) {
        self.outline = image.outline();
        for number in image.changed_since(older) {
            let page = self.pages.entry(number).or_insert([0; PAGE_BYTES]);
            image.read(number, page).unwrap();
        }
        self.pages.retain(|_, page| *page != [0; PAGE_BYTES]);
    }

    fn of(image: &dyn Image) -> Self {
        let mut saved = Self::default();
        saved.follow(image, Generation::default());
        saved
    }

    fn load(&self, plugin: &Plugin) -> Result<Arc<dyn Image>, Fault> {
        plugin.load(&spec(NEWEST), &self.outline, &mut Given(self.pages.iter()))
    }
}

fn scribbler(paging: Paging) -> (Engine, Plugin) {
    let engine = Engine::new(EngineOptions {
        paging,
        ..EngineOptions::default()
    });
    let engine = engine.unwrap();
    let plugin = engine.stage(&component(SCRIBBLER)).unwrap();
    (engine, plugin)
}

/// An instance that was given these commands and never frozen.
fn after(plugin: &Plugin, commands: &[Command]) -> Instance {
    let mut instance = plugin
        .start(&spec(NEWEST), &ENVIRONMENT, None, false)
        .unwrap();
    for command in commands {
        apply(&mut instance, command);
    }
    instance
}

fn fork(plugin: &Plugin, image: &Arc<dyn Image>) -> Instance {
    plugin.fork(&spec(NEWEST), &**image, false).unwrap()
}

/// The digest that it answers, and the fuel of the call.
fn apply(instance: &mut Instance, command: &Command) -> (u64, u64) {
    let before = instance.fuel_used();
    let replies = instance.apply(&ENVIRONMENT, &frame(&[command])).unwrap();
    (number(&replies[0]), instance.fuel_used() - before)
}

/// Instances and images that come from each other in any order. Each must be what its commands alone make of a new
/// instance.
fn walk(plugin: &Plugin, seed: u64) {
    let mut state = seed;
    let mut draw = |below: usize| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 33) as usize % below
    };
    let mut instances = vec![(after(plugin, &[]), Past::default())];
    let mut images: Vec<(Arc<dyn Image>, Past)> = Vec::new();
    for _ in 0..120 {
        let (at, image) = (draw(instances.len()), draw(images.len().max(1)));
        let (instance, past) = &mut instances[at];
        match (draw(10), images.get(image)) {
            (0..=1, _) => {
                let image = instance.freeze().unwrap();
                past.saved.follow(&*image, past.generation);
                past.generation = image.generation();
                let plain = after(plugin, &past.commands).freeze().unwrap();
                assert!(
                    past.saved == Saved::of(&*plain),
                    "seed {seed}: what has changed"
                );
                images.push((image, past.clone()));
            }
            (2, Some((image, past))) => {
                assert!(
                    past.saved == Saved::of(&**image),
                    "seed {seed}: an older image"
                );
                instances.push((fork(plugin, image), past.clone()));
            }
            (3, Some((image, its))) => {
                let failed = instance.apply(&ENVIRONMENT, &frame(&[b"x\x01\x10\0"]));
                assert_eq!(class(failed), FailureClass::Trap);
                // A fork takes its memories over only if it is gone by then.
                let _lost = Some(instances.swap_remove(at)).filter(|_| draw(4) == 0);
                instances.push((fork(plugin, image), its.clone()));
            }
            (4, Some((_, past))) => {
                let (image, mut past) = (past.saved.load(plugin).unwrap(), past.clone());
                past.generation = image.generation();
                images.push((image, past));
            }
            _ => {
                let command = [
                    b"ghhvwwww"[draw(8)],
                    draw(8) as u8,
                    draw(256) as u8,
                    draw(8) as u8,
                ];
                let expected = apply(&mut after(plugin, &past.commands), &command);
                assert_eq!(apply(instance, &command), expected, "seed {seed}");
                past.commands.push(command);
            }
        }
        instances.drain(..instances.len().saturating_sub(3));
        images.drain(..images.len().saturating_sub(3));
    }
}

#[test]
fn forks_and_loaded_images_are_what_an_instance_is_that_was_never_frozen() {
    for paging in [Paging::Tracked, Paging::Shared, Paging::Copied] {
        on_guest_stack(move || {
            let (engine, plugin) = scribbler(paging);
            let before = engine.memory();
            (0..25).for_each(|seed| walk(&plugin, seed));
            assert_eq!(engine.memory(), before, "all memory has come back");
        });
    }
}

#[test]
fn a_page_that_a_lost_instance_had_written_counts_as_changed_when_it_is_written_again() {
    on_guest_stack(|| {
        let (_engine, plugin) = scribbler(Paging::Tracked);
        let commands = [*b"g\0\0\0", *b"w\x01\0\x01"];
        let small = after(&plugin, &[]).freeze().unwrap();
        let grow = |instance: &mut Instance| {
            commands
                .iter()
                .for_each(|command| _ = apply(instance, command));
            instance.freeze().unwrap()
        };
        grow(&mut fork(&plugin, &small));
        let mut again = fork(&plugin, &small);
        let older = again.freeze().unwrap();
        let mut saved = Saved::of(&*older);

        let grown = grow(&mut again);

        saved.follow(&*grown, older.generation());
        assert!(saved == Saved::of(&*grown));
    });
}

#[test]
fn a_fork_cannot_reach_the_memory_that_a_lost_instance_had_more() {
    on_guest_stack(|| {
        let (_engine, plugin) = scribbler(Paging::Tracked);
        let mut live = after(&plugin, &[*b"g\0\0\0"]);
        let image = live.freeze().unwrap();
        let read_third_step = frame(&[b"r\0\0\x02"]);
        apply(&mut live, b"g\0\0\0");
        live.apply(&ENVIRONMENT, &read_third_step).unwrap();
        let failed = live.apply(&ENVIRONMENT, &frame(&[b"x\x01\0\x02"]));
        assert_eq!(class(failed), FailureClass::Trap);
        drop(live);

        let read = fork(&plugin, &image).apply(&ENVIRONMENT, &read_third_step);

        assert_eq!(class(read), FailureClass::Trap);
    });
}

#[test]
fn a_fork_and_an_image_stay_as_they_are_while_another_thread_freezes() {
    on_guest_stack(|| {
        let (_engine, plugin) = scribbler(Paging::Tracked);
        let mut live = after(&plugin, &[*b"g\0\0\0"; 7]);
        for round in 0..20u8 {
            let (image, done) = (live.freeze().unwrap(), AtomicBool::new(false));
            let mut reader = fork(&plugin, &image);
            let seen = (apply(&mut reader, b"a\0\0\0"), Saved::of(&*image));
            thread::scope(|scope| {
                let read = || {
                    while !done.load(Ordering::Relaxed) {
                        assert!((apply(&mut reader, b"a\0\0\0"), Saved::of(&*image)) == seen);
                    }
                };
                let thread = thread::Builder::new().stack_size(STACK_BYTES);
                thread.spawn_scoped(scope, read).unwrap();
                for page in 0..128u8 {
                    apply(&mut live, &[b'w', round + 1, page << 4, page >> 4]);
                    live.freeze().unwrap();
                }
                done.store(true, Ordering::Relaxed);
            });
        }
    });
}

#[test]
fn an_instance_that_has_had_room_to_grow_has_room_for_its_image_and_its_next_fork() {
    on_guest_stack(|| {
        let (engine, plugin) = scribbler(Paging::Tracked);
        let mut live = after(&plugin, &[*b"g\0\0\0"; 7]);
        let used = engine.memory();
        let image = live.freeze().unwrap();
        assert_eq!(engine.memory(), used);
        drop(live);
        let _live = fork(&plugin, &image);
        assert_eq!(engine.memory(), used);
    });
}

#[test]
fn a_memory_that_gives_up_thousands_of_copies_at_once_keeps_its_bytes() {
    for paging in [Paging::Tracked, Paging::Shared] {
        on_guest_stack(move || {
            let roomy = SCRIBBLER.replace("$pages 1 8", "$pages 1 200");
            let (engine, _) = scribbler(paging);
            let plugin = engine.stage(&component(&roomy)).unwrap();
            let grow = [*b"g\0\0\0"; 199];
            let (mut live, mut plain) = (after(&plugin, &grow), after(&plugin, &grow));
            for value in 1..=3u32 {
                // The pages between those that are written lie in the range that is given up.
                for page in (0..3200u32).filter(|page| page % 8 != value) {
                    let [low, middle, high, _] = u32::to_le_bytes(page << 12 | value);
                    let command = [b'w', low, middle, high];
                    assert_eq!(apply(&mut live, &command), apply(&mut plain, &command));
                }
                live.freeze().unwrap();
                let rested = live.freeze().unwrap();
                let expected = apply(&mut plain, b"a\0\0\0");
                assert_eq!(apply(&mut fork(&plugin, &rested), b"a\0\0\0"), expected);
                assert_eq!(apply(&mut live, b"a\0\0\0"), expected);
            }
        });
    }
}

#[test]
fn only_the_pages_that_were_written_have_changed() {
    on_guest_stack(|| {
        let (_engine, plugin) = scribbler(Paging::Tracked);
        let mut live = after(&plugin, &[*b"g\0\0\0"; 7]);
        let older = live.freeze().unwrap().generation();
        apply(&mut live, b"w\x01\x30\0");
        // The first page of the first memory has the reply.
        assert_eq!(
            live.freeze().unwrap().changed_since(older),
            [0, (1 << 20) + 3]
        );
    });
}

#[test]
fn an_engine_tracks_writes_where_the_kernel_lets_it() {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let release = read("/proc/sys/kernel/osrelease");
    let release: Vec<u32> = release
        .split('.')
        .map_while(|part| part.parse().ok())
        .collect();
    let can_track = release[..] >= [6, 7][..]
        && cfg!(target_arch = "x86_64")
        && !read("/proc/sys/vm/unprivileged_userfaultfd").is_empty()
        && read("/proc/self/status").contains("Seccomp:\t0");
    for best in [Paging::Tracked, Paging::Shared, Paging::Copied] {
        let paging = scribbler(best).0.paging();
        assert!(paging == best || paging < best && !can_track, "{paging:?}");
    }
}

#[test]
fn touched_pages_count_until_they_are_touched_before_each_freeze() {
    on_guest_stack(|| {
        let (engine, plugin) = scribbler(Paging::Tracked);
        let mut live = after(&plugin, &[*b"g\0\0\0"; 7]);
        let [first, _, third] = [1, 2, 3].map(|byte| {
            live.freeze().unwrap();
            assert_eq!(live.touched_pages(), 0);
            for page in 0..100u8 {
                apply(&mut live, &[b'w', byte, page << 4, page >> 4]);
            }
            live.touched_pages()
        });
        assert!(first >= 100 || engine.paging() == Paging::Copied, "{first}");
        assert!(third < 50, "{third}");
    });
}

#[test]
fn an_image_that_a_user_has_made_up_is_a_failure_that_every_replica_finds() {
    on_guest_stack(|| {
        let (_engine, plugin) = scribbler(Paging::Tracked);
        let sound = Saved::of(&*after(&plugin, &[*b"h\x01\0\0"]).freeze().unwrap());
        let started = |saved: &Saved| plugin.fork(&spec(NEWEST), &*saved.load(&plugin)?, false);
        let mut outside = sound.clone();
        outside.pages.insert(16, [1; PAGE_BYTES]);
        assert_eq!(class(started(&outside)), FailureClass::BadResult);
        // The first global has 32 bits, and stands behind the version, two memories and the count of globals.
        let mut wide = sound.clone();
        wide.outline.splice(5..5, [0x81; 5]);
        assert_eq!(class(started(&wide)), FailureClass::BadResult);
        let foreign = Saved::of(&*start("").unwrap().freeze().unwrap());
        assert_eq!(class(started(&foreign)), FailureClass::BadResult);
        for (at, byte) in
            (0..sound.outline.len()).flat_map(|at| [0, 1, 2, 9, 127, 255].map(|byte| (at, byte)))
        {
            let mut changed = sound.clone();
            changed.outline[at] = byte;
            let applied = started(&changed)
                .and_then(|mut instance| instance.apply(&ENVIRONMENT, &frame(&[b"h\x01\0\0"])));
            assert!(
                matches!(applied, Ok(_) | Err(Fault::Failed { .. })),
                "{at}: {applied:?}"
            );
        }
    });
}

#[test]
fn a_plugin_with_state_that_an_image_would_miss_is_logical() {
    let inside = [
        (
            "(table 1 funcref) (func (table.set (i32.const 0) (ref.null func)))",
            Obstacle::Tables,
        ),
        (
            "(data $text \"\") (func (data.drop $text))",
            Obstacle::Tables,
        ),
        ("(global (mut funcref) (ref.null func))", Obstacle::Globals),
        (
            "(memory (export \"coracle-image-memory-0\") 0)",
            Obstacle::Names,
        ),
    ];
    let inside = inside.map(|(text, obstacle)| {
        (
            format!("(core module $More {text}) (core instance (instantiate $More))"),
            obstacle,
        )
    });
    let beside = [
        (
            "(component (core module $m) (core instance (instantiate $m)))",
            Obstacle::Nested,
        ),
        (
            "(type $r (resource (rep i32))) (core func (canon resource.new $r))",
            Obstacle::Resources,
        ),
    ];
    assert_eq!(plugin().obstacle(), None);
    let takes = include_str!("wasi.wat").replace("\"src\" (borrow", "\"src\" (own");
    for text in [
        MACHINE.replace("(own $source", "(borrow $source"),
        MACHINE.replacen("(component\n", &format!("(component\n{takes}"), 1),
    ] {
        let plugin = engine().stage(&component(&text)).unwrap();
        assert_eq!(plugin.obstacle(), Some(Obstacle::Resources));
    }
    for (text, obstacle) in inside
        .into_iter()
        .chain(beside.map(|(text, obstacle)| (text.to_owned(), obstacle)))
    {
        let text = MACHINE.replacen(
            "(core module $Heap",
            &format!("{text} (core module $Heap"),
            1,
        );
        let plugin = engine().stage(&component(&text)).unwrap();
        assert_eq!(plugin.obstacle(), Some(obstacle));
    }
    let older = engine().stage_for(&component(MACHINE), 3).unwrap();
    assert_eq!(older.obstacle(), Some(Obstacle::Epoch));
}

#[test]
fn only_a_plugin_that_is_imaged_can_do_without_the_logical_form() {
    on_guest_stack(|| {
        let mut instance = after(&scribbler(Paging::Tracked).1, &[]);
        let refused = instance.snapshot(&ENVIRONMENT, &mut Bytes::default());
        assert!(matches!(refused, Err(Fault::Refused(_))), "{refused:?}");
        let logical = SCRIBBLER.replace("(; more ;)", "(global (mut funcref) (ref.null func))");
        let refused = engine().stage(&component(&logical)).unwrap_err();
        assert!(refused.to_string().contains("has no snapshot"), "{refused}");
    });
}

#[test]
fn an_image_is_the_same_whether_or_not_a_module_is_compiled_apart() {
    on_guest_stack(|| {
        let (_engine, whole) = scribbler(Paging::Tracked);
        let [split, _] = libraries::with_libraries(SCRIBBLER, &["Main"]);
        let commands = [*b"g\0\0\0", *b"w\x01\x02\x03", *b"h\0\0\0"];
        let mut live = after(&whole, &commands);
        let saved = Saved::of(&*live.freeze().unwrap());
        assert!(saved == Saved::of(&*after(&split, &commands).freeze().unwrap()));
        let mut loaded = fork(&split, &saved.load(&split).unwrap());
        assert_eq!(
            apply(&mut loaded, &commands[1]),
            apply(&mut live, &commands[1])
        );
    });
}
