//! Passes peer addresses from the [`AddressBook`] to the transport, and persists them across restarts.

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_driver::Disk;
use coracle_driver::addresses::{AddressBook, Entry, StoredAddresses};
use coracle_driver::directory::ClusterMembers;
use coracle_proto::NodeId;
use coracle_transport::Address;
use tracing::{info, warn};

use crate::config::{Config, Peer};
use crate::server::peers::Peers;
use crate::server::state_file::{self, StateFileError};

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::steward::address_book";

/// The address book's file name in the data directory.
const FILE: &str = "members.json";

/// The address book and its file.
#[derive(Debug)]
pub(in super::super) struct AddressBookUpdater {
    disk: Arc<dyn Disk>,
    book: AddressBook,
    written: StoredAddresses,
}

impl AddressBookUpdater {
    /// Loads the persisted address book.
    pub(in super::super) fn open(
        disk: Arc<dyn Disk>,
        config: &Config,
    ) -> Result<Self, StateFileError> {
        let written = match state_file::read(&*disk, FILE)? {
            Some(bytes) => decode(&bytes)?,
            None => StoredAddresses::default(),
        };
        Ok(Self {
            disk,
            book: book(written.clone(), config),
            written,
        })
    }

    /// Returns the peers to dial and their addresses.
    pub(in super::super) fn peers(&self) -> BTreeMap<NodeId, Vec<Address>> {
        addresses(&self.book)
    }

    /// Merges addresses from peers and, if trusted, from the directory, then updates the transport.
    pub(super) fn follow(&mut self, peers: &Peers, members: Option<&ClusterMembers>) {
        for (node, address) in peers.take_announced_addresses() {
            let address = address.to_string();
            if !self.book.addresses(node).contains(&address.as_str()) {
                info!(target: LOG_TARGET, peer = %node, address, "a peer's address has changed");
            }
            self.book.told(node, address);
        }
        for (node, from) in peers.transport.callers() {
            if !peers.reaches(node) {
                self.book.called(node, from.to_string());
            }
        }
        if let Some(members) = members {
            self.book.follow(members);
            self.persist();
        }
        for (node, addresses) in self.peers() {
            peers.transport.set_addresses(node, addresses);
        }
    }

    /// Removes a node that has left the cluster.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.book.forget(node);
    }

    fn persist(&mut self) {
        let kept = self.book.kept();
        if *kept == self.written {
            return;
        }
        match write(&*self.disk, kept) {
            Ok(()) => self.written = kept.clone(),
            Err(error) => warn!(target: LOG_TARGET, %error, "cannot save the peer addresses"),
        }
    }
}

/// Converts a configured peer to the directory's address format.
pub(super) fn entry(peer: &Peer) -> Entry {
    Entry {
        id: peer.id,
        quic: peer.quic.to_string(),
        http: crate::address::recorded(&peer.http),
    }
}

fn book(kept: StoredAddresses, config: &Config) -> AddressBook {
    let configured = config.peers.iter().map(entry).collect();
    AddressBook::new(NodeId(config.node), kept, configured)
}

fn addresses(book: &AddressBook) -> BTreeMap<NodeId, Vec<Address>> {
    let of = |node| {
        let texts = book.addresses(node).into_iter();
        (node, texts.filter_map(|text| text.parse().ok()).collect())
    };
    book.peers().into_iter().map(of).collect()
}

fn decode(bytes: &[u8]) -> Result<StoredAddresses, StateFileError> {
    serde_json::from_slice(bytes).map_err(|error| StateFileError::Damaged {
        name: FILE,
        reason: error.to_string(),
    })
}

fn write(disk: &dyn Disk, kept: &StoredAddresses) -> std::io::Result<()> {
    state_file::replace(disk, FILE, &serde_json::to_vec_pretty(kept)?)
}

#[cfg(feature = "fuzzing")]
#[path = "../../../../../../tests/fuzz/entries/addresses.rs"]
pub(in crate::server) mod fuzzing;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_its_golden_texts() {
        let entry = |id, quic: &str| Entry {
            id,
            quic: quic.to_owned(),
            http: "http://127.0.0.1:9".to_owned(),
        };
        let first = StoredAddresses {
            configured: vec![entry(1, "127.0.0.1:1")],
            nodes: vec![entry(1, "127.0.0.1:1"), entry(4, "127.0.0.1:7")],
            ..StoredAddresses::default()
        };
        let second = StoredAddresses {
            index: 12,
            left: [(4, "db4:7400".to_owned())].into(),
            ..first.clone()
        };
        for (file, kept) in [
            ("../../golden/members.v1.json", first),
            ("../../golden/members.v2.json", second),
        ] {
            let text = serde_json::to_string_pretty(&kept).expect("encodes");
            let golden = coracle_golden::text(file, &text);
            assert_eq!(decode(golden.as_bytes()).expect("decodes"), kept);
        }
    }
}
