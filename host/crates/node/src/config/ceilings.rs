//! Upper bounds on fsm limits, which operators can adjust with `ceilings.*`. Without them, a looping guest could occupy
//! a processor on every node. They are checked only when an fsm is created or its limits are raised, because limits
//! already in a log were valid when written.

use std::collections::BTreeMap;

use coracle_contract::Limits;

use super::check::MAX_COMMAND_BYTES as MAX_MESSAGE_BYTES;
use super::new_fsm_limits;

/// The default ceilings. A unit of fuel is about one instruction, and a billion take at most a second.
const CEILINGS: Limits = Limits {
    memory_bytes: 4 << 30,
    table_elements: 10_000_000,
    command_fuel: 20_000_000_000,
    query_fuel: 40_000_000_000,
    start_fuel: 10_000_000_000,
    state_fuel_per_mib: 80_000_000_000,
    command_bytes: MAX_MESSAGE_BYTES,
    // A reply is forwarded in one piece.
    reply_bytes: MAX_MESSAGE_BYTES,
    group_reply_bytes: 1 << 30,
    snapshot_bytes: 64 << 30,
    log_bytes: 16 << 20,
    timer_bytes: 1 << 30,
    event_bytes: 256 << 20,
    store_bytes: 256 << 30,
    key_ms: 366 * 24 * 60 * 60 * 1000,
    key_bytes: 1 << 40,
};

/// The highest ceilings that an operator can configure.
const HIGHEST: Limits = Limits {
    command_fuel: MAX_FUEL,
    query_fuel: MAX_FUEL,
    start_fuel: MAX_FUEL,
    state_fuel_per_mib: MAX_FUEL,
    ..CEILINGS
};

const MAX_FUEL: u64 = 1_000_000_000_000;

/// Returns the highest configurable ceiling for a limit.
pub(crate) fn highest(name: &str) -> u64 {
    let found = HIGHEST.by_name().find(|(known, _)| *known == name);
    found.map_or(0, |(_, max)| max)
}

/// Clamps `limits` to the default ceilings.
pub fn within_ceilings(limits: Limits) -> Limits {
    let lowered = above(&limits, &CEILINGS).map(|(name, _, max)| (name.to_owned(), max));
    limits.with(&lowered.collect()).unwrap_or(CEILINGS)
}

/// A section of limits, under their stored names.
fn stored(section: &BTreeMap<String, u64>) -> Result<BTreeMap<String, u64>, String> {
    Limits::with_stored_names(section.clone()).map_err(|error| error.to_string())
}

impl super::Config {
    /// Returns the default limits of a new fsm.
    pub(crate) fn default_limits(&self) -> Result<Limits, String> {
        self.defaults_on(new_fsm_limits())
    }

    /// Clamps `built_in` to the configured ceilings, then applies the configured defaults.
    pub(crate) fn defaults_on(&self, built_in: Limits) -> Result<Limits, String> {
        let written = stored(&self.ceilings)?;
        let lowered = built_in
            .by_name()
            .filter_map(|(name, value)| Some((name.to_owned(), value.min(*written.get(name)?))));
        let changes = lowered.chain(stored(&self.fsm)?).collect();
        built_in.with(&changes).map_err(|error| error.to_string())
    }

    /// Returns the effective ceilings.
    pub(super) fn ceilings(&self) -> Result<Limits, String> {
        // A configured default raises its ceiling, unless that ceiling is also configured.
        let defaults = self.default_limits().unwrap_or(CEILINGS);
        let raised = above(&defaults, &CEILINGS).map(|(name, value, _)| (name.to_owned(), value));
        let mut raised: BTreeMap<_, _> = raised.collect();
        above(&defaults, &HIGHEST).for_each(|(name, ..)| _ = raised.remove(name));
        raised.extend(stored(&self.ceilings)?);
        let ceilings = CEILINGS.with(&raised).map_err(|error| error.to_string())?;
        match above(&ceilings, &HIGHEST).next() {
            Some(excess) => Err(describe_excess(excess)),
            None => Ok(ceilings),
        }
    }

    /// Fails if a default limit exceeds an explicitly configured ceiling. Other excessive defaults fail only at fsm
    /// creation, because nodes with such a configuration have always been able to start.
    pub(super) fn check_defaults(&self, defaults: &Limits) -> Result<(), String> {
        let written = stored(&self.ceilings)?;
        let is_free = |(name, _): &(&str, u64)| !written.contains_key(*name);
        let free = defaults.by_name().filter(is_free);
        let free = free.map(|(name, _)| (name.to_owned(), 0)).collect();
        let bound = defaults.with(&free).map_err(|error| error.to_string())?;
        self.check_limits(&bound, None)
    }

    /// The ceilings of a configuration that was checked.
    pub(crate) fn most_limits(&self) -> Limits {
        self.ceilings().unwrap_or(CEILINGS)
    }

    /// Returns the maximum snapshot size of a new fsm.
    pub(crate) fn max_snapshot_bytes(&self) -> u64 {
        self.most_limits().snapshot_bytes
    }

    /// Checks that no limit exceeds both its ceiling and its previous value in `had`.
    ///
    /// # Errors
    /// Returns a message with the limit's name, value and ceiling.
    pub fn check_limits(&self, limits: &Limits, had: Option<&Limits>) -> Result<(), String> {
        may_have(limits, had, &self.ceilings()?)
    }
}

fn may_have(limits: &Limits, had: Option<&Limits>, ceilings: &Limits) -> Result<(), String> {
    let had: BTreeMap<_, _> = had.into_iter().flat_map(|had| had.by_name()).collect();
    let is_new = |name: &str, value| had.get(name).is_none_or(|had| value > *had);
    match above(limits, ceilings).find(|(name, value, _)| is_new(name, *value)) {
        Some(excess) if excess.1 > highest(excess.0) => Err(format!(
            "{}; this ceiling cannot be raised above {}",
            describe_excess(excess),
            highest(excess.0)
        )),
        Some(excess) => Err(format!(
            "{}; an operator can raise this ceiling in the nodes' configuration (`ceilings.{}`)",
            describe_excess(excess),
            Limits::public_name(excess.0)
        )),
        None => Ok(()),
    }
}

fn describe_excess((name, value, max): (&str, u64, u64)) -> String {
    format!("{}: {value} is more than {max}", Limits::public_name(name))
}

/// Yields `(name, value, maximum)` for each limit that exceeds `max`.
fn above(limits: &Limits, max: &Limits) -> impl Iterator<Item = (&'static str, u64, u64)> {
    let pairs = limits.by_name().zip(max.by_name());
    let pairs = pairs.map(|((name, value), (_, max))| (name, value, max));
    pairs.filter(|(_, value, max)| value > max)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::Config;

    /// A configuration of 461fb13, which ends with `[fsm] command_fuel = 5000000000`, and more lines.
    fn kept(more: &str) -> Result<Config, String> {
        let old = include_str!("../../../../../tests/releases/461fb13/coracle.toml");
        Config::parse(&format!("{old}{more}"), Path::new("coracle.toml")).map_err(|e| e.to_string())
    }

    fn fuel(command_fuel: u64) -> Limits {
        Limits {
            command_fuel,
            ..Limits::default()
        }
    }

    #[test]
    fn only_a_ceiling_that_can_be_raised_is_named_as_the_remedy() {
        let refusal = |limits| kept("").unwrap().check_limits(&limits, None).unwrap_err();
        assert!(refusal(fuel(MAX_FUEL)).contains("`ceilings.command_fuel`"));
        let refused = refusal(Limits {
            memory_bytes: 5 << 30,
            ..Limits::default()
        });
        assert!(
            refused.ends_with("cannot be raised above 4294967296"),
            "{refused}"
        );
    }

    #[test]
    fn only_what_is_above_a_ceiling_is_lowered_to_it() {
        assert_eq!(within_ceilings(fuel(MAX_FUEL)), fuel(CEILINGS.command_fuel));
        assert_eq!(within_ceilings(fuel(7)), fuel(7));
    }

    #[test]
    fn a_default_limit_raises_a_ceiling_that_is_not_written_down() {
        let config = kept("start_fuel = 50000000000\n").unwrap();
        let start = |start_fuel| Limits {
            start_fuel,
            ..Limits::default()
        };
        assert_eq!(config.check_limits(&start(50_000_000_000), None), Ok(()));
        assert!(config.check_limits(&start(50_000_000_001), None).is_err());

        let refused = kept("[ceilings]\ncommand_fuel = 2000000000\n").unwrap_err();
        assert!(refused.contains("is more than 2000000000"), "{refused}");
    }

    #[test]
    fn a_ceiling_that_is_written_down_lowers_a_default_that_is_not() {
        let config = kept("[ceilings]\nquery_fuel = 600000000\n").unwrap();
        assert_eq!(config.default_limits().unwrap().query_fuel, 600_000_000);
    }

    #[test]
    fn a_default_limit_that_no_fsm_can_have_is_refused_when_one_is_created() {
        let config = kept("memory_bytes = 8589934592\n").unwrap();
        let defaults = config.default_limits().unwrap();
        let refused = config.check_limits(&defaults, None).unwrap_err();
        assert!(refused.starts_with("memory_bytes: 8589934592"), "{refused}");
    }

    #[test]
    fn a_renamed_limit_is_read_by_either_name_but_not_by_both() {
        let (new, old) = ("batch_reply_bytes", "group_reply_bytes");
        for (default, ceiling) in [(new, old), (old, new)] {
            let with = |max: u64| kept(&format!("{default} = 7\n[ceilings]\n{ceiling} = {max}\n"));
            let limits = with(7).unwrap().default_limits().unwrap();
            assert_eq!(limits.group_reply_bytes, 7);
            let refused = with(6).unwrap_err();
            assert!(
                refused.contains("batch_reply_bytes: 7 is more than 6"),
                "{refused}"
            );
        }
        for section in ["", "[ceilings]\n"] {
            let refused = kept(&format!("{section}{new} = 7\n{old} = 7\n")).unwrap_err();
            assert!(refused.contains("give only one of them"), "{refused}");
        }
    }

    #[test]
    fn what_is_built_in_may_be_asked_for_and_what_has_no_end_may_not() {
        assert_eq!(may_have(&new_fsm_limits(), None, &CEILINGS), Ok(()));
        let endless = Limits {
            command_fuel: u64::MAX,
            ..Limits::default()
        };
        let refused = may_have(&endless, Some(&Limits::default()), &CEILINGS);
        let wrong = refused.unwrap_err();
        assert!(
            wrong.starts_with("command_fuel: 18446744073709551615"),
            "{wrong}"
        );
        assert_eq!(may_have(&endless, Some(&endless), &CEILINGS), Ok(()));
    }
}
