//! Whether this node must not lead, and why. Whoever finds a reason says it here; consensus, the log, `status` and `/readyz`
//! have it from here.

use std::collections::BTreeMap;

use coracle_client::{Check, UnfitReason};
use coracle_driver::{Event, Unfit};
use tokio::sync::watch;
use tracing::{info, warn};

use super::consensus::Inbox;

#[derive(Debug)]
pub(super) struct Fitness {
    inbox: Inbox,
    /// Each with a sentence for people, which says what to do.
    reasons: watch::Sender<BTreeMap<Unfit, String>>,
}

impl Fitness {
    pub(super) fn new(inbox: Inbox) -> Self {
        Self {
            inbox,
            reasons: watch::Sender::default(),
        }
    }

    /// A reason holds, in these words, or does not. It may be said as often as it is looked at.
    pub(super) fn set(&self, why: Unfit, detail: Option<String>) {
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

    pub(super) fn is_unfit(&self) -> bool {
        !self.reasons.borrow().is_empty()
    }

    pub(super) fn has(&self, why: Unfit) -> bool {
        self.reasons.borrow().contains_key(&why)
    }

    /// Ends once there is any reason.
    pub(super) async fn until_unfit(&self) {
        let mut reasons = self.reasons.subscribe();
        // The sender lives for as long as `self`.
        let _ = reasons.wait_for(|reasons| !reasons.is_empty()).await;
    }

    /// For `status`.
    pub(super) fn reasons(&self) -> Vec<UnfitReason> {
        let reasons = self.reasons.borrow();
        let told = |(why, detail): (&Unfit, &String)| UnfitReason::new(why.name(), detail);
        reasons.iter().map(told).collect()
    }

    /// For `/readyz`: one that fails for each reason.
    pub(super) fn checks(&self) -> impl Iterator<Item = Check> {
        self.reasons().into_iter().map(|it| Check {
            name: it.reason,
            ok: false,
            detail: Some(it.detail),
        })
    }
}
