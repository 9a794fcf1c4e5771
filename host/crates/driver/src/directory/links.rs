//! Linking and unlinking: which fsm may send to which, or to which hook (docs/internals/design-messages.md).
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). A link's *generation*
//! increases each time it is set up again, so that stale traffic can be ignored. A *route* is the cluster directory's
//! record of a link. A *held* link is paused until an operator resumes it.

use coracle_contract::{MAX_LINK_NAME_BYTES, is_link_name};
use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::DirectoryCommand;
use super::hook::{Hook, HookHosts, HookSecret, HookUrl, MAX_HOOK_HOSTS};
use super::link_table::Link;
use super::operations::Coordinator;
use super::refusal::Refusal;
use super::state::{CommandResult, DirectoryState, check_name};
use super::storage_usage::StorageChecker;
use super::tenant::{Quota, QuotaChecker, check_tenant, tenant_of};
use crate::features::Feature;
use crate::links::{
    DEFAULT_QUEUE_BYTES, MAX_INCOMING_LINKS, MAX_OUTGOING_LINKS, MAX_QUEUE_BYTES, MIN_QUEUE_BYTES,
    Receiver, Resumption, Route, Routes,
};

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

/// Why the directory refuses a [`LinkStep`]. It is replicated as a [`Refusal`], so new variants are added at the end
/// only.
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

/// Creates, changes and removes links, within the limits of both ends and the tenant's quota.
pub(super) struct Linker<'a> {
    state: &'a mut DirectoryState,
}

impl<'a> Linker<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        Self { state }
    }

    pub(super) fn apply(&mut self, index: Index, time: u64, step: LinkStep) -> CommandResult {
        match step {
            LinkStep::Link(new) => self.set_link(index, time, new),
            LinkStep::Unlink {
                sender,
                link,
                expected,
            } => {
                if let Some(old) = self.state.link(sender, &link) {
                    check_generation(&link, old.route.generation, expected)?;
                    Coordinator::new(self.state).override_lock(sender);
                    self.state.links.remove(sender, &link);
                }
                Ok(Vec::new())
            }
            LinkStep::SetHookHosts { tenant, hosts } => self.set_hook_hosts(tenant, hosts),
            LinkStep::SkipGenerations { through } => {
                self.state.links.generation = self.state.links.generation.max(through);
                Ok(Vec::new())
            }
        }
    }

    /// Records the options of a restored hook, which apply again once somebody gives it an address.
    ///
    /// The route has no address, and has seen no hold, so the queue stays held. An existing route stays as it is.
    fn keep_hook_options(
        &mut self,
        sender: GroupId,
        name: &str,
        queue_bytes: u64,
        is_ordered: bool,
    ) -> Result<(), Refusal> {
        if self.state.link(sender, name).is_some() {
            return Ok(());
        }
        check_link_name(name)?;
        let receiver = Receiver::Hook { is_ordered };
        self.check_ends(sender, receiver)?;
        let tenant = tenant_of(self.state.fsms.active_name(sender)?).to_owned();
        let queue_bytes = queue_bytes.clamp(MIN_QUEUE_BYTES, MAX_QUEUE_BYTES);
        QuotaChecker::new(self.state)
            .check_quotas(&tenant, [(Quota::MessageBytes, queue_bytes)])?;
        let target = LinkTarget::Hook {
            url: None,
            secret: None,
            is_ordered: Some(is_ordered),
        };
        let mut equivalent = NewLink::new(sender, name, target);
        equivalent.queue_bytes = Some(queue_bytes);
        StorageChecker::new(self.state)
            .check_command(&DirectoryCommand::Links(LinkStep::Link(equivalent)))?;
        self.state.links.generation = self.state.links.generation.saturating_add(1);
        let route = Route {
            generation: self.state.links.generation,
            receiver,
            queue_bytes,
            resumption: Resumption::Exact,
            seen: 0,
        };
        self.state.links.insert(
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

    pub(super) fn set_link(&mut self, index: Index, time: u64, new: NewLink) -> CommandResult {
        check_link_name(&new.link)?;
        let tenant = tenant_of(self.state.fsms.active_name(new.sender)?).to_owned();
        let old = self.state.link(new.sender, &new.link);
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
        QuotaChecker::new(self.state).check_quotas(&tenant, [(Quota::MessageBytes, more)])?;
        let keeps_generation = new.is_open && new.resumption == Resumption::Exact;
        let route = match previous.filter(|route| keeps_generation && route.queue_bytes == bytes) {
            Some(route) => Route { receiver, ..route },
            None => {
                // A directory from a backup has forgotten generations, but its indexes jump ahead.
                self.state.links.generation =
                    self.state.links.generation.saturating_add(1).max(index);
                Route {
                    generation: self.state.links.generation,
                    receiver,
                    queue_bytes: bytes,
                    resumption: new.resumption,
                    seen: new.seen,
                }
            }
        };
        if let (None, Receiver::Fsm(to)) = (previous, receiver) {
            self.state.links.joined.insert(new.sender, route.generation);
            self.state.links.joined.insert(to, route.generation);
        }
        let link = Link {
            tenant,
            route,
            hook,
        };
        self.state.links.insert(new.sender, new.link, link);
        Ok(route.generation.to_le_bytes().to_vec())
    }

    /// Checks that another link from `sender` to `receiver` is allowed.
    fn check_ends(&self, sender: GroupId, receiver: Receiver) -> Result<(), Refusal> {
        let from = self.state.fsms.active_name(sender)?;
        if self.state.links_of(sender).count() >= MAX_OUTGOING_LINKS {
            return Err(LinkRefusal::TooManyOutgoing { fsm: from.into() }.into());
        }
        let Receiver::Fsm(receiver) = receiver else {
            return Ok(());
        };
        let to = self.state.fsms.active_name(receiver)?;
        if tenant_of(to) != tenant_of(from) {
            let tenant = tenant_of(from).to_owned();
            return Err(LinkRefusal::OtherTenant { tenant }.into());
        }
        if self.state.links_to(receiver).count() >= MAX_INCOMING_LINKS {
            return Err(LinkRefusal::TooManyIncoming { fsm: to.into() }.into());
        }
        Ok(())
    }

    fn set_hook_hosts(&mut self, tenant: String, hosts: HookHosts) -> CommandResult {
        check_name(&tenant)?;
        check_tenant(&self.state.tenants, &tenant)?;
        if hosts.len() > MAX_HOOK_HOSTS {
            let hosts = hosts.len() as u64;
            return Err(LinkRefusal::TooManyHosts { hosts }.into());
        }
        if hosts.is_empty() {
            self.state.links.hosts.remove(&tenant);
        } else {
            self.state.links.hosts.insert(tenant, hosts);
        }
        Ok(Vec::new())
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
            deferring: self.links.deferring_links(group),
            has_progress: self.uses(Feature::Progress),
            has_safeguards: self.uses(Feature::Safeguards),
            may_wake_commands: self.uses(Feature::Contention),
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

    pub fn link(&self, sender: GroupId, link: &str) -> Option<&Link> {
        self.links.get(sender, link)
    }

    /// The links on which a group sends, by name.
    pub fn links_of(&self, sender: GroupId) -> impl Iterator<Item = (&String, &Link)> {
        self.links.outgoing(sender)
    }

    /// The senders and names of the links that lead to a group.
    pub fn links_to(&self, receiver: GroupId) -> impl Iterator<Item = (GroupId, &str)> {
        self.links.incoming(receiver)
    }

    /// Whether a link to `receiver` currently has this generation.
    pub fn has_incoming_generation(&self, receiver: GroupId, generation: u64) -> bool {
        self.links_to(receiver)
            .filter_map(|(sender, link)| self.link(sender, link))
            .any(|link| link.route.generation == generation)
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
        Linker::new(self).keep_hook_options(sender, name, queue_bytes, is_ordered)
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
