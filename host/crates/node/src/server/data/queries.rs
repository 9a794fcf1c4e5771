//! Serves queries: chooses the replica that answers, and ensures that its state is fresh enough.
//!
//! A *read point* is a commit index at which the leader confirmed its leadership (Raft's read index). A method returns
//! "not yet" to ask for a retry after an event on some topic.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_client::wire::{Answer, Answers};
use coracle_client::{Barrier, Consistency, QueryOptions};
use coracle_driver::operations::FROZEN;
use coracle_driver::shares::Work;
use coracle_proto::{GroupId, Index, NodeId, ReadMode};
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::api::{ApiError, Caller, Message, Queried};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::data::meter::{CallOutcome, Meter, RequestKind};
use crate::server::data::read_rounds::ReadRounds;
use crate::server::data::throttle::Throttle;
use crate::server::fsms::{Batch, Fsms, QueryResult};
use crate::server::replicas::{Replicas, halfway};
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind, Hints, reply, request};

/// The maximum number of queries of a batch forwarded to the leader at once. Each is a separate request, because
/// replies may be large.
///
/// `minBatchAnswers` in the Go client must be greater, or its queries would queue up behind such batches.
const MAX_CONCURRENT_FORWARDS: usize = 4;

/// The timeout for a follower to obtain a read index. After it, the query is forwarded to the leader.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for forwarding a stale query to the leader when no local replica can answer. If there is no leader, the
/// client needs its remaining time to find a replica.
const STALE_FORWARD_TIMEOUT: Duration = Duration::from_secs(2);

/// The results of the leading queries of a batch.
#[derive(Debug)]
struct BatchResults {
    results: Vec<QueryResult>,
    consistency: Consistency,
    term: Option<u64>,
    /// The node whose state has answered.
    node: NodeId,
    /// An upper bound on the age of the state that answered.
    staleness: Option<Duration>,
}

/// Answers the queries of clients.
#[derive(Debug)]
pub(crate) struct Queries {
    node: NodeId,
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    fsms: Arc<Fsms>,
    throttle: Arc<Throttle>,
    meter: Arc<Meter>,
    rounds: ReadRounds,
}

fn is_frozen(found: &QueryResult) -> bool {
    matches!(found, Err(Failure { why: FailureKind::Other { words, .. }, .. }) if words == FROZEN)
}

impl Queries {
    pub(crate) fn new(
        parts: &Components,
        throttle: &Arc<Throttle>,
        meter: &Arc<Meter>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            fsms: Arc::clone(&parts.fsms),
            throttle: Arc::clone(throttle),
            meter: Arc::clone(meter),
            rounds: ReadRounds::default(),
        })
    }

    /// Answers one query, as a batch of one.
    pub(crate) async fn query(
        &self,
        fsm: &str,
        query: Message,
        options: QueryOptions,
        deadline: Instant,
    ) -> Result<Queried, ApiError> {
        let batch = ([query.body].into(), query.caller);
        let mut answered = self.answer(fsm, batch, options, deadline).await?;
        let found = answered
            .results
            .pop()
            .unwrap_or_else(|| Err(FailureKind::Nonsense.into()));
        let (index, reply) = found.map_err(|failure| failure.of(fsm, &self.cluster.hints))?;
        Ok(Queried {
            index,
            reply: reply.into(),
            consistency: answered.consistency,
            term: answered.term,
            node: answered.node.0,
            staleness: answered.staleness,
        })
    }

    pub(crate) async fn query_all(
        &self,
        caller: &Caller,
        fsm: &str,
        queries: Arc<[Bytes]>,
        options: QueryOptions,
        deadline: Instant,
    ) -> Result<Answers, Failure> {
        let batch = (queries, Some(caller.access.principal.clone()));
        let answered = self.answer(fsm, batch, options, deadline).await?;
        Ok(Answers {
            node: Some(answered.node.0),
            term: answered.term,
            staleness: answered.staleness,
            withheld: false,
            each: answers(caller, (fsm, &self.cluster.hints), answered.results)?,
        })
    }

    pub(crate) async fn barrier(
        &self,
        fsm: String,
        deadline: Instant,
    ) -> Result<Barrier, ApiError> {
        let group = self.router.group_of(&fsm, deadline).await?;
        let index = self.router.confirm(group, false, deadline).await?;
        self.replicas.wait_applied(group, index, deadline).await?;
        let node = self.node.0;
        Ok(Barrier { node, index })
    }

    /// Answers a prefix of the batch, normally all of it.
    async fn answer(
        &self,
        fsm: &str,
        (queries, caller): Batch,
        options: QueryOptions,
        deadline: Instant,
    ) -> Result<BatchResults, Failure> {
        let group = self.router.group_of(fsm, deadline).await?;
        let queries = self.throttle.at_once(fsm, queries)?;
        let mut metered = self.meter.begin(group, RequestKind::Queries, &queries);
        let batch = (Arc::clone(&queries), caller);
        let answered = self.answer_in(group, batch, options, deadline).await;
        let mut answered = answered.inspect_err(|failure| metered.fail(failure))?;
        let failures = answered
            .results
            .iter_mut()
            .filter_map(|result| result.as_mut().err());
        failures.for_each(classify_refusal);
        let failures = answered.results.iter().map(|result| result.as_ref().err());
        metered.end(failures.map(|failure| failure.map(CallOutcome::from).unwrap_or_default()));
        Ok(answered)
    }

    async fn answer_in(
        &self,
        group: GroupId,
        batch: Batch,
        options: QueryOptions,
        deadline: Instant,
    ) -> Result<BatchResults, Failure> {
        match self.answer_here(group, &batch, options, deadline).await {
            // The fsm is frozen for a restore. Forward the query, because the router retries until the restore has
            // ended, as it does for commands.
            Ok(Some(answered)) if answered.results.iter().any(is_frozen) => {}
            Ok(Some(answered)) => return Ok(answered),
            Err(failure) if !self.replicas.is_due_to_move(group, &failure) => return Err(failure),
            _ => {}
        }
        let deadline = match options.consistency {
            Consistency::Stale if !self.replicas.is_settled(group) => {
                deadline.min(Instant::now() + STALE_FORWARD_TIMEOUT)
            }
            _ => deadline,
        };
        Ok(Box::pin(self.forward_to_leader(group, batch, options, deadline)).await)
    }

    /// Answers from this node's state. Returns none if the leader has to answer.
    async fn answer_here(
        &self,
        group: GroupId,
        batch: &Batch,
        options: QueryOptions,
        deadline: Instant,
    ) -> Result<Option<BatchResults>, Failure> {
        let Some(point) = self.local_read_point(group, options, deadline).await? else {
            return Ok(None);
        };
        let results = self.run(group, batch.clone(), point, deadline).await?;
        let oldest = results.iter().flatten().map(|(index, _)| *index).min();
        let staleness = match options.consistency {
            Consistency::Stale => self.cluster.freshness.age(group, oldest.unwrap_or(0)),
            _ => Some(Duration::ZERO),
        };
        Ok(Some(BatchResults {
            results,
            consistency: options.consistency,
            term: self.cluster.leaders.term(group),
            node: self.node,
            staleness,
        }))
    }

    async fn forward_to_leader(
        &self,
        group: GroupId,
        (queries, caller): Batch,
        options: QueryOptions,
        deadline: Instant,
    ) -> BatchResults {
        let ask = |at: usize| {
            let query = request::Query {
                group,
                min_index: options.min_index.unwrap_or(0),
                caller: caller.clone(),
                body: queries[at].clone(),
            };
            async move {
                let here = |request| self.query_here(request, deadline);
                let queried = self.router.at_leader(query, deadline, here).await?;
                Ok((queried.index, queried.reply.into()))
            }
        };
        BatchResults {
            results: join_all((0..queries.len().min(MAX_CONCURRENT_FORWARDS)).map(ask)).await,
            consistency: Consistency::Leader,
            term: self.cluster.leaders.term(group),
            node: self.router.last_leader(group).unwrap_or(self.node),
            staleness: Some(Duration::ZERO),
        }
    }

    /// Returns the index that the local replica must apply before answering, or `None` if the leader must answer.
    async fn local_read_point(
        &self,
        group: GroupId,
        options: QueryOptions,
        deadline: Instant,
    ) -> Result<Option<Index>, Failure> {
        let is_follower = self.replicas.check_leads(group).is_err();
        let lease = options.consistency == Consistency::Lease;
        let confirm = |deadline| {
            let request = move || self.router.confirm(group, lease, deadline);
            self.rounds.read_index((group, lease), deadline, request)
        };
        let point = match options.consistency {
            _ if self.cluster.workers.quarantine(group).is_some() => return Ok(None),
            _ if !self.replicas.is_settled(group) => return Ok(None),
            Consistency::Stale => Box::pin(self.stale_point(group, options, deadline)).await?,
            _ if !is_follower => confirm(deadline).await?,
            Consistency::Leader => return Ok(None),
            _ if !self.replicas.keeps_up(group) => return Ok(None),
            _ => {
                let follower_deadline = halfway(deadline).min(Instant::now() + FOLLOWER_TIMEOUT);
                match confirm(follower_deadline).await {
                    Ok(point) => point,
                    Err(_) => return Ok(None),
                }
            }
        };
        Ok(Some(point.max(options.min_index.unwrap_or(0))))
    }

    /// Returns the index that a stale query needs. If the local state exceeds the staleness bound, one request to the
    /// leader refreshes it for all queries within that bound.
    async fn stale_point(
        &self,
        group: GroupId,
        options: QueryOptions,
        deadline: Instant,
    ) -> Result<Index, Failure> {
        let mut min_index = 0;
        let applied = || {
            self.cluster
                .workers
                .get(group)
                .map_or(0, |status| status.applied)
        };
        if let Some(most) = options.max_staleness {
            let fresh = |age: Option<Duration>| age.is_some_and(|age| age <= most);
            if !fresh(self.cluster.freshness.age(group, applied())) {
                match self.router.confirm(group, false, deadline).await {
                    Ok(point) => {
                        min_index = point;
                        self.replicas.wait_applied(group, point, deadline).await?;
                    }
                    Err(failure) => return Err(self.too_stale(group, most, Some(failure))),
                }
            }
            if !fresh(self.cluster.freshness.age(group, applied())) {
                return Err(self.too_stale(group, most, None));
            }
        }
        Ok(min_index)
    }

    fn too_stale(&self, group: GroupId, most: Duration, why: Option<Failure>) -> Failure {
        let applied = self
            .cluster
            .workers
            .get(group)
            .map_or(0, |status| status.applied);
        let age = self.cluster.freshness.age(group, applied);
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        FailureKind::TooStale {
            age: age.map(millis),
            most: millis(most),
            why: why.map(|failure| Box::new(failure.why)),
        }
        .into()
    }

    /// Answers a query that was forwarded to the leader.
    pub(crate) async fn query_here(
        &self,
        query: request::Query,
        deadline: Instant,
    ) -> Result<reply::Queried, Failure> {
        let group = query.group;
        self.replicas.check_leads(group)?;
        let point = self
            .replicas
            .read_point(group, ReadMode::Index, deadline)
            .await?;
        let batch = ([query.body].into(), query.caller);
        let found = self.run(group, batch, point.max(query.min_index), deadline);
        let (index, reply) = found.await?.pop().ok_or(FailureKind::Nonsense)??;
        let reply = reply.into();
        Ok(reply::Queried { index, reply })
    }

    /// Runs queries on the local query instance, once `min_index` is applied.
    async fn run(
        &self,
        group: GroupId,
        batch: Batch,
        min_index: Index,
        deadline: Instant,
    ) -> Result<Vec<QueryResult>, Failure> {
        let work = Work {
            group,
            count: batch.0.len(),
            log_bytes: None,
        };
        self.throttle.wait(work, deadline).await?;
        self.replicas
            .wait_applied(group, min_index, deadline)
            .await?;
        self.replicas.check_filled(group)?;
        // The reader would otherwise load a separate copy of the image. If the fsm does not wake, the query reports why.
        self.fsms.wake(&self.cluster, group, deadline).await;
        let mut results = self.fsms.query(group, batch, min_index, deadline).await?;
        // If the replica was removed meanwhile, "not yet" cannot be distinguished from a refusal.
        let status = self
            .cluster
            .workers
            .get(group)
            .ok_or(FailureKind::NotHosted)?;
        if status.schema.is_none() {
            let failures = results
                .iter_mut()
                .filter_map(|result| result.as_mut().err());
            failures.for_each(|failure| failure.index = None);
        }
        Ok(results)
    }
}

/// Distinguishes "not yet" and bad calls from refusals. Only refusals from a machine with methods have an index.
///
/// The receiving node does this instead of the leader, because a node of an earlier release would fail the whole batch
/// for either.
fn classify_refusal(failure: &mut Failure) {
    let (FailureKind::Refused { reply }, Some(seen)) = (&failure.why, failure.index) else {
        return;
    };
    let text = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
    *failure = match coracle_contract::Ending::of_query(reply.clone().into()) {
        // Skip the entry that the query has already seen, or its events would wake the query repeatedly.
        coracle_contract::Ending::NotYet(topic) => Failure {
            index: Some(seen.saturating_add(1)),
            ..FailureKind::NotYet { topic: text(topic) }.into()
        },
        coracle_contract::Ending::BadCall(words) => {
            FailureKind::BadCall { words: text(words) }.into()
        }
        _ => Failure {
            index: None,
            ..failure.clone()
        },
    };
}

/// Converts the guest's results to answers, up to the first failure of the node, which the client can retry.
fn answers(
    caller: &Caller,
    (fsm, hints): (&str, &Hints),
    all: Vec<QueryResult>,
) -> Result<Vec<Answer>, Failure> {
    let mut results = Vec::with_capacity(all.len());
    for found in all {
        results.push(match found {
            Ok((index, reply)) => Answer::Ok(index, reply),
            Err(Failure {
                why: FailureKind::Refused { reply },
                ..
            }) => Answer::Refused(0, reply.into()),
            Err(failure)
                if matches!(
                    failure.why,
                    FailureKind::Failed { .. }
                        | FailureKind::NotYet { .. }
                        | FailureKind::BadCall { .. }
                ) =>
            {
                Answer::Failed(caller.may_see(fsm, failure.of(fsm, hints)).into_problem())
            }
            Err(failure) if results.is_empty() => return Err(failure),
            Err(_) => break,
        });
    }
    Ok(results)
}
