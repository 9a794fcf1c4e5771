//! Resolves script lines to commands and queries, using the schema and the current variables.

use std::sync::Arc;

use coracle_contract::{MethodKind, Schema};

use crate::escape::{Extent, read};
use crate::history::Kind;
use crate::invocation::{CallError, Invocation};
use crate::kept::{Form, Kept};

/// The placeholder that `fill` replaces with a sequence number.
pub(crate) const NUMBER: &str = "%n";

/// An `apply`, `query` or `call` line, split into its keyword and the remaining text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) verb: Verb,
    pub(crate) text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    Apply,
    Query,
    /// A method call. The schema determines whether it is a command or a query.
    Call,
}

impl Request {
    /// Returns the kind of call and the bytes to send.
    pub(crate) fn resolve(
        &self,
        kept: &Kept,
        schema: Option<&Schema>,
    ) -> Result<(Kind, Vec<u8>), CallError> {
        let kind = match self.verb {
            Verb::Apply => Kind::Command,
            Verb::Query => Kind::Query,
            Verb::Call => return self.call(kept, schema.ok_or(CallError::NoMethods)?),
        };
        let text = kept.insert(&self.text, Form::Mixed)?;
        Ok((kind, read(&text, Extent::All)))
    }

    fn call(&self, kept: &Kept, schema: &Schema) -> Result<(Kind, Vec<u8>), CallError> {
        let invocation = Invocation::parse(&self.text, kept)?;
        let method = schema.find(invocation.method())?;
        let kind = match method.kind {
            MethodKind::Query => Kind::Query,
            _ => Kind::Command,
        };
        let text = format!("{} {}", method.name, invocation.arguments(method)?);
        Ok((kind, text.into_bytes()))
    }

    fn numbered(&self, number: u64) -> Self {
        Self {
            verb: self.verb,
            text: self.text.replace(NUMBER, &number.to_string()),
        }
    }
}

/// A series of numbered commands that grow the state.
#[derive(Debug, Clone)]
pub(crate) struct Fill {
    pub(crate) count: u64,
    request: Request,
    kept: Kept,
    schema: Option<Arc<Schema>>,
}

impl Fill {
    pub(crate) fn new(count: u64, template: &str, kept: Kept, schema: Option<Arc<Schema>>) -> Self {
        // For a machine without methods, `call` is part of the command instead of a keyword.
        let (verb, text) = match Invocation::behind_call(template).filter(|_| schema.is_some()) {
            Some(call) => (Verb::Call, call.to_owned()),
            None => (Verb::Apply, template.to_owned()),
        };
        Self {
            count,
            request: Request { verb, text },
            kept,
            schema,
        }
    }

    /// Returns a representative command, for validation and reports.
    pub(crate) fn sample(&self) -> Result<Vec<u8>, CallError> {
        match self.request.verb {
            Verb::Call => self.resolve(&self.request.numbered(1)),
            _ => self.resolve(&self.request),
        }
    }

    /// Returns the command with the given number. If it cannot be resolved, returns the raw text for the machine to
    /// refuse.
    pub(crate) fn command(&self, number: u64) -> Vec<u8> {
        let request = self.request.numbered(number);
        let resolved = self.resolve(&request);
        resolved.unwrap_or_else(|_| request.text.into_bytes())
    }

    fn resolve(&self, request: &Request) -> Result<Vec<u8>, CallError> {
        Ok(request.resolve(&self.kept, self.schema.as_deref())?.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fill_is_a_call_only_for_a_machine_with_methods() {
        let schema = br#"{"methods":[{"name":"put","kind":"command","params":[
            {"name":"key","type":{"type":"string"}},{"name":"n","type":{"type":"integer"}}]}]}"#;
        let schema = Arc::new(Schema::decode(schema).expect("a schema"));
        let third = |text, schema| Fill::new(5, text, Kept::default(), schema).command(3);
        let call = "call put key=%n n=%n";
        assert_eq!(third(call, Some(schema)), br#"put {"key":"3","n":3}"#);
        assert_eq!(third(call, None), b"call put key=3 n=3");
        assert_eq!(third(r#"[%n,"\t"]"#, None), br#"[3,"\t"]"#);
    }
}
