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
mod replies;
mod text;
mod typescript;

use coracle_contract::Schema;

use model::Model;

/// Generates a Python client with a synchronous class and an asyncio class.
pub fn python(fsm: &str, schema: &Schema) -> String {
    python::write(&Model::new(fsm, schema))
}

/// Generates a TypeScript client.
pub fn typescript(fsm: &str, schema: &Schema) -> String {
    typescript::write(&Model::new(fsm, schema))
}

/// Generates a Go client. The package name defaults to the name of the fsm.
pub fn go(fsm: &str, schema: &Schema, package: Option<&str>) -> String {
    go::write(&Model::new(fsm, schema), package)
}
