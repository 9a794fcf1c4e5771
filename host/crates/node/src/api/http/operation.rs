//! Operations: a method on a path, what serves it, and what [`openapi`](super::openapi) says of it.

use axum::handler::Handler;
use axum::routing::{MethodFilter, MethodRouter, on};
use coracle_driver::directory::Role;
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::{Api, HttpLimits, SETTINGS_BYTES};
use crate::api::admission::{Entrance, Needs};

pub(super) const NOTHING: Needs = Needs::Nothing;
pub(super) const MONITOR: Needs = Needs::Role(Role::Monitor);
pub(super) const READ: Needs = Needs::Role(Role::Read);
pub(super) const DEPLOY: Needs = Needs::Role(Role::Deploy);
pub(super) const ADMIN: Needs = Needs::Role(Role::Admin);
/// Nobody gives himself more of the cluster.
pub(super) const CLUSTER_ADMIN: Needs = Needs::Cluster(Role::Admin);
/// What is shown or changed is only what is the caller's.
pub(super) const SOMEWHERE: Needs = Needs::Somewhere(Role::Read);
/// What is shown is no secret to anybody who has a token.
pub(super) const ANY_TOKEN: Needs = Needs::Somewhere(Role::Monitor);
pub(super) const ADMIN_SOMEWHERE: Needs = Needs::Somewhere(Role::Admin);
/// Plugins and uploads belong to no fsm until one uses them.
pub(super) const UPLOAD: Needs = Needs::Somewhere(Role::Deploy);

/// One operation.
#[derive(Clone)]
pub(super) struct Operation {
    /// In lower case.
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) handler: MethodRouter<Api>,
    pub(super) entrance: Entrance,
    /// Its handler sees who asks and reads the body, which is otherwise done before it.
    pub(super) admits_itself: bool,
    /// What it does, in one line.
    pub(super) summary: &'static str,
    /// What may stand behind the question mark.
    pub(super) query: Option<Draw>,
    /// Headers of the request that mean something to it.
    pub(super) headers: &'static [&'static str],
    pub(super) body: Content,
    pub(super) answer: Content,
    /// The path to use instead, if this is a [former](super::former) one.
    pub(super) successor: Option<&'static str>,
}

/// Draws the schema of a type.
pub(super) type Draw = fn(&mut SchemaGenerator) -> Schema;

/// What a request or an answer carries.
#[derive(Clone, Copy)]
pub(super) enum Content {
    Nothing,
    Json(Draw),
    /// JSON, or nothing for the defaults.
    OptionalJson(Draw),
    /// Anything, under this media type.
    Raw(&'static str),
    /// One command or answer, or a batch of them.
    Commands,
}

/// The media type of commands, plugins and snapshots.
pub(super) const OCTETS: &str = "application/octet-stream";

macro_rules! methods {
    ($($method:ident $filter:ident)*) => {$(
        /// An operation of this method. It takes a place among the requests in progress.
        pub(super) fn $method<H: Handler<T, Api>, T: 'static>(
            needs: Needs,
            path: &'static str,
            handler: H,
            name: &'static str,
            summary: &'static str,
        ) -> Operation {
            Operation {
                method: stringify!($method),
                path,
                handler: on(MethodFilter::$filter, handler),
                entrance: Entrance {
                    // Commands and queries are in the log of their fsm, or change nothing.
                    recorded: stringify!($method) != "get"
                        && !matches!(needs, Needs::Nothing | Needs::Role(Role::Read | Role::Write)),
                    ..Entrance::of(name, needs)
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
    /// It takes no place, and a node does it that knows of no leader: an operator needs it then.
    pub(super) fn open(mut self) -> Self {
        self.entrance.gated = false;
        self
    }

    /// The audit trail needs no entry for it: another operation says what it was for.
    pub(super) fn unrecorded(mut self) -> Self {
        self.entrance.recorded = false;
        self
    }

    /// Its answers have an entity tag.
    pub(super) fn tagged(mut self) -> Self {
        self.entrance.is_tagged = true;
        self
    }

    pub(super) fn asks<T: JsonSchema>(mut self) -> Self {
        self.query = Some(SchemaGenerator::root_schema_for::<T>);
        self
    }

    pub(super) fn headers(mut self, headers: &'static [&'static str]) -> Self {
        self.headers = headers;
        self
    }

    pub(super) fn takes<T: JsonSchema>(mut self) -> Self {
        self.body = Content::Json(SchemaGenerator::subschema_for::<T>);
        self
    }

    pub(super) fn may_take<T: JsonSchema>(mut self) -> Self {
        self.body = Content::OptionalJson(SchemaGenerator::subschema_for::<T>);
        self
    }

    /// Its JSON may be longer than that of others.
    pub(super) fn takes_settings(mut self) -> Self {
        self.entrance.body_bytes = |_| SETTINGS_BYTES;
        self
    }

    /// It takes bytes, at most so many.
    pub(super) fn takes_bytes(mut self, most: fn(&HttpLimits) -> usize) -> Self {
        self.entrance.body_bytes = most;
        self.body = Content::Raw(OCTETS);
        self
    }

    pub(super) fn answers<T: JsonSchema>(mut self) -> Self {
        self.answer = Content::Json(SchemaGenerator::subschema_for::<T>);
        self
    }

    pub(super) fn answers_bytes(self) -> Self {
        self.answers_text(OCTETS)
    }

    pub(super) fn answers_text(mut self, media_type: &'static str) -> Self {
        self.answer = Content::Raw(media_type);
        self
    }
}
