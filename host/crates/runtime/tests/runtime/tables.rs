//! The rows of an instance, with the plugin `rows` and a real store.

mod pages;

use std::path::PathBuf;
use std::sync::Arc;
use std::{env, fs};

use coracle_contract::rows::{
    MAX_KEY_BYTES, MAX_NAME_BYTES, MAX_TABLES, MAX_VALUE_BYTES, ROW_OVERHEAD, Row, Rows,
};
use coracle_contract::{Ending, HitLimit, Origin, Returned};
use coracle_store::{DiskStore, StoreOptions};

use super::*;

/// About fifty of the rows that `fill` writes.
const FLUSH_BYTES: u64 = 16 << 10;

/// What each of those counts: its key, its value and the overhead.
const ROW_BYTES: u64 = 10 + 100 + ROW_OVERHEAD;

fn rows_file() -> Vec<u8> {
    static FILE: OnceLock<Vec<u8>> = OnceLock::new();
    FILE.get_or_init(|| plugin_file("rows")).clone()
}

/// Returns `NAME.wasm`, and builds it first if plain `cargo test` runs in a fresh clone.
fn plugin_file(name: &str) -> Vec<u8> {
    read_plugin_file(name).unwrap_or_else(|| {
        let mut cargo = std::process::Command::new(env!("CARGO"));
        let status = cargo.args(["xtask", "plugins", name]).status().unwrap();
        assert!(status.success(), "`cargo xtask plugins {name}` failed");
        read_plugin_file(name).expect("the build has written the plugin")
    })
}

fn read_plugin_file(name: &str) -> Option<Vec<u8>> {
    let test = env::current_exe().unwrap();
    let given = env::var_os("CORACLE_PLUGINS").map(PathBuf::from);
    let mut folders = given
        .into_iter()
        .chain(test.ancestors().map(|folder| folder.join("plugins")));
    folders.find_map(|folder| fs::read(folder.join(format!("{name}.wasm"))).ok())
}

fn rows_plugin() -> &'static Plugin {
    static PLUGIN: OnceLock<Plugin> = OnceLock::new();
    PLUGIN.get_or_init(|| {
        let engine = Engine::new(EngineOptions::default()).unwrap();
        engine.with_store(store()).stage(&rows_file()).unwrap()
    })
}

fn store() -> Arc<DiskStore> {
    Arc::new(DiskStore::new(StoreOptions {
        flush_bytes: FLUSH_BYTES,
        ..StoreOptions::default()
    }))
}

fn limited(change: impl FnOnce(&mut Limits)) -> MachineSpec {
    let mut spec = spec(NEWEST);
    change(&mut spec.limits);
    spec
}

fn begin(spec: &MachineSpec) -> Instance {
    rows_plugin()
        .start(spec, &ENVIRONMENT, None, false)
        .unwrap()
}

fn fork(instance: &mut Instance, spec: &MachineSpec) -> Instance {
    rows_plugin()
        .fork(spec, &*instance.freeze().unwrap(), false)
        .unwrap()
}

struct Saved(Pieces, Rows);

impl Source for Saved {
    fn read(&mut self, max: usize) -> Result<Vec<u8>, String> {
        self.0.read(max)
    }

    fn rows(&self) -> Option<&Rows> {
        Some(&self.1)
    }
}

/// An instance that is restored from the first state of its plugin, and these rows.
fn restore(plugin: &Plugin, rows: Rows) -> Result<Instance, Fault> {
    let (spec, mut state) = (spec(NEWEST), Bytes::default());
    let mut first = plugin.start(&spec, &ENVIRONMENT, None, false).unwrap();
    first.snapshot(&ENVIRONMENT, &mut state).unwrap();
    let mut saved = Saved(Pieces(state.0, usize::MAX), rows);
    plugin.start(&spec, &ENVIRONMENT, Some(&mut saved), false)
}

fn call(instance: &mut Instance, command: &str) -> Result<Returned, Fault> {
    let (frame, origin) = (frame(&[command.as_bytes()]), Origin::of_clients(0, [None]));
    Ok(instance.call(&ENVIRONMENT, &frame, origin)?.remove(0))
}

#[track_caller]
fn done(instance: &mut Instance, command: &str) {
    let ending = call(instance, command).unwrap().ending;
    assert!(matches!(ending, Ending::Ok(_)), "{ending:?}");
}

/// The answer of a reader twin, and its fuel.
fn ask(instance: &mut Instance, query: &str) -> Result<(String, u64), Fault> {
    let mut twin = rows_plugin().fork(&spec(NEWEST), &*instance.freeze()?, true)?;
    match twin.query(&ENVIRONMENT, query.as_bytes())? {
        Reply::Ok(bytes) => Ok((
            String::from_utf8_lossy(&bytes).into_owned(),
            twin.fuel_used(),
        )),
        refused @ Reply::Refused(_) => panic!("{query}: {refused:?}"),
    }
}

fn put(table: &str, key: &str) -> String {
    format!(r#"put {{"table":"{table}","key":"{key}","value":"v"}}"#)
}

fn fill(from: u64, count: u64) -> String {
    format!(r#"fill {{"table":"t","from":{from},"count":{count},"bytes":100}}"#)
}

fn remove(from: u64, count: u64) -> String {
    format!(r#"remove_range {{"table":"t","from":{from},"count":{count}}}"#)
}

/// How many of these rows are as `fill` wrote them.
fn intact(instance: &mut Instance, from: u64, count: u64) -> u64 {
    let query = fill(from, count).replace("fill", "check");
    ask(instance, &query).unwrap().0.parse().unwrap()
}

fn has_files(instance: &Instance) -> bool {
    instance.rows().unwrap().linked().unwrap().1.is_some()
}

#[track_caller]
fn traps<T: std::fmt::Debug>(result: Result<T, Fault>, words: &str) {
    let said = format!("{result:?}");
    assert!(said.contains(words), "{said}");
    assert_eq!(class(result), FailureClass::Trap);
}

#[test]
fn forks_do_not_see_each_others_rows() {
    on_guest_stack(|| {
        for (count, is_on_disk) in [(5, false), (300, true)] {
            let spec = spec(NEWEST);
            let mut first = begin(&spec);
            done(&mut first, &fill(0, count));
            let [mut second, mut idle] = [(); 2].map(|()| fork(&mut first, &spec));

            done(&mut first, &fill(1000, count));
            done(&mut first, &remove(0, count));
            done(&mut second, &fill(2000, count));

            let seen =
                |instance: &mut Instance| [0, 1000, 2000].map(|from| intact(instance, from, count));
            assert_eq!(seen(&mut first), [0, count, 0]);
            assert_eq!(seen(&mut second), [count, 0, count]);
            assert_eq!([&first, &second].map(has_files), [is_on_disk; 2]);
            done(&mut second, r#"clear {"table":"t"}"#);
            assert_eq!(seen(&mut second), [0; 3]);
            drop((first, second));
            assert_eq!(seen(&mut idle), [count, 0, 0]);
        }
    });
}

#[test]
fn the_image_from_before_a_refusal_lacks_its_row() {
    on_guest_stack(|| {
        let mut live = begin(&spec(NEWEST));
        done(&mut live, &put("t", "a"));
        let image = live.freeze().unwrap();
        let refused = call(&mut live, &put("t", "b").replace("put", "put_and_refuse"));
        assert!(refused.unwrap().needs_undo);
        assert_eq!(live.rows().unwrap().count("t"), 2);
        live.abandon();
        drop(live);

        let back = rows_plugin().fork(&spec(NEWEST), &*image, false).unwrap();
        assert_eq!(back.rows().unwrap().count("t"), 1);
    });
}

#[test]
fn a_refusal_that_is_undone_in_place_leaves_the_rows_and_the_fuel_of_later_calls() {
    on_guest_stack(|| {
        let [mut live, mut plain] = [(); 2].map(|()| begin(&spec(NEWEST)));
        let _image = live.freeze().unwrap();
        for round in 0..20 {
            for undone in [
                put("t", "b").replace("put", "put_and_refuse"),
                remove(0, 50),
                fill(500, 400),
            ] {
                live.prepare_undo().unwrap();
                call(&mut live, &undone).unwrap();
                assert!(live.undo());
            }
            let [kept, expected] = [&mut live, &mut plain].map(|instance| {
                let before = instance.fuel_used();
                done(instance, &fill(round * 5, 5));
                let rows = instance.rows().unwrap();
                (
                    instance.fuel_used() - before,
                    instance.memory_bytes(),
                    rows.summary(),
                )
            });
            assert_eq!(kept, expected);
        }
        assert_eq!(intact(&mut live, 0, 100), 100);
    });
}

#[test]
fn a_query_cannot_write_even_behind_a_command() {
    on_guest_stack(|| {
        let query = r#"put_in_query {"table":"t","key":"b"}"#;
        let mut live = begin(&spec(NEWEST));
        traps(ask(&mut live, query), "cannot change a table");
        done(&mut live, &put("t", "a"));
        traps(
            live.query(&ENVIRONMENT, query.as_bytes()),
            "cannot change a table",
        );
        assert_eq!(live.rows().unwrap().count("t"), 1);
    });
}

#[test]
fn a_write_beyond_a_fixed_limit_traps() {
    on_guest_stack(|| {
        let spec = spec(NEWEST);
        let (name, key) = ("n".repeat(MAX_NAME_BYTES), "k".repeat(MAX_KEY_BYTES));
        let mut live = begin(&spec);
        done(&mut live, &put(&name, &key));
        for (command, words) in [
            (put("", "a"), "the name of a table"),
            (put(r"a\nb", "a"), "the name of a table"),
            (put(&format!("{name}n"), "a"), "the name of a table"),
            (put("t", &format!("{key}k")), "a key has 1025 bytes"),
        ] {
            traps(call(&mut fork(&mut live, &spec), &command), words);
        }
        let read = format!(r#"get {{"table":"{name}","key":"{key}k"}}"#);
        assert_eq!(ask(&mut live, &read).unwrap().0, "null");

        (1..MAX_TABLES).for_each(|number| done(&mut live, &put(&number.to_string(), "a")));
        traps(
            call(&mut fork(&mut live, &spec), &put("t", "a")),
            "may have 256 tables",
        );
        done(&mut live, r#"remove {"table":"1","key":"a"}"#);
        done(&mut live, &put("t", "a"));
    });
}

#[test]
fn the_largest_row_fits_however_small_replies_must_be() {
    on_guest_stack(|| {
        let row = |method: &str, bytes: usize| {
            format!(r#"{method} {{"table":"t","from":0,"count":1,"bytes":{bytes}}}"#)
        };
        let mut live = begin(&limited(|limits| {
            (limits.reply_bytes, limits.group_reply_bytes) = (1024, 1024)
        }));
        done(&mut live, &row("fill", MAX_VALUE_BYTES));
        assert_eq!(
            ask(&mut live, &row("check", MAX_VALUE_BYTES)).unwrap().0,
            "1"
        );
        assert!(has_files(&live));
        traps(
            call(&mut live, &row("fill", MAX_VALUE_BYTES + 1)),
            "split it",
        );
    });
}

#[test]
fn reply_bytes_limits_the_answer_of_a_query_and_not_the_keys_that_it_reads() {
    on_guest_stack(|| {
        let spec = limited(|limits| limits.reply_bytes = 100);
        let (name, key) = ("n".repeat(MAX_NAME_BYTES), "k".repeat(MAX_KEY_BYTES));
        let mut live = begin(&spec);
        done(&mut live, &put(&name, &key));
        let get = format!(r#"get {{"table":"{name}","key":"{key}"}}"#);
        let found = live.query(&ENVIRONMENT, get.as_bytes()).unwrap();
        assert!(matches!(found, Reply::Ok(bytes) if bytes[..] == br#""v""#[..]));

        let keys = format!(
            r#"keys {{"table":"{name}","start":"{key}","end":"{key}z","reverse":false,"most":1}}"#
        );
        let Err(Fault::Failed { class, detail }) = live.query(&ENVIRONMENT, keys.as_bytes()) else {
            panic!("the long answer has not failed");
        };
        let limit = HitLimit::new(&spec.limits, "reply_bytes", Some(MAX_KEY_BYTES as u64 + 4));
        assert_eq!(
            (class, detail.limit),
            (FailureClass::BadResult, Some(limit))
        );
    });
}

#[test]
fn clearing_the_last_table_gives_its_memory_back() {
    on_guest_stack(|| {
        // No other test uses this engine's memory, and without a store all rows stay in it.
        let engine = Engine::new(EngineOptions::default()).unwrap();
        let plugin = engine.stage(&rows_file()).unwrap();
        let started = plugin.start(&spec(NEWEST), &ENVIRONMENT, None, false);
        let mut live = started.unwrap();
        done(&mut live, &fill(0, 500));
        let (filled, _) = engine.memory();
        done(&mut live, r#"clear {"table":"t"}"#);
        let (cleared, _) = engine.memory();
        assert!(cleared + 500 * 100 <= filled, "{filled} {cleared}");
    });
}

#[test]
fn growth_beyond_store_bytes_fails_as_memory() {
    on_guest_stack(|| {
        let spec = limited(|limits| limits.store_bytes = 100 * ROW_BYTES);
        let mut live = begin(&spec);
        done(&mut live, &fill(0, 100));
        let Err(Fault::Failed { class, detail }) = call(&mut live, &fill(100, 1)) else {
            panic!("the row has not failed");
        };
        let limit = HitLimit::new(&spec.limits, "store_bytes", Some(101 * ROW_BYTES));
        assert_eq!((class, detail.limit), (FailureClass::Memory, Some(limit)));
    });
}

#[test]
fn rows_are_replaced_and_deleted_at_the_limit_and_above_it() {
    on_guest_stack(|| {
        let mut full = begin(&spec(NEWEST));
        done(&mut full, &fill(0, 100));
        for most in [100, 60] {
            let mut live = fork(
                &mut full,
                &limited(|limits| limits.store_bytes = most * ROW_BYTES),
            );
            done(&mut live, &fill(0, 100));
            done(&mut live, &remove(0, 50));
            done(&mut live, &fill(100, most - 50));
            assert_eq!(intact(&mut live, 0, 200), most);
            assert_eq!(class(call(&mut live, &fill(0, 1))), FailureClass::Memory);
        }
    });
}

#[test]
fn the_fuel_of_a_command_bounds_its_writes() {
    on_guest_stack(|| {
        // Each call of the store costs 20,000.
        let mut live = begin(&limited(|limits| limits.command_fuel = 2_000_000));
        done(&mut live, &fill(0, 30));
        assert_eq!(class(call(&mut live, &fill(0, 100))), FailureClass::Fuel);
    });
}

#[test]
fn flushes_change_neither_answers_nor_fuel() {
    on_guest_stack(|| {
        let stores = [Rows::default(), Rows::new(Some(store()))];
        let mut pair = stores.map(|rows| restore(rows_plugin(), rows).unwrap());
        for command in [
            fill(0, 500),
            remove(0, 200),
            fill(100, 150),
            remove(400, 300),
            fill(7, 1),
        ] {
            let [in_memory, on_disk] = pair.each_mut().map(|live| {
                done(live, &command);
                let scans = [false, true].map(|reverse| {
                    let keys = format!(
                        r#"keys {{"table":"t","start":"","end":"","reverse":{reverse},"most":250}}"#
                    );
                    ask(live, &keys).unwrap()
                });
                (scans, live.fuel_used(), live.rows().unwrap().summary())
            });
            assert_eq!(in_memory, on_disk, "{command}");
        }
        assert_eq!(pair.each_ref().map(has_files), [false, true]);
    });
}

#[test]
fn one_long_command_flushes_as_it_goes() {
    on_guest_stack(|| {
        let mut live = begin(&spec(NEWEST));
        done(&mut live, &fill(0, 1000));
        assert!(live.rows().unwrap().memory_bytes() < 5 * FLUSH_BYTES);
        assert_eq!(intact(&mut live, 0, 1000), 1000);
    });
}

#[test]
fn a_plugin_without_the_store_refuses_all_rows_but_an_sdks_notes() {
    on_guest_stack(|| {
        let mut rows = Rows::default();
        rows.put(".catalog", b"a", Row::new(0, b""), u64::MAX)
            .unwrap();
        assert!(restore(plugin(), rows.clone()).unwrap().rows().is_none());

        rows.put("orders", b"a", Row::new(1, b""), u64::MAX)
            .unwrap();
        let Err(Fault::Refused(words)) = restore(plugin(), rows.clone()) else {
            panic!("the rows are not refused");
        };
        assert!(String::from_utf8_lossy(&words).contains("`orders`"));
        let taken = restore(rows_plugin(), rows).unwrap();
        assert_eq!(taken.rows().unwrap().count("orders"), 1);
    });
}
