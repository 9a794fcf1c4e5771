//! Checks results and events against a machine's schema, and generates sample arguments from it.

use coracle_contract::{Effect, Ending, Method, Primitive, Schema, Type, method_of};
use serde_json::{Map, Value};

use crate::answer::{Answer, Change};
use crate::flaw::{Flaw, Rule};
use crate::history::{Call, Kind, excerpt};

/// Returns a flaw if a step's result or events do not have their declared types, which generated clients rely on.
pub(crate) fn type_flaw(schema: &Schema, call: &Call, answer: &Answer) -> Option<Flaw> {
    let is_call = matches!(call.kind, Kind::Command | Kind::Query);
    let method = schema.method(method_of(&call.text)).filter(|_| is_call);
    let result = match (method, &answer.ending) {
        (Some(method), Ending::Ok(reply)) => mismatch(&method.result, reply, "The result"),
        _ => None,
    };
    let of_event = |change: &Change| {
        let Change::Effect(Effect::Emit { topic, data }) = change else {
            return None;
        };
        let shape = schema.event_type(topic)?;
        let what = format!("The event on `{}`", excerpt(topic));
        mismatch(shape, data, &what)
    };
    let event = || answer.changes().iter().find_map(of_event);
    let flaw = result.map(|detail| Flaw::of(Rule::Answer, detail));
    let flaw = flaw.or_else(|| event().map(|detail| Flaw::of(Rule::Events, detail)))?;
    let call = Some(call.clone());
    Some(Flaw { call, ..flaw })
}

fn mismatch(shape: &Type, json: &[u8], what: &str) -> Option<String> {
    let wrong = shape.check_output(json).err()?;
    Some(match wrong.path.is_empty() {
        true => format!(
            "{what} is {}, but is declared as {}.",
            wrong.found, wrong.wanted
        ),
        false => format!("{what} is not of its declared type: {wrong}."),
    })
}

/// Generates well-typed arguments that are unlikely to identify anything in the state.
pub(crate) fn arguments(method: &Method) -> Map<String, Value> {
    let params = method.params.iter().flatten();
    params
        .map(|param| (param.name.clone(), sample(&param.shape)))
        .collect()
}

fn sample(shape: &Type) -> Value {
    if let Some(value) = shape.values.first() {
        return value.clone();
    }
    if let Some(first) = shape.any_of.first() {
        return sample(first);
    }
    match shape.primitive {
        Some(Primitive::Null) => Value::Null,
        Some(Primitive::Boolean) => true.into(),
        Some(Primitive::Integer | Primitive::Number) => 77.into(),
        Some(Primitive::String) | None => "unheard-of".into(),
        Some(Primitive::Array) => {
            let items = shape.prefix_items.iter().chain(shape.items.as_deref());
            items.map(sample).collect()
        }
        Some(Primitive::Object) => {
            let fields = shape.properties.iter();
            fields
                .map(|(name, field)| (name.clone(), sample(field)))
                .collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schema() -> Schema {
        let schema = br#"{"methods":[{"name":"buy","kind":"command","result":{"type":"integer"},"params":[
            {"name":"seats","type":{"type":"array","items":{"type":"string"}}},
            {"name":"how","type":{"type":"object","properties":{"pay":{"enum":["cash"]}}}}]}],
            "events":[{"topic":"sold/","type":{"type":"integer"}},{"topic":"open","type":{"type":"null"}}]}"#;
        Schema::decode(schema).expect("a schema")
    }

    fn judged(reply: &'static str, topic: &'static str, data: &'static str) -> Option<String> {
        let mut answer = Answer::from(Ending::Ok(reply.into()));
        let (topic, data) = (topic.into(), data.into());
        answer.add([Change::Effect(Effect::Emit { topic, data })]);
        type_flaw(
            &schema(),
            &Call::generated(Kind::Command, "buy {}"),
            &answer,
        )?
        .detail
    }

    #[test]
    fn results_and_events_are_held_to_their_declared_types() {
        assert_eq!(judged("1", "sold/a", "2"), None);
        assert_eq!(judged("1", "opened", "2"), None);
        assert_eq!(
            judged("\"one\"", "sold/a", "2").as_deref(),
            Some("The result is \"one\", but is declared as integer.")
        );
        assert_eq!(
            judged("1", "sold/a", "[]").as_deref(),
            Some("The event on `sold/a` is [], but is declared as integer.")
        );
    }

    #[test]
    fn made_up_arguments_fit_their_method() {
        let method = &schema().methods[0];
        assert_eq!(method.check(&arguments(method)), Ok(()));
        assert_eq!(arguments(method)["seats"][0], "unheard-of");
    }
}
