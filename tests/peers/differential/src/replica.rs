//! The interface that both Raft implementations provide.

use std::collections::BTreeSet;

/// Messages to send, each with its addressee.
pub type Sends<M> = Vec<(u64, M)>;

/// The voters and learners of a group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members {
    /// Voters.
    pub voters: BTreeSet<u64>,
    /// Learners.
    pub learners: BTreeSet<u64>,
}

/// One replica with a disk that never fails and is never slow.
pub trait Replica: Sized {
    /// A message between replicas.
    type Message;

    /// Starts a replica of a group with these initial voters. A replica that is not among them waits to be added.
    fn start(id: u64, voters: &[u64]) -> Self;

    /// Restarts the replica from its durable state.
    fn restart(&mut self);

    /// Campaigns as if the election timer had run out.
    fn campaign(&mut self, sends: &mut Sends<Self::Message>);

    /// Fires the heartbeat timer. Does nothing unless the replica leads.
    fn heartbeat(&mut self, sends: &mut Sends<Self::Message>);

    /// Proposes an entry; nothing on a replica that does not lead.
    fn propose(&mut self, payload: u64, sends: &mut Sends<Self::Message>);

    /// Proposes these members, through a joint configuration if more than one voter changes;
    /// nothing on a replica that does not lead or has a change under way.
    fn change(&mut self, members: &Members, sends: &mut Sends<Self::Message>);

    /// Hands leadership over; nothing on a replica that does not lead.
    fn transfer(&mut self, to: u64, sends: &mut Sends<Self::Message>);

    /// A message arrives.
    fn receive(&mut self, from: u64, message: Self::Message, sends: &mut Sends<Self::Message>);

    /// Returns true if the replica is a leader.
    fn leads(&self) -> bool;

    /// Returns the current term.
    fn term(&self) -> u64;

    /// Returns the configuration according to the replica's log.
    fn members(&self) -> Members;

    /// The payloads of its log, as far as it knows them to be committed.
    fn committed(&self) -> Vec<u64>;
}
