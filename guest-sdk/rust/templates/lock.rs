//! Locks that end by themselves. Who takes one gets a token, larger than any before, to show to whatever the lock protects.

use std::collections::BTreeMap;

use coracle_guest::machine;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Locks {
    held: BTreeMap<String, Lock>,
    tokens: u64,
}

#[derive(Serialize, Deserialize)]
struct Lock {
    owner: String,
    /// Seconds since 1970.
    until: u64,
}

/// Takes a lock for some seconds. Zero seconds give it back.
#[derive(Deserialize)]
struct Request {
    lock: String,
    owner: String,
    seconds: u64,
}

machine! {
    impl Locks {
        fn apply(&mut self, request: Request, environment: &Environment) -> Result<u64, String> {
            let now = environment.time() / 1_000_000_000;
            let Request { lock, owner, seconds } = request;
            if let Some(held) = self.held.get(&lock) && held.until > now && held.owner != owner {
                return Err(format!("held by {}", held.owner));
            }
            if seconds > 0 {
                let until = now.saturating_add(seconds);
                self.held.insert(lock, Lock { owner, until });
            } else {
                self.held.remove(&lock);
            }
            self.tokens += 1;
            Ok(self.tokens)
        }

        fn query(&self, lock: String, environment: &Environment) -> Result<Option<String>, String> {
            let now = environment.time() / 1_000_000_000;
            let held = self.held.get(&lock).filter(|held| held.until > now);
            Ok(held.map(|held| held.owner.clone()))
        }
    }
}
