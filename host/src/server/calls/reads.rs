//! Queries: which state answers, and what makes it fresh enough.

use std::sync::Arc;
use std::time::Instant as StdInstant;

use bytes::Bytes;
use coracle_client::wire::{Answer, Answers};
use coracle_client::{Consistency, QueryOptions};
use coracle_proto::{GroupId, Index};
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::api::{Caller, Message, Queried};
use crate::server::Calls;
use crate::server::calls::call::{Call, CallReply};
use crate::server::calls::failure::{Failure, Why};
use crate::server::fsms::Found;

/// Queries of one batch that are brought to the leader at once, each by itself. Their replies may be large.
const FORWARDED_AT_ONCE: usize = 4;

impl Calls {
    /// Answers a query of a group on these options.
    pub(crate) async fn answer(
        self: &Arc<Self>,
        group: GroupId,
        query: Message,
        options: QueryOptions,
        deadline: Instant,
    ) -> Result<Queried, Failure> {
        let point = self.point_here(group, options, deadline).await?;
        let reply = match point {
            Some(point) => self.query_here(group, query, point, deadline).await?,
            None => self.query_leader(group, query, options, deadline).await?,
        };
        let (index, reply) = found(reply)?;
        let (node, staleness) = self.source(group, point.is_some(), options, index);
        Ok(Queried {
            index,
            reply: reply.into(),
            consistency: point.map_or(Consistency::Leader, |_| options.consistency),
            term: self.known.term(group),
            node,
            staleness,
        })
    }

    /// Answers the first of these queries, as a rule all.
    pub(super) async fn answer_all(
        self: &Arc<Self>,
        caller: &Caller,
        fsm: &str,
        queries: Arc<[Bytes]>,
        options: QueryOptions,
        deadline: Instant,
    ) -> Result<Answers, Failure> {
        let group = self.group_of(fsm, deadline).await?;
        let queries = self.at_once(fsm, queries)?;
        let name = self.name_for(group, Some(caller.access.principal.clone()));
        let point = self.point_here(group, options, deadline).await?;
        let all = match point {
            Some(point) => {
                self.queries_here(group, (queries, name), point, deadline)
                    .await?
            }
            None => {
                let ask = |at: usize| {
                    let query = Message {
                        body: queries[at].clone(),
                        caller: name.clone(),
                    };
                    async move { found(self.query_leader(group, query, options, deadline).await?) }
                };
                join_all((0..queries.len().min(FORWARDED_AT_ONCE)).map(ask)).await
            }
        };
        let oldest = all.iter().flatten().map(|(index, _)| *index).min();
        let (node, staleness) = self.source(group, point.is_some(), options, oldest.unwrap_or(0));
        Ok(Answers {
            node: Some(node),
            term: self.known.term(group),
            staleness,
            withheld: false,
            each: answers(caller, fsm, all)?,
        })
    }

    /// The index from which on this node's state may answer; none if the leader has to.
    async fn point_here(
        self: &Arc<Self>,
        group: GroupId,
        options: QueryOptions,
        deadline: Instant,
    ) -> Result<Option<Index>, Failure> {
        let point = match options.consistency {
            _ if self.known.quarantine(group).is_some() => return Ok(None),
            Consistency::Stale => self.stale_point(group, options, deadline).await?,
            Consistency::Leader if self.check_leads(group).is_err() => return Ok(None),
            _ if self.known.worker(group).is_none() => return Ok(None),
            consistency => {
                self.confirm(group, consistency == Consistency::Lease, deadline)
                    .await?
            }
        };
        Ok(Some(point.max(options.min_index.unwrap_or(0))))
    }

    async fn query_leader(
        self: &Arc<Self>,
        group: GroupId,
        query: Message,
        options: QueryOptions,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let call = Call::Query {
            group: group.0,
            min_index: options.min_index.unwrap_or(0),
            caller: query.caller,
            body: query.body,
        };
        self.at_leader(call, deadline).await
    }

    /// The node whose state has answered at `index`, and how old that may be.
    fn source(
        &self,
        group: GroupId,
        is_here: bool,
        options: QueryOptions,
        index: Index,
    ) -> (u64, Option<std::time::Duration>) {
        let node = self
            .known
            .leader(group)
            .filter(|_| !is_here)
            .unwrap_or(self.node);
        match options.consistency {
            Consistency::Stale if is_here => (node.0, self.known.freshness.age(group, index)),
            _ => (node.0, Some(std::time::Duration::ZERO)),
        }
    }

    /// A read point of the group: what was committed when its leader confirmed that it leads.
    pub(crate) async fn confirm(
        self: &Arc<Self>,
        group: GroupId,
        lease: bool,
        deadline: Instant,
    ) -> Result<Index, Failure> {
        let (asked, began) = (self.known.freshness.now(), StdInstant::now());
        let call = Call::ReadPoint {
            group: group.0,
            lease,
        };
        match self.at_leader(call, deadline).await? {
            CallReply::At { index } => {
                self.known.freshness.confirmed(group, index, asked);
                let took = began.elapsed().as_secs_f64();
                self.metrics.raft.read_index.observe(took);
                Ok(index)
            }
            _ => Err(Why::Nonsense.into()),
        }
    }

    /// What this node has applied will do, if that is not older than it may be. If it is, one
    /// question to the leader makes it fresh, for all that ask within the bound.
    async fn stale_point(
        self: &Arc<Self>,
        group: GroupId,
        options: QueryOptions,
        deadline: Instant,
    ) -> Result<Index, Failure> {
        let mut min_index = 0;
        let applied = || self.known.worker(group).map_or(0, |status| status.applied);
        if let Some(most) = options.max_staleness {
            let fresh = |age: Option<std::time::Duration>| age.is_some_and(|age| age <= most);
            if !fresh(self.known.freshness.age(group, applied())) {
                match self.confirm(group, false, deadline).await {
                    Ok(point) => {
                        min_index = point;
                        self.wait_applied(group, point, deadline).await?;
                    }
                    Err(failure) => return Err(self.too_stale(group, most, Some(failure))),
                }
            }
            if !fresh(self.known.freshness.age(group, applied())) {
                return Err(self.too_stale(group, most, None));
            }
        }
        Ok(min_index)
    }

    fn too_stale(
        &self,
        group: GroupId,
        most: std::time::Duration,
        why: Option<Failure>,
    ) -> Failure {
        let applied = self.known.worker(group).map_or(0, |status| status.applied);
        let age = self.known.freshness.age(group, applied);
        let millis =
            |time: std::time::Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Why::TooStale {
            age: age.map(millis),
            most: millis(most),
            why: why.map(|failure| Box::new(failure.why)),
        }
        .into()
    }
}

fn found(reply: CallReply) -> Found {
    match reply {
        CallReply::Queried { index, reply } => Ok((index, reply.into())),
        _ => Err(Why::Nonsense.into()),
    }
}

/// What the guest has made of the first queries. Any other failure is the node's, and worth another try.
fn answers(caller: &Caller, fsm: &str, all: Vec<Found>) -> Result<Vec<Answer>, Failure> {
    let mut each = Vec::with_capacity(all.len());
    for found in all {
        each.push(match found {
            Ok((index, reply)) => Answer::Ok(index, reply),
            Err(Failure {
                why: Why::Refused { reply },
                ..
            }) => Answer::Refused(0, reply.into()),
            Err(failure) if matches!(failure.why, Why::Failed { .. }) => {
                Answer::Failed(caller.may_see(fsm, failure.of(fsm)).into_problem())
            }
            Err(failure) if each.is_empty() => return Err(failure),
            Err(_) => break,
        });
    }
    Ok(each)
}
