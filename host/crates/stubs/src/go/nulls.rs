//! Generates the Go code with which a record sends a received null back instead of omitting it.

use super::has_valid_tag_names;
use crate::model::{Field, Record};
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
