//! Generates the Go code for `--keep-nulls`, with which a record sends a received null back instead of omitting it.
//!
//! The record needs an additional field for that, which breaks unkeyed literals. Existing programs may contain such
//! literals, so this cannot be the default.

use std::collections::BTreeSet;

use super::has_valid_tag_names;
use crate::model::{Field, Model, Record, Shape};
use crate::text::{joined, quoted};

/// The methods of a record that keeps nulls. No field may have these names.
pub(super) const METHODS: &str = "MarshalJSON UnmarshalJSON";

/// The fields for which `nil` can mean either null or the machine's default.
fn ambiguous_fields(record: &Record) -> impl Iterator<Item = &Field> {
    let fields = record.fields.iter();
    fields.filter(|field| field.optional && field.shape.allows_null())
}

/// Whether a record is a struct with an optional, nullable field.
pub(super) fn is_ambiguous(record: &Record) -> bool {
    has_valid_tag_names(record) && ambiguous_fields(record).next().is_some()
}

/// Adds the field and the methods that keep nulls to the declaration of a struct.
pub(super) fn tracked(structure: &str, name: &str, record: &Record) -> String {
    let fields = structure.strip_suffix("}\n").unwrap_or(structure);
    let nullable = ambiguous_fields(record).map(|field| quoted(&field.name));
    format!(
        "{fields}\n\treceived receivedNames\n}}\n\n\
         func (r {name}) MarshalJSON() ([]byte, error) {{\n\ttype plain {name}\n\
         \treturn r.received.marshal(plain(r))\n}}\n\n\
         func (r *{name}) UnmarshalJSON(data []byte) error {{\n\ttype plain {name}\n\
         \treturn r.received.unmarshal(data, (*plain)(r), {})\n}}\n",
        joined(nullable, ", ")
    )
}

/// Returns an optional, nullable field of a record that a client can both receive and send, as `Record.field`.
pub(crate) fn field_that_loses_null(model: &Model) -> Option<String> {
    let params = model.methods.iter().flat_map(|method| &method.params);
    let sent = records_in(model, params.flatten().map(|param| &param.shape).collect());
    let results = model.methods.iter().map(|method| &method.result);
    let received = records_in(model, results.chain(model.topics.values()).collect());
    let mut records = sent.intersection(&received).map(|at| &model.records[*at]);
    let record = records.find(|record| is_ambiguous(record))?;
    let field = ambiguous_fields(record).next()?;
    Some(format!("{}.{}", record.name, field.name))
}

/// Returns the indexes of the records that these shapes contain at any depth.
fn records_in<'a>(model: &'a Model, mut pending: Vec<&'a Shape>) -> BTreeSet<usize> {
    let mut found = BTreeSet::new();
    while let Some(shape) = pending.pop() {
        match shape {
            Shape::List(item) | Shape::Set(item) | Shape::Map(item) | Shape::Keyed(_, item) => {
                pending.push(item);
            }
            Shape::Tuple(parts) => pending.extend(parts),
            Shape::Record(at) if found.insert(*at) => {
                pending.extend(model.records[*at].fields.iter().map(|field| &field.shape));
            }
            // Any other union is plain JSON in Go.
            _ => pending.extend(shape.nullable()),
        }
    }
    found
}
