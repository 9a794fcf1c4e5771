//! Linking and unlinking: which fsm may send to which, or to which hook (docs/internals/design-messages.md).

use std::collections::BTreeSet;

use coracle_contract::{MAX_LINK_NAME_BYTES, is_link_name};
use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::DirectoryCommand;
use super::hook::{Hook, HookHosts, HookSecret, HookUrl, MAX_HOOK_HOSTS};
use super::link_table::Link;
use super::refusal::Refusal;
use super::state::{CommandResult, DirectoryState, check_name};
use super::tenant::{Quota, tenant_of};
use crate::features::Feature;
use crate::links::{
    DEFAULT_QUEUE_BYTES, MAX_INCOMING_LINKS, MAX_OUTGOING_LINKS, MAX_QUEUE_BYTES, MIN_QUEUE_BYTES,
    Receiver, Resumption, Route, Routes,
};

/// The maximum number of links that a cycle search follows. Beyond it, every link to an fsm counts as part of a cycle.
const MAX_CYCLE_SEARCH: usize = 4096;

/// A change of the links. New variants are added at the end only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkStep {
    /// Makes or changes a link. Answered with its generation (u64, little-endian).
    Link(NewLink),
    /// Removes a link. Idempotent.
    Unlink {
        sender: GroupId,
        link: String,
        /// The step is refused if the link has another generation.
        expected: Option<u64>,
    },
    /// Replaces the list of hosts that a tenant's hooks may reach.
    SetHookHosts { tenant: String, hosts: HookHosts },
    /// Skips all generations up to `through`. After a recovery, fsms may know generations that the directory has lost.
    SkipGenerations { through: u64 },
}

/// A request to create or change a link. It uses group ids, so that it never affects a later fsm of the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewLink {
    pub sender: GroupId,
    pub link: String,
    pub target: LinkTarget,
    /// The queue's capacity. `None` keeps the current capacity, or selects the default.
    pub queue_bytes: Option<u64>,
    pub resumption: Resumption,
    /// See [`Route::seen`].
    pub seen: Index,
    /// Whether the sender had the route's generation open at `seen`. If so, only a resize needs a new generation.
    pub is_open: bool,
    /// The expected generation, or 0 for no route. Prevents a delayed retry from discarding messages.
    pub expected: Option<u64>,
}

impl NewLink {
    /// Creates a request with the default queue size and no preconditions.
    pub fn new(sender: GroupId, link: &str, target: LinkTarget) -> Self {
        Self {
            sender,
            link: link.to_owned(),
            target,
            queue_bytes: None,
            resumption: Resumption::Exact,
            seen: 0,
            is_open: false,
            expected: None,
        }
    }
}

/// The requested receiver of a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkTarget {
    Fsm(GroupId),
    /// A hook. Fields that are `None` keep their current values.
    Hook {
        url: Option<HookUrl>,
        secret: Option<HookSecret>,
        is_ordered: Option<bool>,
    },
}

/// Why the directory refuses a [`LinkStep`]. It is replicated as a [`Refusal`], so new variants are added at the end only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LinkRefusal {
    #[error(
        "invalid link name {link:?}: expected 1 to {MAX_LINK_NAME_BYTES} characters of a-z, A-Z, 0-9, '_', '-' \
         and '.', and not only dots"
    )]
    BadName { link: String },
    #[error(
        "the queue size of a link must be {MIN_QUEUE_BYTES} to {MAX_QUEUE_BYTES} bytes, not {bytes}"
    )]
    BadQueueBytes { bytes: u64 },
    #[error(
        "a link must stay within its tenant: choose a receiver that belongs to tenant {tenant}"
    )]
    OtherTenant { tenant: String },
    #[error(
        "link {link} already has a different receiver: remove the link first, with `coracle fsm unlink`"
    )]
    OtherReceiver { link: String },
    #[error("link {link} was changed by another request: check `coracle fsm links` and try again")]
    OtherGeneration { link: String },
    #[error("webhook {link} needs a URL and a secret: pass --url and --secret-file")]
    IncompleteHook { link: String },
    #[error(
        "fsm {fsm} has reached the limit of {MAX_OUTGOING_LINKS} outgoing links: remove one with `coracle fsm \
         unlink`"
    )]
    TooManyOutgoing { fsm: String },
    #[error(
        "fsm {fsm} has reached the limit of {MAX_INCOMING_LINKS} incoming links: remove one with `coracle fsm \
         unlink`"
    )]
    TooManyIncoming { fsm: String },
    #[error(
        "{hosts} webhook hosts exceed the limit of {MAX_HOOK_HOSTS} per tenant: remove some, or use *.DOMAIN"
    )]
    TooManyHosts { hosts: u64 },
}

impl LinkRefusal {
    /// Returns true if the request conflicts with existing links, and false if the request itself is invalid.
    pub fn is_conflict(&self) -> bool {
        matches!(
            self,
            Self::OtherReceiver { .. }
                | Self::OtherGeneration { .. }
                | Self::TooManyOutgoing { .. }
                | Self::TooManyIncoming { .. }
        )
    }
}

impl DirectoryState {
    /// Returns the desired routes for a group's courier.
    pub fn routes(&self, group: GroupId) -> Routes {
        let local_name = |group| {
            let name = self.fsm_of(group).map_or("", |(name, _)| name);
            name.split_once('/')
                .map_or(name, |parts| parts.1)
                .to_owned()
        };
        let outgoing = self.links_of(group);
        let mut routes = Routes {
            fsm: local_name(group),
            generation: self.links.generation,
            outgoing: outgoing
                .map(|(name, link)| (name.clone(), link.route))
                .collect(),
            deferring: self.deferring_links(group),
            has_progress: self.uses(Feature::Progress),
            ..Routes::default()
        };
        for (name, link) in self.links_of(group) {
            if let Some(hook) = &link.hook {
                routes.hooks.insert(name.clone(), hook.digest());
            }
        }
        for (sender, link) in self.links_to(group) {
            let links = routes.incoming.entry(local_name(sender)).or_default();
            links.insert(link.to_owned());
        }
        routes
    }

    /// The links of a group for which incoming messages may wait. Waiting for a link on a cycle could deadlock.
    fn deferring_links(&self, group: GroupId) -> BTreeSet<String> {
        if self.links_to(group).next().is_none() || self.links_of(group).next().is_none() {
            return BTreeSet::new();
        }
        let upstream = self.upstream_of(group);
        let acyclic = self
            .links_of(group)
            .filter(|(_, link)| match link.route.receiver {
                Receiver::Fsm(to) => upstream
                    .as_ref()
                    .is_some_and(|groups| !groups.contains(&to)),
                Receiver::Hook { .. } => true,
            });
        acyclic.map(|(name, _)| name.clone()).collect()
    }

    /// A group and all groups from which a chain of links leads to it. Returns `None` if there are too many links.
    fn upstream_of(&self, group: GroupId) -> Option<BTreeSet<GroupId>> {
        let (mut found, mut unvisited) = (BTreeSet::from([group]), vec![group]);
        let mut budget = MAX_CYCLE_SEARCH;
        while let Some(receiver) = unvisited.pop() {
            for (sender, _) in self.links_to(receiver) {
                budget = budget.checked_sub(1)?;
                if found.insert(sender) {
                    unvisited.push(sender);
                }
            }
        }
        Some(found)
    }

    pub fn link(&self, sender: GroupId, link: &str) -> Option<&Link> {
        self.links.ends(sender)?.outgoing.get(link)
    }

    /// The links on which a group sends, by name.
    pub fn links_of(&self, sender: GroupId) -> impl Iterator<Item = (&String, &Link)> {
        let ends = self.links.ends(sender).into_iter();
        ends.flat_map(|ends| &ends.outgoing)
    }

    /// The senders and names of the links that lead to a group.
    pub fn links_to(&self, receiver: GroupId) -> impl Iterator<Item = (GroupId, &str)> {
        let ends = self.links.ends(receiver).into_iter();
        ends.flat_map(|ends| &ends.incoming)
            .map(|(sender, link)| (*sender, link.as_str()))
    }

    /// Whether a group is either end of a link.
    pub fn is_linked(&self, group: GroupId) -> bool {
        self.links.ends(group).is_some()
    }

    /// The groups that are either end of a link, ascending.
    pub fn linked_groups(&self) -> impl Iterator<Item = GroupId> {
        self.links.groups()
    }

    /// The highest generation that any link has had. Unlinking does not raise it, nor does a change of a hook.
    pub fn link_generation(&self) -> u64 {
        self.links.generation
    }

    /// The generation with which a group last became an end of a new link between fsms, even if that is gone.
    pub fn last_joined(&self, group: GroupId) -> Option<u64> {
        self.links.joined.get(&group).map(|entry| entry.1)
    }

    /// Returns the hosts that a tenant's hooks may reach.
    pub fn hook_hosts(&self, tenant: &str) -> &HookHosts {
        static NONE: HookHosts = HookHosts::new();
        self.links.hosts.get(tenant).map_or(&NONE, |entry| &entry.1)
    }

    /// The hosts that hooks may reach, for each tenant that has any.
    pub fn all_hook_hosts(&self) -> impl Iterator<Item = (&String, &HookHosts)> {
        self.links
            .hosts
            .iter()
            .map(|(tenant, hosts)| (tenant, hosts))
    }

    /// Records the options of a restored hook, which apply again once somebody gives it an address.
    ///
    /// The route has no address, and has seen no hold, so the queue stays held. An existing route stays as it is.
    pub fn keep_hook_options(
        &mut self,
        sender: GroupId,
        name: &str,
        queue_bytes: u64,
        is_ordered: bool,
    ) -> Result<(), Refusal> {
        if self.link(sender, name).is_some() {
            return Ok(());
        }
        check_link_name(name)?;
        let receiver = Receiver::Hook { is_ordered };
        self.check_ends(sender, receiver)?;
        let tenant = tenant_of(self.active_name(sender)?).to_owned();
        let queue_bytes = queue_bytes.clamp(MIN_QUEUE_BYTES, MAX_QUEUE_BYTES);
        self.check_quotas(&tenant, [(Quota::MessageBytes, queue_bytes)])?;
        let target = LinkTarget::Hook {
            url: None,
            secret: None,
            is_ordered: Some(is_ordered),
        };
        let mut equivalent = NewLink::new(sender, name, target);
        equivalent.queue_bytes = Some(queue_bytes);
        self.check_measured_usage(&DirectoryCommand::Links(LinkStep::Link(equivalent)))?;
        self.links.generation = self.links.generation.saturating_add(1);
        let route = Route {
            generation: self.links.generation,
            receiver,
            queue_bytes,
            resumption: Resumption::Exact,
            seen: 0,
        };
        self.links.insert(
            sender,
            name.to_owned(),
            Link {
                tenant,
                route,
                hook: None,
            },
        );
        Ok(())
    }

    pub(super) fn step_links(&mut self, index: Index, time: u64, step: LinkStep) -> CommandResult {
        match step {
            LinkStep::Link(new) => self.set_link(index, time, new),
            LinkStep::Unlink {
                sender,
                link,
                expected,
            } => {
                if let Some(old) = self.link(sender, &link) {
                    check_generation(&link, old.route.generation, expected)?;
                    self.override_lock(sender);
                    self.links.remove(sender, &link);
                }
                Ok(Vec::new())
            }
            LinkStep::SetHookHosts { tenant, hosts } => self.set_hook_hosts(tenant, hosts),
            LinkStep::SkipGenerations { through } => {
                self.links.generation = self.links.generation.max(through);
                Ok(Vec::new())
            }
        }
    }

    pub(super) fn set_link(&mut self, index: Index, time: u64, new: NewLink) -> CommandResult {
        check_link_name(&new.link)?;
        let tenant = tenant_of(self.active_name(new.sender)?).to_owned();
        let old = self.link(new.sender, &new.link);
        let previous = old.map(|link| link.route);
        check_generation(
            &new.link,
            previous.map_or(0, |route| route.generation),
            new.expected,
        )?;
        let (receiver, hook) = receiver_of(&new.link, new.target, old, time)?;
        if old.is_none() {
            self.check_ends(new.sender, receiver)?;
        }
        let previous_bytes = previous.map(|route| route.queue_bytes);
        let bytes = new
            .queue_bytes
            .or(previous_bytes)
            .unwrap_or(DEFAULT_QUEUE_BYTES);
        if !(MIN_QUEUE_BYTES..=MAX_QUEUE_BYTES).contains(&bytes) {
            return Err(LinkRefusal::BadQueueBytes { bytes }.into());
        }
        let more = bytes.saturating_sub(previous_bytes.unwrap_or(0));
        self.check_quotas(&tenant, [(Quota::MessageBytes, more)])?;
        let keeps_generation = new.is_open && new.resumption == Resumption::Exact;
        let route = match previous.filter(|route| keeps_generation && route.queue_bytes == bytes) {
            Some(route) => Route { receiver, ..route },
            None => {
                // A directory from a backup has forgotten generations, but its indexes jump ahead.
                self.links.generation = self.links.generation.saturating_add(1).max(index);
                Route {
                    generation: self.links.generation,
                    receiver,
                    queue_bytes: bytes,
                    resumption: new.resumption,
                    seen: new.seen,
                }
            }
        };
        if let (None, Receiver::Fsm(to)) = (previous, receiver) {
            self.links.joined.insert(new.sender, route.generation);
            self.links.joined.insert(to, route.generation);
        }
        let link = Link {
            tenant,
            route,
            hook,
        };
        self.links.insert(new.sender, new.link, link);
        Ok(route.generation.to_le_bytes().to_vec())
    }

    /// Returns the name of a group's fsm. Fails if the fsm is unknown or retiring.
    pub(super) fn active_name(&self, group: GroupId) -> Result<&str, Refusal> {
        match self.fsm_of(group) {
            Some((name, fsm)) if !fsm.retiring => Ok(name),
            Some((name, _)) => Err(Refusal::Retiring {
                name: name.to_owned(),
                group: group.0,
            }),
            None => Err(Refusal::UnknownGroup { group: group.0 }),
        }
    }

    /// Checks that another link from `sender` to `receiver` is allowed.
    fn check_ends(&self, sender: GroupId, receiver: Receiver) -> Result<(), Refusal> {
        let from = self.active_name(sender)?;
        if self.links_of(sender).count() >= MAX_OUTGOING_LINKS {
            return Err(LinkRefusal::TooManyOutgoing { fsm: from.into() }.into());
        }
        let Receiver::Fsm(receiver) = receiver else {
            return Ok(());
        };
        let to = self.active_name(receiver)?;
        if tenant_of(to) != tenant_of(from) {
            let tenant = tenant_of(from).to_owned();
            return Err(LinkRefusal::OtherTenant { tenant }.into());
        }
        if self.links_to(receiver).count() >= MAX_INCOMING_LINKS {
            return Err(LinkRefusal::TooManyIncoming { fsm: to.into() }.into());
        }
        Ok(())
    }

    fn set_hook_hosts(&mut self, tenant: String, hosts: HookHosts) -> CommandResult {
        check_name(&tenant)?;
        self.check_tenant(&tenant)?;
        if hosts.len() > MAX_HOOK_HOSTS {
            let hosts = hosts.len() as u64;
            return Err(LinkRefusal::TooManyHosts { hosts }.into());
        }
        if hosts.is_empty() {
            self.links.hosts.remove(&tenant);
        } else {
            self.links.hosts.insert(tenant, hosts);
        }
        Ok(Vec::new())
    }
}

fn check_link_name(name: &str) -> Result<(), LinkRefusal> {
    // Clients of HTTP drop `.` and `..` from a path, so such a link could not be named again.
    if !is_link_name(name) || name.bytes().all(|byte| byte == b'.') {
        let link = name.chars().take(2 * MAX_LINK_NAME_BYTES).collect();
        return Err(LinkRefusal::BadName { link });
    }
    Ok(())
}

fn check_generation(link: &str, actual: u64, expected: Option<u64>) -> Result<(), LinkRefusal> {
    match expected.is_none_or(|generation| generation == actual) {
        true => Ok(()),
        false => Err(LinkRefusal::OtherGeneration { link: link.into() }),
    }
}

/// Returns the receiver and hook that result from applying `target` to the `old` link.
fn receiver_of(
    link: &str,
    target: LinkTarget,
    old: Option<&Link>,
    time: u64,
) -> Result<(Receiver, Option<Hook>), LinkRefusal> {
    let previous = old.map(|link| link.route.receiver);
    match target {
        LinkTarget::Fsm(group)
            if previous.is_none_or(|receiver| receiver == Receiver::Fsm(group)) =>
        {
            Ok((Receiver::Fsm(group), None))
        }
        LinkTarget::Hook {
            url,
            secret,
            is_ordered,
        } if previous.is_none_or(Receiver::is_hook) => {
            let hook = match (old.and_then(|link| link.hook.clone()), url, secret) {
                // A new origin gets no secret overlap: it could replay requests signed with the old secret to the old
                // server.
                (Some(hook), Some(url), Some(secret)) if url.origin() != hook.url.origin() => {
                    Hook::new(url, secret)
                }
                (Some(mut hook), url, secret) => {
                    hook.url = url.unwrap_or(hook.url);
                    if let Some(secret) = secret {
                        hook.rotate(secret, time);
                    }
                    hook
                }
                (None, Some(url), Some(secret)) => Hook::new(url, secret),
                (None, ..) => return Err(LinkRefusal::IncompleteHook { link: link.into() }),
            };
            let is_ordered =
                is_ordered.unwrap_or(previous == Some(Receiver::Hook { is_ordered: true }));
            Ok((Receiver::Hook { is_ordered }, Some(hook)))
        }
        _ => Err(LinkRefusal::OtherReceiver { link: link.into() }),
    }
}
