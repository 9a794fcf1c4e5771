//! Delivers messages between the machines of several harnesses.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use super::{Failure, Harness, Machine};
use crate::messages::{Answer, Message};

/// The maximum number of messages per call to `deliver`, in case machines exchange messages forever.
const MAX_DELIVERIES: usize = 10_000;

/// A simulated network that delivers messages between named machines in a unit test.
#[derive(Default)]
#[must_use = "a network does nothing until `deliver` is called"]
pub struct Network<'a> {
    machines: Vec<(&'a str, &'a mut dyn Endpoint)>,
    /// Receivers by sender and link.
    links: BTreeMap<(&'a str, &'a str), &'a str>,
}

impl fmt::Debug for Network<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.machines.iter().map(|entry| entry.0))
            .finish()
    }
}

impl<'a> Network<'a> {
    /// Creates an empty network.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a machine, which receives the messages sent over links called `name`.
    ///
    /// # Panics
    /// Panics if the name is already in use, or the machine has no methods.
    #[track_caller]
    pub fn join<M: Machine>(mut self, name: &'a str, machine: &'a mut Harness<M>) -> Self {
        assert!(
            self.find(name).is_none(),
            "{name:?} has already joined the network"
        );
        assert!(
            !(M::EXPORTS.signatures)().is_empty(),
            "{name:?} needs methods to receive messages"
        );
        self.machines.push((name, machine));
        self
    }

    /// Routes a sender's link to a receiver whose name differs from the link's name.
    ///
    /// # Panics
    /// Panics if the sender or the receiver has not joined the network.
    #[track_caller]
    pub fn link(mut self, sender: &'a str, link: &'a str, receiver: &'a str) -> Self {
        for name in [sender, receiver] {
            assert!(
                self.find(name).is_some(),
                "the network has no machine {name:?}: call `join` first"
            );
        }
        self.links.insert((sender, link), receiver);
        self
    }

    /// Delivers messages and their answers until no message for a joined machine remains, and returns the number of
    /// messages delivered. Messages to other receivers stay queued, as do those that wait for a full queue.
    ///
    /// # Errors
    /// Returns the first callback failure, after all messages are delivered. The failed callback's answer is retained.
    ///
    /// # Panics
    /// Panics after more than 10,000 messages.
    #[track_caller]
    pub fn deliver(mut self) -> Result<usize, Failure> {
        let (mut count, mut first) = (0, Ok(()));
        let mut waiting = BTreeSet::new();
        while let Some((sender, receiver, message)) = self.next(&waiting) {
            let caller = format!("fsm:{}", self.machines[sender].0);
            let called = self.machines[receiver].1.receive(caller, &message);
            if let Err(Failure::NotYet(topic)) = &called
                && let Some(link) = topic.strip_prefix("coracle/links/")
                && !self.is_on_cycle(receiver, link)
            {
                waiting.insert((sender, message.link));
                continue;
            }
            // This delivery may change what a waiting message sends.
            waiting.clear();
            count += 1;
            assert!(
                count <= MAX_DELIVERIES,
                "possible message loop: `{}` is still sent after {MAX_DELIVERIES} messages",
                message.method
            );
            let answer = Answer::of_call(called);
            first = first.and(self.machines[sender].1.settle(&message, answer));
        }
        first.map(|()| count)
    }

    fn find(&self, name: &str) -> Option<usize> {
        self.machines.iter().position(|entry| entry.0 == name)
    }

    fn receiver(&self, sender: usize, link: &str) -> Option<usize> {
        self.find(
            self.links
                .get(&(self.machines[sender].0, link))
                .unwrap_or(&link),
        )
    }

    /// Whether a link leads back to its sender. A link exists if it is declared or has a queued message.
    fn is_on_cycle(&self, sender: usize, link: &str) -> bool {
        let (mut reached, mut unvisited) =
            (BTreeSet::new(), Vec::from_iter(self.receiver(sender, link)));
        while let Some(at) = unvisited.pop() {
            if reached.insert(at) {
                let (name, machine) = &self.machines[at];
                let declared = self
                    .links
                    .keys()
                    .filter(|key| key.0 == *name)
                    .map(|key| key.1);
                let used = machine.queued().iter().map(|message| &*message.link);
                unvisited.extend(
                    declared
                        .chain(used)
                        .filter_map(|link| self.receiver(at, link)),
                );
            }
        }
        reached.contains(&sender)
    }

    fn next(&self, waiting: &BTreeSet<(usize, String)>) -> Option<(usize, usize, Message)> {
        let mut machines = self.machines.iter().enumerate();
        machines.find_map(|(sender, (_, machine))| {
            machine.queued().iter().find_map(|message| {
                let receiver = self.receiver(sender, &message.link)?;
                let is_waiting = waiting.contains(&(sender, message.link.clone()));
                (!is_waiting).then(|| (sender, receiver, message.clone()))
            })
        })
    }
}

/// A harness with its machine type erased.
trait Endpoint {
    fn queued(&self) -> &VecDeque<Message>;
    fn receive(&mut self, caller: String, message: &Message) -> Result<String, Failure>;
    fn settle(&mut self, message: &Message, answer: Answer) -> Result<(), Failure>;
}

impl<M: Machine> Endpoint for Harness<M> {
    fn queued(&self) -> &VecDeque<Message> {
        &self.queues.messages
    }

    fn receive(&mut self, caller: String, message: &Message) -> Result<String, Failure> {
        let client = std::mem::replace(&mut self.caller, caller);
        let called = self.apply(&message.command);
        self.caller = client;
        called
    }

    fn settle(&mut self, message: &Message, answer: Answer) -> Result<(), Failure> {
        self.answer(&message.link, answer)
    }
}
