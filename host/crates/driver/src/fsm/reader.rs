//! Readers answer queries on *query instances*, so that the instance that applies never sees them (docs/images.md).
//!
//! A query instance is a fork of the newest image, or where there is none a second instance with the same beginning. It is
//! fed the entries since then, takes every verdict from the live instance and runs with slack limits. If it fails where the
//! live one did not, that is counted and it is made anew; it is never taken for divergence.
//!
//! Even a query that changes no state changes memory, and with it what later commands do: the order of a map in Go, say.
//! So an imaged query instance undoes its queries before it is fed the next entry.

use std::sync::Arc;

use coracle_contract::{Explanation, FailureClass, Fault, HitLimit, Limits, Reply};
use coracle_proto::{GroupId, Index, Instant};

use super::base::Base;
use super::instance::Frozen;
use super::options::{ReaderOptions, WorkerContext};
use super::shared::{Published, QueryInstance, Target};
use super::status::WorkerState;
use super::stop::{StepError, Stop};
use crate::operations::FROZEN;

/// Answers queries of one group; belongs to one thread, not necessarily the worker's. A group may have several.
#[derive(Debug, Clone)]
pub struct Reader {
    group: GroupId,
    context: WorkerContext,
    published: Published,
    options: ReaderOptions,
    /// The last query instance was lost to a failure: making another one without an image is rationed.
    lost: bool,
    ration: Ration,
    status: ReaderStatus,
}

/// The clocks of the node that answers a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Clocks {
    /// From any origin.
    pub monotonic: Instant,
    /// Nanoseconds since the Unix epoch. The guest sees this time, unless the last entry has a later one.
    pub wall: u64,
}

/// Rebuilds that are allowed now.
#[derive(Debug, Clone)]
struct Ration {
    left: u32,
    since: Instant,
}

/// A picture of a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReaderStatus {
    /// Query instances made.
    pub starts: u64,
    /// Query instances that failed where the live instance did not.
    pub differences: u64,
    /// Queries that failed in the guest.
    pub failed_queries: u64,
    /// Fuel of queries and of the entries that were applied for them. A query that failed counts as all that it might
    /// have used.
    pub fuel: u64,
}

/// Why a query has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// The query trapped or broke a limit. The client's error; nothing happened.
    #[error("the query failed: {class:?}")]
    Failed {
        /// How.
        class: FailureClass,
        /// For whoever wrote the machine.
        detail: Explanation,
    },
    /// A fault of this node halted the fsm here.
    #[error("halted on this node: {reason}")]
    Halted {
        /// Which.
        reason: String,
    },
    /// There is no state to ask.
    #[error("unavailable: {reason}")]
    Unavailable {
        /// Why.
        reason: String,
    },
    /// This replica has not applied the index asked for.
    #[error("applied up to {applied}, index {wanted} was asked for")]
    Behind {
        /// Its applied index.
        applied: Index,
        /// What was asked for.
        wanted: Index,
    },
    /// Queries fail too often, or the state is being replaced: try again later.
    #[error("busy: {reason}")]
    Busy {
        /// Why.
        reason: String,
    },
}

impl Reader {
    /// A reader for the group of the worker that publishes this. It holds no instance before its
    /// first query.
    pub fn new(
        group: GroupId,
        context: WorkerContext,
        published: Published,
        options: ReaderOptions,
    ) -> Self {
        Self {
            group,
            context,
            published,
            lost: false,
            ration: Ration {
                left: options.rebuild_burst,
                since: Instant::default(),
            },
            options,
            status: ReaderStatus::default(),
        }
    }

    /// Asks the state at the applied index, which must be at least `min_index`; says at which index
    /// it was asked. `caller`: who asks, if that is known.
    pub fn query(
        &mut self,
        now: Clocks,
        min_index: Index,
        request: &[u8],
        caller: Option<&[u8]>,
    ) -> Result<(Index, Reply), QueryError> {
        self.check_not_frozen()?;
        let query_instance = self.follow(now.monotonic, min_index)?;
        self.ask(query_instance, now.wall, request, caller)
    }

    /// Like [`query`](Self::query), for one that came together with the last: the state that was fresh enough for that one
    /// answers, whatever was applied since.
    pub fn query_too(
        &mut self,
        now: Clocks,
        min_index: Index,
        request: &[u8],
        caller: Option<&[u8]>,
    ) -> Result<(Index, Reply), QueryError> {
        self.check_not_frozen()?;
        match self.published.query_instance_at(min_index) {
            Some(query_instance) => self.ask(query_instance, now.wall, request, caller),
            None => self.query(now, min_index, request, caller),
        }
    }

    /// Other members of a restore may already serve their restored states, which this fsm's old one would contradict.
    fn check_not_frozen(&self) -> Result<(), QueryError> {
        match self.published.refuses_queries() {
            true => Err(QueryError::Unavailable {
                reason: FROZEN.into(),
            }),
            false => Ok(()),
        }
    }

    fn ask(
        &mut self,
        mut query_instance: QueryInstance,
        wall: u64,
        request: &[u8],
        caller: Option<&[u8]>,
    ) -> Result<(Index, Reply), QueryError> {
        let environment = query_instance.instance.environment(wall);
        let reply = match query_instance.instance.query(&environment, request, caller) {
            Ok(reply) => reply,
            Err(Fault::Refused(bytes)) => Reply::Refused(bytes.into()),
            Err(Fault::Failed { class, mut detail }) => {
                if let Some(limit) = &mut detail.limit {
                    // Those of the query instance may be wider.
                    let limits = &query_instance.base.spec.limits;
                    *limit = HitLimit::new(limits, &limit.name, limit.needed);
                }
                self.lost = true;
                self.status.failed_queries += 1;
                // A high limit must not make each trap dear.
                let limit = query_instance.base.spec.limits.query_fuel;
                self.status.fuel += match class {
                    FailureClass::Fuel => limit,
                    _ => limit.min(Limits::default().query_fuel),
                };
                return Err(QueryError::Failed { class, detail });
            }
            Err(Fault::NoRoom(reason)) => {
                self.lost = true;
                return Err(QueryError::Busy { reason });
            }
            Err(Fault::Host(reason) | Fault::Unsupported(reason)) => {
                self.lost = true;
                return Err(QueryError::Unavailable { reason });
            }
        };
        self.status.fuel += query_instance.instance.take_fuel();
        self.published.give_back(query_instance);
        Ok((environment.index, reply))
    }

    /// A picture of it.
    pub fn status(&self) -> ReaderStatus {
        self.status
    }

    /// Returns a query instance that has applied what the live one has. It is taken out, so that a failure leaves none.
    fn follow(&mut self, now: Instant, min_index: Index) -> Result<QueryInstance, QueryError> {
        let mut target = self.published.target();
        let mut query_instance = target.query_instance.take();
        if query_instance
            .take_if(|it| !it.may_go_on_to(&target))
            .is_some()
        {
            target = self.published.fresh_target();
        }
        let base = available(&target)?;
        if target.applied < min_index {
            query_instance
                .into_iter()
                .for_each(|it| self.published.give_back(it));
            return Err(QueryError::Behind {
                applied: target.applied,
                wanted: min_index,
            });
        }
        let mut query_instance = match query_instance {
            Some(query_instance) => query_instance,
            None => self.start(now, Arc::clone(base), target.frozen.as_ref())?,
        };
        target.frozen = None;
        query_instance
            .instance
            .replay(
                &self.context,
                self.group,
                target.applied,
                &target.call_records,
            )
            .map_err(|error| self.failed(error))?;
        Ok(query_instance)
    }

    fn start(
        &mut self,
        now: Instant,
        base: Arc<Base>,
        frozen: Option<&Frozen>,
    ) -> Result<QueryInstance, QueryError> {
        let started = match frozen {
            Some(frozen) => frozen.fork(&*self.context.machines, &base.spec, true),
            None if self.lost && !self.ration.take(now, &self.options) => {
                return Err(QueryError::Busy {
                    reason: "too many queries failed lately".into(),
                });
            }
            None => base.start(&self.context, self.group, true).map(|it| it.0),
        };
        let instance = started.map_err(|error| self.failed(error))?;
        self.lost = false;
        self.status.starts += 1;
        Ok(QueryInstance { base, instance })
    }

    fn failed(&mut self, error: StepError) -> QueryError {
        match error {
            StepError::Stop(
                Stop::Gone(reason)
                | Stop::ImageMissing(_, reason)
                | Stop::NoRoom(reason)
                | Stop::Starved(reason),
            ) => QueryError::Busy { reason },
            StepError::Stop(Stop::PluginMissing(plugin)) => QueryError::Unavailable {
                reason: format!("plugin {plugin} is not here"),
            },
            StepError::Stop(Stop::Host(reason) | Stop::Log(reason) | Stop::Unsupported(reason)) => {
                self.lost = true;
                QueryError::Unavailable { reason }
            }
            StepError::Guest(failure) => {
                self.lost = true;
                self.status.differences += 1;
                let reason = format!("the reader's {} failed: {}", failure.step, failure.detail);
                QueryError::Unavailable { reason }
            }
        }
    }
}

impl Ration {
    fn take(&mut self, now: Instant, options: &ReaderOptions) -> bool {
        while self.left < options.rebuild_burst
            && now.since(self.since) >= options.rebuild_interval
            && !options.rebuild_interval.is_zero()
        {
            self.left += 1;
            self.since = self.since + options.rebuild_interval;
        }
        if self.left == options.rebuild_burst {
            self.since = now;
        }
        let allowed = self.left > 0;
        self.left = self.left.saturating_sub(1);
        allowed
    }
}

/// The base to follow, if there is a state to ask.
fn available(target: &Target) -> Result<&Arc<Base>, QueryError> {
    if let WorkerState::Quarantined(quarantine) = &target.state {
        let reason = quarantine.to_string();
        return Err(QueryError::Unavailable { reason });
    }
    if let WorkerState::Halted { reason } = &target.state {
        return Err(QueryError::Halted {
            reason: reason.clone(),
        });
    }
    target.base.as_ref().ok_or_else(|| QueryError::Unavailable {
        reason: match &target.state {
            WorkerState::Failed { reason } => {
                let reason = reason.lines().next().unwrap_or_default();
                format!("it never started: {reason}")
            }
            WorkerState::Retired => "the fsm is retired".into(),
            WorkerState::WaitingForPlugin { plugin } => format!("plugin {plugin} is not here"),
            WorkerState::WaitingForSnapshot { reason, .. }
            | WorkerState::WaitingForRoom { reason }
            | WorkerState::WaitingForUpgrade { reason } => reason.clone(),
            _ => "it has not started yet".into(),
        },
    })
}
