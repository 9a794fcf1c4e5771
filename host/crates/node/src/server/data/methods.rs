//! Looks up the schema and the timers of an fsm with methods.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_client::{Code, FailedTimer, FsmTimers, exact_code};
use coracle_contract::{Digest, Schema};
use coracle_driver::features::Feature;
use coracle_driver::fsm::{TableStatus, TimerFailure, TimerStatus, WorkerState};
use coracle_driver::task::Outcome;
use coracle_proto::GroupId;
use tokio::time::Instant;

use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::fsms::Fsms;
use crate::server::replicas::{Replicas, halfway};
use crate::server::router::Router;
use crate::server::rpc::reply::Described;
use crate::server::rpc::{Failure, FailureKind, request};
use crate::server::time::NANOS_PER_MILLI;

/// The maximum number of cached schemas of remote fsms. A full cache is cleared.
const MAX_CACHED_SCHEMAS: usize = 512;

/// How long a fetched schema is used. Comparing plugins is not enough, because the schema may have been fetched between
/// an upgrade and its rollback.
const SCHEMA_CACHE_TTL: Duration = Duration::from_secs(60);

/// A cached schema, fetched from a leader.
#[derive(Debug)]
struct CachedSchema {
    schema: Arc<Schema>,
    /// The value of [`Methods::listed_plugin`] before the fetch.
    plugin: Option<Digest>,
    at: Instant,
}

/// Describes fsms with methods.
#[derive(Debug)]
pub(crate) struct Methods {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    fsms: Arc<Fsms>,
    fetched: Mutex<BTreeMap<GroupId, CachedSchema>>,
}

impl Methods {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            fsms: Arc::clone(&parts.fsms),
            fetched: Mutex::default(),
        })
    }

    /// Returns an fsm's schema. Unless `current` is set, this may be a local copy that predates an upgrade.
    pub(crate) async fn schema(
        &self,
        fsm: &str,
        current: bool,
        deadline: Instant,
    ) -> Result<Arc<Schema>, Failure> {
        let group = self.router.group_of(fsm, deadline).await?;
        let status = self.cluster.workers.get(group);
        let status = status.filter(|status| !current && status.state == WorkerState::Running);
        let status = status.filter(|_| self.replicas.serves_reads(group));
        if let Some(schema) = status.and_then(|status| status.schema.clone()) {
            return Ok(schema);
        }
        let (plugin, at) = (self.listed_plugin(group), Instant::now());
        if !current
            && let Some(schema) = plugin.and_then(|plugin| self.cached_schema(group, plugin))
        {
            return Ok(schema);
        }
        // Boxing keeps this rare path out of the future that every call allocates and copies.
        let described = Box::pin(self.describe(group, deadline)).await?;
        let schema = serde_json::from_str(&described.schema).map_err(|_| FailureKind::Nonsense)?;
        let schema = Arc::new(schema);
        if !self.replicas.is_settled(group) {
            let (mut fetched, schema) = (self.fetched(), Arc::clone(&schema));
            if fetched.len() >= MAX_CACHED_SCHEMAS {
                fetched.clear();
            }
            fetched.insert(group, CachedSchema { schema, plugin, at });
        }
        Ok(schema)
    }

    /// Returns the fsm's plugin according to the directory, or `None` if the directory lags or an upgrade is planned.
    fn listed_plugin(&self, group: GroupId) -> Option<Digest> {
        let directory = self.cluster.directory();
        let (_, fsm) = directory.fsm_of(group)?;
        let is_unchanged = fsm.planned.is_none_or(|planned| planned == fsm.plugin);
        (is_unchanged && self.replicas.keeps_up(GroupId::SYSTEM)).then_some(fsm.plugin)
    }

    fn cached_schema(&self, group: GroupId, plugin: Digest) -> Option<Arc<Schema>> {
        let all = self.fetched();
        let fetched = all.get(&group)?;
        let is_valid = fetched.plugin == Some(plugin) && fetched.at.elapsed() < SCHEMA_CACHE_TTL;
        is_valid.then(|| Arc::clone(&fetched.schema))
    }

    fn fetched(&self) -> MutexGuard<'_, BTreeMap<GroupId, CachedSchema>> {
        self.fetched.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the last locally known schema of a group, without contacting a peer.
    pub(crate) fn last_schema(&self, group: GroupId) -> Option<Arc<Schema>> {
        if let Some(status) = self.cluster.workers.get(group) {
            return status.schema.clone();
        }
        self.fetched()
            .get(&group)
            .map(|cached| Arc::clone(&cached.schema))
    }

    pub(crate) async fn timers(&self, fsm: &str, deadline: Instant) -> Result<FsmTimers, Failure> {
        let group = self.router.group_of(fsm, deadline).await?;
        let TableStatus { timers, .. } = self.describe(group, deadline).await?.tables;
        Ok(timers_of(fsm, &timers))
    }

    /// Returns an fsm's timers, with the reasons for any traps that the local replica has seen.
    pub(crate) async fn explained_timers(
        &self,
        fsm: &str,
        deadline: Instant,
    ) -> Result<FsmTimers, Failure> {
        let mut timers = self.timers(fsm, deadline).await?;
        let group = self.router.group_of(fsm, deadline).await?;
        let lacks_reason = |timer: &FailedTimer| timer.reason.is_none();
        if timers.failures.iter().any(lacks_reason)
            && self.replicas.keeps_up(group)
            && let Ok(index) = self.router.confirm(group, false, halfway(deadline)).await
        {
            self.replicas.follow(group, index, deadline).await;
        }
        let mut traps = self.fsms.traps(group);
        for failed in timers
            .failures
            .iter_mut()
            .rev()
            .filter(|timer| lacks_reason(timer))
        {
            let found = traps.iter().rposition(|trap| {
                trap.method == failed.method && trap.due / NANOS_PER_MILLI == failed.due_ms
            });
            failed.reason = found.map(|at| traps.remove(at).explanation.to_string());
        }
        Ok(timers)
    }

    async fn describe(&self, group: GroupId, deadline: Instant) -> Result<Described, Failure> {
        if !self.router.uses(Feature::Methods, deadline).await? {
            return Err(FailureKind::NoMethods.into());
        }
        let here = |request| self.describe_here(request, deadline);
        self.router
            .at_leader(request::Describe { group }, deadline, here)
            .await
    }

    /// Returns an fsm's schema and timer status. This node must be the leader.
    pub(crate) async fn describe_here(
        &self,
        request::Describe { group }: request::Describe,
        deadline: Instant,
    ) -> Result<Described, Failure> {
        self.replicas.confirm_lead(group, deadline).await?;
        self.replicas.check_filled(group)?;
        let status = self
            .cluster
            .workers
            .get(group)
            .ok_or(FailureKind::NotHosted)?;
        let tables = status.tables.clone().ok_or(FailureKind::NoMethods)?;
        let schema = status.schema.as_deref().ok_or(FailureKind::NotHosted)?;
        let schema = serde_json::to_string(schema);
        let schema =
            schema.map_err(|error| Failure::not_applied(Code::Internal, error.to_string()))?;
        Ok(Described { schema, tables })
    }
}

/// Converts an fsm's timer status to its API form.
pub(crate) fn timers_of(fsm: &str, status: &TimerStatus) -> FsmTimers {
    let mut timers = FsmTimers::default();
    fsm.clone_into(&mut timers.fsm);
    (timers.pending, timers.dormant, timers.failed) =
        (status.pending, status.dormant, status.failed);
    timers.next_ms = status.next.map(|due| due / NANOS_PER_MILLI);
    timers.failures = status.failures.iter().map(failed_timer).collect();
    timers
}

fn failed_timer(failure: &TimerFailure) -> FailedTimer {
    let (code, words) = match &failure.outcome {
        Outcome::Refused(words) => ("refused".to_owned(), Some(words)),
        Outcome::NotYet(topic) => (exact_code::NOT_YET.to_owned(), Some(topic)),
        Outcome::BadCall(words) => (exact_code::BAD_CALL.to_owned(), Some(words)),
        Outcome::Failed(class) => (class.to_string(), None),
        _ => ("skipped".to_owned(), None),
    };
    let mut failed = FailedTimer::default();
    (failed.method, failed.code) = (failure.method.clone(), code);
    failed.due_ms = failure.due / NANOS_PER_MILLI;
    failed.reason = words.map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    failed
}
