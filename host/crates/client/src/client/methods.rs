//! Calls the methods of an fsm, and retries calls that return "not yet".

use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::send::Call;
use super::waiter::Waiter;
use super::{Client, Consistency, QueryOptions, fsm_path};
use crate::{ClientError, FsmTable, FsmTimers, exact_code, header};

/// A handle for an fsm's methods and events, returned by [`Client::fsm`]. Cloning is cheap.
#[derive(Debug, Clone)]
pub struct Fsm {
    pub(super) client: Client,
    pub(super) name: String,
    wait: Duration,
}

/// The result of a method call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Called<T> {
    /// The method's return value.
    pub value: T,
    /// The log index of the command, or the last index that the query reflects. A [watch](Fsm::watch) can start from
    /// this index.
    pub index: u64,
}

impl Client {
    /// Returns a handle for the methods and events of an fsm. Does not contact the cluster.
    pub fn fsm(&self, name: &str) -> Fsm {
        Fsm {
            client: self.clone(),
            name: name.to_owned(),
            wait: Duration::ZERO,
        }
    }
}

impl Fsm {
    /// Returns a handle whose commands and queries are retried for up to `wait` while their method returns "not yet".
    #[must_use]
    pub fn waiting(&self, wait: Duration) -> Self {
        Self {
            wait,
            ..self.clone()
        }
    }

    /// Calls a command method exactly once. `arguments` is a struct or map with one field per argument, or `()` if
    /// there are none.
    ///
    /// # Errors
    ///
    /// As for [`Client::apply`]. Use [`ClientError::exact_code`] to distinguish the kinds of refusal.
    pub async fn command<T: DeserializeOwned>(
        &self,
        method: &str,
        arguments: impl Serialize,
    ) -> Result<Called<T>, ClientError> {
        let command = command(method, &encode_arguments(arguments)?)?;
        let mut waiter = Waiter::new(self, self.wait);
        loop {
            let applied = self
                .client
                .apply_until(&self.name, command.clone(), waiter.until());
            let error = match applied.await {
                Ok(applied) => return self.decode_result(&applied.reply, applied.index),
                Err(error) => error,
            };
            if !Box::pin(waiter.should_retry(&error, false)).await? {
                return Err(error);
            }
        }
    }

    /// Calls a command method with the caller's idempotency key. If the call [waits](Self::waiting), the node retries
    /// the command and records only the final outcome under the key.
    ///
    /// # Errors
    /// As for [`Client::apply_with_key`].
    pub async fn command_with_key<T: DeserializeOwned>(
        &self,
        method: &str,
        arguments: impl Serialize,
        key: &str,
    ) -> Result<Called<T>, ClientError> {
        let mut call = self.build_call(method, arguments, self.client.inner.timeout)?;
        call.set_key(key)?;
        call.fsm = Some(self.name.clone());
        let waiter = Waiter::new(self, self.wait);
        (call.long_poll_until, call.waits_until) = (waiter.until(), waiter.until());
        let reply = self.client.send(&call).await?;
        self.decode_result(&reply.body, reply.index()?)
    }

    /// Calls a query method.
    ///
    /// # Errors
    ///
    /// As for [`Client::query`]. Use [`ClientError::exact_code`] to distinguish an invalid call from a refusal.
    pub async fn query<T: DeserializeOwned>(
        &self,
        method: &str,
        arguments: impl Serialize,
        options: QueryOptions,
    ) -> Result<Called<T>, ClientError> {
        let query = command(method, &encode_arguments(&arguments)?)?;
        let mut waiter = Waiter::new(self, self.wait);
        loop {
            let error = match self.client.query(&self.name, query.clone(), options).await {
                Ok(queried) => return self.decode_result(&queried.reply, queried.index),
                Err(error) => error,
            };
            match error.exact_code() {
                Some("refused" | exact_code::BAD_CALL) => {
                    return Err(self
                        .validate_query(method, arguments)
                        .await
                        .unwrap_or(error));
                }
                _ if Box::pin(waiter.should_retry(&error, true)).await? => {}
                _ => return Err(error),
            }
        }
    }

    /// Validates a failed query against the schema, and returns the validation error, if any. Plugins from earlier
    /// releases report an invalid query as an ordinary refusal.
    async fn validate_query(&self, method: &str, arguments: impl Serialize) -> Option<ClientError> {
        let mut call = self
            .build_call(method, arguments, self.client.inner.timeout)
            .ok()?;
        (call.repeatable, call.read_only) = (true, true);
        // This header prevents the node from running the method if it is a command.
        call.set_header(header::CONSISTENCY, Consistency::Stale.word())
            .ok()?;
        let error = self.client.send(&call).await.err()?;
        let is_bad = matches!(
            error.exact_code(),
            Some(exact_code::BAD_CALL | exact_code::UNKNOWN_METHOD)
        );
        is_bad.then_some(error)
    }

    /// Returns the schema of the fsm's methods and topics. See `docs/reference/contract.md` for the format.
    ///
    /// # Errors
    ///
    /// [`exact_code::NO_METHODS`] if the fsm has no methods.
    pub async fn schema(&self) -> Result<Value, ClientError> {
        self.schema_as().await
    }

    /// Reads the [schema](Self::schema) as the given type. Unlike a `Value`, that type can keep the order of fields.
    ///
    /// # Errors
    /// [`exact_code::NO_METHODS`] if the fsm has no methods.
    pub async fn schema_as<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        self.client.get(fsm_path(&self.name, "/schema")?).await
    }

    /// Returns the fsm's timer counts and recent timer failures.
    ///
    /// # Errors
    ///
    /// [`exact_code::NO_METHODS`] if the fsm has no methods.
    pub async fn timers(&self) -> Result<FsmTimers, ClientError> {
        self.client.get(fsm_path(&self.name, "/timers")?).await
    }

    /// Returns the fsm's non-empty tables and indexes, from the most up-to-date reachable replica. Works without a
    /// leader.
    ///
    /// # Errors
    ///
    /// Fails if the fsm does not exist or no node responds.
    pub async fn tables(&self) -> Result<Vec<FsmTable>, ClientError> {
        #[derive(Deserialize)]
        struct Stats {
            fsms: Vec<FsmStats>,
        }
        #[derive(Deserialize)]
        struct FsmStats {
            #[serde(default)]
            tables: Vec<FsmTable>,
        }
        let path = format!("/v1/stats?fsm={}", percent_encode(&self.name));
        let stats: Stats = self.client.get(path).await?;
        Ok(stats.fsms.into_iter().flat_map(|fsm| fsm.tables).collect())
    }

    fn build_call(
        &self,
        method: &str,
        arguments: impl Serialize,
        limit: Duration,
    ) -> Result<Call, ClientError> {
        let path = fsm_path(&self.name, &format!("/call/{}", percent_encode(method)))?;
        let mut call = Call::new(Method::POST, path, limit);
        call.body = encode_arguments(arguments)?.into();
        call.set_header("content-type", "application/json")?;
        Ok(call)
    }

    fn decode_result<T: DeserializeOwned>(
        &self,
        reply: &[u8],
        index: u64,
    ) -> Result<Called<T>, ClientError> {
        let value = super::decode::value(reply).map_err(|error| {
            let reason = format!(
                "the method has succeeded, but its result does not match the requested type: {error}"
            );
            let inner = &self.client.inner;
            ClientError::Protocol(inner.connections.attempt(inner.current(), &reason))
        })?;
        Ok(Called { value, index })
    }
}

/// Serializes the arguments as a JSON object.
fn encode_arguments(arguments: impl Serialize) -> Result<String, ClientError> {
    let invalid = |why: String| ClientError::Request(format!("invalid arguments: {why}"));
    match serde_json::to_string(&arguments).map_err(|error| invalid(error.to_string()))? {
        none if none == "null" => Ok("{}".into()),
        object if object.starts_with('{') => Ok(object),
        _ => Err(invalid(
            "expected a struct or map with one field per argument".into(),
        )),
    }
}

fn command(method: &str, arguments: &str) -> Result<Bytes, ClientError> {
    match !method.is_empty() && percent_encode(method) == method {
        true => Ok(format!("{method} {arguments}").into()),
        false => Err(ClientError::Request(format!(
            "{method:?} is not a valid method name"
        ))),
    }
}

/// Percent-encodes `text` for a path segment or query string.
pub(super) fn percent_encode(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'_' | b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => encoded.push(byte.into()),
            _ => _ = write!(encoded, "%{byte:02X}"),
        }
    }
    encoded
}
