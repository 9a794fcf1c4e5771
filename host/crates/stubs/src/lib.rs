//! Writes the typed methods of an fsm, as one file on top of a client library: what `coracle client` prints.
//!
//! A tenant writes the schema, and somebody else runs the file. So each word of a schema reaches the file in one of
//! three ways: as an identifier from `names`, or as a literal or a comment from `text`.

mod go;
mod model;
mod names;
mod python;
mod text;
mod typescript;

use coracle_contract::Schema;

use model::Model;

/// A client in Python, with a plain class and one for asyncio.
pub fn python(fsm: &str, schema: &Schema) -> String {
    python::write(&Model::new(fsm, schema))
}

/// A client in TypeScript.
pub fn typescript(fsm: &str, schema: &Schema) -> String {
    typescript::write(&Model::new(fsm, schema))
}

/// A client in Go. Its package is named after `package`, or else after the fsm.
pub fn go(fsm: &str, schema: &Schema, package: Option<&str>) -> String {
    go::write(&Model::new(fsm, schema), package)
}
