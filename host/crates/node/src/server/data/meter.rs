//! Times commands and queries on the node that received them from the client. Only that node knows the principal and
//! the total latency, and it counts a request once even if it is forwarded to several leaders.

use std::iter::repeat;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_client::Code;
use coracle_contract::method_of;
use coracle_proto::{GroupId, Index};
use tokio::sync::mpsc;

use crate::metrics::{CallKind, Metrics};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::data::methods::Methods;
use crate::server::rpc::Failure;
use crate::server::rpc::reply::RunReply;
use crate::server::settings::Settings;

/// The maximum number of slow commands queued for recording. Further ones are only counted.
pub(crate) const MAX_UNRECORDED: usize = 4096;

#[derive(Debug)]
pub(crate) struct Meter {
    cluster: Arc<ClusterView>,
    methods: Arc<Methods>,
    settings: Arc<Settings>,
    metrics: Arc<Metrics>,
    slow: mpsc::Sender<SlowRequest>,
}

/// The outcome of a call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct CallOutcome {
    pub(crate) problem: Option<Code>,
    pub(crate) index: Option<Index>,
    pub(crate) replayed: bool,
}

/// The slow commands of one request.
#[derive(Debug)]
pub(crate) struct SlowRequest {
    pub(crate) group: GroupId,
    pub(crate) method: Option<String>,
    pub(crate) principal: String,
    pub(crate) count: u64,
    pub(crate) ending: CallOutcome,
    pub(crate) took: Duration,
    /// Nanoseconds since the Unix epoch.
    pub(crate) time: u64,
}

/// The kind of a request. Only commands carry a principal, because slow queries are not recorded.
#[derive(Clone, Copy)]
pub(super) enum RequestKind<'a> {
    CommandsBy(&'a str),
    Queries,
}

/// A request in progress. It is counted even if the client cancels it.
pub(super) struct RequestTimer<'a> {
    meter: &'a Meter,
    group: GroupId,
    sent: RequestKind<'a>,
    /// The calls of the request. Empty once they have been counted.
    bodies: &'a [Bytes],
    began: Instant,
}

impl Meter {
    pub(crate) fn new(
        parts: &Components,
        methods: &Arc<Methods>,
    ) -> (Arc<Self>, mpsc::Receiver<SlowRequest>) {
        let (slow, receiver) = mpsc::channel(MAX_UNRECORDED);
        let meter = Self {
            cluster: Arc::clone(&parts.cluster),
            methods: Arc::clone(methods),
            settings: Arc::clone(&parts.settings),
            metrics: Arc::clone(&parts.metrics),
            slow,
        };
        (Arc::new(meter), receiver)
    }

    pub(super) fn begin<'a>(
        &'a self,
        group: GroupId,
        sent: RequestKind<'a>,
        bodies: &'a [Bytes],
    ) -> RequestTimer<'a> {
        RequestTimer {
            meter: self,
            group,
            sent,
            bodies,
            began: Instant::now(),
        }
    }
}

impl RequestTimer<'_> {
    /// Records the same failure for all calls.
    pub(super) fn fail(&mut self, failure: &Failure) {
        self.end(repeat(failure.into()));
    }

    /// Records the outcomes of the leading calls; the client resends the rest. Adjacent calls with the same method and
    /// outcome are counted together.
    pub(super) fn end(&mut self, endings: impl IntoIterator<Item = CallOutcome>) {
        let (meter, group, took) = (self.meter, self.group, self.began.elapsed());
        let (kind, slow_principal) = match self.sent {
            RequestKind::CommandsBy(principal) => (
                CallKind::Command,
                meter.settings.is_slow(took).then_some(principal),
            ),
            RequestKind::Queries => (CallKind::Query, None),
        };
        let schema = meter.methods.last_schema(group);
        let method_names = std::mem::take(&mut self.bodies)
            .iter()
            .map(|body| schema.as_ref().map(|_| method_of(body)));
        let mut calls = method_names.zip(endings).peekable();
        let mut groups = meter.metrics.methods.groups();
        let counted = groups.entry(group).or_default();
        while let Some(call @ (method_name, ending)) = calls.next() {
            let mut count = 1;
            while calls.next_if_eq(&call).is_some() {
                count += 1;
            }
            // Use only method names from the schema as labels. Anything else is client data.
            let method = method_name.and_then(|name| Some(&schema.as_ref()?.method(name)?.name));
            counted
                .of(method.map_or("", String::as_str), kind)
                .count(count, ending.problem, took);
            let Some(principal) = slow_principal else {
                continue;
            };
            meter.metrics.methods.slow.inc_by(count);
            if let Ok(permit) = meter.slow.try_reserve() {
                let (method, principal, time) = (
                    method.cloned(),
                    principal.to_owned(),
                    meter.cluster.time.now(),
                );
                permit.send(SlowRequest {
                    group,
                    method,
                    principal,
                    count,
                    ending,
                    took,
                    time,
                });
            }
        }
    }
}

impl Drop for RequestTimer<'_> {
    fn drop(&mut self) {
        if !self.bodies.is_empty() {
            self.end(repeat(CallOutcome {
                problem: Some(Code::OutcomeUnknown),
                ..CallOutcome::default()
            }));
        }
    }
}

impl CallOutcome {
    pub(super) fn ok(index: Index, replayed: bool) -> Self {
        Self {
            problem: None,
            index: Some(index),
            replayed,
        }
    }
}

impl From<&Failure> for CallOutcome {
    fn from(failure: &Failure) -> Self {
        Self {
            problem: Some(failure.code()),
            index: failure.index,
            replayed: failure.replayed,
        }
    }
}

impl From<&RunReply> for CallOutcome {
    fn from(reply: &RunReply) -> Self {
        match reply {
            RunReply::Ok {
                index, replayed, ..
            } => Self::ok(*index, *replayed),
            RunReply::Refused { index, .. } => Self {
                problem: Some(Code::Refused),
                ..Self::ok(*index, false)
            },
            RunReply::Failed(failure, _) => Self::from(&**failure),
            RunReply::Forgotten { .. } => Self::default(),
        }
    }
}
