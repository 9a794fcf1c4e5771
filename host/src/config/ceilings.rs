//! What no fsm may ask for, whoever creates it: a guest without end would hold a processor of every node.
//! Operators lower or raise it (`ceilings.*`). It is checked when an fsm is created and when its limits are
//! raised, and never otherwise: what is in a log was allowed then.

use std::collections::BTreeMap;

use coracle_contract::Limits;

use super::check::MAX_COMMAND_BYTES as MAX_MESSAGE_BYTES;

/// The ceilings of a node that sets none. A unit of fuel is an instruction or so; a thousand million of
/// them take a second at most.
const CEILINGS: Limits = Limits {
    memory_bytes: 4 << 30,
    table_elements: 10_000_000,
    command_fuel: 1_000_000_000,
    query_fuel: 10_000_000_000,
    start_fuel: 10_000_000_000,
    // The slowest interpreters need nearly as much.
    state_fuel_per_mib: 20_000_000_000,
    command_bytes: MAX_MESSAGE_BYTES,
    // A reply is forwarded in one piece.
    reply_bytes: MAX_MESSAGE_BYTES,
    group_reply_bytes: 1 << 30,
    snapshot_bytes: 64 << 30,
    log_bytes: 16 << 20,
};

/// What an operator may raise them to.
const MAX_FUEL: u64 = 1_000_000_000_000;

impl super::Config {
    /// The most that may be asked for.
    pub(super) fn ceilings(&self) -> Result<Limits, String> {
        let ceilings = CEILINGS.with(&self.ceilings);
        let ceilings = ceilings.map_err(|error| error.to_string())?;
        let most = Limits {
            command_fuel: MAX_FUEL,
            query_fuel: MAX_FUEL,
            start_fuel: MAX_FUEL,
            state_fuel_per_mib: MAX_FUEL,
            ..CEILINGS
        };
        match above(&ceilings, &most).next() {
            Some((name, value, most)) => Err(format!("{name}: {value} is more than {most}")),
            None => Ok(ceilings),
        }
    }

    /// The most bytes that a snapshot of a new fsm may have.
    pub(crate) fn max_snapshot_bytes(&self) -> u64 {
        let ceilings = self.ceilings();
        ceilings.map_or(CEILINGS.snapshot_bytes, |it| it.snapshot_bytes)
    }

    /// Says which limit is more than any fsm may have, and more than this one `had`.
    ///
    /// # Errors
    /// Its name, its value and the most that may be asked for.
    pub fn check_limits(&self, limits: &Limits, had: Option<&Limits>) -> Result<(), String> {
        may_have(limits, had, &self.ceilings()?)
    }
}

fn may_have(limits: &Limits, had: Option<&Limits>, ceilings: &Limits) -> Result<(), String> {
    let had: BTreeMap<_, _> = had.into_iter().flat_map(|had| had.by_name()).collect();
    let is_new = |name: &str, value| had.get(name).is_none_or(|had| value > *had);
    match above(limits, ceilings).find(|(name, value, _)| is_new(name, *value)) {
        Some((name, value, most)) => Err(format!(
            "{name}: {value} is more than {most}, which an operator may raise in the configuration of the nodes \
             (`ceilings.{name}`)"
        )),
        None => Ok(()),
    }
}

/// The limits that are more than `most`: name, value and the most.
fn above(limits: &Limits, most: &Limits) -> impl Iterator<Item = (&'static str, u64, u64)> {
    let asked = limits.by_name().zip(most.by_name());
    let asked = asked.map(|((name, value), (_, most))| (name, value, most));
    asked.filter(|(_, value, most)| value > most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_built_in_may_be_asked_for_and_what_has_no_end_may_not() {
        assert_eq!(may_have(&Limits::default(), None, &CEILINGS), Ok(()));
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
