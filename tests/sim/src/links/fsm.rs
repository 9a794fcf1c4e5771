//! Models the consensus of an fsm: its proposals, its committed log, its leader and the progress of each node.

use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::{Digest, MachineSpec};
use coracle_doubles::kv::DEAF_PLUGIN;
use coracle_driver::events::Start;
use coracle_driver::links::{LinkView, MESSAGE_OVERHEAD, OutboxRelay};
use coracle_driver::payload::{Body, encode_commands, encode_host, stamp};
use coracle_driver::task::{Answer, Command, Outcome, Task, WaiterId};
use coracle_proto::{Entry, EntryKind, GroupId, Index, Term};

use super::pauses::Pauses;
use super::replica::{Log, Replica};
use super::traffic::Origin;
use super::{NODES, World};
use crate::invariants::{Check, violated};

#[derive(Debug)]
pub(super) struct Fsm {
    log: Arc<Log>,
    term: Term,
    /// The index of the last committed entry of an operation.
    last_operation: Index,
    pub(super) leader: usize,
    pub(super) pauses: Pauses,
    pub(super) proposed: Vec<Proposed>,
    /// A replica that applies each entry at once and never fails. Its events feed the model, and all nodes must match
    /// it.
    pub(super) reference: Replica,
    pub(super) nodes: [Node; NODES],
}

#[derive(Debug)]
pub(super) struct Node {
    pub(super) replica: Replica,
    /// The relay of the last term in which the node has led.
    pub(super) courier: Option<(Term, OutboxRelay)>,
    /// The number of directory changes that the node has applied.
    pub(super) learned: usize,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "few exist at a time")]
pub(super) enum Proposed {
    Noop,
    Commands(Vec<Command>),
    /// An entry of the host, with the relay that waits for it.
    Host(Body, Option<Origin>),
}

impl Proposed {
    fn is_operation(&self) -> bool {
        matches!(self, Self::Host(Body::Operation(_), _))
    }
}

pub(super) fn group_of(fsm: usize) -> GroupId {
    GroupId(10 + fsm as u64)
}

pub(super) fn fsm_of(group: GroupId) -> usize {
    (group.0 - group_of(0).0) as usize
}

pub(super) fn spec(version: u8) -> MachineSpec {
    MachineSpec {
        plugin: Digest([7 + version; 32]),
        config: ["methods", "messages"]
            .map(|setting| (setting.into(), String::new()))
            .into(),
        ..crate::spec()
    }
}

impl Fsm {
    pub(super) fn new(fsm: usize, is_imaged: bool) -> Self {
        let log = Arc::default();
        let replica = |freeze_entries| Replica::new(group_of(fsm), &log, is_imaged, freeze_entries);
        Self {
            term: 0,
            last_operation: 0,
            leader: 0,
            pauses: Pauses::default(),
            proposed: Vec::new(),
            reference: replica(4),
            nodes: [0, 20].map(|freeze_entries| Node {
                replica: replica(freeze_entries),
                courier: None,
                learned: 0,
            }),
            log,
        }
    }

    pub(super) fn last(&self) -> Index {
        self.log.lock().len() as Index
    }

    /// Returns true if an entry of an operation was committed or proposed after the entry `index`.
    pub(super) fn has_operation_after(&self, index: Index) -> bool {
        self.last_operation > index || self.proposed.iter().any(Proposed::is_operation)
    }

    pub(super) fn is_frozen(&self) -> bool {
        self.reference.worker.status().is_frozen()
    }

    /// Returns the state of the links as a linearizable read would see it.
    pub(super) fn view(&self) -> Arc<LinkView> {
        self.reference.view().unwrap_or_default()
    }

    pub(super) fn propose_command(&mut self, text: String) {
        let command = Command {
            body: text.into(),
            key: None,
            caller: None,
        };
        match self.proposed.last_mut() {
            Some(Proposed::Commands(batch)) => batch.push(command),
            _ => self.proposed.push(Proposed::Commands(vec![command])),
        }
    }

    pub(super) fn end_deposed_couriers(&mut self) {
        for node in &mut self.nodes {
            node.courier.take_if(|(term, _)| *term < self.term);
        }
    }

    pub(super) fn check_rest(&self) -> Check {
        let view = self.view();
        match view.links.bytes() == 0 && view.answers.is_empty() && self.proposed.is_empty() {
            true => Ok(()),
            false => violated(
                "idle links keep nothing",
                format!("{} bytes", view.links.bytes()),
            ),
        }
    }
}

/// Checks the size limit of each queue that an entry has added to. Other queues may exceed a limit that was lowered.
fn check_queues(entry: &Proposed, before: &LinkView, after: &LinkView) -> Check {
    let times = match entry {
        Proposed::Host(Body::Operation(_), _) => return Ok(()),
        Proposed::Commands(_) | Proposed::Host(Body::Commands(_), _) => 1,
        // Answers may fill a queue to twice its size.
        _ => 2,
    };
    let has_priority =
        matches!(entry, Proposed::Host(Body::Commands(batch), _) if batch.has_priority());
    for (link, queue) in after.links.all_outgoing() {
        let had = before.links.outgoing(link);
        let (bytes, size) = (queue.bytes(), queue.queue_bytes);
        // A delivery with priority may exceed the size by its last call, which sends one message.
        let last = queue
            .messages(0)
            .last()
            .filter(|_| has_priority && queue.policy.defers_incoming);
        let excess = last.map_or(0, |(_, message)| {
            let callback = message
                .callback
                .as_ref()
                .map_or(0, |callback| callback.command.len());
            MESSAGE_OVERHEAD + (message.command.len() + callback) as u64
        });
        if had.is_some_and(|previous| previous.sent < queue.sent) && bytes > times * size + excess {
            let detail = format!("{link} has {bytes} bytes, and the size {size}");
            return violated("queues are bounded", detail);
        }
    }
    Ok(())
}

impl World {
    pub(super) fn commit_proposed(&mut self, fsm: usize) -> Check {
        for proposed in std::mem::take(&mut self.fsms[fsm].proposed) {
            self.commit(fsm, proposed)?;
        }
        if self.fsms[fsm]
            .reference
            .next_timer
            .is_some_and(|due| due <= self.now)
        {
            let (founders, least_step) = (Vec::new(), 0);
            self.commit(
                fsm,
                Proposed::Host(
                    Body::OrderedTimers {
                        founders,
                        least_step,
                    },
                    None,
                ),
            )?;
        }
        match self.fsms[fsm].reference.wants_checkpoint {
            true => self.commit(fsm, Proposed::Host(Body::Checkpoint, None)),
            false => Ok(()),
        }
    }

    pub(super) fn commit(&mut self, fsm: usize, proposed: Proposed) -> Check {
        let (it, mut seed) = (&mut self.fsms[fsm], [0; 32]);
        seed[..8].copy_from_slice(&self.random.next().to_le_bytes());
        let (kind, payload, waiters) = match &proposed {
            Proposed::Noop => (EntryKind::Noop, Bytes::new(), 0),
            Proposed::Commands(all) => (
                EntryKind::Normal,
                encode_commands(self.now, seed, all),
                all.len(),
            ),
            Proposed::Host(body, _) => (EntryKind::Normal, encode_host(self.now, seed, body), 1),
        };
        let payload = match kind {
            EntryKind::Normal => stamp(&payload, self.now),
            _ => payload,
        };
        let (term, index) = (it.term, it.last() + 1);
        self.trace.note(self.now, (fsm, &payload), || {
            format!("fsm {fsm} commits {index} in term {term}: {proposed:?}")
        });
        let entry = Entry {
            term,
            index,
            kind,
            payload,
        };
        let (position, waiters) = (entry.id(), vec![Some(WaiterId(0)); waiters]);
        it.log.lock().push(entry);
        if proposed.is_operation() {
            it.last_operation = index;
        }
        it.reference.worker.push(Task::Expect { position, waiters });
        let before = it.view();
        let answers = it.reference.tell(Task::Apply { through: index });
        check_queues(&proposed, &before, &it.view())?;
        match proposed {
            Proposed::Host(_, Some(origin)) => self.traffic.reply(origin, answers.first()),
            Proposed::Commands(_) => self.note_waiters(fsm, &answers),
            _ => {}
        }
        self.check_pause(fsm, index)?;
        self.check_entry(fsm, index)?;
        self.check_unanswered(fsm)?;
        self.follow_commit(fsm)
    }

    fn note_waiters(&mut self, fsm: usize, answers: &[Answer]) {
        for answer in answers {
            if let Answer::Applied {
                outcome: Outcome::NotYet(topic),
                ..
            } = answer
            {
                self.bank.books[fsm]
                    .awaited
                    .insert(String::from_utf8_lossy(topic).into());
                self.count("queues full");
            }
        }
    }

    fn check_entry(&mut self, fsm: usize, index: Index) -> Check {
        let published = self.fsms[fsm].reference.worker.published();
        // There is no page before the creation and across a restore, and no event either.
        let page = published.feed().read(Start::Index(index - 1), &[]);
        for (_, event) in page.iter().flat_map(|page| &page.events) {
            let data = String::from_utf8_lossy(&event.data);
            self.trace.remark(self.now, || {
                format!("fsm {fsm} says {} {data}", event.topic)
            });
            let (what, check) = self.bank.hear(fsm, &event.topic, &data);
            self.count(what);
            check?;
        }
        let view = self.fsms[fsm].view();
        if view.answers.values().any(|answers| answers.dormant > 0) {
            self.count("answers dormant");
        }
        Ok(())
    }

    pub(super) fn apply(&mut self, fsm: usize, node: usize) -> Check {
        let it = &mut self.fsms[fsm];
        let through = it.last();
        let replica = &mut it.nodes[node].replica;
        if replica.worker.published().applied() == through {
            return Ok(());
        }
        replica.tell(Task::Apply { through });
        let state = |replica: &Replica| (replica.worker.status().chain, replica.view());
        if state(replica) != state(&it.reference) {
            return violated(
                "replicas have the same links",
                format!("node {node} of fsm {fsm} at {through}"),
            );
        }
        self.poll(fsm, node);
        Ok(())
    }

    pub(super) fn elect(&mut self, fsm: usize, node: usize) -> Check {
        let it = &mut self.fsms[fsm];
        for proposed in std::mem::take(&mut it.proposed) {
            if let Proposed::Host(_, Some(origin)) = proposed {
                self.traffic.reply(origin, None);
            }
        }
        (it.leader, it.term) = (node, it.term + 1);
        it.nodes[node].courier = Some((it.term, OutboxRelay::new(it.term)));
        self.poll(fsm, node);
        self.count("couriers replaced");
        self.commit(fsm, Proposed::Noop)
    }

    pub(super) fn crash(&mut self, fsm: usize, node: usize) -> Check {
        let it = &mut self.fsms[fsm].nodes[node];
        it.replica.restart();
        // A node that restarts applies the directory's log again too.
        (it.courier, it.learned) = (None, it.learned.saturating_sub(3));
        self.count("linked replicas restarted");
        match self.fsms[fsm].leader == node {
            true => self.elect(fsm, (node + 1) % NODES),
            false => Ok(()),
        }
    }

    pub(super) fn upgrade(&mut self, fsm: usize, version: Option<u8>) -> Check {
        if let Some(version) = version {
            self.count("linked fsms upgraded");
            return self.commit_host(fsm, Body::Activate(spec(version)));
        }
        if !self.bank.books[fsm].awaits_answers() {
            return Ok(());
        }
        let plugin = DEAF_PLUGIN;
        self.commit(
            fsm,
            Proposed::Host(Body::Activate(MachineSpec { plugin, ..spec(0) }), None),
        )?;
        self.count("upgrades refused for answers");
        match self.fsms[fsm].reference.worker.status().spec {
            Some(spec) if spec.plugin != plugin => Ok(()),
            _ => violated("an answer keeps its method", format!("fsm {fsm}")),
        }
    }
}
