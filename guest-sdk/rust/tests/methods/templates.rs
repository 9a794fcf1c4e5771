//! The templates with methods, against the scripts that those of all languages pass.

use coracle_guest::methods::Methods;
use coracle_guest::{Ending, MethodHost};

#[path = "../../templates/config.rs"]
mod config;
#[path = "../../templates/lock.rs"]
mod lock;
#[path = "../../templates/queue.rs"]
mod queue;

fn follow<M: Methods>(script: &str) {
    let mut host = MethodHost::<M>::new();
    let mut lines = script.lines().filter(|it| !it.starts_with('#')).peekable();
    while let Some(step) = lines.next() {
        let said = take(&mut host, step);
        let events = host.take_events().into_iter();
        let events: Vec<_> = events.map(|it| format!("~ {} {}", it.0, it.1)).collect();
        let expected = std::iter::from_fn(|| lines.next_if(|it| it.starts_with(' ')));
        let (heard, answers): (Vec<_>, Vec<_>) =
            expected.map(str::trim).partition(|it| it.starts_with('~'));
        assert_eq!(said.as_slice(), answers, "{step}");
        assert!(heard.is_empty() || events == heard, "{step}: {events:?}");
    }
}

/// Takes a step, and answers the line that says what came of it.
fn take<M: Methods>(host: &mut MethodHost<M>, step: &str) -> Option<String> {
    match step.split_once(' ').unwrap_or((step, "")) {
        ("apply", command) => {
            return Some(match host.apply(command) {
                Ending::Ok(result) => format!("= {result}"),
                Ending::Refused(reason) => format!("! {reason}"),
                Ending::NotYet(topic) => format!("? {topic}"),
                Ending::BadCall(why) => panic!("{step}: {why}"),
            });
        }
        ("query", query) => return Some(format!("= {}", host.query(query).expect(step))),
        ("wait", seconds) => drop(host.wait(seconds.parse::<f64>().expect(step))),
        ("restore", _) => {
            let saved = host.snapshot().expect("it is saved");
            let restored = MethodHost::<M>::restore(&saved).expect("it is restored");
            assert_eq!(restored.snapshot(), Ok(saved));
        }
        // It makes a large state for `coracle test`, and expects nothing.
        ("fill", _) => {}
        _ => panic!("{step} is no step"),
    }
    None
}

#[test]
fn queue_follows_its_script() {
    follow::<queue::Queue>(include_str!("../../../scripts/queue.txt"));
}

#[test]
fn lock_follows_its_script() {
    follow::<lock::Locks>(include_str!("../../../scripts/lock.txt"));
}

#[test]
fn config_follows_its_script() {
    follow::<config::Config>(include_str!("../../../scripts/config.txt"));
}
