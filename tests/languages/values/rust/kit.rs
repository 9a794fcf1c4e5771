//! Runs the machine in the test kit for hosts.py.

use coracle_guest::messages::Network;
use coracle_guest::testing::{Harness, json};
use values::Values;

fn main() {
    let (mut sender, mut receiver) = (Harness::<Values>::new(), Harness::<Values>::new());
    for line in std::io::stdin().lines() {
        let called = sender.apply(line.expect("a line")).and_then(|result| {
            Network::new()
                .join("sender", &mut sender)
                .join("rust", &mut receiver)
                .deliver()?;
            sender.advance(0).map(|()| result)
        });
        let outcome = match called {
            Ok(result) => format!(r#""result":{result}"#),
            Err(failure) => format!(r#""error":{}"#, json!(failure.to_string())),
        };
        let (events, timers) = (json!(sender.take_events()), sender.timers().len());
        println!(r#"{{{outcome},"events":{events},"timers":{timers}}}"#);
    }
}
