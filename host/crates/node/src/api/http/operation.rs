//! API operations: an HTTP method and path, with a handler and metadata for [`openapi`](super::openapi).

use axum::handler::Handler;
use axum::routing::{MethodFilter, MethodRouter, on};
use coracle_driver::directory::Role;
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::{Api, HttpLimits, SETTINGS_BYTES};
use crate::api::admission::{AdmissionPolicy, Permission};

pub(super) const NO_TOKEN: Permission = Permission::Nothing;
pub(super) const MONITOR: Permission = Permission::Role(Role::Monitor);
pub(super) const READ: Permission = Permission::Role(Role::Read);
pub(super) const DEPLOY: Permission = Permission::Role(Role::Deploy);
pub(super) const ADMIN: Permission = Permission::Role(Role::Admin);
/// Requires a cluster admin, so that a tenant cannot raise its own share.
pub(super) const CLUSTER_ADMIN: Permission = Permission::Cluster(Role::Admin);
/// Requires `read` in any scope. The operation affects only the caller's own resources.
pub(super) const READ_IN_ANY_SCOPE: Permission = Permission::InAnyScope(Role::Read);
/// Accepts any valid token.
pub(super) const ANY_TOKEN: Permission = Permission::InAnyScope(Role::Monitor);
pub(super) const ADMIN_IN_ANY_SCOPE: Permission = Permission::InAnyScope(Role::Admin);
/// Requires `deploy` in any scope, because plugins and uploads belong to no fsm until one uses them.
pub(super) const UPLOAD: Permission = Permission::InAnyScope(Role::Deploy);

/// An HTTP endpoint.
#[derive(Clone)]
pub(super) struct Operation {
    /// The HTTP method, in lower case.
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) handler: MethodRouter<Api>,
    pub(super) policy: AdmissionPolicy,
    /// Whether the handler, rather than the middleware, authenticates the request and reads its body.
    pub(super) admits_itself: bool,
    /// A one-line description.
    pub(super) summary: &'static str,
    /// The schema of the query string.
    pub(super) query: Option<SchemaFn>,
    /// The supported request headers.
    pub(super) headers: &'static [&'static str],
    pub(super) body: Content,
    pub(super) answer: Content,
    /// The path to use instead, if this is a [former](super::former) one.
    pub(super) successor: Option<&'static str>,
}

/// Generates the schema of a type.
pub(super) type SchemaFn = fn(&mut SchemaGenerator) -> Schema;

/// The content of a request or response body.
#[derive(Clone, Copy)]
pub(super) enum Content {
    Nothing,
    Json(SchemaFn),
    /// JSON, or nothing for the defaults.
    OptionalJson(SchemaFn),
    /// Arbitrary bytes with this media type.
    Raw(&'static str),
    /// One command or answer, or a batch of them.
    Commands,
}

/// The media type of commands, plugins and snapshots.
pub(super) const OCTETS: &str = "application/octet-stream";

macro_rules! methods {
    ($($method:ident $filter:ident)*) => {$(
        /// Creates an operation with this HTTP method. By default, it needs a request slot.
        pub(super) fn $method<H: Handler<T, Api>, T: 'static>(
            needs: Permission,
            path: &'static str,
            handler: H,
            name: &'static str,
            summary: &'static str,
        ) -> Operation {
            Operation {
                method: stringify!($method),
                path,
                handler: on(MethodFilter::$filter, handler),
                policy: AdmissionPolicy {
                    // Commands and queries are in the log of their fsm, or change nothing.
                    recorded: stringify!($method) != "get"
                        && !matches!(needs, Permission::Nothing | Permission::Role(Role::Read | Role::Write)),
                    ..AdmissionPolicy::of(name, needs)
                },
                admits_itself: false,
                summary,
                query: None,
                headers: &[],
                body: Content::Nothing,
                answer: Content::Nothing,
                successor: None,
            }
        }
    )*};
}

methods! { get GET post POST put PUT delete DELETE patch PATCH }

impl Operation {
    /// Lets the operation run without a slot or a leader, for use during an outage.
    pub(super) fn open(mut self) -> Self {
        self.policy.gated = false;
        self
    }

    /// Excludes the operation from the audit trail, because a related operation is recorded instead.
    pub(super) fn unaudited(mut self) -> Self {
        self.policy.recorded = false;
        self
    }

    /// Declares that responses have an entity tag.
    pub(super) fn tagged(mut self) -> Self {
        self.policy.is_tagged = true;
        self
    }

    pub(super) fn query_params<T: JsonSchema>(mut self) -> Self {
        self.query = Some(SchemaGenerator::root_schema_for::<T>);
        self
    }

    pub(super) fn headers(mut self, headers: &'static [&'static str]) -> Self {
        self.headers = headers;
        self
    }

    pub(super) fn json_body<T: JsonSchema>(mut self) -> Self {
        self.body = Content::Json(SchemaGenerator::subschema_for::<T>);
        self
    }

    pub(super) fn optional_json_body<T: JsonSchema>(mut self) -> Self {
        self.body = Content::OptionalJson(SchemaGenerator::subschema_for::<T>);
        self
    }

    /// Raises the body size limit to `SETTINGS_BYTES`.
    pub(super) fn with_settings_limit(mut self) -> Self {
        self.policy.body_bytes = |_| SETTINGS_BYTES;
        self
    }

    /// Declares a binary body with the size limit `max_bytes`.
    pub(super) fn binary_body(mut self, max_bytes: fn(&HttpLimits) -> usize) -> Self {
        self.policy.body_bytes = max_bytes;
        self.body = Content::Raw(OCTETS);
        self
    }

    pub(super) fn json_response<T: JsonSchema>(mut self) -> Self {
        self.answer = Content::Json(SchemaGenerator::subschema_for::<T>);
        self
    }

    pub(super) fn binary_response(self) -> Self {
        self.text_response(OCTETS)
    }

    pub(super) fn text_response(mut self, media_type: &'static str) -> Self {
        self.answer = Content::Raw(media_type);
        self
    }
}
