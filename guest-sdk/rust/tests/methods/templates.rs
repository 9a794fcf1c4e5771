//! Runs the templates that have methods against the test scripts shared by all languages.

use std::collections::BTreeMap;

use coracle_guest::methods::Methods;
use coracle_guest::{Ending, Environment, MethodHost};

#[path = "../../templates/config.rs"]
mod config;
#[path = "../../templates/lock.rs"]
mod lock;
#[path = "../../templates/queue.rs"]
mod queue;

/// The time at which `coracle test` begins, in nanoseconds.
const BEGIN: u64 = 1_700_000_000_000_000_000;

/// Returns the tokens, tickets and versions that occur in `text`.
fn tokens(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_digit())
        .filter(|digits| digits.len() == 16)
}

/// Maps each token in the script to the value first seen in its place, because this host numbers log entries
/// differently from `coracle test`.
#[derive(Default)]
struct Aliases(BTreeMap<String, String>);

impl Aliases {
    fn learn(&mut self, expected: &str, said: &str) {
        for (theirs, ours) in tokens(expected).zip(tokens(said)) {
            if !self.0.values().any(|alias| alias == ours) {
                self.0.entry(theirs.into()).or_insert(ours.into());
            }
        }
    }

    fn resolve(&self, text: &str) -> String {
        let words = text.split_inclusive(|c: char| !c.is_ascii_digit());
        let resolved = words.map(|word| match tokens(word).next() {
            Some(token) => word.replace(token, self.0.get(token).map_or("unseen", String::as_str)),
            None => word.to_owned(),
        });
        resolved.collect()
    }
}

fn follow<M: Methods>(script: &str) {
    let mut environment = Environment::test();
    environment.enter(BEGIN, 0);
    let (mut host, mut aliases) = (MethodHost::<M>::with(environment), Aliases::default());
    let mut lines = script
        .lines()
        .filter(|line| !line.starts_with('#'))
        .peekable();
    while let Some(step) = lines.next() {
        let said = take(&mut host, &aliases.resolve(step));
        let events = host.take_events().into_iter();
        let events: Vec<_> = events
            .map(|event| format!("~ {} {}", event.0, event.1))
            .collect();
        let expected = std::iter::from_fn(|| lines.next_if(|line| line.starts_with(' ')));
        let expected = Vec::from_iter(expected.map(str::trim));
        aliases.learn(
            &expected.join(" "),
            &[said.as_slice(), &events].concat().join(" "),
        );
        let expected = expected.iter().map(|line| aliases.resolve(line));
        let (heard, answers): (Vec<_>, Vec<_>) = expected.partition(|line| line.starts_with('~'));
        assert_eq!(said.as_slice(), answers, "{step}");
        assert!(heard.is_empty() || events == heard, "{step}: {events:?}");
    }
}

/// Runs one step and returns its outcome as a script line.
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
        // `fill` only grows the state for `coracle test`, and has no expected outcome.
        ("fill", _) => {}
        _ => panic!("{step} is no step"),
    }
    None
}

#[test]
fn queue_follows_its_script() {
    follow::<queue::Queue>(include_str!("../../../scripts/exact/queue.txt"));
}

#[test]
fn lock_follows_its_script() {
    follow::<lock::Locks>(include_str!("../../../scripts/exact/lock.txt"));
}

#[test]
fn config_follows_its_script() {
    follow::<config::Config>(include_str!("../../../scripts/exact/config.txt"));
}
