//! Health findings for operations in progress.
//!
//! An *operation* is a restore or removal that must take effect atomically in several fsms, its *members*. The
//! cluster's replicated metadata records it, and it either commits or aborts, as in a two-phase commit.

use coracle_client::{Condition, Finding, Health};
use coracle_driver::directory::DirectoryState;
use coracle_driver::operations::OperationPhase;

use crate::server::operations::outcome::describe;

/// Adds a finding for each active operation. The cluster counts as degraded, because an operation makes commands wait.
pub(super) fn add(health: &mut Health, directory: &DirectoryState) {
    for operation in directory.active_operations() {
        let remedy = match operation.phase {
            OperationPhase::Preparing => format!(
                "wait: the operation completes by itself, or aborts and changes nothing after {} s without progress",
                operation.timeout_seconds
            ),
            _ => "wait, and start any nodes that are down: the operation completes once those fsms run".to_owned(),
        };
        let problem = describe(operation).to_string();
        health.condition = health.condition.max(Condition::Degraded);
        health
            .findings
            .push(Finding::new(Condition::Degraded, problem, remedy));
    }
}
