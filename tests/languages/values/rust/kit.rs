//! Runs the machine in the test kit for hosts.py.

use coracle_guest::messages::Network;
use coracle_guest::testing::{Harness, Value, json};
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
        let mut outcome = match called {
            Ok(result) => json!({"result": result.parse::<Value>().expect("JSON")}),
            Err(failure) => json!({"error": failure.to_string()}),
        };
        outcome["events"] = json!(sender.take_events());
        outcome["timers"] = json!(sender.timers().len());
        println!("{outcome}");
    }
}
