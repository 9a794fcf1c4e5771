//! Finds the pending timers and callbacks that another plugin could not run.
//!
//! A call with rejected arguments survives the change of plugins, and fails only when it is due, which may be weeks
//! later. A rollback drops a timer whose method is missing.

use std::collections::BTreeMap;

use coracle_client::Code;
use coracle_contract::{
    Digest, FILL_INDEXES, MessageAnswer, Method, MethodKind, ON_MEMBERS, ON_START, Schema, Type,
    method_of, well_formed,
};
use coracle_driver::fsm::Worker;
use coracle_proto::GroupId;
use serde_json::{Map, Value};
use tokio::time::Instant;

use super::Plans;
use crate::server::deploy::differences::preview;
use crate::server::deploy::write_pauses::WritePause;
use crate::server::rpc::Failure;

/// The running and the next declaration of each method whose parameters differ, by name.
type ChangedMethods = BTreeMap<Vec<u8>, [Method; 2]>;

impl Plans {
    /// Describes, for each method, the pending calls that the first plugin accepts and the second would reject.
    pub(in crate::server::deploy) async fn rejected_calls(
        &self,
        group: GroupId,
        plugins: [Digest; 2],
        is_rollback: bool,
        deadline: Instant,
    ) -> Result<Vec<String>, Failure> {
        let changed = self.changed_methods(plugins).await?;
        if changed.is_empty() {
            return Ok(Vec::new());
        }
        // A timer that has already failed loses nothing by a rollback.
        self.visit_pending_calls(group, !is_rollback, deadline, move |calls| {
            describe_rejected(&changed, calls, is_rollback)
        })
        .await
    }

    /// Passes the commands of an fsm's timers and expected callbacks to `read`.
    pub(super) async fn visit_pending_calls<T: Send + 'static>(
        &self,
        group: GroupId,
        includes_dormant: bool,
        deadline: Instant,
        read: impl FnOnce(&mut dyn Iterator<Item = Vec<u8>>) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let visit = move |worker: &Worker| {
            let timers = worker.all_timers();
            let timers = timers
                .iter()
                .filter(|timer| includes_dormant || !(timer.is_broken || timer.is_refused))
                .map(|timer| timer.command.to_vec());
            let callbacks = worker
                .callbacks()
                .map(|callback| callback.timer("link", "id", &MessageAnswer::default()));
            read(&mut timers.chain(callbacks))
        };
        self.fsms.visit(group, false, visit, deadline).await
    }

    /// Refuses an automatic rollback that would drop timers, or after which pending calls would fail.
    pub(in crate::server::deploy) async fn check_pending_calls(
        &self,
        group: GroupId,
        plugins: [Digest; 2],
        deadline: Instant,
    ) -> Result<(), Failure> {
        let old = self.schema(plugins[1]).await?;
        let find_dropped = move |worker: &Worker| {
            let timers = worker.all_timers();
            let mut methods = timers.iter().map(|timer| method_of(&timer.command));
            let method = methods.find(|method| drops_timers(old.as_deref(), method))?;
            Some(format!(
                "the timers of `{}` would be dropped, because the old plugin lacks that method",
                preview(method)
            ))
        };
        let rejected = self.rejected_calls(group, plugins, true, deadline).await?;
        let dropped = self
            .fsms
            .visit(group, false, find_dropped, deadline)
            .await?;
        match rejected.into_iter().chain(dropped).next() {
            Some(calls) => Err(Failure::not_applied(
                Code::Conflict,
                format!(
                    "{calls}; upgrade to a fixed plugin, or confirm with `coracle fsm rollback`"
                ),
            )),
            None => Ok(()),
        }
    }

    /// Pauses the writes of an fsm if they could schedule a call that the second plugin rejects or lacks.
    pub(in crate::server::deploy) async fn pause_new_calls(
        &self,
        group: GroupId,
        plugins: [Digest; 2],
        deadline: Instant,
    ) -> Result<Option<WritePause>, Failure> {
        let (running, next) = (
            self.schema(plugins[0]).await?,
            self.schema(plugins[1]).await?,
        );
        let mut methods = running.iter().flat_map(|schema| &schema.methods);
        let lacks_method = methods.any(|method| {
            method.kind != MethodKind::Query
                && drops_timers(next.as_deref(), method.name.as_bytes())
        });
        match !lacks_method && self.changed_methods(plugins).await?.is_empty() {
            true => Ok(None),
            false => self.write_pauses.begin(group, deadline).await.map(Some),
        }
    }

    async fn changed_methods(
        &self,
        [running, next]: [Digest; 2],
    ) -> Result<ChangedMethods, Failure> {
        let schemas = self.schema(running).await?.zip(self.schema(next).await?);
        Ok(schemas
            .map(|(running, next)| changed_methods(&running, &next))
            .unwrap_or_default())
    }
}

/// Whether a rollback to a plugin with this schema drops the machine's timers of a method.
fn drops_timers(schema: Option<&Schema>, name: &[u8]) -> bool {
    let method = schema.and_then(|schema| schema.method(name));
    method.is_none_or(|method| method.kind == MethodKind::Query)
        && ![ON_START, ON_MEMBERS, FILL_INDEXES]
            .map(str::as_bytes)
            .contains(&name)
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
    is_rollback: bool,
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
        // A newer plugin may read a field under an alias that its schema omits, so only a rollback checks the fields.
        let loses_field = is_rollback
            && lacks_nested_field(after, &arguments)
            && !lacks_nested_field(before, &arguments);
        if loses_field || (new_error.is_some() && new_error != old_error) {
            *counts.entry(&after.name).or_default() += 1;
        }
    }
    let lines = counts.iter().map(|(method, count)| {
        format!("pending calls of `{method}` would fail and stay dormant, because its parameters differ: {count}")
    });
    lines.collect()
}

/// Returns true if an argument has a field that the method does not declare. SDKs reject such a field, although
/// [`Method::check`] accepts it. The arguments that the host supplies are exempt.
fn lacks_nested_field(method: &Method, arguments: &Map<String, Value>) -> bool {
    let params = method.params.iter().flatten();
    params
        .filter(|param| method.name != ON_MEMBERS && param.name != "answer")
        .any(|param| {
            arguments
                .get(&param.name)
                .is_some_and(|value| lacks_field(&param.shape, value))
        })
}

fn lacks_field(shape: &Type, value: &Value) -> bool {
    if !shape.any_of.is_empty() {
        let mut matching = shape
            .any_of
            .iter()
            .filter(|alternative| alternative.check(value).is_ok())
            .peekable();
        return matching.peek().is_some()
            && matching.all(|alternative| lacks_field(alternative, value));
    }
    match value {
        Value::Array(items) => {
            let shapes = shape
                .prefix_items
                .iter()
                .chain(shape.items.as_deref().into_iter().cycle());
            shapes
                .zip(items)
                .any(|(shape, item)| lacks_field(shape, item))
        }
        Value::Object(fields) => fields.iter().any(|(name, field)| {
            match shape
                .properties
                .get(name)
                .or(shape.additional_properties.as_deref())
            {
                Some(declared) => lacks_field(declared, field),
                None => !shape.properties.is_empty(),
            }
        }),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_rollback_reports_a_new_field_inside_an_argument() {
        let [new, old] = [json!({"id": {}, "note": {}}), json!({"id": {}})].map(|fields| {
            let job =
                json!({"anyOf": [{"type": "null"}, {"type": "object", "properties": fields}]});
            let params = json!([{"name": "jobs", "type": {"type": "array", "items": job}}]);
            let schema = json!({"methods": [{"name": "run", "kind": "timer", "params": params}]});
            Schema::decode(schema.to_string().as_bytes()).unwrap()
        });
        let calls = [
            r#"run {"jobs":[null,{"id":1}]}"#,
            r#"run {"jobs":[{"id":1,"note":2}]}"#,
        ];
        let rejected = describe_rejected(
            &changed_methods(&new, &old),
            calls.into_iter().map(Vec::from),
            true,
        );
        assert!(rejected.concat().ends_with(": 1"), "{rejected:?}");
    }
}
