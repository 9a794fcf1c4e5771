//! Backups of the bank. Snapshots that the product accepts as a consistent cut must preserve the total balance, and the
//! bank must keep working after they are restored.

use coracle_driver::operations::{
    OperationId, OperationKind, OperationPhase, RestoreLink, RestoreState, RestoreTarget,
};
use coracle_driver::payload::Body;
use coracle_proto::Instant;

use super::bank::Book;
use super::fsm::group_of;
use super::operator::name_of;
use super::replica::File;
use super::{FSMS, LINKS, World};
use crate::invariants::Check;
use crate::plan::MS;

const PAUSE: u64 = 2000 * MS;

/// The snapshot of one fsm, with the model's state at that time.
#[derive(Debug, Clone)]
pub(super) struct Saved {
    file: File,
    book: Book,
    balance: i64,
    /// For each fsm, the generation of its newest link to another fsm.
    last_joined: [Option<u64>; FSMS],
}

#[derive(Debug, Default)]
pub(super) struct Restores {
    /// The restore that awaits its decision, with the books of its cut.
    undecided: Option<(OperationId, [Book; FSMS])>,
    /// Which fsms have yet to install the state of a restore that is decided.
    pub(super) is_uncommitted: [bool; FSMS],
    /// Whether any restore of this run was committed.
    pub(super) has_committed: bool,
}

impl World {
    pub(super) fn pause(&mut self) {
        for fsm in &mut self.fsms {
            if let Some((_, courier)) = &mut fsm.nodes[fsm.leader].courier {
                courier.pause(Instant(self.now + PAUSE));
            }
        }
    }

    pub(super) fn save(&mut self, fsm: usize) -> Check {
        self.commit_host(fsm, Body::Export)?;
        if self.fsms[fsm].is_frozen() {
            return Ok(());
        }
        // A backup takes a cut again if one of its fsms has been given a new link. The ends of a new link match those
        // of a removed link that had delivered nothing, so comparing the ends would not detect the change.
        let last_joined =
            std::array::from_fn(|fsm| self.operator.directory.last_joined(group_of(fsm)));
        for saved in &mut self.saved {
            saved.take_if(|saved| saved.last_joined != last_joined);
        }
        let reference = &self.fsms[fsm].reference;
        self.saved[fsm] = Some(Saved {
            file: reference
                .download()
                .expect("invariant: this disk has no faults"),
            book: self.bank.books[fsm].clone(),
            balance: reference.balance(),
            last_joined,
        });
        let Some(cut) = self.cut() else {
            self.count("snapshots that are no cut");
            return Ok(());
        };
        let balances = cut.iter().map(|saved| saved.balance).sum();
        self.bank
            .check_sum(cut.map(|saved| &saved.book), balances)?;
        self.count("cuts");
        Ok(())
    }

    fn cut(&self) -> Option<[&Saved; FSMS]> {
        let [first, second, third] = self.saved.each_ref().map(Option::as_ref);
        let all = [first?, second?, third?];
        for (link, to) in LINKS.into_iter().filter_map(|link| Some((link, link.to?))) {
            let queue = all[link.from].file.view.links.outgoing(link.name)?;
            let end = all[to].file.view.links.incoming(&link.sender())?;
            end.continues(&queue.window()).then_some(())?;
        }
        Some(all)
    }

    pub(super) fn restore(&mut self) {
        let Some(cut) = self.cut().map(|cut| cut.map(Saved::clone)) else {
            return;
        };
        let mut states = Vec::new();
        for (number, (fsm, saved)) in self.fsms.iter().zip(&cut).enumerate() {
            for replica in fsm
                .nodes
                .iter()
                .map(|node| &node.replica)
                .chain([&fsm.reference])
            {
                replica
                    .upload(&saved.file)
                    .expect("invariant: this disk has no faults");
            }
            states.push(RestoreState {
                image: saved.file.digest,
                target: RestoreTarget::Existing {
                    group: group_of(number),
                    fresh: false,
                },
                ordered_hooks: Default::default(),
            });
        }
        let links = LINKS.into_iter().filter_map(|link| {
            Some(RestoreLink {
                from: name_of(link.from),
                link: link.name.into(),
                to: name_of(link.to?),
                queue_bytes: cut[link.from]
                    .file
                    .view
                    .links
                    .outgoing(link.name)?
                    .queue_bytes,
            })
        });
        if let Some(id) = self.begin(OperationKind::Restore {
            states,
            links: links.collect(),
        }) {
            self.restores.undecided = Some((id, cut.map(|saved| saved.book)));
        }
    }

    /// Rewinds the whole model when a restore is decided, because no fsm may act on its old state from then on.
    pub(super) fn follow_decision(&mut self) {
        let directory = &self.operator.directory;
        let has_phase = |id, phase| {
            directory
                .operation(id)
                .is_some_and(|operation| operation.phase == phase)
        };
        let Some((id, books)) = self
            .restores
            .undecided
            .take_if(|(id, _)| !has_phase(*id, OperationPhase::Preparing))
        else {
            return;
        };
        if !has_phase(id, OperationPhase::Committed) {
            return self.count("restores aborted");
        }
        self.saved = Default::default();
        self.traffic.drop_requests();
        self.bank
            .server
            .retain(|amount| books.iter().any(|book| book.sent.contains_key(&amount)));
        self.bank.books = books;
        self.restores.is_uncommitted = [true; FSMS];
        self.restores.has_committed = true;
        self.count("cuts restored");
    }

    /// Replaces the relays of an fsm that has just installed its state, since their requests were dropped.
    pub(super) fn follow_commit(&mut self, fsm: usize) -> Check {
        if self.restores.is_uncommitted[fsm] && !self.fsms[fsm].is_frozen() {
            self.restores.is_uncommitted[fsm] = false;
            self.elect(fsm, self.fsms[fsm].leader)?;
            self.fsms[fsm].end_deposed_couriers();
        }
        Ok(())
    }
}
