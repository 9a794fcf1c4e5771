//! Reports the node's status to systemd. Does nothing if the node does not run under systemd.

use std::sync::Arc;

use sd_notify::NotifyState;

use crate::api::Service;

/// The number of pings per watchdog timeout, which tolerates a late ping.
const PINGS_PER_TIMEOUT: u32 = 3;

/// Sets the line that `systemctl status` shows.
pub fn status(line: &str) {
    tell(&[NotifyState::Status(&line.replace('\n', " "))]);
}

pub(crate) fn stopping() {
    tell(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

/// Reports readiness, then pings the watchdog while the node is live. Neither depends on a leader, so that a cluster
/// outage does not restart every node. Never returns.
pub(crate) async fn run_watchdog(service: Arc<dyn Service>) {
    tell(&[NotifyState::Ready, NotifyState::Status("serving")]);
    let Some(timeout) = sd_notify::watchdog_enabled() else {
        return std::future::pending().await;
    };
    loop {
        // Listing the members also shows that the consensus thread responds.
        if Arc::clone(&service).members().await.is_ok()
            && service.live().iter().all(|check| check.ok)
        {
            tell(&[NotifyState::Watchdog]);
        }
        tokio::time::sleep(timeout / PINGS_PER_TIMEOUT).await;
    }
}

fn tell(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot reach systemd at NOTIFY_SOCKET");
    }
}
