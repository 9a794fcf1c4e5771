//! Simulates address changes. A message arrives only if the sender's address book has the receiver's current address.

use std::collections::{BTreeMap, BTreeSet};

use coracle_driver::Event;
use coracle_driver::addresses::{AddressBook, Entry, StoredAddresses};
use coracle_driver::steward::Address;
use coracle_proto::NodeId;

use super::World;
use crate::plan::Plan;
use crate::watch::addresses;

/// New addresses are numbered above this value, which exceeds all initial addresses.
const LAST_OF_THE_FIRST: u64 = 1000;

/// The address state of all nodes. Empty in runs where addresses never change.
#[derive(Debug, Default)]
pub(super) struct NodeAddresses {
    machines: BTreeMap<NodeId, Machine>,
    /// The number of new addresses allocated so far.
    drawn: u64,
}

#[derive(Debug)]
struct Machine {
    /// The machine's current address.
    at: Entry,
    /// The peers in the machine's configuration file.
    configured: Vec<Entry>,
    /// The addresses stored on the machine's disk.
    kept: StoredAddresses,
    /// The address book of the most recent process.
    book: AddressBook,
}

impl Machine {
    fn new(at: Entry, configured: Vec<Entry>) -> Self {
        let book = AddressBook::new(
            NodeId(at.id),
            StoredAddresses::default(),
            configured.clone(),
        );
        Self {
            at,
            configured,
            kept: StoredAddresses::default(),
            book,
        }
    }

    /// Builds the address book for a starting process.
    fn open(&self) -> AddressBook {
        AddressBook::new(
            NodeId(self.at.id),
            self.kept.clone(),
            self.configured.clone(),
        )
    }

    fn edit(&mut self, new: &Entry) {
        let entries = self.configured.iter_mut().chain([&mut self.at]);
        entries
            .filter(|entry| entry.id == new.id)
            .for_each(|entry| entry.clone_from(new));
    }

    fn is_found_by(&self, book: &AddressBook) -> bool {
        let node = NodeId(self.at.id);
        book.peers().contains(&node) && book.addresses(node).contains(&self.at.quic.as_str())
    }
}

fn entry(node: NodeId, number: u64) -> Entry {
    let (quic, http) = addresses(number);
    Entry {
        id: node.0,
        quic,
        http,
    }
}

impl NodeAddresses {
    pub(super) fn new(plan: &Plan) -> Self {
        let founders = (1..=plan.nodes).filter(|_| plan.faults.addresses);
        let founders: Vec<_> = founders.map(|id| entry(NodeId(id), id)).collect();
        let machine = |at: &Entry| (NodeId(at.id), Machine::new(at.clone(), founders.clone()));
        Self {
            machines: founders.iter().map(machine).collect(),
            drawn: 0,
        }
    }

    /// Handles the start of a process. Returns the address that its configuration announces.
    pub(super) fn start(&mut self, node: NodeId) -> Option<Address> {
        let machine = self.machines.get_mut(&node)?;
        machine.book = machine.open();
        let Entry { quic, http, .. } = machine.at.clone();
        Some(Address { quic, http })
    }

    /// Makes `node` forget the address of a peer that has left.
    pub(super) fn forget(&mut self, node: NodeId, peer: NodeId) {
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.book.forget(peer);
        }
    }

    fn draw(&mut self, node: NodeId) -> Entry {
        self.drawn += 1;
        entry(node, LAST_OF_THE_FIRST + self.drawn)
    }
}

impl World {
    /// Registers a new node and configures it with the addresses of the others.
    pub(super) fn place(&mut self, node: NodeId) {
        let known = self.invariants.directory().members.nodes.get(&node);
        let Some(known) = known.filter(|_| self.plan.faults.addresses) else {
            return;
        };
        let (quic, http) = (known.quic.clone(), known.http.clone());
        let at = Entry {
            id: node.0,
            quic,
            http,
        };
        let others = self
            .places
            .machines
            .values()
            .map(|machine| machine.at.clone());
        let configured = others.chain([at.clone()]).collect();
        self.places
            .machines
            .insert(node, Machine::new(at, configured));
    }

    /// Moves one node and edits only its own configuration. The operator ensures that it has the other nodes'
    /// addresses.
    pub(super) fn move_one(&mut self, node: NodeId, time: u64) {
        let new = self.places.draw(node);
        let machines = &self.places.machines;
        let Some(book) = machines.get(&node).map(Machine::open) else {
            return;
        };
        let others = self.members().filter(|(id, _)| *id != node);
        if !others
            .filter_map(|(id, _)| machines.get(&id))
            .all(|machine| machine.is_found_by(&book))
        {
            return;
        }
        self.count("nodes moved alone");
        self.stop(node, false, time);
        self.places
            .machines
            .entry(node)
            .and_modify(|machine| machine.edit(&new));
    }

    /// All nodes move, to new addresses or each to that of the next, and all configurations are edited.
    pub(super) fn move_all(&mut self, swap: bool, time: u64) {
        self.count("clusters moved");
        let nodes: Vec<NodeId> = self.places.machines.keys().copied().collect();
        let old: Vec<Entry> = self
            .places
            .machines
            .values()
            .map(|machine| machine.at.clone())
            .collect();
        for (node, next) in nodes.into_iter().zip(old.iter().cycle().skip(1)) {
            self.stop(node, false, time);
            let new = match swap {
                true => Entry {
                    id: node.0,
                    ..next.clone()
                },
                false => self.places.draw(node),
            };
            self.places
                .machines
                .values_mut()
                .for_each(|machine| machine.edit(&new));
        }
    }

    /// Announces a node's address to the peers that it can reach.
    pub(super) fn tell_address(&mut self, node: NodeId, to: &[NodeId], quic: &str) {
        for peer in to {
            if self.reaches_one_way(node, *peer)
                && let Some(machine) = self.places.machines.get_mut(peer)
            {
                machine.book.told(node, quic.to_owned());
                self.look_soon(*peer);
            }
        }
    }

    /// Updates a node's address book after a reconciler pass, as a real host does.
    pub(super) fn keep_addresses(&mut self, node: NodeId) {
        let machines = self.places.machines.iter();
        let callers = machines.filter(|(peer, _)| {
            self.reaches_one_way(**peer, node) && !self.reaches_one_way(node, **peer)
        });
        let callers: Vec<_> = callers
            .map(|(peer, machine)| (*peer, machine.at.quic.clone()))
            .collect();
        let running = self
            .processes
            .get(&node)
            .and_then(|process| process.running.as_ref());
        let (Some(machine), Some(running)) = (self.places.machines.get_mut(&node), running) else {
            return;
        };
        for (peer, from) in callers {
            machine.book.called(peer, from);
        }
        let watch = &running.watch;
        if watch.steward.trusts(&watch.view) {
            machine.book.follow(&watch.view.directory.1.members);
            machine.kept = machine.book.kept().clone();
        }
        self.dial();
    }

    /// Recomputes which nodes can reach each other from their address books.
    pub(super) fn dial(&mut self) {
        let machines = &self.places.machines;
        let mut astray = BTreeSet::new();
        for (from, own) in machines {
            let lost = machines
                .iter()
                .filter(|(to, machine)| *to != from && !machine.is_found_by(&own.book));
            astray.extend(lost.map(|(to, _)| (*from, *to)));
        }
        for (from, to) in self.network.set_astray(astray) {
            self.tell(from, Event::PeerUp(to));
        }
    }

    /// Describes a member whose address in the directory is out of date, if there is one.
    pub(super) fn misplaced(&self) -> Option<String> {
        let nodes = &self.invariants.directory().members.nodes;
        self.members().find_map(|(node, _)| {
            let (is, known) = (
                &self.places.machines.get(&node)?.at.quic,
                &nodes.get(&node)?.quic,
            );
            (is != known).then(|| format!("{node} is at {is}, the directory says {known}"))
        })
    }

    fn reaches_one_way(&self, from: NodeId, to: NodeId) -> bool {
        let runs = |node| {
            self.processes
                .get(node)
                .is_some_and(|process| process.running.is_some())
        };
        from != to && runs(&from) && runs(&to) && !self.network.is_cut(from, to)
    }
}
