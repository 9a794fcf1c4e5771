//! Commands that wait to be proposed.
//!
//! A *run* is a series of consecutive commands of one client session.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use coracle_proto::{GroupId, Instant};

use crate::Proposal;
use crate::directory::DirectoryCommand;
use crate::task::{NotApplied, WaiterId};

use super::NodeConfig;

/// How long a command with an idempotency key may wait. This is a part of [`KEY_GRACE`](crate::fsm::KEY_GRACE).
pub const MAX_KEYED_QUEUE_TIME: Duration = Duration::from_secs(60);

/// Commands of one group that wait to be formed into entries, bounded in number and bytes.
#[derive(Debug, Default)]
pub(super) struct CommandQueue {
    /// Each proposal has the running time at which it arrived, in ascending order.
    waiting: VecDeque<(Proposal, WaiterId, Instant)>,
    commands: usize,
    bytes: usize,
}

/// The proposals of one entry and their waiters, in order.
#[derive(Debug, Default)]
pub(super) struct CommandBatch {
    pub(super) proposals: Vec<Proposal>,
    pub(super) waiters: Vec<WaiterId>,
    pub(super) commands: usize,
    arrivals: Vec<Instant>,
    bytes: usize,
}

impl CommandQueue {
    pub(super) fn len(&self) -> usize {
        self.commands
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns true if the queued commands fill an entry.
    pub(super) fn fills_an_entry(&self, config: &NodeConfig) -> bool {
        self.commands >= config.max_group_commands || self.bytes >= config.max_group_bytes
    }

    /// Queues a proposal. Fails if a command is too large or the queue is full.
    pub(super) fn push(
        &mut self,
        config: &NodeConfig,
        now: Instant,
        proposal: Proposal,
        waiter: WaiterId,
    ) -> Result<(), NotApplied> {
        let limit = config.max_command_bytes;
        if let Some(large) = proposal.bodies().iter().find(|body| body.len() > limit) {
            return Err(NotApplied::TooLarge {
                bytes: large.len() as u64,
                limit: limit as u64,
            });
        }
        let bytes = self.bytes.saturating_add(proposal.bytes());
        let is_full =
            self.commands >= config.max_queued_commands || bytes > config.max_queued_bytes;
        // An empty queue accepts any run. Otherwise, a run larger than the limit could never be proposed.
        if is_full && !self.is_empty() {
            return Err(NotApplied::Busy);
        }
        self.bytes = bytes;
        self.commands += proposal.bodies().len();
        self.waiting.push_back((proposal, waiter, now));
        Ok(())
    }

    /// Removes the keyed commands that have waited for too long, and returns their waiters.
    pub(super) fn expire(&mut self, now: Instant) -> Vec<WaiterId> {
        let is_old = |arrival: Instant| now.since(arrival) > MAX_KEYED_QUEUE_TIME;
        let mut expired = Vec::new();
        if self.waiting.front().is_some_and(|oldest| is_old(oldest.2)) {
            self.waiting.retain(|(proposal, waiter, arrival)| {
                let has_key = matches!(proposal, Proposal::Command(one) | Proposal::Tentative(one) if one.key.is_some());
                let expires = has_key && is_old(*arrival);
                if expires {
                    (self.commands, self.bytes) = (self.commands - 1, self.bytes - proposal.bytes());
                    expired.push(*waiter);
                }
                !expires
            });
        }
        expired
    }

    /// Removes the proposals for the next entry: as many as fit, and at least one. An entry has at most one proposal
    /// per session, and at most one that creates a group.
    pub(super) fn take(&mut self, config: &NodeConfig, group_id: GroupId) -> CommandBatch {
        let mut batch = CommandBatch::default();
        let (mut sessions, mut has_created) = (BTreeSet::new(), false);
        let creates_group =
            |body: &Bytes| group_id == GroupId::SYSTEM && DirectoryCommand::creates_a_group(body);
        while let Some((proposal, waiter, arrival)) = self.waiting.pop_front() {
            let commands = batch.commands + proposal.bodies().len();
            let bytes = batch.bytes + proposal.bytes();
            let conflicts_with_batch = proposal
                .session()
                .is_some_and(|session| !sessions.insert(session))
                || proposal.bodies().iter().any(creates_group)
                    && std::mem::replace(&mut has_created, true);
            let full = commands > config.max_group_commands || bytes > config.max_group_bytes;
            if conflicts_with_batch || (full && batch.commands > 0) {
                self.waiting.push_front((proposal, waiter, arrival));
                break;
            }
            (batch.commands, batch.bytes) = (commands, bytes);
            batch.proposals.push(proposal);
            batch.waiters.push(waiter);
            batch.arrivals.push(arrival);
        }
        self.commands -= batch.commands;
        self.bytes -= batch.bytes;
        debug_assert!(
            !self.is_empty() || (self.commands, self.bytes) == (0, 0),
            "the totals of an empty queue must be zero"
        );
        batch
    }

    /// Puts commands back that could not be proposed yet.
    pub(super) fn put_back(&mut self, batch: CommandBatch) {
        debug_assert_eq!(
            batch.proposals.len(),
            batch.waiters.len(),
            "each proposal has one waiter"
        );
        self.commands += batch.commands;
        self.bytes += batch.bytes;
        let all = batch
            .proposals
            .into_iter()
            .zip(batch.waiters)
            .zip(batch.arrivals);
        for ((proposal, waiter), arrival) in all.rev() {
            self.waiting.push_front((proposal, waiter, arrival));
        }
    }

    /// Empties the queue and returns its waiters.
    pub(super) fn drain(&mut self) -> Vec<WaiterId> {
        (self.commands, self.bytes) = (0, 0);
        self.waiting
            .drain(..)
            .map(|(_, waiter, _)| waiter)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use coracle_proto::NodeId;

    use super::*;

    const KV: GroupId = GroupId(9);
    const START: Instant = Instant(0);

    #[test]
    fn only_a_keyed_command_that_has_waited_for_long_expires() {
        let (config, mut queue) = (NodeConfig::new(NodeId(1)), CommandQueue::default());
        let keyed = Proposal::Command(crate::task::Command {
            body: Bytes::from_static(b"abc"),
            key: Some([1; 16]),
            caller: None,
        });
        let later = START + MAX_KEYED_QUEUE_TIME;
        queue.push(&config, START, command(1), WaiterId(0)).unwrap();
        queue
            .push(&config, START, keyed.clone(), WaiterId(1))
            .unwrap();
        queue.push(&config, later, keyed, WaiterId(2)).unwrap();

        assert_eq!(queue.expire(later), []);
        assert_eq!(queue.expire(later + Duration::from_secs(1)), [WaiterId(1)]);

        assert_eq!(queue.take(&config, KV).waiters, [0, 2].map(WaiterId));
    }

    #[test]
    fn an_entry_takes_what_fits_and_a_giant_goes_alone() {
        let config = NodeConfig {
            max_group_commands: 3,
            max_group_bytes: 10,
            ..NodeConfig::new(NodeId(1))
        };
        let mut queue = CommandQueue::default();
        for (waiter, size) in [6, 4, 1, 50, 1, 1, 1, 1].into_iter().enumerate() {
            queue
                .push(&config, START, command(size), WaiterId(waiter as u64))
                .unwrap();
        }
        assert_eq!(sizes(&queue.take(&config, KV)), [6, 4]);
        assert_eq!(sizes(&queue.take(&config, KV)), [1]);
        assert_eq!(sizes(&queue.take(&config, KV)), [50]);
        assert_eq!(sizes(&queue.take(&config, KV)), [1, 1, 1]);
        assert_eq!(queue.drain(), [WaiterId(7)]);
        assert!(queue.take(&config, KV).proposals.is_empty());
    }

    #[test]
    fn no_entry_of_the_directory_creates_two_groups() {
        let config = NodeConfig::new(NodeId(1));
        let create = Proposal::Command(crate::task::Command {
            body: crate::directory::tests::create("kv").encode().into(),
            key: None,
            caller: None,
        });
        for (batch, commands) in [(GroupId::SYSTEM, 3), (KV, 4)] {
            let mut queue = CommandQueue::default();
            for proposal in [command(1), create.clone(), command(1), create.clone()] {
                queue.push(&config, START, proposal, WaiterId(0)).unwrap();
            }
            assert_eq!(queue.take(&config, batch).commands, commands);
        }
    }

    #[test]
    fn what_is_put_back_comes_out_again_in_the_same_order() {
        let config = NodeConfig::new(NodeId(1));
        let mut queue = CommandQueue::default();
        for waiter in 0..3 {
            queue
                .push(&config, START, command(1), WaiterId(waiter))
                .unwrap();
        }
        let batch = queue.take(&config, KV);
        queue.push(&config, START, command(1), WaiterId(3)).unwrap();
        queue.put_back(batch);
        assert_eq!(queue.take(&config, KV).waiters, [0, 1, 2, 3].map(WaiterId));
        assert_eq!(queue.bytes, 0);
    }

    #[test]
    fn a_full_queue_is_busy_and_an_oversized_command_is_named_with_its_size() {
        let config = NodeConfig {
            max_command_bytes: 8,
            max_queued_commands: 2,
            max_queued_bytes: 12,
            ..NodeConfig::new(NodeId(1))
        };
        let mut queue = CommandQueue::default();
        let too_large = NotApplied::TooLarge { bytes: 9, limit: 8 };
        assert_eq!(
            queue.push(&config, START, command(9), WaiterId(0)),
            Err(too_large)
        );
        assert_eq!(queue.push(&config, START, command(8), WaiterId(1)), Ok(()));
        assert_eq!(
            queue.push(&config, START, command(8), WaiterId(2)),
            Err(NotApplied::Busy)
        );
        assert_eq!(queue.push(&config, START, command(4), WaiterId(3)), Ok(()));
        assert_eq!(
            queue.push(&config, START, command(0), WaiterId(4)),
            Err(NotApplied::Busy)
        );
    }

    fn command(bytes: usize) -> Proposal {
        Proposal::Command(crate::task::Command {
            body: Bytes::from(vec![7; bytes]),
            key: None,
            caller: None,
        })
    }

    fn sizes(batch: &CommandBatch) -> Vec<usize> {
        batch.proposals.iter().map(Proposal::bytes).collect()
    }
}
