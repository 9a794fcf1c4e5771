//! Shows and cancels an upgrade or code rollback that is converting tables.

use std::time::Duration;

use coracle_client::{Client, PendingUpgrade, UpgradeStatus};
use coracle_contract::printable;

use super::plan::plugin;
use super::times::span;
use super::{Failure, Global, console, progress};

/// Waits for an upgrade or rollback, and shows its progress.
pub(super) async fn during<T>(
    client: &Client,
    fsm: &str,
    label: &str,
    work: impl Future<Output = T>,
) -> T {
    let status = || async {
        let pending = client.upgrade_status(fsm).await.ok()?.pending?;
        Some(progress_text(&pending))
    };
    progress::with_status(label, work, status).await
}

pub(super) async fn cancel(client: &Client, fsm: &str, global: &Global) -> Result<(), Failure> {
    let label = format!("cancelling the upgrade of {fsm}");
    let status = progress::during(&label, client.cancel_upgrade(fsm)).await?;
    if global.json() {
        return console::json(&status);
    }
    console::message(&format!("cancelled: {fsm} keeps its plugin and its rows"));
    Ok(())
}

/// Returns the lines for `coracle fsm show`. A successful upgrade needs none.
pub(super) fn lines(fsm: &str, status: &UpgradeStatus) -> Vec<String> {
    if let Some(pending) = &status.pending {
        let action = if pending.rollback {
            "rolling back"
        } else {
            "upgrading"
        };
        return vec![
            format!(
                "{action} to {}: {}",
                plugin(&pending.to),
                progress_text(pending)
            ),
            format!("  cancel with `coracle upgrade {fsm} --cancel` (requires the role `deploy`)"),
        ];
    }
    let Some(aborted) = &status.aborted else {
        return Vec::new();
    };
    let result = if aborted.cancelled {
        "cancelled"
    } else {
        "aborted"
    };
    let reason = aborted
        .reason
        .as_ref()
        .map(|reason| format!(": {}", printable(reason)));
    vec![format!(
        "the change to {} was {result}{}",
        plugin(&aborted.to),
        reason.unwrap_or_default()
    )]
}

fn progress_text(pending: &PendingUpgrade) -> String {
    let (done, total) = (pending.rows_done, pending.rows_total);
    let Some(percent) = done.saturating_mul(100).checked_div(total) else {
        return "preparing the tables".to_owned();
    };
    let estimate = match pending.remaining_ms {
        Some(ms) => format!(
            "about {} left",
            span(Duration::from_secs(ms.div_ceil(1000).max(1)))
        ),
        None => "no estimate yet".to_owned(),
    };
    format!("{done} of {total} rows ({percent} %), {estimate}")
}
