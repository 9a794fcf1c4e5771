//! Whether this node must not lead, and why. Whoever finds a reason says it here; consensus, the log, `status` and `/readyz`
//! have it from here.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use coracle_client::{Check, UnfitReason};
use coracle_driver::{Event, Unfit};
use tokio::sync::watch;
use tracing::{info, warn};

use crate::server::consensus::Inbox;

#[derive(Debug)]
pub(crate) struct Fitness {
    inbox: Inbox,
    /// Each with a sentence for people, which says what to do.
    reasons: watch::Sender<BTreeMap<Unfit, String>>,
    /// The node gives its leaderships up, because it stops or an operator wants that.
    draining: AtomicBool,
}

impl Fitness {
    pub(crate) fn new(inbox: Inbox) -> Self {
        Self {
            inbox,
            reasons: watch::Sender::default(),
            draining: AtomicBool::new(false),
        }
    }

    /// A reason holds, in these words, or does not. It may be said as often as it is looked at.
    pub(crate) fn set(&self, why: Unfit, detail: Option<String>) {
        // Under the lock, so that consensus hears of changes in their order.
        self.reasons.send_if_modified(|reasons| {
            let (reason, on) = (why.name(), detail.is_some());
            if on != reasons.contains_key(&why) {
                match &detail {
                    Some(detail) => warn!(reason, "this node gives its leaderships up: {detail}"),
                    None => info!(reason, "this no longer keeps the node from leading"),
                }
                self.inbox.push(Event::Unfit(why, on));
            }
            let before = match detail {
                Some(detail) => reasons.insert(why, detail),
                None => reasons.remove(&why),
            };
            on != before.is_some()
        });
    }

    /// Returns what was set before.
    pub(crate) fn set_draining(&self, on: bool) -> bool {
        self.draining.swap(on, Ordering::Relaxed)
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    /// Whether this node wants no leadership: it is drained or unfit.
    pub(crate) fn is_unwilling(&self) -> bool {
        self.is_draining() || !self.reasons.borrow().is_empty()
    }

    pub(crate) fn has(&self, why: Unfit) -> bool {
        self.reasons.borrow().contains_key(&why)
    }

    /// Ends once there is any reason.
    pub(crate) async fn until_unfit(&self) {
        let mut reasons = self.reasons.subscribe();
        // The sender lives for as long as `self`.
        let _ = reasons.wait_for(|reasons| !reasons.is_empty()).await;
    }

    /// For `status`.
    pub(crate) fn reasons(&self) -> Vec<UnfitReason> {
        let reasons = self.reasons.borrow();
        let told = |(why, detail): (&Unfit, &String)| UnfitReason::new(why.name(), detail);
        reasons.iter().map(told).collect()
    }

    /// For `/readyz`: one that fails for each reason.
    pub(crate) fn checks(&self) -> impl Iterator<Item = Check> {
        self.reasons().into_iter().map(|it| Check {
            name: it.reason,
            ok: false,
            detail: Some(it.detail),
        })
    }
}
