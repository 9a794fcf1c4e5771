//! The cluster directory and the simulated operator who manages the links.

use std::collections::BTreeSet;

use coracle_contract::Limits;
use coracle_driver::directory::{
    DirectoryCommand, DirectoryState, LinkStep, LinkTarget, NewFsm, NewLink, Plugin,
};
use coracle_driver::features::Feature;
use coracle_driver::links::{LinkEntry, LinkState, Resumption, Route, Routes, Sender};
use coracle_driver::operations::OperationKind;
use coracle_driver::payload::Body;
use coracle_proto::NodeId;

use super::fsm::{group_of, spec};
use super::{FSMS, LINKS, Link, ORDERED_HOOK, World};
use crate::invariants::{Check, violated};

/// The queue sizes, for about six and twelve transfers. Each link request switches to the other size.
const QUEUE_BYTES: [u64; 2] = [2200, 4400];

#[derive(Debug)]
pub(super) struct Operator {
    pub(super) directory: DirectoryState,
    /// The directory and the routes of each fsm after each change.
    pub(super) versions: Vec<(DirectoryState, [Routes; FSMS])>,
    /// The links whose receiver may have forgotten them, so that `Resend` is allowed to duplicate a message.
    unlinked: BTreeSet<usize>,
    /// The fsms whose links were held on purpose.
    held: BTreeSet<usize>,
    /// The fsms whose gate was ever closed. Only they get a `Retry`, which could hide a wake-up that is lost.
    gated: BTreeSet<usize>,
}

pub(super) fn name_of(fsm: usize) -> String {
    format!("bank{fsm}")
}

impl Operator {
    pub(super) fn new() -> Self {
        let mut it = Self {
            directory: DirectoryState::default(),
            versions: vec![Default::default()],
            unlinked: BTreeSet::new(),
            held: BTreeSet::new(),
            gated: BTreeSet::new(),
        };
        it.directory.features.extend(
            [
                Feature::Messages,
                Feature::Operations,
                Feature::Progress,
                Feature::Safeguards,
                Feature::Contention,
            ]
            .map(|feature| feature.name().into()),
        );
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

    pub(super) fn route(&self, link: Link) -> Option<Route> {
        Some(self.directory.link(group_of(link.from), link.name)?.route)
    }
}

impl World {
    /// Commits a command of the directory, and returns whether it was accepted.
    pub(super) fn change_directory(&mut self, command: DirectoryCommand) -> bool {
        self.trace
            .remark(self.now, || format!("the directory commits {command:?}"));
        let before = LINKS.map(|link| self.operator.route(link));
        let Operator {
            directory,
            versions,
            ..
        } = &mut self.operator;
        let index = group_of(FSMS).0 + versions.len() as u64;
        let is_accepted = directory.apply(index, 0, command).is_ok();
        if versions.last().is_none_or(|(last, _)| last != directory) {
            versions.push((
                directory.clone(),
                std::array::from_fn(|fsm| directory.routes(group_of(fsm))),
            ));
        }
        for (link, route) in before.into_iter().enumerate() {
            if route.is_some() && self.operator.route(LINKS[link]).is_none() {
                self.operator.unlinked.insert(link);
                self.count("links removed");
            }
        }
        self.follow_decision();
        is_accepted
    }

    pub(super) fn learn(&mut self, fsm: usize, node: usize) {
        let learned = &mut self.fsms[fsm].nodes[node].learned;
        if *learned + 1 < self.operator.versions.len() {
            *learned += 1;
            self.poll(fsm, node);
        }
    }

    pub(super) fn link(&mut self, link: usize, mut resumption: Resumption) {
        let Link { from, name, to } = LINKS[link];
        if resumption == Resumption::Resend && self.operator.unlinked.contains(&link) {
            resumption = Resumption::GiveUp;
        }
        let hook = || LinkTarget::Hook {
            url: "https://billing.example/charge".parse().ok(),
            secret: format!("whsec_{}", "A".repeat(32)).parse().ok(),
            is_ordered: Some(link == ORDERED_HOOK),
        };
        let target = to.map_or_else(hook, |receiver| LinkTarget::Fsm(group_of(receiver)));
        let was_small = self
            .operator
            .route(LINKS[link])
            .is_some_and(|route| route.queue_bytes == QUEUE_BYTES[0]);
        let step = LinkStep::Link(NewLink {
            queue_bytes: Some(QUEUE_BYTES[usize::from(was_small)]),
            resumption,
            seen: self.fsms[from].last(),
            ..NewLink::new(group_of(from), name, target)
        });
        if !self.change_directory(DirectoryCommand::Links(step)) {
            return self.count("links refused by a lock");
        }
        if resumption == Resumption::GiveUp || (resumption == Resumption::Resend && to.is_some()) {
            self.bank.forced.insert(link);
        }
        self.count(match resumption {
            Resumption::Exact => "links made again",
            Resumption::Resend => "links resent",
            Resumption::GiveUp => "links given up",
        });
    }

    pub(super) fn unlink(&mut self, link: usize, give_up: bool) {
        let Link { from, name, .. } = LINKS[link];
        // A node gives a link up without an operation if the sender's relay will close the queue.
        if give_up
            && self.fsms[from]
                .view()
                .links
                .outgoing(name)
                .is_none_or(|queue| queue.generation > 0)
        {
            self.bank.forced.insert(link);
            self.change_directory(DirectoryCommand::Links(LinkStep::Unlink {
                sender: group_of(from),
                link: name.into(),
                expected: None,
            }));
            return;
        }
        let kind = OperationKind::Unlink {
            sender: group_of(from),
            link: name.into(),
            generation: self
                .operator
                .route(LINKS[link])
                .map_or(0, |route| route.generation),
            give_up,
        };
        if self.begin(kind).is_some() && give_up {
            self.bank.forced.insert(link);
        }
    }

    pub(super) fn hold(&mut self, fsm: usize) -> Check {
        self.operator.held.insert(fsm);
        self.count("links held");
        self.commit_proposed(fsm)?;
        // A link that is held before its first handshake has no receiving end to compare with, so it must be forced.
        let view = self.fsms[fsm].view();
        for (at, link) in LINKS
            .iter()
            .enumerate()
            .filter(|(_, link)| link.from == fsm)
        {
            let state = view.links.outgoing(link.name).map(|queue| queue.state);
            if state == Some(LinkState::Opening { is_forced: true }) {
                self.bank.forced.insert(at);
            }
        }
        self.commit_host(fsm, Body::Link(LinkEntry::HoldAll))
    }

    pub(super) fn set_gate(&mut self, fsm: usize, is_open: bool) -> Check {
        self.operator.gated.insert(fsm);
        self.fsms[fsm].propose_command(if is_open { "put gate open" } else { "del gate" }.into());
        for link in LINKS.iter().filter(|link| is_open && link.from == fsm) {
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

    /// Recreates missing links and resumes held links. A link between fsms that was never forced must resume without
    /// losing or duplicating messages.
    ///
    /// A link between fsms that is held only because of a restore is skipped, because the restore must resume it.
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
                .filter(|queue| !queue.follows(&route));
            let is_held = queue.is_some_and(|queue| match queue.state {
                LinkState::Held { .. } => true,
                // An idle sender does not notice that the receiver's end is missing or held.
                LinkState::Open => link.to.is_some_and(|to| {
                    let theirs = self.fsms[to].view();
                    theirs
                        .links
                        .incoming(&link.sender())
                        .is_none_or(|incoming| incoming.is_held)
                }),
                LinkState::Opening { .. } => false,
            });
            let was_held = |fsm| self.operator.held.contains(&fsm);
            let needs_operator = was_held(link.from)
                || link.to.is_none_or(was_held)
                || self.bank.forced.contains(&at);
            if is_held && needs_operator {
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
        match LINKS.iter().find(|link| !self.is_open(**link)) {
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
