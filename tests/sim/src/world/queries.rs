//! Serves queries as a host does, once the queried replica is fresh enough. Also checks the client history.

use std::time::Duration;

use coracle_driver::fsm::{Clocks, QueryError};
use coracle_driver::task::WaiterId;
use coracle_history::History;
use coracle_proto::{GroupId, NodeId};

use super::{Action, World};
use crate::client::{Found, Query};
use crate::invariants::{Check, violated};

impl World {
    /// Handles a query that arrives at a node. A node that is down sends no response.
    pub(super) fn query(
        &mut self,
        node: NodeId,
        group: GroupId,
        waiter: WaiterId,
        query: Query,
    ) -> Check {
        let Some(process) = self.processes.get_mut(&node) else {
            return Ok(());
        };
        let (now, wall) = (process.clock.at(self.now), process.wall(self.now));
        if process.paused_until > self.now && process.running.is_some() {
            let again = Action::Request {
                to: node,
                group,
                waiter,
                ask: crate::client::ClientRequest::Query(query),
            };
            let until = process.paused_until;
            self.at(until, again);
            return Ok(());
        }
        let Some(running) = &mut process.running else {
            return Ok(());
        };
        if let Some((index, asked)) = query.confirmed {
            running.freshness.confirmed(group, index, asked);
        }
        let Some(reader) = running.readers.get_mut(&group) else {
            self.found(waiter, Found::Nothing);
            return Ok(());
        };
        let applied = running
            .workers
            .get(&group)
            .map_or(0, |worker| worker.published().applied());
        let age = running.freshness.age(group, applied, now);
        let too_old = |most| age.is_none_or(|age| age > Duration::from_nanos(most));
        if query.max_staleness.is_some_and(too_old) {
            self.count("stale query refused as too old");
            self.found(waiter, Found::TooStale);
            return Ok(());
        }
        let clocks = Clocks {
            monotonic: now,
            wall,
        };
        let answer = reader.query(
            clocks,
            [0; 32],
            query.min_index,
            query.body.as_bytes(),
            None,
        );
        if reader.status().differences > 0 {
            return violated("reader", format!("{node} {group}: {answer:?}"));
        }
        self.check_isolation(node)?;
        if answer.is_ok() {
            self.serves(node, group)?;
        }
        let found = match answer {
            Ok((index, reply)) => Found::Reply(index, reply),
            Err(QueryError::Behind { .. }) => {
                self.count("query of a node that is behind");
                Found::Nothing
            }
            Err(error) => {
                let now = self.now;
                let text = || format!("{node} {group} does not answer a query: {error}");
                self.trace.remark(now, text);
                Found::Nothing
            }
        };
        if query.max_staleness.is_some() {
            self.count("stale query within its bound");
        }
        self.found(waiter, found);
        Ok(())
    }

    /// Checks that no instance of this node was called, frozen or saved while it still had the changes of a query, or of
    /// a command that refused or waited.
    pub(super) fn check_isolation(&self, node: NodeId) -> Check {
        let process = self.processes.get(&node);
        match process.and_then(|process| process.plugins.leak()) {
            Some(call) => violated(
                "all or nothing",
                format!("{node} has used an instance again without undoing {call}"),
            ),
            None => Ok(()),
        }
    }

    fn found(
        &mut self,
        waiter: WaiterId,
        #[cfg_attr(not(test), allow(unused_mut, reason = "tests change it"))] mut found: Found,
    ) {
        #[cfg(test)]
        super::planted::found(&mut found);
        let latency = self.network.latency();
        self.after(latency, Action::Found { waiter, found });
    }

    /// Delivers the result of a query to its client.
    pub(super) fn hears(&mut self, waiter: WaiterId, found: &Found) -> Check {
        let Some(client) = self.clients.iter().position(|client| client.owns(waiter)) else {
            return Ok(());
        };
        let text = || format!("client {} finds {found:?}", client + 1);
        self.trace.note(self.now, (16, waiter, found), text);
        let now = self.now;
        let wish = self.clients[client].queried(now, &mut self.invariants, waiter, found)?;
        self.grant(client, wish);
        Ok(())
    }

    /// Returns the operations of all clients, with the committed log.
    pub(super) fn history(&self) -> History {
        let recorded = self.clients.iter().flat_map(|client| client.recorded());
        let recorded = recorded.chain(
            self.pipelines
                .iter()
                .flat_map(|pipeline| pipeline.recorded()),
        );
        History {
            origin: format!("seed {}", self.plan.seed),
            operations: recorded.cloned().collect(),
            log: Some(self.invariants.log()),
        }
    }

    /// Checks that the client history is linearizable in log order. Restored groups are excluded, because a restore
    /// undoes writes. Their responses are only checked individually against the log.
    pub(super) fn check_history(&mut self) -> Check {
        let mut history = self.history();
        for group in self.invariants.groups() {
            if self.invariants.is_restored(group) {
                let name = group.0.to_string();
                history
                    .operations
                    .retain(|operation| operation.group != name);
                history
                    .log
                    .iter_mut()
                    .for_each(|log| log.retain(|logged| logged.group != name));
            }
        }
        match coracle_history::check(&history) {
            Ok(report) => {
                let never = report.unknown - report.resolved;
                for (what, count) in [
                    ("queries answered", report.reads),
                    ("command answered again", report.retries),
                    ("unknown command that had happened", report.resolved),
                    ("unknown command that had not happened", never),
                ] {
                    *self.counts.entry(what).or_default() += count;
                }
                Ok(())
            }
            Err(violation) => violated("history", violation.to_string()),
        }
    }
}
