//! What one node lacks never becomes an outcome, which all replicas would have to share.

use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use coracle_runtime::EngineOptions;
use rustix::process::{Resource, Rlimit, setrlimit};

use super::*;

/// Set in a process that is to lack memory: a folder of compiled code, what is limited, and how many MiB there are.
const LACKING: &str = "CORACLE_TEST_LACKING";

/// What such a process says if it got no memory.
const STARVED: &str = "this node has no room";

/// What is limited, and its line in what the system says of a process.
const LIMITED: [(&str, Resource, &str); 2] = [
    ("data", Resource::Data, "VmData:"),
    ("addresses", Resource::As, "VmSize:"),
];

#[test]
fn lack_of_memory_is_never_an_outcome() {
    if let Ok(lacking) = env::var(LACKING) {
        return on_guest_stack(move || live_with(&lacking));
    }
    let folder = tempfile::tempdir().unwrap();
    let mut starved = 0;
    for (name, ..) in LIMITED {
        for mib in [0, 1, 2, 4, 40, 400, 4000, 4400, 5000, 10_000] {
            let ended = Command::new(env::current_exe().unwrap())
                .args(["--exact", "starved::lack_of_memory_is_never_an_outcome"])
                .args(["--nocapture", "--test-threads", "1"])
                .env(LACKING, format!("{} {name} {mib}", folder.path().display()))
                .output()
                .unwrap();
            // Rust ends a process that gets no memory.
            const SIGABRT: i32 = 6;
            let said =
                String::from_utf8_lossy(&ended.stdout) + String::from_utf8_lossy(&ended.stderr);
            let sound = ended.status.success() || ended.status.signal() == Some(SIGABRT);
            assert!(sound, "{mib} MiB of {name}: {said}");
            starved += usize::from(said.contains(STARVED));
        }
    }
    assert!((1..20).contains(&starved), "{starved}");
}

#[test]
fn what_the_engine_keeps_for_an_instance_counts_as_its_memory() {
    on_guest_stack(|| {
        const ELEMENTS: usize = 60_000;
        let functions = format!("(func $f) (elem $kept func {})", "$f ".repeat(ELEMENTS));
        let text = coracle_hostile::with(&functions, "");
        let engine = Engine::new(EngineOptions::default()).unwrap();
        let plugin = engine.stage(&coracle_hostile::component(&text)).unwrap();
        let (before, _) = engine.memory();
        let instance = plugin.start(&spec(NEWEST), &ENVIRONMENT, None, false);
        let (while_it_runs, _) = engine.memory();
        assert!(
            while_it_runs - before >= 16 * ELEMENTS as u64,
            "{before} {while_it_runs}"
        );
        drop(instance);
        assert_eq!(engine.memory().0, before);
    });
}

/// Starts the machine with so much more memory than is used now, and has it take all that its fsm may have.
#[allow(clippy::print_stdout, reason = "what the test is told")]
fn live_with(lacking: &str) {
    let words: Vec<_> = lacking.split(' ').collect();
    let engine = Engine::new(EngineOptions {
        cache: Some(Path::new(words[0]).to_owned()),
        ..EngineOptions::default()
    });
    let plugin = engine.unwrap().stage(&component(MACHINE)).unwrap();
    let (_, resource, line) = LIMITED
        .into_iter()
        .find(|limit| limit.0 == words[1])
        .unwrap();
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let used = status
        .lines()
        .find_map(|text| text.strip_prefix(line))
        .unwrap();
    let used: u64 = used.trim().trim_end_matches(" kB").parse().unwrap();
    let most = (used << 10) + (words[2].parse::<u64>().unwrap() << 20);
    let most = Rlimit {
        current: Some(most),
        maximum: None,
    };
    setrlimit(resource, most).unwrap();

    let started = plugin.start(&spec(NEWEST), &ENVIRONMENT, None, false);
    match started.and_then(|mut instance| instance.apply(&ENVIRONMENT, &frame(&[b"m"]))) {
        Err(Fault::NoRoom(_)) => println!("{STARVED}"),
        outcome => assert_eq!(class(outcome), FailureClass::Memory),
    }
}

#[test]
fn memories_without_a_byte_use_up_addresses() {
    let memories = format!(
        "(memory (export \"memory\") 2) {}",
        "(memory 0) ".repeat(15)
    );
    let text = MACHINE.replace("(memory (export \"memory\") 2)", &memories);
    assert_ne!(text, MACHINE);
    let engine = Engine::new(EngineOptions::default()).unwrap();
    let plugin = engine.stage(&component(&text)).unwrap();
    let mut instances = Vec::new();
    let refused = loop {
        match plugin.start(&spec(NEWEST), &ENVIRONMENT, None, false) {
            Ok(instance) => instances.push(instance),
            Err(fault) => break fault,
        }
        assert!(instances.len() <= 1024, "64 TiB in memories of 4 GiB");
    };
    assert!(matches!(refused, Fault::NoRoom(why) if why.contains("address space")));
}
