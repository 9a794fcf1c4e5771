//! No SDK leaks: a machine whose state does not grow needs no more memory after ten million commands than after the
//! first.

use std::fs;
use std::time::{Duration, Instant};

use coracle_contract::{
    Digest, Environment, Limits, Machine as _, MachineSpec, Reply, write_commands,
};
use coracle_languages::{Project, succeed};
use coracle_node::server::author_options;
use coracle_runtime::Engine;

const MAX_COMMANDS: u64 = 10_000_000;
const MAX_TIME: Duration = Duration::from_mins(2);
/// Commands in one call, as a busy cluster gives them.
const GROUP: u64 = 250;
/// What a collector may still add to its heap after the first quarter.
const SLACK_BYTES: u64 = 512 << 10;

/// Puts, deletions and refusals of a thousand keys, with values of several lengths.
fn command(number: u64) -> String {
    let key = number / 5 % 1000;
    match number % 5 {
        0 => format!("put key-{key} {number}"),
        1 => format!("delete key-{key}"),
        2 => format!("put key-{key} {}", "word ".repeat(number as usize % 7 + 1)),
        3 => format!("delete none-{number}"),
        _ => format!("put other-{key} caf\u{e9}"),
    }
}

fn keeps_its_memory_flat(language: &str) {
    let Some(project) = Project::new("lasting", language, "kv") else {
        return;
    };
    succeed(project.coracle(&["build"]));
    let engine = Engine::new(author_options()).expect("an engine");
    let component = fs::read(project.component()).expect("it was built");
    let plugin = engine.stage(&component).expect("a plugin");
    let at = |index| Environment {
        index,
        time: (1_700_000_000_000 + index) * 1_000_000,
        seed: [index as u8; 32],
    };
    let spec = MachineSpec {
        plugin: Digest([0; 32]),
        config: Vec::new(),
        limits: Limits::default(),
        contract: "0.1.0".to_owned(),
        epoch: engine.newest(),
    };
    let mut machine = plugin.start(&spec, &at(0), None, false).expect("it starts");

    let (began, mut memory) = (Instant::now(), Vec::new());
    for index in (0..MAX_COMMANDS / GROUP).take_while(|_| began.elapsed() < MAX_TIME) {
        let commands: Vec<_> = (index * GROUP..(index + 1) * GROUP).map(command).collect();
        let mut frame = Vec::new();
        write_commands(&mut frame, commands.iter().map(String::as_bytes));
        let replies = machine
            .apply(&at(index + 1), &frame)
            .expect("no command fails");
        let refused = replies
            .iter()
            .filter(|reply| matches!(reply, Reply::Refused(_)));
        assert_eq!(refused.count() as u64, GROUP / 5, "{replies:?}");
        memory.push(machine.memory_bytes());
    }

    let (early, last) = (memory[memory.len() / 4], memory[memory.len() - 1]);
    let commands = memory.len() as u64 * GROUP;
    let seen = format!(
        "{language}: {early} bytes after a quarter of {commands} commands, {last} after all"
    );
    assert!(early > 0 && last <= early + SLACK_BYTES, "{seen}");
}

macro_rules! for_each {
    ($($language:ident)+) => {$(
        #[test]
        fn $language() {
            keeps_its_memory_flat(stringify!($language));
        }
    )+};
}

for_each!(rust c cpp zig go javascript typescript python);
