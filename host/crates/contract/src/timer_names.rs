//! Gives equal timers distinct names (docs/reference/contract.md, "Timer names").
//!
//! The host identifies a timer by its *name*. That is the timer's call, such as `ring {"id":1}`, unless another timer
//! had that name when it was added. The name then ends in a mark and a number. No call ends like that, because calls
//! are UTF-8 and the mark is not. Names are part of the replicated semantics.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use crate::{Effect, ON_MEMBERS, ON_START, method_of};

/// Separates a call from its number.
const NUMBER_MARK: &[u8] = b" \xff";

/// The length of the longest number. Only the call counts toward `timer_bytes`, so the rest of a name must be short.
const MAX_DIGITS: usize = u64::MAX.ilog10() as usize + 1;

/// Returns the call that the timer with this name makes.
pub fn timer_call(name: &[u8]) -> &[u8] {
    let digits = name.iter().rev().take(MAX_DIGITS);
    let digits = digits.take_while(|byte| byte.is_ascii_digit());
    let (head, number) = name.split_at(name.len() - digits.count());
    let call = head.strip_suffix(NUMBER_MARK);
    call.filter(|_| !number.is_empty()).unwrap_or(name)
}

/// Returns the name with this number for a timer that makes `call`.
pub fn numbered(call: &[u8], number: u64) -> Bytes {
    let number = number.to_string();
    [call, NUMBER_MARK, number.as_bytes()].concat().into()
}

/// Returns the names among the keys of `timers` that make exactly this call.
pub fn names_of<V>(timers: &BTreeMap<Bytes, V>, call: &[u8]) -> Vec<Bytes> {
    let prefix = [call, NUMBER_MARK].concat();
    let numbered = timers
        .range::<[u8], _>((Bound::Excluded(&prefix[..]), Bound::Unbounded))
        .take_while(|(name, _)| name.starts_with(&prefix))
        .filter(|(name, _)| timer_call(name) == call);
    let all = timers.get_key_value(call).into_iter().chain(numbered);
    all.map(|(name, _)| name.clone()).collect()
}

/// If `call` is [`ON_START`] or [`ON_MEMBERS`], removes each timer that it adds although an equal one exists and the
/// call has not cancelled that. The host repeats these calls after every upgrade, which must neither multiply a periodic
/// timer nor postpone it.
///
/// `identity` returns what equal timers have in common, and `exists` whether such a timer existed before the call.
pub fn keep_existing_at_start<I: Ord>(
    call: &[u8],
    effects: &mut Vec<Effect>,
    identity: impl Fn(&Bytes) -> I,
    exists: impl Fn(&I) -> bool,
) {
    if ![ON_START, ON_MEMBERS]
        .map(str::as_bytes)
        .contains(&method_of(call))
    {
        return;
    }
    let mut is_kept = BTreeMap::new();
    effects.retain(|effect| match effect {
        Effect::Add { command, .. } => {
            !*is_kept.entry(identity(command)).or_insert_with_key(&exists)
        }
        Effect::Set { command, .. } | Effect::Cancel { command } => {
            is_kept.insert(identity(command), false);
            true
        }
        Effect::Emit { .. } | Effect::Send(_) => true,
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_no_part_of_the_call() {
        for call in ["tick", "tick 12", "tick #1", r#"ring {"a":1}"#] {
            assert_eq!(timer_call(call.as_bytes()), call.as_bytes());
            for number in [0, u64::MAX] {
                assert_eq!(
                    timer_call(&numbered(call.as_bytes(), number)),
                    call.as_bytes()
                );
            }
        }
    }

    #[test]
    fn the_names_of_a_call_exclude_longer_calls() {
        let names = [
            Bytes::from("a"),
            numbered(b"a", 10),
            numbered(b"a", 2),
            Bytes::from("a #2"),
            numbered(b"a {}", 3),
            numbered(b"ab", 1),
        ];
        let timers = BTreeMap::from(names.clone().map(|name| (name, ())));
        assert_eq!(names_of(&timers, b"a"), names[..3]);
        assert_eq!(names_of(&timers, b"ab"), names[5..]);
    }
}
