//! Times commands and queries at the node that their client has asked. Only that node knows the principal and the whole wait,
//! and it sees a request once, however many leaders it is brought to.

use std::iter::repeat;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_client::Code;
use coracle_contract::method_of;
use coracle_proto::{GroupId, Index};
use tokio::sync::mpsc;

use crate::metrics::{CallKind, Metrics};
use crate::server::data::methods::Methods;
use crate::server::known::Known;
use crate::server::parts::Parts;
use crate::server::rpc::Failure;
use crate::server::rpc::reply::RunReply;
use crate::server::settings::Settings;

/// Slow commands that wait for their record; more are only counted.
pub(crate) const MAX_UNRECORDED: usize = 4096;

#[derive(Debug)]
pub(crate) struct Meter {
    known: Arc<Known>,
    methods: Arc<Methods>,
    settings: Arc<Settings>,
    metrics: Arc<Metrics>,
    slow: mpsc::Sender<Slow>,
}

/// What became of a call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Ending {
    pub(crate) problem: Option<Code>,
    pub(crate) index: Option<Index>,
    pub(crate) replayed: bool,
}

/// Commands of one request that were slow.
#[derive(Debug)]
pub(crate) struct Slow {
    pub(crate) group: GroupId,
    pub(crate) method: Option<String>,
    pub(crate) principal: String,
    pub(crate) count: u64,
    pub(crate) ending: Ending,
    pub(crate) took: Duration,
    /// Nanoseconds since the Unix epoch.
    pub(crate) time: u64,
}

/// Who has sent commands; queries leave no record, and need no name.
#[derive(Clone, Copy)]
pub(super) enum Sent<'a> {
    CommandsBy(&'a str),
    Queries,
}

/// A request in progress. It also counts if its client gives up.
pub(super) struct Metered<'a> {
    meter: &'a Meter,
    group: GroupId,
    sent: Sent<'a>,
    /// Empty once they are counted.
    bodies: &'a [Bytes],
    began: Instant,
}

impl Meter {
    pub(crate) fn new(parts: &Parts, methods: &Arc<Methods>) -> (Arc<Self>, mpsc::Receiver<Slow>) {
        let (slow, noticed) = mpsc::channel(MAX_UNRECORDED);
        let meter = Self {
            known: Arc::clone(&parts.known),
            methods: Arc::clone(methods),
            settings: Arc::clone(&parts.settings),
            metrics: Arc::clone(&parts.metrics),
            slow,
        };
        (Arc::new(meter), noticed)
    }

    pub(super) fn begin<'a>(
        &'a self,
        group: GroupId,
        sent: Sent<'a>,
        bodies: &'a [Bytes],
    ) -> Metered<'a> {
        Metered {
            meter: self,
            group,
            sent,
            bodies,
            began: Instant::now(),
        }
    }
}

impl Metered<'_> {
    /// All calls have ended in this way.
    pub(super) fn fail(&mut self, failure: &Failure) {
        self.end(repeat(failure.into()));
    }

    /// The first calls have ended in these ways; the client sends the others again. Neighbours that are alike count at once.
    pub(super) fn end(&mut self, endings: impl IntoIterator<Item = Ending>) {
        let (meter, group, took) = (self.meter, self.group, self.began.elapsed());
        let (kind, slow_for) = match self.sent {
            Sent::CommandsBy(principal) => (
                CallKind::Command,
                meter.settings.is_slow(took).then_some(principal),
            ),
            Sent::Queries => (CallKind::Query, None),
        };
        let schema = meter.methods.last_schema(group);
        let words = std::mem::take(&mut self.bodies)
            .iter()
            .map(|it| schema.as_ref().map(|_| method_of(it)));
        let mut calls = words.zip(endings).peekable();
        let mut groups = meter.metrics.methods.groups();
        let counted = groups.entry(group).or_default();
        while let Some(call @ (word, ending)) = calls.next() {
            let mut count = 1;
            while calls.next_if_eq(&call).is_some() {
                count += 1;
            }
            // Only a name from the schema is shown. Any other word is a client's data.
            let method = word.and_then(|it| Some(&schema.as_ref()?.method(it)?.name));
            counted
                .of(method.map_or("", String::as_str), kind)
                .count(count, ending.problem, took);
            let Some(principal) = slow_for else { continue };
            meter.metrics.methods.slow.inc_by(count);
            if let Ok(place) = meter.slow.try_reserve() {
                let (method, principal, time) = (
                    method.cloned(),
                    principal.to_owned(),
                    meter.known.time.now(),
                );
                place.send(Slow {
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

impl Drop for Metered<'_> {
    fn drop(&mut self) {
        if !self.bodies.is_empty() {
            self.end(repeat(Ending {
                problem: Some(Code::OutcomeUnknown),
                ..Ending::default()
            }));
        }
    }
}

impl Ending {
    pub(super) fn ok(index: Index, replayed: bool) -> Self {
        Self {
            problem: None,
            index: Some(index),
            replayed,
        }
    }
}

impl From<&Failure> for Ending {
    fn from(failure: &Failure) -> Self {
        Self {
            problem: Some(failure.code()),
            index: failure.index,
            replayed: failure.replayed,
        }
    }
}

impl From<&RunReply> for Ending {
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
