//! Hints for raising an exceeded limit. The suggested value is the known requirement plus a margin, or else the
//! cluster's maximum. A failed call shows only how far it got, so doubling its limit would be a guess.

use coracle_contract::rows::MAX_VALUE_BYTES;
use coracle_contract::{HitLimit, Limits};
use coracle_driver::fsm::RequiredLimits;

use crate::config::highest;

/// The usage at which a state counts as near a limit. A migration needs more than the measured round trip.
pub(crate) const NEAR_PERCENT: u64 = 75;

/// The size of a command's output (reply, events, timers and framing), as a multiple of the reply limit.
const REPLIES_PER_OUTPUT: u64 = 3;

/// Returns `needed` as a percentage of `limit`.
pub(crate) fn percent(needed: u64, limit: u64) -> u64 {
    let percent = u128::from(needed) * 100 / u128::from(limit.max(1));
    u64::try_from(percent).unwrap_or(u64::MAX)
}

/// The limits that a state is near or beyond: name, need and value.
pub(crate) fn near(
    needs: RequiredLimits,
    limits: &Limits,
) -> impl Iterator<Item = (&'static str, u64, u64)> + use<> {
    let all = needs
        .by_name()
        .into_iter()
        .zip(RequiredLimits::all_of(limits).by_name());
    let all = all.map(|((name, needed), (_, limit))| (name, needed, limit));
    all.filter(|(_, needed, limit)| percent(*needed, *limit) >= NEAR_PERCENT)
}

/// Makes hints that this node's ceilings allow.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hints {
    pub(crate) ceilings: Limits,
}

impl Hints {
    /// Returns the hint for a call that exceeded a limit.
    pub(crate) fn for_hit(&self, fsm: &str, hit: &HitLimit) -> String {
        let (name, maximum) = (hit.name.as_str(), self.ceiling(&hit.name));
        match (name, hit.needed) {
            // For most other limits, `needed` is only what the call had requested so far.
            ("command_bytes" | "timer_bytes", Some(needed)) => {
                let default = HitLimit::new(&Limits::default(), name, None).value;
                self.for_needs(fsm, [(name, needed.max(default / 2), hit.value)])
            }
            // Its default would take a gigabyte of the tenant's quota, however small the tables are.
            ("store_bytes", Some(needed)) => {
                self.for_needs(fsm, [(name, needed.max(MAX_VALUE_BYTES as u64), hit.value)])
            }
            _ if hit.value >= maximum => self.at_ceiling(name),
            ("group_reply_bytes", _) => {
                let reply = self.ceilings.reply_bytes;
                let output = maximum.min(reply.saturating_mul(REPLIES_PER_OUTPUT));
                match hit.value < output {
                    true => maximum_hint(fsm, &[(name, output), ("reply_bytes", reply)]),
                    false => self.at_ceiling("reply_bytes"),
                }
            }
            _ => maximum_hint(fsm, &[(name, maximum)]),
        }
    }

    /// Returns a hint that suggests twice the required amount for each `(name, required, current)` limit.
    pub(crate) fn for_needs<'a>(
        &self,
        fsm: &str,
        needs: impl IntoIterator<Item = (&'a str, u64, u64)>,
    ) -> String {
        let (mut raised, mut hints) = (Vec::new(), Vec::new());
        for (name, needed, value) in needs {
            let maximum = self.ceiling(name);
            match needed > maximum || value >= maximum {
                true => hints.push(self.at_ceiling(name)),
                false => raised.push((name, rounded(needed.saturating_mul(2)).min(maximum))),
            }
        }
        if !raised.is_empty() {
            hints.insert(0, format!("raise the limit with {}", command(fsm, &raised)));
        }
        hints.join("; ")
    }

    /// The hint for a machine that has not started.
    pub(crate) fn for_start(&self) -> String {
        let [fuel, memory, tables] = ["start_fuel", "memory_bytes", "table_elements"]
            .map(|name| format!("`--limit {name}={}`", self.ceiling(name)));
        format!(
            "if the plugin exceeded a limit, pass this cluster's maximum to `coracle fsm create` with {fuel}, \
             {memory} or {tables}"
        )
    }

    fn at_ceiling(&self, name: &str) -> String {
        let (maximum, highest, name) =
            (self.ceiling(name), highest(name), Limits::public_name(name));
        match maximum < highest {
            true => format!(
                "this cluster allows no `{name}` above {maximum}: reduce the plugin's usage, or raise \
                 `ceilings.{name}` in the nodes' configuration, up to {highest}"
            ),
            false => {
                format!("no cluster allows a `{name}` above {maximum}: reduce the plugin's usage")
            }
        }
    }

    fn ceiling(&self, name: &str) -> u64 {
        HitLimit::new(&self.ceilings, name, None).value
    }
}

fn maximum_hint(fsm: &str, limits: &[(&str, u64)]) -> String {
    format!(
        "raise the limit to this cluster's maximum with {}",
        command(fsm, limits)
    )
}

fn command(fsm: &str, limits: &[(&str, u64)]) -> String {
    let message = limits
        .iter()
        .map(|(name, value)| format!("{}={value}", Limits::public_name(name)));
    format!(
        "`coracle fsm limits {fsm} {}`",
        message.collect::<Vec<_>>().join(" ")
    )
}

/// Rounds up to two significant digits.
fn rounded(value: u64) -> u64 {
    let unit = 10_u64.pow(value.checked_ilog10().unwrap_or(0).saturating_sub(1));
    value.div_ceil(unit).saturating_mul(unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint(name: &str, value: u64, needed: Option<u64>) -> String {
        let ceilings = Limits {
            command_fuel: 700,
            ..Limits::default()
        };
        let name = name.into();
        Hints { ceilings }.for_hit(
            "kv",
            &HitLimit {
                name,
                value,
                needed,
            },
        )
    }

    #[test]
    fn what_a_call_had_asked_for_when_it_failed_is_not_taken_for_its_need() {
        assert!(hint("memory_bytes", 10, Some(11)).ends_with(" kv memory_bytes=268435456`"));
        assert!(hint("command_fuel", 10, None).ends_with(" kv command_fuel=700`"));
    }

    #[test]
    fn small_tables_get_a_small_limit() {
        let of_tables = |needed| hint("store_bytes", 61_000, Some(needed));
        assert!(of_tables(177_217).ends_with(" kv store_bytes=2100000`"));
        assert!(of_tables(30_000_000).ends_with(" kv store_bytes=60000000`"));
    }

    #[test]
    fn no_hint_names_a_value_that_would_be_refused() {
        assert!(hint("command_fuel", 700, None).contains("raise `ceilings.command_fuel`"));
        assert!(hint("store_bytes", 10, Some(11)).contains(" kv store_bytes="));
        assert!(hint("timer_bytes", 10, Some(30 << 20)).ends_with(" kv timer_bytes=33554432`"));
        assert!(hint("timer_bytes", 10, Some(40 << 20)).contains("raise `ceilings.timer_bytes`"));
    }
}
