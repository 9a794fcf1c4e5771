//! Finds the pending timers and callbacks whose arguments another plugin would reject.
//!
//! Such a call survives the change of plugins, and fails only when it is due, which may be weeks later.

use std::collections::BTreeMap;

use coracle_contract::{Digest, MessageAnswer, Method, Schema, method_of, well_formed};
use coracle_driver::fsm::Worker;
use coracle_proto::GroupId;
use serde_json::{Map, Value};
use tokio::time::Instant;

use super::Plans;
use crate::server::rpc::Failure;

/// The running and the next declaration of each method whose parameters differ, by name.
type ChangedMethods = BTreeMap<Vec<u8>, [Method; 2]>;

impl Plans {
    /// Describes, for each method, the pending calls that would fail after a change from `running` to `next`.
    pub(in crate::server::deploy) async fn rejected_calls(
        &self,
        group: GroupId,
        [running, next]: [Digest; 2],
        deadline: Instant,
    ) -> Result<Vec<String>, Failure> {
        let changed = match (self.schema(running).await?, self.schema(next).await?) {
            (Some(running), Some(next)) => changed_methods(&running, &next),
            _ => ChangedMethods::new(),
        };
        if changed.is_empty() {
            return Ok(Vec::new());
        }
        // An answer turns a callback into a timer, so reading the callbacks first misses neither.
        let links = self.fsms.links(group);
        let describe = move |worker: &Worker| {
            let timers = worker.timers(None, usize::MAX).unwrap_or_default();
            let timers = timers.iter().map(|timer| timer.command.to_vec());
            let callbacks = links
                .iter()
                .flat_map(|view| view.links.all_outgoing())
                .flat_map(|(_, queue)| queue.messages(0))
                .filter_map(|(_, message)| message.callback.as_ref())
                .map(|callback| callback.timer("link", "id", &MessageAnswer::default()));
            describe_rejected(&changed, timers.chain(callbacks))
        };
        self.fsms.visit(group, false, describe, deadline).await
    }
}

fn changed_methods(running: &Schema, next: &Schema) -> ChangedMethods {
    let pairs = running.methods.iter().filter_map(|before| {
        let name = before.name.as_bytes();
        let after = next.method(name)?;
        (before.params != after.params).then(|| (name.to_vec(), [before.clone(), after.clone()]))
    });
    pairs.collect()
}

fn describe_rejected(
    changed: &ChangedMethods,
    calls: impl Iterator<Item = Vec<u8>>,
) -> Vec<String> {
    let mut counts = BTreeMap::<&str, u64>::new();
    for call in calls {
        let name = method_of(&call);
        let Some([before, after]) = changed.get(name) else {
            continue;
        };
        let arguments: Map<String, Value> =
            serde_json::from_slice(&well_formed(&call[name.len()..])).unwrap_or_default();
        // An SDK may accept encodings that its schema omits, so ignore a mismatch that both schemas report.
        let [old_error, new_error] = [before, after].map(|method| {
            method
                .check(&arguments)
                .err()
                .map(|error| error.to_string())
        });
        if new_error.is_some() && new_error != old_error {
            *counts.entry(&after.name).or_default() += 1;
        }
    }
    let lines = counts.iter().map(|(method, count)| {
        format!("pending calls of `{method}` would fail and stay dormant, because its parameters differ: {count}")
    });
    lines.collect()
}
