//! Formats the methods, timers and tables of an fsm.

use std::time::Duration;

use coracle_client::{Client, FsmTable, FsmTimers};
use coracle_contract::{
    FILL_INDEXES, Method, MethodKind, ON_MEMBERS, ON_START, Parameter, Schema, Type, printable,
};

use super::times::format_timestamp;
use super::{call, display};

/// The timeout for fetching the schema and timers. Callers continue without them.
const SCHEMA_TIMEOUT: Duration = Duration::from_secs(3);

/// The number of lines of a trap's message to include in a warning. Later lines contain the stack trace.
const REASON_LINES: usize = 3;

/// The line width above which a record type is printed with one field per line.
const WIDTH: usize = 100;

/// The timer methods that the host calls directly, and for which plugins never set timers.
const HOST_CALLED_METHODS: [&str; 3] = [ON_START, ON_MEMBERS, FILL_INDEXES];

/// Fetches an fsm's schema and timers. Returns `None` if the fsm has no methods or does not respond.
pub(super) async fn fetch(client: &Client, name: &str) -> Option<(Schema, FsmTimers)> {
    let fsm = client.fsm(name);
    let both = async { Some((call::schema(&fsm).await.ok()?, fsm.timers().await.ok()?)) };
    tokio::time::timeout(SCHEMA_TIMEOUT, both).await.ok()?
}

/// Formats a schema with one line per method, topic and referenced type.
pub(super) fn lines(schema: &Schema) -> Vec<String> {
    let outline = schema.outline();
    let methods = schema.methods.iter().zip(outline.methods);
    let methods = methods.filter(|(method, _)| method.name != FILL_INDEXES);
    let methods = methods.map(|(method, signature)| {
        let doc = method.doc.lines().next();
        let doc = doc.map(|line| format!("  # {}", printable(line)));
        let kind = method.kind.word();
        format!("{kind:<8} {signature}{}", doc.unwrap_or_default())
    });
    let topics = outline
        .events
        .iter()
        .map(|event| format!("event    {event}"));
    let types = outline.types.iter().map(|(name, definition)| {
        let line = format!("type     {name} = {}", definition.notation);
        if line.len() <= WIDTH || definition.fields.is_empty() {
            return line;
        }
        let fields = definition
            .fields
            .values()
            .map(|field| format!("           {field},\n"));
        let fields: String = fields.collect();
        format!("type     {name} = {{\n{fields}         }}")
    });
    methods.chain(topics).chain(types).collect()
}

pub(super) fn table_line(table: &FsmTable) -> String {
    let name = printable(&table.name);
    let rows = display::count(table.rows, "row");
    format!("table    {name}: {rows}, {} bytes", table.bytes)
}

/// Formats the number of pending timers and the next due time.
pub(super) fn summary(timers: &FsmTimers) -> String {
    let next = timers
        .next_ms
        .map(|due| format!(", the next at {}", format_timestamp(due / 1000)));
    format!("timers: {}{}", timers.pending, next.unwrap_or_default())
}

/// Returns a warning if any timers have failed.
pub(super) fn warning(timers: &FsmTimers) -> Option<String> {
    let (last, fsm) = (timers.failures.last()?, &timers.fsm);
    let reason = last
        .reason
        .as_ref()
        .map(|reason| {
            format!(
                ": {}",
                Vec::from_iter(reason.lines().take(REASON_LINES)).join("; ")
            )
        })
        .unwrap_or_default();
    let mut text = format!(
        "failed timers of {fsm}: {}; the last was `{}`, due at {} ({}{reason})",
        timers.failed,
        last.method,
        format_timestamp(last.due_ms / 1000),
        last.code
    );
    if timers.dormant > 0 {
        text += &format!(
            "; {} will be tried again after an upgrade or a change of limits, \
             or when the link that they wait for has queue space",
            timers.dormant
        );
    }
    text += &format!("; `coracle failed list {fsm}` shows the timers that are kept");
    Some(printable(&text).into_owned())
}

/// Returns the timer methods of `old` whose arguments `new` may reject. A method that `new` lacks has no timers left.
pub(super) fn incompatible_timers<'a>(
    old: &'a Schema,
    new: &Schema,
) -> impl Iterator<Item = &'a str> {
    let own = old.methods.iter().filter(|method| {
        method.kind == MethodKind::Timer && !HOST_CALLED_METHODS.contains(&&*method.name)
    });
    let incompatible_timers = own.filter(|old| {
        let new = new.method(old.name.as_bytes());
        new.is_some_and(|new| new.kind != MethodKind::Query && !accepts_calls_of(new, old))
    });
    incompatible_timers.map(|method| &*method.name)
}

fn accepts_calls_of(new: &Method, old: &Method) -> bool {
    let (Some(wanted), Some(given)) = (&new.params, &old.params) else {
        return true;
    };
    let is_known = given.iter().all(|old| {
        let mut same = wanted.iter().filter(|parameter| parameter.name == old.name);
        same.any(|new| {
            is_answer(new) && is_answer(old) || new.shape.to_string() == old.shape.to_string()
        })
    });
    let mut needed = wanted.iter().filter(|parameter| !parameter.optional);
    let is_given = needed.all(|new| {
        given
            .iter()
            .any(|parameter| parameter.name == new.name && !parameter.optional)
    });
    is_known && is_given
}

/// Whether this is the parameter of a callback that the host fills. Each SDK describes its type differently.
fn is_answer(Parameter { name, shape, .. }: &Parameter) -> bool {
    name == "answer" && (shape.properties.contains_key("outcome") || *shape == Type::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schema(name: &str, params: &str) -> Schema {
        let text =
            format!(r#"{{"methods":[{{"name":"{name}","kind":"timer","params":[{params}]}}]}}"#);
        Schema::decode(text.as_bytes()).expect("a schema")
    }

    #[test]
    fn the_method_that_fills_indexes_is_neither_listed_nor_missed() {
        let (old, new) = (schema(FILL_INDEXES, ""), schema("expire", ""));
        assert_eq!((lines(&old).len(), lines(&new).len()), (0, 1));
        assert_eq!(incompatible_timers(&old, &new).next(), None);
    }

    #[test]
    fn a_callback_takes_answers_however_its_sdk_describes_them() {
        let callback = |shape| schema("paid", &format!(r#"{{"name":"answer","type":{shape}}}"#));
        let callbacks = [
            "{}",
            r#"{"properties":{"id":{},"outcome":{"type":"string"}},"required":["id","outcome"]}"#,
            r#"{"properties":{"id":{},"outcome":{"enum":["ok"]}},"required":["outcome"]}"#,
        ]
        .map(callback);
        for old in &callbacks {
            assert!(
                callbacks
                    .iter()
                    .all(|new| incompatible_timers(old, new).count() == 0)
            );
            assert_eq!(
                incompatible_timers(old, &callback(r#"{"type":"string"}"#)).count(),
                1
            );
        }
    }

    #[test]
    fn timers_are_stranded_unless_their_method_still_takes_their_arguments() {
        let id = r#"{"name":"id"}"#;
        let old = schema("expire", id);
        for (new, is_stranded) in [
            (schema("expire", id), false),
            (
                schema("expire", r#"{"name":"id"},{"name":"why","optional":true}"#),
                false,
            ),
            (schema("expire", r#"{"name":"id"},{"name":"why"}"#), true),
            (
                schema("expire", r#"{"name":"id","type":{"type":"string"}}"#),
                true,
            ),
            (schema("expire", r#"{"name":"hold"}"#), true),
            (schema("end", id), false),
        ] {
            assert_eq!(
                incompatible_timers(&old, &new).next(),
                is_stranded.then_some("expire"),
                "{new:?}"
            );
        }
        assert_eq!(
            incompatible_timers(&schema(ON_START, ""), &old).next(),
            None
        );
    }
}
