//! The path of a field that a plugin does not know, as its SDK reports it (docs/reference/state-form.md, "Unknown
//! fields").

use std::collections::BTreeSet;

use super::fields::{MAX_STEPS, has_long_key, without};
use super::json::{Json, Value};
use crate::rollback::Field;

/// The setting that makes an SDK refuse a state with a structured report instead of a message.
pub(super) const SETTING: &str = "coracle.unknown_field";

/// The number of distinct keys at which a path step is treated as a map. Fewer could be the members of a struct.
pub(super) const MIN_MAP_KEYS: usize = 8;

/// An SDK's structured report on a state that it refuses.
#[derive(Debug)]
pub(super) struct Report<'a> {
    /// The hash of each key. `None` is an item of a list, or an entry of a map.
    path: Vec<Option<u64>>,
    /// The name of the field as it is written, unless the state is refused for another reason.
    pub(super) name: Option<&'a [u8]>,
}

impl<'a> Report<'a> {
    /// Parses a refusal. Returns `None` if it is not a report, for example from a plugin that predates the setting.
    pub(super) fn read(refusal: &'a [u8]) -> Option<Self> {
        let json = Json::read(refusal).filter(|json| json.opening(&json.state) == b'{')?;
        let member = json.parts(&json.state).next()?;
        if &refusal[member.key?.span] != b"unknown_field" {
            return None;
        }
        let steps = json.items(&member.value);
        let keys = steps.map(|step| (json.opening(&step) == b'"').then_some(step));
        let keys: Vec<_> = keys.collect();
        let last = keys.last().and_then(Option::as_ref);
        Some(Self {
            name: last.map(|key| &refusal[key.span.start + 1..key.span.end - 1]),
            path: keys
                .iter()
                .map(|key| Some(key.as_ref()?.print.content))
                .collect(),
        })
    }

    /// The field of a state to which the path leads.
    pub(super) fn field(&self, state: &[u8]) -> Option<Field> {
        let json = self.name.and(Json::read(state))?;
        let mut steps = locate(&json, &json.state, &self.path, MAX_STEPS)?;
        steps.reverse();
        Some(Field(steps))
    }
}

type Steps = Vec<Option<Vec<u8>>>;

/// Translates a reported path into at most `max_steps` JSON steps, in reverse order.
fn locate(json: &Json<'_>, value: &Value, path: &[Option<u64>], max_steps: usize) -> Option<Steps> {
    let Some((step, rest)) = path.split_first() else {
        return Some(Steps::new());
    };
    let max_steps = max_steps.checked_sub(1)?;
    if let Some((word, member)) = json.tag(value)
        && let Some(key) = member.key.as_ref().filter(|key| Some(key.hash) != *step)
    {
        let mut steps = locate_in_tag(json, (word, &member.value), path, max_steps)?;
        steps.push(Some(json.bytes[key.span.clone()].to_vec()));
        return Some(steps);
    }
    let has_parts = matches!(json.opening(value), b'[' | b'{');
    has_parts.then(|| json.parts(value))?.find_map(|part| {
        let key = match step {
            Some(hash) => Some(part.key.filter(|key| key.hash == *hash)?),
            None => None,
        };
        let mut steps = locate(json, &part.value, rest, max_steps)?;
        steps.push(key.map(|key| json.bytes[key.span].to_vec()));
        Some(steps)
    })
}

/// Finds the steps as [`locate`] does, in the content of a tag that the path leaves out.
fn locate_in_tag(
    json: &Json<'_>,
    (word, content): (&[u8], &Value),
    path: &[Option<u64>],
    max_steps: usize,
) -> Option<Steps> {
    // Class names and map pairs add a list level to the JSON that the value does not have.
    match word {
        b"class" | b"as" | b"map" => {
            locate(json, content, &[&[None][..], path].concat(), max_steps)
        }
        _ => locate(json, content, path, max_steps),
    }
}

/// Adds a field to `dropped`. A field reported in many entries of a map is generalised to all entries.
pub(super) fn add(dropped: &mut Vec<Field>, new: Field, state: &[u8]) {
    let json = Json::read(state);
    dropped.push(new.clone());
    let mut alike = Vec::from_iter(dropped.iter_mut().filter(|field| is_alike(field, &new)));
    for step in 1..new.0.len().saturating_sub(1) {
        let keys = BTreeSet::from_iter(alike.iter().map(|field| field.0[step].clone()));
        // A report with such a long key would be truncated.
        let is_long = |json: &Json<'_>| has_long_key(json, &json.state, &new.0[..step]);
        if keys.contains(&None) || json.as_ref().is_some_and(is_long) || keys.len() >= MIN_MAP_KEYS
        {
            alike.iter_mut().for_each(|field| field.0[step] = None);
        }
    }
    let mut seen = BTreeSet::new();
    dropped.retain(|field| seen.insert(field.0.clone()));
}

/// Merges similar fields with wildcards, unless that would also drop data from the remaining state `left`.
pub(super) fn merged(dropped: &[Field], left: &[u8]) -> Vec<Field> {
    let mut merged = Vec::<Field>::new();
    for field in dropped {
        let mut all = field.clone();
        for other in dropped.iter().filter(|other| is_alike(other, field)) {
            for (step, other_step) in all.0.iter_mut().zip(&other.0) {
                step.take_if(|step| Some(&*step) != other_step.as_ref());
            }
        }
        let is_known = merged.contains(&all);
        if !is_known && (all == *field || without(left, std::slice::from_ref(&all)) == left) {
            merged.push(all);
        } else if !is_known {
            merged.push(field.clone());
        }
    }
    merged
}

fn is_alike(Field(one): &Field, Field(other): &Field) -> bool {
    one.len() == other.len() && one.first() == other.first() && one.last() == other.last()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(state: &str, path: &str) -> Option<Field> {
        let refusal = format!(r#"{{"unknown_field":{path}}}"#);
        Report::read(refusal.as_bytes())
            .unwrap()
            .field(state.as_bytes())
    }

    #[test]
    fn a_path_leads_to_its_field_and_to_no_namesake() {
        let state = r#"{"age":1,"by":{"age":{"age":2}},"caf\u00e9":[[{"age":3}]],
            "m":{"~#map":[["ann",{"~#class":["Player",{"age":4}]}]]}}
            {"~#state":1}"#;
        for (path, found) in [
            (r#"["age"]"#, "/age"),
            (r#"["by",null,"age"]"#, "/by/*/age"),
            (r#"["by","age","age"]"#, "/by/age/age"),
            ("[\"caf\u{e9}\",0,null,\"age\"]", r"/caf\u00e9/*/*/age"),
            (r#"["m",null,"age"]"#, "/m/~#map/*/*/~#class/*/age"),
            (r#"["m","~#map",0,1,"age"]"#, "/m/~#map/*/*/~#class/*/age"),
        ] {
            assert_eq!(field(state, path).unwrap().to_string(), found);
        }
        for path in ["[]", "[null]", r#"["by",null]"#, r#"["other"]"#, "7"] {
            assert_eq!(field(state, path), None, "{path}");
        }
        assert!(Report::read(b"this build has no field `age`").is_none());
    }

    /// Returns the fields that are dropped if the plugin reports each of these paths that still exists.
    fn dropped(state: &str, paths: &[String]) -> Vec<String> {
        let (mut dropped, mut left) = (Vec::new(), state.as_bytes().to_vec());
        for path in paths {
            if let Some(field) = field(str::from_utf8(&left).unwrap(), path) {
                add(&mut dropped, field, &left);
                left = without(&left, &dropped);
            }
        }
        merged(&dropped, &left)
            .iter()
            .map(Field::to_string)
            .collect()
    }

    #[test]
    fn a_field_of_all_items_is_one() {
        let state = r#"{"by":{"ann":{"age":1},"bo":{"age":2}},"own":{"it":{"age":3}}}"#;
        let paths = [
            r#"["by","ann","age"]"#,
            r#"["own","it","age"]"#,
            r#"["by","bo","age"]"#,
        ];
        assert_eq!(
            dropped(state, &paths.map(String::from)),
            ["/by/*/age", "/own/it/age"]
        );
    }

    #[test]
    fn a_key_that_no_report_could_hold_makes_a_map() {
        let state = format!(
            r#"{{"by":{{"ann":{{"age":1}},"{}":{{"age":2}}}}}}"#,
            "x".repeat(5000)
        );
        assert_eq!(
            dropped(&state, &[r#"["by","ann","age"]"#.into()]),
            ["/by/*/age"]
        );
    }

    #[test]
    fn a_namesake_that_the_plugin_knows_stays_beside_those_that_it_does_not() {
        let state = r#"{"by":{"http":{"wait":1},"mail":{"wait":2},"sms":{"wait":3}}}"#;
        let paths = ["mail", "sms"].map(|name| format!(r#"["by","{name}","wait"]"#));
        assert_eq!(dropped(state, &paths), ["/by/mail/wait", "/by/sms/wait"]);

        let jobs = Vec::from_iter((0..90).zip(["Mail", "Sms", "Push"].into_iter().cycle()));
        let entries = Vec::from_iter(
            jobs.iter()
                .map(|(id, kind)| format!(r#""{id}":{{"{kind}":{{"tries":1}}}}"#)),
        );
        let unknown = jobs.iter().filter(|job| job.1 != "Push");
        let paths = Vec::from_iter(
            unknown.map(|(id, kind)| format!(r#"["jobs","{id}","{kind}","tries"]"#)),
        );
        let state = format!(r#"{{"jobs":{{{}}}}}"#, entries.join(","));
        assert_eq!(
            dropped(&state, &paths),
            ["/jobs/*/Mail/tries", "/jobs/*/Sms/tries"]
        );
    }
}
