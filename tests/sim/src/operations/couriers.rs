//! Runs all relays and timers until they are idle. The seeds of `links` interleave their single steps.

use std::sync::Arc;

use coracle_driver::links::{Action, LinkResponse, OutboxRelay};
use coracle_driver::payload::Body;
use coracle_driver::task::Answer;
use coracle_proto::{GroupId, Instant};

use super::cluster::{Cluster, Engine, Proposal, ProposalId, TIME};
use super::logs::TERM;
use crate::invariants::{Check, Violation, violated};

/// Time stands still, so a relay retries nothing and needs few polls.
const MAX_POLLS: usize = 32;
const NOW: Instant = Instant(0);

impl Engine {
    /// Returns what the relays have proposed.
    pub(super) fn run_couriers(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<Vec<ProposalId>, Violation> {
        if let Some((after, sent)) = self.courier_runs.get(cluster) {
            cluster.clone_from(after);
            return Ok(sent.clone());
        }
        let (before, mut sent) = (cluster.clone(), Vec::new());
        for (group, _) in &before.logs {
            self.run_courier(cluster, *group, &mut sent)?;
            if self
                .observe(cluster, *group)
                .is_some_and(|fsm| fsm.has_timer)
            {
                let timers = Body::OrderedTimers {
                    founders: Vec::new(),
                    least_step: 0,
                };
                let timers = self.intern(Proposal::Entry(*group, timers));
                self.append(cluster, timers)?;
            }
        }
        self.courier_runs
            .insert(before, (cluster.clone(), sent.clone()));
        Ok(sent)
    }

    fn run_courier(
        &mut self,
        cluster: &mut Cluster,
        group: GroupId,
        sent: &mut Vec<ProposalId>,
    ) -> Check {
        let routes = self.directory(cluster).routes(group);
        let mut courier = OutboxRelay::new(TERM);
        for _ in 0..MAX_POLLS {
            let view = self
                .observe(cluster, group)
                .map(|fsm| Arc::clone(&fsm.links));
            let actions = courier.poll(NOW, TIME, &view.unwrap_or_default(), &routes);
            if actions.is_empty() {
                return Ok(());
            }
            let mut send = |to, body| {
                let proposal = self.intern(Proposal::Entry(to, body));
                sent.push(proposal);
                self.append(cluster, proposal)
            };
            let failure = || "not applied".to_owned();
            for action in actions {
                match action {
                    Action::Propose { ticket, entry } => {
                        let is_applied = matches!(
                            send(group, Body::Link(entry))?,
                            Some(Answer::Applied { .. })
                        );
                        courier.proposed(
                            NOW,
                            &ticket,
                            is_applied.then_some(()).ok_or_else(failure),
                        );
                    }
                    Action::Deliver {
                        ticket, to, parcel, ..
                    } => {
                        let body = parcel
                            .into_body()
                            .expect("invariant: a courier's parcels are sound");
                        let reply = send(to, body)?.as_ref().and_then(LinkResponse::of);
                        courier.delivered(NOW, &ticket, reply.ok_or_else(failure));
                    }
                    Action::Request { .. } => unreachable!("these fsms have no hooks"),
                }
            }
        }
        violated("a courier pauses between retries", group.to_string())
    }
}
