//! The service interface for links and hooks.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *hook* is a link to a webhook. A *dormant
//! answer* is a delivery result that is kept because the sender's callback failed.

use std::sync::Arc;

use coracle_client::{Expected, FsmLinks, HookHosts, SetLink};
use tokio::time::Instant;

use super::service::not_served;
use super::{Caller, Future};

/// Manages links. Each change returns the resulting links of `fsm`.
///
/// All fsm names are fully qualified, and both ends belong to the same tenant.
#[expect(unused_variables, reason = "default methods ignore arguments")]
pub trait LinkService: Send + Sync {
    /// The links of an fsm, as its leader has them.
    fn list(self: Arc<Self>, fsm: String, deadline: Instant) -> Future<FsmLinks> {
        not_served()
    }

    /// Makes or changes a link. Only the directory knows the receiver if `wanted` names none, so this must call
    /// [`Caller::check_receiver`].
    fn link(
        self: Arc<Self>,
        caller: Caller,
        fsm: String,
        link: String,
        wanted: SetLink,
        deadline: Instant,
    ) -> Future<FsmLinks> {
        not_served()
    }

    /// Removes a link on which `fsm` sends.
    fn unlink(
        self: Arc<Self>,
        fsm: String,
        link: String,
        give_up: bool,
        deadline: Instant,
    ) -> Future<FsmLinks> {
        not_served()
    }

    /// Removes a link that leads to `fsm`. If there is none, the error must not tell whether the sender exists.
    fn unlink_sender(
        self: Arc<Self>,
        fsm: String,
        sender: String,
        link: String,
        give_up: bool,
        deadline: Instant,
    ) -> Future<FsmLinks> {
        not_served()
    }

    /// Retries messages and dormant answers immediately.
    fn retry(self: Arc<Self>, fsm: String, link: String, deadline: Instant) -> Future<FsmLinks> {
        not_served()
    }

    /// Drops the dormant answers.
    fn drop_answers(
        self: Arc<Self>,
        fsm: String,
        link: String,
        deadline: Instant,
    ) -> Future<FsmLinks> {
        not_served()
    }

    /// Returns the hosts that a tenant's hooks may call.
    fn hook_hosts(self: Arc<Self>, tenant: String, deadline: Instant) -> Future<HookHosts> {
        not_served()
    }

    /// Replaces the hosts that a tenant's hooks may call.
    fn set_hook_hosts(
        self: Arc<Self>,
        tenant: String,
        hosts: HookHosts,
        deadline: Instant,
    ) -> Future<HookHosts> {
        not_served()
    }

    /// Like `set_hook_hosts`, if the setting has the `expected` value.
    fn set_hook_hosts_if(
        self: Arc<Self>,
        tenant: String,
        hosts: HookHosts,
        expected: Expected,
        deadline: Instant,
    ) -> Future<HookHosts> {
        not_served()
    }
}

/// Stands in for a service that serves no links.
pub(super) struct NoLinks;

impl LinkService for NoLinks {}
