//! The reasons for which the host refuses an upgrade, a restore or a rollback.

use std::collections::BTreeMap;

use coracle_contract::{Explanation, FailureClass, HitLimit, MachineSpec, Schema};

use crate::fsm::executor;
use crate::fsm::replicated::ReplicatedState;
use crate::fsm::stop::GuestFailure;
use crate::task::Step;
use crate::version::ClusterVersion;

/// Returns the refusal of a plugin that has no methods for the pending timers to call.
pub(in crate::fsm) fn has_timers(count: usize) -> GuestFailure {
    refusal(format!(
        "it has no methods, and the fsm has {count} timers: have the machine cancel them first"
    ))
}

/// Refuses an upgrade from the schema `old` to `new` that removes the method of a timer.
pub(super) fn check_timers(
    replicated: &ReplicatedState,
    old: Option<&Schema>,
    new: Option<&Schema>,
) -> Result<(), GuestFailure> {
    let reason = replicated
        .host_state()
        .filter(|_| replicated.version() >= ClusterVersion::V0_5)
        .and_then(|state| lacks_timer_method(&state.newly_stranded(old, new)));
    reason.map_or(Ok(()), |reason| Err(refusal(reason)))
}

/// Returns the reason to refuse a plugin that lacks the methods of these timers, if there are any.
pub fn lacks_timer_method(timers: &BTreeMap<String, u64>) -> Option<String> {
    let (method, count) = timers.first_key_value()?;
    Some(format!(
        "it has no method `{method}`, for which timers are set ({count}): keep the method until they have run, or \
         drop them with `coracle upgrade --drop-timers`"
    ))
}

/// Refuses a plugin that cannot take over the fsm's links, or lacks the callback method for a pending answer.
pub(super) fn check_links(
    replicated: &ReplicatedState,
    schema: Option<&Schema>,
) -> Result<(), GuestFailure> {
    let Some(host_state) = replicated.host_state() else {
        return Ok(());
    };
    if schema.is_none() && host_state.links().is_some_and(|links| !links.is_empty()) {
        return Err(refusal(
            "it has no methods, and the fsm has links: unlink them first".into(),
        ));
    }
    if schema.is_none()
        && host_state
            .links()
            .is_some_and(|links| links.failed().count() > 0)
    {
        return Err(refusal(
            "it has no methods, and the fsm has failed messages: drop them first with `coracle failed drop`".into(),
        ));
    }
    match host_state.stranded_answers(schema).pop_first() {
        Some((method, count)) => Err(refusal(format!(
            "it has no timer method `{method}`, for which answers are still due ({count}): keep it until they have come"
        ))),
        None => Ok(()),
    }
}

pub(super) fn refusal(reason: String) -> GuestFailure {
    GuestFailure {
        step: Step::Restore,
        class: None,
        detail: (&*reason).into(),
        message: reason.into_bytes(),
    }
}

pub(super) fn too_many_timers(spec: &MachineSpec, needed: u64) -> GuestFailure {
    let failure = executor::too_many_timers(&spec.limits, needed);
    GuestFailure {
        step: Step::Restore,
        class: Some(failure.class),
        message: Vec::new(),
        detail: failure.detail,
    }
}

pub(super) fn too_many_rows(spec: &MachineSpec, needed: u64) -> GuestFailure {
    let reason =
        format!("the fsm's tables have {needed} bytes: delete rows before you lower `store_bytes`");
    GuestFailure {
        step: Step::Restore,
        class: Some(FailureClass::Memory),
        message: Vec::new(),
        detail: Explanation {
            limit: Some(HitLimit::new(&spec.limits, "store_bytes", Some(needed))),
            ..(&*reason).into()
        },
    }
}

pub(super) fn in_use() -> GuestFailure {
    GuestFailure {
        step: Step::Begin,
        class: None,
        message: Vec::new(),
        detail: "the fsm has already applied commands".into(),
    }
}
