//! The directory, and the operator who links by it.

use std::collections::BTreeSet;

use coracle_contract::Limits;
use coracle_driver::directory::{
    DirectoryCommand, DirectoryState, LinkStep, LinkTarget, NewFsm, NewLink, Plugin,
};
use coracle_driver::features::Feature;
use coracle_driver::links::{LinkEntry, LinkState, Resumption, Route, Routes, Sender};
use coracle_driver::payload::Body;
use coracle_proto::NodeId;

use super::fsm::{group_of, spec};
use super::{FSMS, LINKS, Link, ORDERED_HOOK, World};
use crate::invariants::{Check, violated};

/// The sizes of queues, which hold some six or twelve transfers. Each time somebody links, it is the other one.
const QUEUE_BYTES: [u64; 2] = [2200, 4400];

#[derive(Debug)]
pub(super) struct Operator {
    directory: DirectoryState,
    /// The routes of each fsm after each change of the directory.
    pub(super) routes: Vec<[Routes; FSMS]>,
    /// The links whose receiver may have forgotten them, so that `Resend` may rightly double a message.
    unlinked: BTreeSet<usize>,
    /// The links between fsms that have had a `Resend`, which stays in force until the receiver has answered it.
    resent: BTreeSet<usize>,
    /// The fsms whose gate was ever closed. Only they get a `Retry`, which could hide a wake-up that is lost.
    gated: BTreeSet<usize>,
}

fn name_of(fsm: usize) -> String {
    format!("bank{fsm}")
}

impl Operator {
    pub(super) fn new() -> Self {
        let mut it = Self {
            directory: DirectoryState::default(),
            routes: vec![Default::default()],
            unlinked: BTreeSet::new(),
            resent: BTreeSet::new(),
            gated: BTreeSet::new(),
        };
        it.directory
            .features
            .insert(Feature::Messages.name().into());
        let (digest, plugin) = (
            spec(0).plugin,
            Plugin {
                name: "bank".into(),
                version: "1".into(),
                bytes: 1,
            },
        );
        it.apply(1, DirectoryCommand::RegisterPlugin { digest, plugin });
        for fsm in 0..FSMS {
            let new = NewFsm {
                name: name_of(fsm),
                plugin: digest,
                config: Vec::new(),
                limits: Limits::default(),
                nodes: vec![NodeId(1)],
            };
            it.apply(group_of(fsm).0, DirectoryCommand::CreateFsm(new));
        }
        it
    }

    fn apply(&mut self, index: u64, command: DirectoryCommand) {
        let applied = self.directory.apply(index, 0, command);
        applied.expect("invariant: the operator asks for nothing wrong");
    }

    fn change(&mut self, step: LinkStep) {
        self.apply(
            group_of(FSMS).0 + self.routes.len() as u64,
            DirectoryCommand::Links(step),
        );
        self.routes.push(std::array::from_fn(|fsm| {
            self.directory.routes(group_of(fsm))
        }));
    }

    pub(super) fn route(&self, link: Link) -> Option<Route> {
        Some(self.directory.link(group_of(link.from), link.name)?.route)
    }
}

impl World {
    pub(super) fn learn(&mut self, fsm: usize, node: usize) {
        let learned = &mut self.fsms[fsm].nodes[node].learned;
        if *learned + 1 < self.operator.routes.len() {
            *learned += 1;
            self.poll(fsm, node);
        }
    }

    pub(super) fn link(&mut self, link: usize, mut resumption: Resumption) {
        let Link { from, name, to } = LINKS[link];
        if resumption == Resumption::Resend && self.operator.unlinked.contains(&link) {
            resumption = Resumption::GiveUp;
        }
        if resumption == Resumption::Resend && to.is_some() {
            self.operator.resent.insert(link);
        }
        if resumption == Resumption::GiveUp || (resumption == Resumption::Resend && to.is_some()) {
            self.bank.forced.insert(link);
        }
        let hook = || LinkTarget::Hook {
            url: "https://billing.example/charge".parse().ok(),
            secret: format!("whsec_{}", "A".repeat(32)).parse().ok(),
            is_ordered: Some(link == ORDERED_HOOK),
        };
        let target = to.map_or_else(hook, |it| LinkTarget::Fsm(group_of(it)));
        let was_small = self
            .operator
            .route(LINKS[link])
            .is_some_and(|it| it.queue_bytes == QUEUE_BYTES[0]);
        self.operator.change(LinkStep::Link(NewLink {
            queue_bytes: Some(QUEUE_BYTES[usize::from(was_small)]),
            resumption,
            seen: self.fsms[from].last(),
            ..NewLink::new(group_of(from), name, target)
        }));
        self.count(match resumption {
            Resumption::Exact => "links made again",
            Resumption::Resend => "links resent",
            Resumption::GiveUp => "links given up",
        });
    }

    pub(super) fn unlink(&mut self, link: usize) -> Check {
        // The receiver would forget what it has, and a `Resend` that is still under way would rightly double it.
        if self.operator.resent.contains(&link) && !self.is_open(LINKS[link]) {
            return Ok(());
        }
        self.operator.resent.remove(&link);
        self.operator.unlinked.insert(link);
        self.bank.forced.insert(link);
        self.saved = Default::default();
        self.count("links removed");
        let Link { from, name, .. } = LINKS[link];
        if let Some(Route { generation, .. }) = self.operator.route(LINKS[link]) {
            let link = name.into();
            self.commit_host(
                from,
                Body::Link(LinkEntry::CloseIfEmpty { link, generation }),
            )?;
        }
        self.operator.change(LinkStep::Unlink {
            sender: group_of(from),
            link: name.into(),
            expected: None,
        });
        // No courier closes a queue that a restore has held.
        self.commit_host(
            from,
            Body::Link(LinkEntry::Close {
                link: name.into(),
                generation: 0,
            }),
        )
    }

    pub(super) fn hold(&mut self, fsm: usize) -> Check {
        self.count("links held");
        self.commit_host(fsm, Body::Link(LinkEntry::HoldAll))
    }

    pub(super) fn set_gate(&mut self, fsm: usize, is_open: bool) -> Check {
        self.operator.gated.insert(fsm);
        self.fsms[fsm].propose_command(if is_open { "put gate open" } else { "del gate" }.into());
        for link in LINKS.iter().filter(|it| is_open && it.from == fsm) {
            let link = link.name.into();
            self.commit_host(fsm, Body::Link(LinkEntry::Retry { link }))?;
        }
        Ok(())
    }

    pub(super) fn open_gates(&mut self) -> Check {
        let gated = self.operator.gated.clone();
        gated
            .into_iter()
            .try_for_each(|fsm| self.set_gate(fsm, true))
    }

    /// Links what is missing or held. A link between fsms that nobody has forced must go on exactly.
    pub(super) fn mend_links(&mut self) {
        for (at, link) in LINKS.into_iter().enumerate() {
            let Some(route) = self.operator.route(link) else {
                self.link(at, Resumption::Exact);
                continue;
            };
            let view = self.fsms[link.from].view();
            let queue = view
                .links
                .outgoing(link.name)
                .filter(|it| !it.follows(&route));
            let is_held = queue.is_some_and(|it| match it.state {
                LinkState::Held { .. } => true,
                // An idle sender does not notice that.
                LinkState::Open => link.to.is_some_and(|to| {
                    let theirs = self.fsms[to].view();
                    theirs
                        .links
                        .incoming(&link.sender())
                        .is_none_or(|it| it.is_held)
                }),
                LinkState::Opening { .. } => false,
            });
            if is_held {
                let is_exact = link.to.is_some() && !self.bank.forced.contains(&at);
                self.link(
                    at,
                    if is_exact {
                        Resumption::Exact
                    } else {
                        Resumption::Resend
                    },
                );
            }
        }
    }

    pub(super) fn check_links_open(&self) -> Check {
        match LINKS.iter().find(|it| !self.is_open(**it)) {
            Some(link) => violated("links open", format!("{link:?}")),
            None => Ok(()),
        }
    }

    pub(super) fn is_open(&self, link: Link) -> bool {
        let view = self.fsms[link.from].view();
        let both = view
            .links
            .outgoing(link.name)
            .zip(self.operator.route(link));
        both.is_some_and(|(queue, route)| {
            queue.state == LinkState::Open && queue.generation == route.generation
        })
    }
}

impl Link {
    pub(super) fn sender(self) -> Sender {
        Sender {
            fsm: name_of(self.from),
            link: self.name.into(),
        }
    }
}
