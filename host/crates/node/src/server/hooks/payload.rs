//! Encodes a message as a signed Standard Webhooks request.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use coracle_contract::well_formed;
use coracle_driver::directory::Hook;
use coracle_driver::links::Queued;
use data_encoding::BASE64;
use http_body_util::Full;
use hyper::{Request, header};
use serde::de::IgnoredAny;
use serde_json::Value;

use super::error::DeliveryError;

/// A validated message. It borrows its data, since many requests may be waiting for a slot.
#[derive(Debug)]
pub(super) struct Payload<'a> {
    message: &'a Queued,
    method: &'a str,
    arguments: &'a str,
}

impl<'a> Payload<'a> {
    /// Validates a message. The arguments must be a single JSON value, or a guest could inject members next to `data`.
    pub(super) fn parse(message: &'a Queued) -> Result<Self, DeliveryError> {
        let call = str::from_utf8(&message.command).map_err(|_| DeliveryError::Malformed)?;
        let (method, arguments) = call.split_once(' ').unwrap_or((call, ""));
        let arguments = match arguments.trim_ascii() {
            "" => "{}",
            arguments => arguments,
        };
        if method.is_empty() || serde_json::from_str::<IgnoredAny>(arguments).is_err() {
            return Err(DeliveryError::Malformed);
        }
        Ok(Self {
            message,
            method,
            arguments,
        })
    }

    /// Builds the body. It is identical on every attempt, because servers compare bodies that share an idempotency key.
    fn body(&self) -> Vec<u8> {
        let sent = UNIX_EPOCH + Duration::from_nanos(self.message.time);
        let (method, sent) = (
            Value::from(self.method),
            humantime::format_rfc3339_micros(sent),
        );
        let head = format!(r#"{{"type":{method},"timestamp":"{sent}","data":"#);
        [
            head.as_bytes(),
            &well_formed(self.arguments.as_bytes()),
            b"}",
        ]
        .concat()
    }

    pub(super) fn request(
        &self,
        hook: &Hook,
        now: SystemTime,
    ) -> Result<Request<Full<Bytes>>, DeliveryError> {
        let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        let (id, body) = (self.message.id.to_string(), self.body());
        let prefix = format!("{id}.{}.", now.as_secs());
        let secrets = hook.secrets(u64::try_from(now.as_nanos()).unwrap_or(u64::MAX));
        let tags = secrets.map(|secret| secret.sign(&[prefix.as_bytes(), &body]));
        let signatures =
            Vec::from_iter(tags.map(|tag| format!("v1,{}", BASE64.encode(tag.as_ref()))));
        Request::post(hook.url.secret_path())
            .header(header::HOST, hook.url.authority())
            .header(header::USER_AGENT, "coracle")
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::ACCEPT_ENCODING, "identity")
            .header("idempotency-key", &id)
            .header("webhook-id", &id)
            .header("webhook-timestamp", now.as_secs())
            .header("webhook-signature", signatures.join(" "))
            .body(Full::from(body))
            .map_err(|_| DeliveryError::BadUrl)
    }
}
