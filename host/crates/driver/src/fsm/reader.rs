//! Answers queries on *query instances*, so that queries never touch the live instance (docs/concepts/images.md).
//!
//! A query instance is a fork of the newest image or, without an image, a second instance from the same base. It
//! replays later entries with the live instance's verdicts, under relaxed limits. If it fails where the live instance
//! did not, it is replaced. Such a failure is counted, but never treated as divergence.
//!
//! Even a read-only query changes memory, which can affect later calls, for example through the order of a Go map. An
//! instance is therefore used again only after its query has been undone. A logical instance cannot undo a query, so it
//! answers only one. The exception is a logical plugin that does not import `version5`: it was built when query
//! instances were reused, and a new instance for each query could make it too slow to use.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *fork* is a copy-on-write instance created
//! from a memory image. A plugin or fsm is *imaged* if the host can take memory images of it, and *logical* otherwise.
//! A *verdict* is the replicated result of a command: its outcome, or the reason why it did not run.

use std::sync::Arc;

use coracle_contract::{Environment, Explanation, FailureClass, Fault, HitLimit, Limits, Reply};
use coracle_proto::{GroupId, Index, Instant};

use super::base::{Base, StartKind};
use super::instance::{FrozenImage, Instance};
use super::options::{ReaderOptions, WorkerContext};
use super::shared::{Published, QueryInstance, Target};
use super::status::WorkerState;
use super::stop::{StepError, StopReason};
use crate::operations::FROZEN;

/// Answers queries of one group; belongs to one thread, not necessarily the worker's. A group may have several.
#[derive(Debug, Clone)]
pub struct Reader {
    group: GroupId,
    context: WorkerContext,
    published: Published,
    options: ReaderOptions,
    /// Whether the last query instance failed. If so, creating another without an image is rate-limited.
    last_instance_failed: bool,
    rebuild_budget: RebuildBudget,
    status: ReaderStatus,
}

/// The clocks of the node that answers a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Clocks {
    /// A monotonic time with an arbitrary origin.
    pub monotonic: Instant,
    /// Nanoseconds since the Unix epoch. The guest sees this time, unless the last entry has a later one.
    pub wall: u64,
}

/// A token bucket that limits rebuilds.
#[derive(Debug, Clone)]
struct RebuildBudget {
    tokens: u32,
    since: Instant,
}

/// A reader's counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReaderStatus {
    /// The number of query instances created.
    pub starts: u64,
    /// Query instances that failed where the live instance did not.
    pub differences: u64,
    /// Queries that failed in the guest.
    pub failed_queries: u64,
    /// The fuel used by queries and by the entries replayed for them. A failed query is charged its fuel limit, capped
    /// at the default limit unless it ran out of fuel.
    pub fuel: u64,
}

/// An error from a query.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// The query trapped or exceeded a limit. This is a client error, and has no effect.
    #[error("the query failed: {class:?}")]
    Failed {
        /// The kind of failure.
        class: FailureClass,
        /// Diagnostics for the machine's author.
        detail: Explanation,
    },
    /// A fault of this node halted the fsm here.
    #[error("halted on this node: {reason}")]
    Halted {
        /// A description of the fault.
        reason: String,
    },
    /// There is no state to query.
    #[error("unavailable: {reason}")]
    Unavailable {
        /// Why the state is unavailable.
        reason: String,
    },
    /// This replica has not applied the requested index.
    #[error("this replica has applied up to {applied}, but index {wanted} was requested")]
    Behind {
        /// The replica's applied index.
        applied: Index,
        /// The requested index.
        wanted: Index,
    },
    /// Queries fail too often, or the state is being replaced: try again later.
    #[error("busy: {reason}")]
    Busy {
        /// Why the query cannot run now.
        reason: String,
    },
}

impl Reader {
    /// Creates a reader that follows `published`. No instance is created before the first query.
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
            last_instance_failed: false,
            rebuild_budget: RebuildBudget {
                tokens: options.rebuild_burst,
                since: Instant::default(),
            },
            options,
            status: ReaderStatus::default(),
        }
    }

    /// Runs a query at the applied index, which must be at least `min_index`. Returns that index and the reply.
    ///
    /// The query draws its random numbers from `seed`, which must be fresh and unpredictable.
    pub fn query(
        &mut self,
        now: Clocks,
        seed: [u8; 32],
        min_index: Index,
        request: &[u8],
        caller: Option<&[u8]>,
    ) -> Result<(Index, Reply), QueryError> {
        self.check_not_frozen()?;
        let query_instance = self.catch_up(now.monotonic, min_index)?;
        self.run_query(query_instance, now.wall, seed, request, caller)
    }

    /// Like [`query`](Self::query), for a query that arrived with the previous one. Reuses that query's state, even if
    /// more entries have been applied since.
    pub fn query_too(
        &mut self,
        now: Clocks,
        seed: [u8; 32],
        min_index: Index,
        request: &[u8],
        caller: Option<&[u8]>,
    ) -> Result<(Index, Reply), QueryError> {
        self.check_not_frozen()?;
        match self.published.query_instance_at(min_index) {
            Some(query_instance) => self.run_query(query_instance, now.wall, seed, request, caller),
            None => self.query(now, seed, min_index, request, caller),
        }
    }

    /// Rejects queries during a restore, because the old state could contradict fsms that are already restored.
    fn check_not_frozen(&self) -> Result<(), QueryError> {
        match self.published.refuses_queries() {
            true => Err(QueryError::Unavailable {
                reason: FROZEN.into(),
            }),
            false => Ok(()),
        }
    }

    fn run_query(
        &mut self,
        mut query_instance: QueryInstance,
        wall: u64,
        seed: [u8; 32],
        request: &[u8],
        caller: Option<&[u8]>,
    ) -> Result<(Index, Reply), QueryError> {
        let environment = Environment {
            seed,
            ..query_instance.instance.environment(wall)
        };
        let reply = match query_instance.instance.query(&environment, request, caller) {
            Ok(reply) => reply,
            Err(Fault::Refused(bytes)) => Reply::Refused(bytes.into()),
            Err(Fault::Failed { class, mut detail }) => {
                if let Some(limit) = &mut detail.limit {
                    // Report the fsm's limits, since the query instance's may be relaxed.
                    let limits = &query_instance.base.spec.limits;
                    *limit = HitLimit::new(limits, &limit.name, limit.needed);
                }
                self.last_instance_failed = true;
                self.status.failed_queries += 1;
                // Cap the charge, so that a high fuel limit does not make every trap expensive.
                let limit = query_instance.base.spec.limits.query_fuel;
                self.status.fuel += match class {
                    FailureClass::Fuel => limit,
                    _ => limit.min(Limits::default().query_fuel),
                };
                return Err(QueryError::Failed { class, detail });
            }
            Err(Fault::NoRoom(reason)) => {
                self.last_instance_failed = true;
                return Err(QueryError::Busy { reason });
            }
            Err(Fault::Host(reason) | Fault::Unsupported(reason)) => {
                self.last_instance_failed = true;
                return Err(QueryError::Unavailable { reason });
            }
        };
        self.status.fuel += query_instance.instance.take_fuel();
        let instance = &mut query_instance.instance;
        let predates_undo = !instance.is_imaged() && !instance.undoes_refusals();
        if predates_undo || instance.undo() {
            self.published.return_instance(query_instance);
        }
        Ok((environment.index, reply))
    }

    /// Returns the reader's counters.
    pub fn status(&self) -> ReaderStatus {
        self.status
    }

    /// Takes a query instance from the pool and brings it up to the applied index. A failure drops the instance.
    fn catch_up(&mut self, now: Instant, min_index: Index) -> Result<QueryInstance, QueryError> {
        let mut target = self.published.target();
        let mut query_instance = target.query_instance.take();
        if query_instance
            .take_if(|instance| instance.is_superseded_in(&target))
            .is_some()
        {
            target = self.published.fresh_target();
        }
        let base = require_base(&target)?;
        if target.applied < min_index {
            query_instance
                .into_iter()
                .for_each(|instance| self.published.return_instance(instance));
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
        frozen: Option<&FrozenImage>,
    ) -> Result<QueryInstance, QueryError> {
        let started = match frozen {
            Some(frozen) => frozen
                .fork(&*self.context.machines, &base.spec, true)
                .map(|instance| (instance, None)),
            None if self.last_instance_failed && !self.rebuild_budget.take(now, &self.options) => {
                return Err(QueryError::Busy {
                    reason: "too many queries failed recently".into(),
                });
            }
            None => self.start_from_base(&base),
        };
        let (instance, own_image) = started.map_err(|error| self.failed(error))?;
        self.last_instance_failed = false;
        self.status.starts += 1;
        Ok(QueryInstance {
            base,
            instance,
            own_image,
        })
    }

    /// Starts an instance without a published image. Returns it with an image of its own, unless it is logical.
    fn start_from_base(&self, base: &Base) -> Result<(Instance, Option<FrozenImage>), StepError> {
        let (mut instance, start_kind) = base.start(&self.context, self.group, true)?;
        let image = match start_kind {
            StartKind::Loaded(image, _) => Some(image),
            _ if instance.is_imaged() => Some(instance.freeze()?),
            _ => None,
        };
        Ok((instance, image))
    }

    fn failed(&mut self, error: StepError) -> QueryError {
        match error {
            StepError::Stop(
                StopReason::Gone(reason)
                | StopReason::ImageMissing(_, reason)
                | StopReason::NoRoom(reason)
                | StopReason::Starved(reason),
            ) => QueryError::Busy { reason },
            StepError::Stop(StopReason::PluginMissing(plugin)) => QueryError::Unavailable {
                reason: format!("plugin {plugin} is missing on this node"),
            },
            StepError::Stop(
                StopReason::Host(reason)
                | StopReason::Log(reason)
                | StopReason::Unsupported(reason),
            ) => {
                self.last_instance_failed = true;
                QueryError::Unavailable { reason }
            }
            StepError::Guest(failure) => {
                self.last_instance_failed = true;
                self.status.differences += 1;
                let reason = format!(
                    "the query instance's {} failed: {}",
                    failure.step, failure.detail
                );
                QueryError::Unavailable { reason }
            }
        }
    }
}

impl RebuildBudget {
    fn take(&mut self, now: Instant, options: &ReaderOptions) -> bool {
        while self.tokens < options.rebuild_burst
            && now.since(self.since) >= options.rebuild_interval
            && !options.rebuild_interval.is_zero()
        {
            self.tokens += 1;
            self.since = self.since + options.rebuild_interval;
        }
        if self.tokens == options.rebuild_burst {
            self.since = now;
        }
        let allowed = self.tokens > 0;
        self.tokens = self.tokens.saturating_sub(1);
        allowed
    }
}

/// Returns the target's base, or an error if there is no state to query.
fn require_base(target: &Target) -> Result<&Arc<Base>, QueryError> {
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
                format!("the fsm never started: {reason}")
            }
            WorkerState::Retired => "the fsm is retired".into(),
            WorkerState::WaitingForPlugin { plugin } => {
                format!("plugin {plugin} is missing on this node")
            }
            WorkerState::WaitingForSnapshot { reason, .. }
            | WorkerState::WaitingForRoom { reason }
            | WorkerState::WaitingForUpgrade { reason } => reason.clone(),
            _ => "the fsm has not started yet".into(),
        },
    })
}
