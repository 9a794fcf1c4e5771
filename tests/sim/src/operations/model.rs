//! A model in which each request is atomic. It is written from the manual, and knows nothing of locks or phases.

use std::collections::BTreeMap;

use coracle_contract::{Digest, Limits};
use coracle_driver::links::{DEFAULT_QUEUE_BYTES, LinkState};

use super::client::Client;
use super::cluster::{Cluster, Engine};
use super::request::{NEW_LINK, NEW_QUEUE_BYTES, NEW_REPLY_BYTES, Request};
use super::setup::{AWAITING, Build, EMPTY_TENANT, LINKS, MISSING, PAYEE, PAYER, PAYMENTS};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Model {
    /// An fsm that awaits its restore has no state.
    fsms: BTreeMap<String, Option<Fsm>>,
    /// The links of all fsms, whose names are distinct.
    links: BTreeMap<String, Link>,
    paid: i64,
    has_tenant: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Fsm {
    version: i64,
    plugin: Digest,
    reply_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Link {
    Open {
        queue_bytes: u64,
    },
    Held,
    /// The route and the queue disagree. No request leads to this.
    Broken,
}

impl Default for Fsm {
    fn default() -> Self {
        Self {
            version: 0,
            plugin: Build::Initial.plugin(),
            reply_bytes: Limits::default().reply_bytes,
        }
    }
}

impl Model {
    /// What users see of a cluster at rest.
    pub(super) fn of(engine: &Engine, cluster: &Cluster) -> Self {
        let directory = engine.directory(cluster);
        let mut model = Self {
            fsms: BTreeMap::new(),
            links: BTreeMap::new(),
            paid: 0,
            has_tenant: directory.tenants.contains_key(EMPTY_TENANT),
        };
        for (name, fsm) in directory.fsms.iter() {
            let seen = engine
                .observe(cluster, fsm.group)
                .expect("invariant: each fsm has a log");
            let state = seen
                .values
                .zip(seen.spec.as_ref())
                .map(|(values, spec)| Fsm {
                    version: values.version,
                    plugin: spec.plugin,
                    reply_bytes: spec.limits.reply_bytes,
                });
            model.fsms.insert(name.clone(), state);
            if name == PAYER {
                model.paid = seen.values.map_or(0, |values| -values.money);
            }
            model.links.extend(
                directory
                    .links_of(fsm.group)
                    .map(|(link, _)| (link.clone(), Link::Broken)),
            );
            for (link, queue) in seen.links.links.all_outgoing() {
                let generation = directory
                    .link(fsm.group, link)
                    .map(|link| link.route.generation);
                let state = match queue.state {
                    LinkState::Held { .. } => Link::Held,
                    LinkState::Open
                        if generation == Some(queue.generation) && queue.backlog() == 0 =>
                    {
                        Link::Open {
                            queue_bytes: queue.queue_bytes,
                        }
                    }
                    _ => Link::Broken,
                };
                model.links.insert(link.clone(), state);
            }
        }
        model
    }

    /// Returns the model after a request has succeeded, or none if the request cannot succeed here.
    pub(super) fn after(mut self, client: &Client) -> Option<Self> {
        match client.request {
            Request::RestoreCut | Request::RestoreHalted => self.restore_cut(client.key.into()),
            Request::RestoreBadCut => return None,
            Request::RestoreThree => {
                self.restore_cut(client.key.into());
                self.create(AWAITING);
            }
            Request::RestoreAwaiting => self.create(AWAITING).version = 0,
            Request::RestoreMissing | Request::CreateMissing if !self.has_tenant => return None,
            Request::RestoreMissing | Request::CreateMissing => self.create(MISSING).version = 0,
            Request::CancelRestore => self
                .fsms
                .remove(AWAITING)
                .flatten()
                .is_none()
                .then_some(())?,
            Request::Link => self.link(NEW_LINK)?,
            Request::Relink => self.link(PAYMENTS)?,
            Request::Unlink | Request::GiveUp | Request::DropRoute => {
                self.links.retain(|link, _| link != PAYMENTS)
            }
            Request::Remove | Request::RemoveLost | Request::Retire => {
                self.fsms.remove(PAYEE);
                self.links.clear();
            }
            Request::Recreate => {
                self.create(PAYEE);
            }
            Request::RemoveTenant if self.fsms.contains_key(MISSING) => return None,
            Request::RemoveTenant => self.has_tenant = false,
            Request::Upgrade => self.payee()?.plugin = Build::UniqueIndex.plugin(),
            Request::Rollback => self.payee()?.plugin = Build::Previous.plugin(),
            Request::ChangeSchema => self.payee()?.plugin = Build::NewField.plugin(),
            Request::SetLimits => self.payee()?.reply_bytes = NEW_REPLY_BYTES,
            Request::Pay if !self.links.contains_key(PAYMENTS) => return None,
            Request::Pay => self.paid += 1,
            Request::CancelOperation | Request::Recover | Request::Move | Request::BackUp => {}
        }
        Some(self)
    }

    pub(super) fn without_held_links(&self) -> Self {
        let mut model = self.clone();
        model.links.retain(|_, link| *link != Link::Held);
        model
    }

    fn payee(&mut self) -> Option<&mut Fsm> {
        self.fsms.get_mut(PAYEE)?.as_mut()
    }

    /// Creating an fsm that exists with the same settings succeeds and changes nothing.
    fn create(&mut self, name: &str) -> &mut Fsm {
        self.fsms
            .entry(name.into())
            .or_default()
            .get_or_insert_default()
    }

    fn link(&mut self, link: &str) -> Option<()> {
        self.payee()?;
        self.links.insert(
            link.into(),
            Link::Open {
                queue_bytes: NEW_QUEUE_BYTES,
            },
        );
        Some(())
    }

    fn restore_cut(&mut self, version: i64) {
        self.paid = version;
        self.links.values_mut().for_each(|link| *link = Link::Held);
        for (sender, link, _) in LINKS {
            self.create(sender).version = version;
            self.links.insert(
                link.into(),
                Link::Open {
                    queue_bytes: DEFAULT_QUEUE_BYTES,
                },
            );
        }
    }
}
