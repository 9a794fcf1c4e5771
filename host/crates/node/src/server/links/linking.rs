//! Creates a link, or starts a new generation of it. All validation happens before the write.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *route* is a link's record in the cluster
//! directory (the replicated metadata). The link's *ends* are its state inside the sending and the receiving fsm. A
//! link's *generation* increases when the link is recreated or resumed. A *held* link is paused until an operator
//! resumes it, because one side may have reverted to an earlier state.

use std::str::FromStr;
use std::time::Duration;

use coracle_client::{Code, FsmLinks, SetLink};
use coracle_driver::directory::{
    DirectoryCommand, HookError, HookHost, HookHosts, HookUrl, LinkRefusal, LinkStep, LinkTarget,
    NewLink, Refusal, tenant_of,
};
use coracle_driver::features::Feature;
use coracle_driver::links::{
    DEFAULT_QUEUE_BYTES, DEFAULT_RETRY_NOT_FOUND, HOOK_EXPIRY, LinkEntry, LinkState,
    MAX_INCOMING_LINKS, MAX_OUTGOING_LINKS, PolicyChange, Receiver, Resumption, Route,
};
use coracle_proto::{GroupId, Index};
use tokio::time::Instant;

use super::Links;
use super::error::LinkError;
use super::gap::Gap;
use super::name::LinkName;
use super::reader::short_deadline;
use super::risk::ResumeRisk;
use crate::api::{ApiError, Caller};
use crate::server::relays::ends::Ends;
use crate::server::relays::listing::qualified_name;
use crate::server::replicas::halfway;
use crate::server::rpc::request::LinkEnds;
use crate::server::rpc::{Failure, FailureKind};

impl Links {
    /// Creates or updates a link. Succeeds only once the link is open, or resized while its receiver is down. Unless
    /// forced, no message is lost or duplicated.
    pub(crate) async fn link(
        &self,
        caller: &Caller,
        name: LinkName<'_>,
        wanted: &SetLink,
        deadline: Instant,
    ) -> Result<FsmLinks, ApiError> {
        let sender = self.group_of(name.fsm, deadline).await?;
        let route = self.route(sender, name);
        let (target, to) = self.target(caller, name, wanted, route)?;
        if route.is_none() {
            self.check_methods(name, name.fsm, deadline).await?;
            if let Some(to) = &to {
                self.check_methods(name, to, deadline).await?;
            }
            self.features
                .use_feature_soon(Feature::Messages, deadline)
                .await?;
            // The queue of an earlier link of this name must not go to the new receiver.
            let closed = self.wait_closed(name, sender, deadline).await;
            closed.map_err(|error| Failure::not_applied(Code::Unavailable, error.to_string()))?;
        }
        let mut new = NewLink {
            queue_bytes: wanted.queue_bytes,
            resumption: match (wanted.give_up, wanted.resend) {
                (true, _) => Resumption::GiveUp,
                (_, true) => Resumption::Resend,
                _ => Resumption::Exact,
            },
            expected: Some(route.map_or(0, |route| route.generation)),
            ..NewLink::new(sender, name.link, target)
        };
        let (sender_ends, receiver_ends) = self.both_ends(name, &new, deadline).await?;
        if route.is_none() {
            let has_implicit_receiver = wanted.to.is_none() && wanted.url.is_none();
            if has_implicit_receiver
                && may_be_copy(name, &new, &sender_ends, receiver_ends.as_ref())
            {
                return Err(LinkError::NoReceiver.of(name));
            }
            check_capacity(
                name,
                &sender_ends,
                to.as_deref().zip(receiver_ends.as_ref()),
            )
            .map_err(|error| error.of(name))?;
        }
        if let Some(receiver_ends) = &receiver_ends
            && let Some(gap) = Gap::find(
                &self.cluster.directory(),
                name,
                &new,
                &sender_ends,
                receiver_ends,
            )
        {
            return Err(LinkError::Gap(gap).of(name));
        }
        check_size(&new, route, &sender_ends).map_err(|error| error.of(name))?;
        new.is_open = check_resumption(name, &new, &sender_ends, receiver_ends.as_ref())
            .map_err(|error| error.of(name))?;
        new.seen = sender_ends.index;
        let needs_receiver = receiver_ends.is_some() || !is_resize(&new, &sender_ends);
        if wanted.retry_not_found_ms.is_some() {
            self.features
                .use_feature_soon(Feature::Progress, deadline)
                .await?;
        } else if route.is_none() && to.is_none() {
            // While a node is down or older, the hook is still created, and treats a 404 as final.
            let _optional = self
                .features
                .use_feature(Feature::Progress, halfway(deadline))
                .await;
        }
        let mut retry_period = wanted.retry_not_found_ms;
        // The relay sets the default period only on a new queue, whereas a copied queue may have led to an fsm.
        let queue = sender_ends.outgoing.get(name.link);
        let becomes_hook = to.is_none() && queue.is_some_and(|queue| !queue.is_hook);
        if becomes_hook && self.router.uses(Feature::Progress, deadline).await? {
            retry_period.get_or_insert(DEFAULT_RETRY_NOT_FOUND.as_millis() as u64);
        }
        let generation = self.open(name, new, needs_receiver, deadline).await?;
        if let Some(millis) = retry_period {
            self.set_retry_period(name, (sender, generation), millis, deadline)
                .await?;
        }
        Ok(self.reader.show(name.fsm, sender, deadline).await.0)
    }

    /// Sets how long a hook retries after a 404. The period is stored with the queue, so that snapshots and backups
    /// contain it.
    async fn set_retry_period(
        &self,
        name: LinkName<'_>,
        (sender, generation): (GroupId, u64),
        millis: u64,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let (link, change) = (name.link.to_owned(), PolicyChange::RetryNotFound { millis });
        let entry = LinkEntry::SetPolicy {
            link,
            generation,
            change,
        };
        // The route is already written, so a failure must not claim that nothing has changed.
        self.relays
            .propose(sender, entry, deadline)
            .await
            .map_err(Failure::in_doubt)?;
        let ends = self
            .reader
            .ends(sender, deadline)
            .await
            .map_err(Failure::in_doubt)?;
        match ends
            .outgoing
            .get(name.link)
            .and_then(|queue| queue.retry_not_found_ms)
            == Some(millis)
        {
            true => Ok(()),
            false => Err(refusal(LinkRefusal::OtherGeneration {
                link: name.link.into(),
            })),
        }
    }

    /// Resolves the link's target. Also returns the receiver's name if it is an fsm.
    fn target(
        &self,
        caller: &Caller,
        name: LinkName<'_>,
        wanted: &SetLink,
        route: Option<Route>,
    ) -> Result<(LinkTarget, Option<String>), ApiError> {
        let (directory, existing) = (self.cluster.directory(), route.map(|route| route.receiver));
        let other_receiver = || {
            refusal(LinkRefusal::OtherReceiver {
                link: name.link.into(),
            })
        };
        let to = match (&wanted.to, &wanted.url, existing) {
            (_, Some(_), Some(Receiver::Fsm(_))) => return Err(other_receiver()),
            (Some(to), ..) => to.clone(),
            (_, Some(_), _) | (.., Some(Receiver::Hook { .. })) => {
                return Ok((self.hook(name, wanted)?, None));
            }
            (.., Some(Receiver::Fsm(group))) => directory
                .fsm_of(group)
                .ok_or_else(other_receiver)?
                .0
                .to_owned(),
            (.., None) => qualified_name(name.fsm, name.link),
        };
        if wanted.secret.is_some()
            || wanted.ordered.is_some()
            || wanted.retry_not_found_ms.is_some()
        {
            return Err(LinkError::NoHook.of(name));
        }
        caller.check_receiver(&to)?;
        let Some(receiver) = directory.fsm(&to) else {
            let error = ApiError::from(Failure::from(FailureKind::NoFsm { name: to }));
            return Err(
                error.with_hint("specify the receiving fsm with --to, or a webhook with --url")
            );
        };
        match existing.is_none_or(|previous| previous == Receiver::Fsm(receiver.group)) {
            true => Ok((LinkTarget::Fsm(receiver.group), Some(to))),
            false => Err(other_receiver()),
        }
    }

    fn hook(&self, name: LinkName<'_>, wanted: &SetLink) -> Result<LinkTarget, ApiError> {
        if let Some(millis) = wanted.retry_not_found_ms
            && Duration::from_millis(millis) > HOOK_EXPIRY
        {
            let detail =
                format!("a webhook cannot retry for {millis} ms: choose a period of at most 3d");
            return Err(ApiError::new(Code::BadRequest, detail));
        }
        let url: Option<HookUrl> = parse(wanted.url.as_deref())?;
        let secret = parse(wanted.secret.as_deref())?;
        let directory = self.cluster.directory();
        let hosts = directory.hook_hosts(tenant_of(name.fsm));
        if let Some(url) = &url {
            check_listed(url, hosts).map_err(|error| error.of(name))?;
        }
        Ok(LinkTarget::Hook {
            url,
            secret,
            is_ordered: wanted.ordered,
        })
    }

    async fn check_methods(
        &self,
        name: LinkName<'_>,
        fsm: &str,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        match self.methods.schema(fsm, true, deadline).await {
            Ok(_) => Ok(()),
            Err(failure) if failure.why == FailureKind::NoMethods => {
                Err(LinkError::NoMethods { fsm: fsm.into() }.of(name))
            }
            Err(failure) => Err(failure.into()),
        }
    }

    /// Reads the sender's ends, and the receiver's where they matter. A forced link does not wait for its receiver
    /// here.
    async fn both_ends(
        &self,
        name: LinkName<'_>,
        new: &NewLink,
        deadline: Instant,
    ) -> Result<(Ends, Option<Ends>), Failure> {
        let request = LinkEnds {
            window_of: Some(new.link.clone()),
            ..LinkEnds::of(new.sender)
        };
        let mut sender_ends = self.reader.request_ends(request, deadline).await?;
        let receiver_ends = match new.target {
            LinkTarget::Fsm(receiver)
                if new.resumption == Resumption::Exact || new.expected == Some(0) =>
            {
                let compare = sender_ends
                    .window
                    .take()
                    .map(|window| (name.sender(), window));
                let request = LinkEnds {
                    compare,
                    window_of: Some(new.link.clone()),
                    ..LinkEnds::of(receiver)
                };
                match is_resize(new, &sender_ends) {
                    // Do not require a reply: a queue most needs to grow while its receiver is down.
                    true => self
                        .reader
                        .request_ends(request, short_deadline(deadline))
                        .await
                        .ok(),
                    false => Some(self.reader.request_ends(request, deadline).await?),
                }
            }
            _ => None,
        };
        Ok((sender_ends, receiver_ends))
    }

    /// Writes the route, and waits until the sender has opened or held the link. Returns the generation.
    async fn open(
        &self,
        name: LinkName<'_>,
        new: NewLink,
        needs_receiver: bool,
        deadline: Instant,
    ) -> Result<u64, ApiError> {
        let (sender, seen) = (new.sender, new.seen);
        let command = DirectoryCommand::Links(LinkStep::Link(new));
        let applied = self.router.submit(&command, deadline).await?.reply();
        let generation = applied
            .reply
            .try_into()
            .map_err(|_| Failure::from(FailureKind::Nonsense))?;
        let generation = u64::from_le_bytes(generation);
        let opened = |ends: &Ends| {
            let queue = ends.outgoing.get(name.link);
            let is_enough =
                !needs_receiver && queue.is_some_and(|queue| queue.generation >= generation);
            has_opened(ends, name.link, generation, seen).or(is_enough.then_some(true))
        };
        let ends = self
            .wait_for(name, sender, |ends| opened(ends).is_some(), deadline)
            .await;
        let ends = ends.map_err(|obstacle| LinkError::NotOpen(obstacle).of(name))?;
        if opened(&ends) != Some(true) {
            return Err(LinkError::HeldAgain.of(name));
        }
        self.replicas
            .follow(GroupId::SYSTEM, applied.index, deadline)
            .await;
        Ok(generation)
    }
}

fn parse<T: FromStr<Err = HookError>>(text: Option<&str>) -> Result<Option<T>, ApiError> {
    let parsed = text.map(T::from_str).transpose();
    parsed.map_err(|error| ApiError::new(Code::BadRequest, error.to_string()))
}

fn refusal(refusal: LinkRefusal) -> ApiError {
    Failure::from(FailureKind::Directory(Refusal::Link(refusal))).into()
}

/// Refuses a URL that the tenant's allowlist can never permit.
fn check_listed(url: &HookUrl, hosts: &HookHosts) -> Result<(), LinkError> {
    let port = url.port();
    if !hosts.iter().any(|host| host.covers(url)) {
        let host = format!("{}:{port}", url.host());
        return Err(LinkError::UnlistedHost { host });
    }
    let mut addresses = hosts.iter().filter_map(HookHost::address);
    let may_be_plain = addresses
        .any(|address| address.port() == port && url.ip().is_none_or(|ip| ip == address.ip()));
    match url.is_https() || may_be_plain {
        true => Ok(()),
        false => Err(LinkError::PlainHttp { port }),
    }
}

/// Returns true if a queue without a route may belong to a restored copy. Even an empty queue would carry the copy's
/// later messages.
fn may_be_copy(
    name: LinkName<'_>,
    new: &NewLink,
    sender_ends: &Ends,
    receiver_ends: Option<&Ends>,
) -> bool {
    let is_known = receiver_ends.is_some_and(|ends| ends.incoming(&name.sender()).is_some());
    let resends = new.resumption == Resumption::Resend && sender_ends.backlog(name.link) > 0;
    resends || (sender_ends.outgoing.contains_key(name.link) && !is_known)
}

/// Returns true if a request only resizes a queue that matches its route and is not held.
fn is_resize(new: &NewLink, sender_ends: &Ends) -> bool {
    new.resumption == Resumption::Exact
        && sender_ends.outgoing.get(&new.link).is_some_and(|queue| {
            !queue.is_held()
                && new.expected == Some(queue.generation)
                && new
                    .queue_bytes
                    .is_some_and(|bytes| bytes != queue.queue_bytes)
        })
}

/// Refuses to shrink a queue below its contents, because the quota counts the configured size.
fn check_size(new: &NewLink, route: Option<Route>, sender_ends: &Ends) -> Result<(), LinkError> {
    let Some(queue) = sender_ends.outgoing.get(&new.link) else {
        return Ok(());
    };
    let existing = route.map(|route| route.queue_bytes);
    let bytes = new.queue_bytes.or(existing).unwrap_or(DEFAULT_QUEUE_BYTES);
    let answers = sender_ends
        .answer_bytes
        .get(&new.link)
        .copied()
        .unwrap_or(0);
    let used = queue.bytes.saturating_add(answers);
    match bytes < used.min(existing.unwrap_or(queue.queue_bytes)) {
        true => Err(LinkError::TooSmall { bytes, used }),
        false => Ok(()),
    }
}

/// Enforces the link count limits. The directory counts only routes, but restored ends and closed links' answers also
/// use memory.
fn check_capacity(
    name: LinkName<'_>,
    sender_ends: &Ends,
    receiver_ends: Option<(&str, &Ends)>,
) -> Result<(), LinkError> {
    let too_many = |fsm: &str, most| {
        Err(LinkError::TooMany {
            fsm: fsm.into(),
            most,
        })
    };
    if sender_ends.names().count() >= MAX_OUTGOING_LINKS
        && !sender_ends.names().any(|link| link == name.link)
    {
        return too_many(name.fsm, MAX_OUTGOING_LINKS);
    }
    match receiver_ends {
        Some((to, ends))
            if ends.incoming.len() >= MAX_INCOMING_LINKS
                && ends.incoming(&name.sender()).is_none() =>
        {
            too_many(to, MAX_INCOMING_LINKS)
        }
        _ => Ok(()),
    }
}

/// Refuses a change that would leave the link held. Returns true if both ends have the route's generation open.
fn check_resumption(
    name: LinkName<'_>,
    new: &NewLink,
    sender_ends: &Ends,
    receiver_ends: Option<&Ends>,
) -> Result<bool, LinkError> {
    let Some(queue) = sender_ends.outgoing.get(name.link) else {
        return Ok(false);
    };
    let (is_hook, backlog) = (matches!(new.target, LinkTarget::Hook { .. }), queue.backlog);
    if is_hook != queue.is_hook && backlog > 0 && new.resumption != Resumption::GiveUp {
        return Err(LinkError::OtherKind { backlog });
    }
    if new.resumption != Resumption::Exact {
        return Ok(false);
    }
    let end = receiver_ends.and_then(|ends| ends.incoming(&name.sender()));
    let is_accepted = receiver_ends.is_none()
        || end.is_some_and(|end| !end.is_held && end.generation >= queue.generation);
    match queue.state {
        // Messages are flowing, and the two ends were read at different times, so they cannot be compared.
        LinkState::Open if is_accepted => Ok(new.expected == Some(queue.generation)),
        LinkState::Opening { .. } => Ok(false),
        _ if receiver_ends.is_some_and(|ends| ends.continues) => Ok(false),
        _ => Err(LinkError::Inexact(ResumeRisk::of(queue, end))),
    }
}

/// Returns whether a generation chosen at the sender's index `seen` is open (true), held (false) or undecided (`None`).
fn has_opened(ends: &Ends, link: &str, generation: u64, seen: Index) -> Option<bool> {
    let queue = ends.outgoing.get(link)?;
    let has_generation = queue.generation >= generation;
    match queue.state {
        LinkState::Open if has_generation => Some(true),
        LinkState::Held { since, .. } if has_generation || since > seen => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::relays::ends::tests::ends;

    const NAME: LinkName<'static> = LinkName {
        fsm: "bank",
        link: "savings",
    };

    fn open_sender() -> Ends {
        let mut ends = ends();
        let queue = ends.outgoing.get_mut(NAME.link).unwrap();
        (queue.generation, queue.state) = (8, LinkState::Open);
        ends
    }

    fn resume(
        sender_ends: &Ends,
        (is_held, continues): (bool, bool),
        resumption: Resumption,
    ) -> Option<bool> {
        let mut receiver_ends = Ends {
            continues,
            ..ends()
        };
        (
            receiver_ends.incoming[0].sender,
            receiver_ends.incoming[0].is_held,
        ) = (NAME.sender(), is_held);
        let new = NewLink {
            resumption,
            expected: Some(8),
            ..NewLink::new(GroupId(1), NAME.link, LinkTarget::Fsm(GroupId(2)))
        };
        check_resumption(NAME, &new, sender_ends, Some(&receiver_ends)).ok()
    }

    #[test]
    fn a_link_that_either_end_holds_goes_on_only_exactly_or_by_force() {
        for (sender_ends, is_held) in [(ends(), false), (open_sender(), true)] {
            assert_eq!(
                resume(&sender_ends, (is_held, false), Resumption::Exact),
                None
            );
            assert_eq!(
                resume(&sender_ends, (is_held, true), Resumption::Exact),
                Some(false)
            );
            assert_eq!(
                resume(&sender_ends, (is_held, false), Resumption::Resend),
                Some(false)
            );
        }
        assert_eq!(
            resume(&open_sender(), (false, false), Resumption::Exact),
            Some(true)
        );
    }

    #[test]
    fn an_empty_queue_that_its_receiver_does_not_know_may_be_a_copy() {
        let (mut sender_ends, mut receiver_ends) = (ends(), ends());
        sender_ends.outgoing.get_mut(NAME.link).unwrap().backlog = 0;
        receiver_ends.incoming[0].sender = NAME.sender();
        let mut new = NewLink::new(GroupId(1), NAME.link, LinkTarget::Fsm(GroupId(2)));
        for resumption in [Resumption::Exact, Resumption::Resend, Resumption::GiveUp] {
            new.resumption = resumption;
            let judge = |name| may_be_copy(name, &new, &sender_ends, Some(&receiver_ends));
            assert!(judge(LinkName::new("copy", NAME.link)));
            assert!(!judge(LinkName::new("copy", "new")));
            assert!(!judge(NAME));
        }
    }

    #[test]
    fn only_what_the_sender_did_after_the_look_ends_the_wait() {
        assert_eq!(has_opened(&ends(), NAME.link, 9, 200), None);
        assert_eq!(has_opened(&ends(), NAME.link, 9, 199), Some(false));
        assert_eq!(has_opened(&open_sender(), NAME.link, 9, 200), None);
        assert_eq!(has_opened(&open_sender(), NAME.link, 8, 200), Some(true));
    }

    #[test]
    fn ends_without_a_route_count_toward_the_limit_and_can_be_linked_again() {
        let mut sender_ends = ends();
        sender_ends
            .answers
            .extend((2..MAX_OUTGOING_LINKS).map(|number| (number.to_string(), (1, 1))));
        assert!(check_capacity(LinkName::new("bank", "new"), &sender_ends, None).is_err());
        assert!(check_capacity(NAME, &sender_ends, None).is_ok());
    }

    #[test]
    fn a_queue_does_not_shrink_below_its_backlog_and_answers() {
        for (answers, bytes, fits) in [(100, 1000, true), (100, 999, false), (500, 1024, true)] {
            let mut sender_ends = ends();
            sender_ends.answer_bytes.insert(NAME.link.into(), answers);
            let mut new = NewLink::new(GroupId(1), NAME.link, LinkTarget::Fsm(GroupId(2)));
            new.queue_bytes = Some(bytes);
            assert_eq!(
                check_size(&new, None, &sender_ends).is_ok(),
                fits,
                "{bytes}"
            );
        }
    }

    #[test]
    fn plain_http_needs_a_listed_address_with_its_port() {
        for (url, address, is_listed) in [
            ("https://a.test:81", "192.0.2.1:82", true),
            ("http://a.test:81", "192.0.2.1:82", false),
            ("http://a.test:81", "192.0.2.1:81", true),
        ] {
            let hosts = HookHosts::from(["a.test:81", address].map(|host| host.parse().unwrap()));
            let checked = check_listed(&url.parse().unwrap(), &hosts);
            assert_eq!(checked.is_ok(), is_listed, "{url} {address}");
        }
    }
}
