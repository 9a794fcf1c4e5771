//! Backups of the bank. Snapshots that the product takes for a cut must keep the sum, and the bank must go on from them.

use coracle_driver::payload::Body;
use coracle_proto::Instant;

use super::bank::Book;
use super::fsm::Proposed;
use super::replica::File;
use super::{FSMS, LINKS, World};
use crate::invariants::Check;
use crate::plan::MS;

const PAUSE: u64 = 2000 * MS;

/// The snapshot of one fsm, and what the model knew of that then.
#[derive(Debug, Clone)]
pub(super) struct Saved {
    file: File,
    book: Book,
    balance: i64,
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
        let reference = &self.fsms[fsm].reference;
        self.saved[fsm] = Some(Saved {
            file: reference
                .download()
                .expect("invariant: this disk has no faults"),
            book: self.bank.books[fsm].clone(),
            balance: reference.balance(),
        });
        let Some(cut) = self.cut() else {
            self.count("snapshots that are no cut");
            return Ok(());
        };
        let balances = cut.iter().map(|it| it.balance).sum();
        self.bank.check_sum(cut.map(|it| &it.book), balances)?;
        self.count("cuts");
        Ok(())
    }

    fn cut(&self) -> Option<[&Saved; FSMS]> {
        let [first, second, third] = self.saved.each_ref().map(Option::as_ref);
        let all = [first?, second?, third?];
        for (link, to) in LINKS.into_iter().filter_map(|it| Some((it, it.to?))) {
            let queue = all[link.from].file.view.links.outgoing(link.name)?;
            let end = all[to].file.view.links.incoming(&link.sender())?;
            end.continues(&queue.window()).then_some(())?;
        }
        Some(all)
    }

    pub(super) fn restore(&mut self) -> Check {
        // Nobody restores while somebody else links.
        let is_calm = LINKS.iter().all(|it| self.is_open(*it));
        let Some(cut) = self
            .cut()
            .filter(|_| is_calm)
            .map(|it| it.map(Saved::clone))
        else {
            return Ok(());
        };
        self.saved = Default::default();
        self.traffic.drop_requests();
        self.bank
            .server
            .retain(|amount| cut.iter().any(|it| it.book.sent.contains_key(&amount)));
        for (fsm, saved) in cut.into_iter().enumerate() {
            let it = &mut self.fsms[fsm];
            for replica in it.nodes.iter().map(|it| &it.replica).chain([&it.reference]) {
                replica
                    .upload(&saved.file)
                    .expect("invariant: this disk has no faults");
            }
            let (image, fresh) = (saved.file.digest, false);
            self.commit(
                fsm,
                Proposed::Host(
                    Body::Restore {
                        image,
                        fresh,
                        fills_indexes: false,
                    },
                    None,
                ),
            )?;
            self.bank.books[fsm] = saved.book;
            // The model has no place for requests of the history that has ended. Its parcels and entries still come.
            self.elect(fsm, self.fsms[fsm].leader)?;
            self.fsms[fsm].end_deposed_couriers();
        }
        self.count("cuts restored");
        self.mend_links();
        Ok(())
    }
}
