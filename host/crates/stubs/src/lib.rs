//! Generates the typed clients that `coracle client` prints. Each is one source file that wraps a client library.
//!
//! A schema is untrusted input: a tenant writes it, and someone else may run the generated code. Text from a schema
//! must therefore pass through `names` for identifiers, or through `text` for literals and comments.

mod exact;
mod floats;
mod go;
mod model;
mod names;
mod native;
mod python;
mod text;
mod typescript;

use coracle_contract::Schema;

use model::Model;
pub use model::Types;

/// Generates a Python client with a synchronous class and an asyncio class.
pub fn python(fsm: &str, schema: &Schema) -> String {
    python::write(&Model::new(fsm, schema, Types::Plain))
}

/// Generates a TypeScript client.
pub fn typescript(fsm: &str, schema: &Schema) -> String {
    typescript::write(&Model::new(fsm, schema, Types::Plain))
}

/// Generates a Go client. The package name defaults to the name of the fsm.
pub fn go(fsm: &str, schema: &Schema, package: Option<&str>) -> String {
    go::write(&Model::new(fsm, schema, Types::Plain), package)
}

/// Like [`python()`], with native types such as `datetime`, and an event type for each topic.
pub fn native_python(fsm: &str, schema: &Schema) -> String {
    python::write(&Model::new(fsm, schema, Types::Native))
}

/// Like [`typescript()`], with native types such as `Date`, and an event type for each topic.
pub fn native_typescript(fsm: &str, schema: &Schema) -> String {
    typescript::write(&Model::new(fsm, schema, Types::Native))
}

/// Like [`go()`], with native types such as `time.Time`, and an event type for each topic.
pub fn native_go(fsm: &str, schema: &Schema, package: Option<&str>) -> String {
    go::write(&Model::new(fsm, schema, Types::Native), package)
}

/// Like [`native_python`], with sets and the declared types of map keys.
pub fn exact_python(fsm: &str, schema: &Schema) -> String {
    python::write(&Model::new(fsm, schema, Types::Exact))
}

/// Like [`native_typescript`], with sets, the declared types of map keys, and `bigint` in the type of a large integer.
pub fn exact_typescript(fsm: &str, schema: &Schema) -> String {
    typescript::write(&Model::new(fsm, schema, Types::Exact))
}

/// Like [`native_go`], with the declared types of map keys. A struct whose field order differs from the machine's
/// requires keyed literals.
pub fn exact_go(fsm: &str, schema: &Schema, package: Option<&str>) -> String {
    go::write(&Model::new(fsm, schema, Types::Exact), package)
}

/// Generates a Go client whose records send a received null back as null. Such records require keyed literals.
pub fn go_keeping_nulls(fsm: &str, schema: &Schema, package: Option<&str>, types: Types) -> String {
    let mut model = Model::new(fsm, schema, types);
    model.keeps_nulls = true;
    go::write(&model, package)
}

/// Returns a field whose null a Go client would replace by the default, unless [`go_keeping_nulls`] generates it.
pub fn go_field_that_loses_null(schema: &Schema, types: Types) -> Option<String> {
    go::nulls::field_that_loses_null(&Model::new("", schema, types))
}
