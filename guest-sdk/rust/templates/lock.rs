//! Locks with leases. Each holder gets a higher fencing token, so a protected resource can reject stale holders.

use std::collections::BTreeMap;

use coracle_guest::{Environment, Refusal, Wait, methods};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Holder {
    owner: String,
    token: u64,
}

/// Returns a token above `last`. The log index and time keep tokens increasing even after a backup is restored.
fn next(last: u64, entry: &Environment) -> u64 {
    (last + 1).max(entry.index() + entry.time() / 1000)
}

methods! {
    pub struct Locks {
        held: BTreeMap<String, Holder>,
        tokens: u64,
    }

    impl Locks {
        /// Acquires a lock for `seconds`, waiting until it is free. Returns the fencing token.
        #[command]
        fn acquire(&mut self, lock: String, owner: String, seconds: f64 = 30.0, context: &Context) -> Result<u64, Refusal> {
            // The name becomes part of a topic.
            if lock.len() > 200 || lock.contains(|c: char| c.is_ascii_control()) {
                return Err("a name has at most 200 bytes, and no control characters".into());
            }
            if self.held.contains_key(&lock) {
                return Err(Wait(format!("free/{lock}")).into());
            }
            self.tokens = next(self.tokens, context);
            context.after(seconds, "expire", [&lock]);
            self.held.insert(lock, Holder { owner, token: self.tokens });
            Ok(self.tokens)
        }

        /// Renews the lease so that it expires `seconds` from now.
        #[command]
        fn renew(&mut self, lock: String, token: u64, seconds: f64 = 30.0, context: &Context) -> Result<(), Refusal> {
            self.check(&lock, token)?;
            context.cancel("expire", [&lock]);
            context.after(seconds, "expire", [lock]);
            Ok(())
        }

        /// Releases a lock.
        #[command]
        fn release(&mut self, lock: String, token: u64, context: &Context) -> Result<(), Refusal> {
            self.check(&lock, token)?;
            context.cancel("expire", [&lock]);
            self.expire(lock, context);
            Ok(())
        }

        #[timer]
        fn expire(&mut self, lock: String, context: &Context) {
            if let Some(holder) = self.held.remove(&lock) {
                context.emit(format!("free/{lock}"), holder.token);
            }
        }

        /// Returns the current holder of a lock.
        #[query]
        fn holder(&self, lock: String) -> Option<Holder> {
            self.held.get(&lock).cloned()
        }

        fn check(&self, lock: &str, token: u64) -> Result<(), Refusal> {
            match self.held.get(lock) {
                Some(holder) if holder.token == token => Ok(()),
                _ => Err("the lease has ended".into()),
            }
        }
    }

    events { "free/": u64 }
}
