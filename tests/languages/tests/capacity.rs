//! With default limits a machine works up to 70 % of its memory, and at 30 % it is exported, upgraded and migrated.

use std::fs;
use std::ops::Range;
use std::path::Path;

use coracle_languages::Project;
use coracle_node::server::author_options;
use coracle_runtime::{Engine, Plugin, STACK_BYTES};

use crate::bare::{Bare, compiled};

/// The two sizes at which a machine is tried, in percent of `memory_bytes`.
const UPGRADABLE: u64 = 30;
const FULL: u64 = 70;

/// Commands in one entry, as a busy cluster gives them.
const BATCH: usize = 250;

/// The objects that each command of the depot adds.
const OBJECTS_PER_COMMAND: usize = 20;

/// Enough commands for their garbage to exceed half of the memory.
const GARBAGE_COMMANDS: usize = 60_000;

/// Follows the number in a key. Shorter ones would only make the test longer.
const PADDING: &str = "-of-a-customer-with-a-name-of-usual-length";

/// How to use a template. Each function gets the number of an item.
struct Template {
    name: &'static str,
    add: fn(usize) -> String,
    /// Returns a query for an item, and part of the expected reply given the total number of items.
    ask: fn(usize, usize) -> (String, String),
    /// Removes these items, and gets the results with which they were added.
    remove: fn(&mut Bare<'_>, Range<usize>, &[String]),
}

fn apply_each(
    fsm: &mut Bare<'_>,
    items: Range<usize>,
    command: impl Fn(usize) -> String,
) -> Vec<String> {
    fsm.apply(&items.map(command).collect::<Vec<_>>())
}

const QUEUE: Template = Template {
    name: "queue",
    add: |n| format!(r#"push {{"job":"{n}{PADDING}"}}"#),
    ask: |_, count| ("stats".into(), format!(r#""ready":{count},"#)),
    remove: |fsm, items, _| {
        let taken = apply_each(fsm, items.clone(), |_| "take".into());
        apply_each(fsm, items.clone(), |n| {
            let fields =
                taken[n - items.start].strip_prefix(&format!(r#"{{"job":"{n}{PADDING}","#));
            let ticket = fields.and_then(|fields| fields.split(',').next());
            format!("done {{{}}}", ticket.expect("the jobs come in their order"))
        });
    },
};

const KV: Template = Template {
    name: "kv",
    add: |n| format!("put {n}{PADDING} value {n}"),
    ask: |n, _| (format!("get {n}{PADDING}"), format!("value {n}")),
    remove: |fsm, items, _| drop(apply_each(fsm, items, |n| format!("delete {n}{PADDING}"))),
};

const LEDGER: Template = Template {
    name: "ledger",
    add: |n| format!(r#"{{"payee":"{n}{PADDING}","amount":7}}"#),
    ask: |n, _| (format!("{n}{PADDING}"), "7".into()),
    remove: |fsm, items, _| {
        apply_each(fsm, items, |n| {
            format!(r#"{{"payer":"{n}{PADDING}","amount":7}}"#)
        });
    },
};

const CONFIG: Template = Template {
    name: "config",
    add: |n| format!(r#"set {{"key":"{n}{PADDING}","value":"value {n}"}}"#),
    // It looks at every key.
    ask: |n, _| {
        (
            format!(r#"entries {{"prefix":"{n}-"}}"#),
            format!("value {n}"),
        )
    },
    remove: |fsm, items, _| {
        let found = apply_each(fsm, items, |n| {
            format!(r#"remove {{"key":"{n}{PADDING}"}}"#)
        });
        assert!(found.iter().all(|reply| reply == "true"), "{found:?}");
    },
};

const LOCK: Template = Template {
    name: "lock",
    add: |n| format!(r#"acquire {{"lock":"{n}{PADDING}","owner":"owner {n}"}}"#),
    ask: |n, _| {
        (
            format!(r#"holder {{"lock":"{n}{PADDING}"}}"#),
            format!("owner {n}"),
        )
    },
    remove: |fsm, items, tokens| {
        apply_each(fsm, items, |n| {
            format!(r#"release {{"lock":"{n}{PADDING}","token":{}}}"#, tokens[n])
        });
    },
};

/// Adds items until the fsm uses `percent` of its memory, and appends their results.
fn fill(fsm: &mut Bare<'_>, percent: u64, add: fn(usize) -> String, results: &mut Vec<String>) {
    while fsm.percent() < percent {
        results.extend(apply_each(fsm, results.len()..results.len() + BATCH, add));
    }
}

fn assert_has(fsm: &mut Bare<'_>, template: &Template, count: usize) {
    let (query, part) = (template.ask)(count - 1, count);
    let answer = fsm.query(&query);
    assert!(answer.contains(&part), "{query}: {answer}");
}

/// Returns the state at 30 %, and how many items that has.
fn is_filled_upgraded_and_drained(
    engine: &Engine,
    plugin: &Plugin,
    template: &Template,
) -> (Vec<u8>, usize) {
    let (mut fsm, mut results) = (Bare::start(engine, plugin, None), Vec::new());
    fill(&mut fsm, UPGRADABLE, template.add, &mut results);
    let (state, saved) = (fsm.export(), results.len());
    let mut upgraded = Bare::start(engine, plugin, Some(&state));
    assert_has(&mut upgraded, template, saved);
    // A node verifies a state in this way.
    assert!(upgraded.export() == state, "it has changed");
    drop(upgraded);

    fill(&mut fsm, FULL, template.add, &mut results);
    assert_has(&mut fsm, template, results.len());
    for from in (0..results.len()).step_by(BATCH) {
        (template.remove)(&mut fsm, from..from + BATCH, &results);
    }
    apply_each(&mut fsm, 0..BATCH, template.add);
    assert_has(&mut fsm, template, BATCH);
    (state, saved)
}

/// Cycles beside a large table are collected, also where commands come alone.
fn collects_cycles(mut fsm: Bare<'_>) {
    let mut results = Vec::new();
    fill(&mut fsm, FULL, |_| "store".into(), &mut results);
    for _ in 0..GARBAGE_COMMANDS {
        fsm.apply(&["litter".into()]);
    }
    assert_eq!(
        fsm.query("stats"),
        format!("[0,{},0]", results.len() * OBJECTS_PER_COMMAND)
    );
}

/// The second chain fits only in the place of the first.
fn frees_a_long_chain(mut fsm: Bare<'_>) {
    let mut results = Vec::new();
    fill(&mut fsm, FULL, |_| "link".into(), &mut results);
    fsm.apply(&["cut".into()]);
    for _ in &results {
        fsm.apply(&["link".into()]);
    }
    assert_eq!(
        fsm.query("stats"),
        format!("[0,0,{}]", results.len() * OBJECTS_PER_COMMAND)
    );
}

/// Runs a test with a template's plugin, on a stack that is large enough for guests.
fn with_template(language: &str, template: &Template, test: impl FnOnce(&Engine, &Plugin) + Send) {
    let name = format!("full-{}", template.name);
    let Some(project) = Project::new(&name, language, template.name) else {
        return;
    };
    let engine = Engine::new(author_options()).expect("an engine");
    let plugin = compiled(&engine, &project);
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        let spawned = thread.spawn_scoped(scope, || test(&engine, &plugin));
        spawned.expect("a thread");
    });
}

fn template_works(language: &str, template: &Template) {
    with_template(language, template, |engine, plugin| {
        is_filled_upgraded_and_drained(engine, plugin, template);
    });
}

/// `main` is the path of the state machine's source in a project. `capacity/` has a depot with the same file name.
fn queue_works_and_becomes_a_depot(language: &str, main: &str) {
    with_template(language, &QUEUE, |engine, queue| {
        let (state, jobs) = is_filled_upgraded_and_drained(engine, queue, &QUEUE);
        let project = Project::new("full-depot", language, "counter").expect("its tools are there");
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("capacity");
        let source = sources.join(main.trim_start_matches("src/"));
        fs::copy(source, project.folder().join(main)).expect("a copy");
        let depot = compiled(engine, &project);

        let mut migrated = Bare::start(engine, &depot, Some(&state));
        assert_eq!(migrated.query("stats"), format!("[{jobs},0,0]"));
        assert_eq!(migrated.query("first"), format!(r#""0{PADDING}""#));
        migrated.export();
        drop(migrated);
        collects_cycles(Bare::start(engine, &depot, None));
        frees_a_long_chain(Bare::start(engine, &depot, None));
    });
}

macro_rules! for_each {
    ($($language:ident $main:literal)+) => {$(
        mod $language {
            for_each!($language: kv KV, ledger LEDGER, config CONFIG, lock LOCK);

            #[test]
            fn queue_and_depot() {
                super::queue_works_and_becomes_a_depot(stringify!($language), $main);
            }
        }
    )+};
    ($language:ident: $($test:ident $template:ident),+) => {$(
        #[test]
        fn $test() {
            super::template_works(stringify!($language), &super::$template);
        }
    )+};
}

for_each!(rust "src/lib.rs" go "main.go" javascript "main.js" python "main.py");
