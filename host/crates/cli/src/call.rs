//! `coracle call`: calls a method of an fsm by name.

use std::fmt::Display;
use std::time::Duration;

use clap::Args;
use coracle_client::{Called, Fsm, QueryOptions, exact_code, parse_duration};
use coracle_contract::{Method, MethodKind, Schema};
use coracle_plugin_test::{Arguments, Invocation};
use serde_json::value::RawValue;

use super::failure::Exit;
use super::{Failure, Global, console, exact};

#[derive(Debug, Args)]
#[command(after_help = "\
Prints the result as JSON. With -o json, the output is {\"index\":I,\"result\":VALUE}. `coracle fsm show FSM`
lists the methods. VALUE is taken literally for a string parameter, and parsed as JSON otherwise. NAME:=JSON
is always parsed as JSON. A command is applied only once, even if the request is retried.

Examples:
  coracle call jobs push job='resize 7.png'
  coracle call jobs take --wait 30s
  coracle call shop order 'lines=[{\"item\":\"oar\",\"count\":2}]' note:=null")]
pub(super) struct Call {
    /// The name of the fsm
    fsm: String,
    /// The command or query method to call
    method: String,
    /// The method's arguments
    #[arg(value_name = "NAME=VALUE")]
    arguments: Vec<String>,
    /// The maximum time to wait if the method replies "not yet", e.g. 30s
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// An idempotency key: the command is not applied again if this key was already used
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
}

impl Call {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let fsm = match self.wait {
            Some(_) => global.discovering_client().await?.fsm(&self.fsm),
            None => global.client()?.fsm(&self.fsm),
        };
        let (fsm, name) = (fsm.waiting(self.wait.unwrap_or_default()), &self.method);
        let called: Called<Box<RawValue>> = match (self.validate(&fsm).await, &self.key) {
            (Ok((MethodKind::Query, given)), _) => {
                fsm.query(name, given, QueryOptions::default()).await?
            }
            (Ok((_, given)), Some(key)) => fsm.command_with_key(name, given, key).await?,
            (Ok((_, given)), None) => fsm.command(name, given).await?,
            (Err(validation_error), Some(key)) => {
                self.retry_with_key(&fsm, key, validation_error).await?
            }
            (Err(validation_error), None) => return Err(validation_error),
        };
        let (index, result) = (called.index, exact::line(&called.value));
        match global.json() {
            true => console::data(&format!(r#"{{"index":{index},"result":{result}}}"#)),
            false => console::data(&result),
        }
    }

    async fn validate(&self, fsm: &Fsm) -> Result<(MethodKind, Arguments), Failure> {
        let schema = schema(fsm).await?;
        let method = schema.find(&self.method);
        let method = method.map_err(|error| Failure::new(Exit::NotFound, error.to_string()))?;
        let call = Invocation::new(&self.method, &self.arguments);
        let given = call.map_err(argument_error(method))?.arguments(method);
        Ok((method.kind, given.map_err(argument_error(method))?))
    }

    /// Sends a call that failed local validation. An earlier plugin may have applied the call, in
    /// which case the node recognizes the idempotency key and returns the stored result.
    async fn retry_with_key(
        &self,
        fsm: &Fsm,
        key: &str,
        validation_error: Failure,
    ) -> Result<Called<Box<RawValue>>, Failure> {
        let schema = schema(fsm).await.ok();
        let method = schema
            .as_ref()
            .and_then(|schema| schema.find(&self.method).ok());
        let Ok(call) = Invocation::new(&self.method, &self.arguments) else {
            return Err(validation_error);
        };
        let given = call.unchecked(method);
        let called = fsm.command_with_key(&self.method, given, key).await;
        called.map_err(|error| match error.exact_code() {
            Some(exact_code::NO_METHODS | exact_code::UNKNOWN_METHOD | exact_code::BAD_CALL) => {
                validation_error
            }
            _ => error.into(),
        })
    }
}

/// Fetches the schema that describes an fsm's methods.
pub(super) async fn schema(fsm: &Fsm) -> Result<Schema, Failure> {
    let json: Box<RawValue> = fsm.schema_as().await?;
    let schema = Schema::decode(json.get().as_bytes());
    schema.map_err(|error| Failure::other(format!("the schema cannot be read: {error}")))
}

/// Returns a function that converts an argument error to a usage failure with the method's signature as its hint.
pub(super) fn argument_error<E: Display>(method: &Method) -> impl FnOnce(E) -> Failure {
    move |error| Failure::usage(error.to_string()).hint(&format!("the method is {method}"))
}
