//! Writes the typed methods of an fsm, as one file on top of a client library: what `coracle client` prints.
//!
//! A tenant writes the schema, and somebody else runs the file. So each word of a schema reaches the file in one of
//! three ways: as an identifier from `names`, or as a literal or a comment from `text`.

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

use model::{Model, Types};

/// A client in Python, with a plain class and one for asyncio.
pub fn python(fsm: &str, schema: &Schema) -> String {
    python::write(&Model::new(fsm, schema, Types::Plain))
}

/// A client in TypeScript.
pub fn typescript(fsm: &str, schema: &Schema) -> String {
    typescript::write(&Model::new(fsm, schema, Types::Plain))
}

/// A client in Go. Its package is named after `package`, or else after the fsm.
pub fn go(fsm: &str, schema: &Schema, package: Option<&str>) -> String {
    go::write(&Model::new(fsm, schema, Types::Plain), package)
}

/// Like [`python()`], with the language's own types, and events that are typed by topic.
pub fn native_python(fsm: &str, schema: &Schema) -> String {
    python::write(&Model::new(fsm, schema, Types::Native))
}

/// Like [`typescript()`], with the language's own types, and events that are typed by topic.
pub fn native_typescript(fsm: &str, schema: &Schema) -> String {
    typescript::write(&Model::new(fsm, schema, Types::Native))
}

/// Like [`go()`], with the language's own types, and events that are typed by topic.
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

/// Like [`native_go`], with the declared types of map keys. A record whose fields have moved needs a keyed literal.
pub fn exact_go(fsm: &str, schema: &Schema, package: Option<&str>) -> String {
    go::write(&Model::new(fsm, schema, Types::Exact), package)
}
