//! Collects the reasons why this node must not lead, and reports them to consensus, the log, `status` and `/readyz`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use coracle_client::{Check, UnfitReason};
use coracle_driver::{Event, Unfit};
use tokio::sync::watch;
use tracing::{info, warn};

use crate::server::consensus::Inbox;

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::consensus::fitness";

#[derive(Debug)]
pub(crate) struct LeaderEligibility {
    inbox: Inbox,
    /// The active reasons, each with a message that tells the operator what to do.
    reasons: watch::Sender<BTreeMap<Unfit, String>>,
    /// True if the node is giving up its leaderships, for shutdown or at an operator's request.
    draining: AtomicBool,
}

impl LeaderEligibility {
    pub(crate) fn new(inbox: Inbox) -> Self {
        Self {
            inbox,
            reasons: watch::Sender::default(),
            draining: AtomicBool::new(false),
        }
    }

    /// Sets a reason, or clears it if `detail` is `None`. This call is idempotent.
    pub(crate) fn set(&self, condition: Unfit, detail: Option<String>) {
        // Notify consensus under the lock, so that it sees the changes in order.
        self.reasons.send_if_modified(|reasons| {
            let (reason, on) = (condition.name(), detail.is_some());
            if on != reasons.contains_key(&condition) {
                match &detail {
                    Some(detail) => warn!(
                        target: LOG_TARGET, reason,
                        "this node is giving up leadership of its groups: {detail}"
                    ),
                    None => info!(
                        target: LOG_TARGET, reason,
                        "a condition that prevented this node from leading has cleared"
                    ),
                }
                self.inbox.push(Event::Unfit(condition, on));
            }
            let before = match detail {
                Some(detail) => reasons.insert(condition, detail),
                None => reasons.remove(&condition),
            };
            on != before.is_some()
        });
    }

    /// Sets the draining flag and returns its previous value.
    pub(crate) fn set_draining(&self, on: bool) -> bool {
        self.draining.swap(on, Ordering::Relaxed)
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    /// Returns true if this node is draining or unfit to lead.
    pub(crate) fn is_unwilling(&self) -> bool {
        self.is_draining() || !self.reasons.borrow().is_empty()
    }

    pub(crate) fn has(&self, condition: Unfit) -> bool {
        self.reasons.borrow().contains_key(&condition)
    }

    /// Waits until the node is unfit to lead.
    pub(crate) async fn wait_until_ineligible(&self) {
        let mut reasons = self.reasons.subscribe();
        // The sender lives for as long as `self`.
        let _ = reasons.wait_for(|reasons| !reasons.is_empty()).await;
    }

    /// Returns the active reasons, for `status`.
    pub(crate) fn reasons(&self) -> Vec<UnfitReason> {
        let reasons = self.reasons.borrow();
        let to_reason =
            |(condition, detail): (&Unfit, &String)| UnfitReason::new(condition.name(), detail);
        reasons.iter().map(to_reason).collect()
    }

    /// Returns a failing `/readyz` check for each active reason.
    pub(crate) fn checks(&self) -> impl Iterator<Item = Check> {
        self.reasons().into_iter().map(|unfit| Check {
            name: unfit.reason,
            ok: false,
            detail: Some(unfit.detail),
        })
    }
}
