//! Normalises the arguments of timers, for hosts that compare timers as bytes and types that a schema omits.

use crate::json::{Scanner, Spans};

/// The maximum number of decimal places that `cancel` tries. Timer names preserve trailing zeros, so `1.5` and `1.50`
/// name different timers.
const MAX_DECIMAL_PLACES: usize = 6;

/// Sorts the items of each set. That changes no length, and inner sets come first, so the later spans stay valid.
pub(super) fn with_sorted_sets(arguments: &str, spans: &Spans) -> String {
    let mut text = arguments.to_owned();
    for span in &spans.sets {
        let mut scanner = Scanner::new(&text[span.clone()], 0);
        let mut items = Vec::new();
        while (scanner.take(b'[') || scanner.take(b','))
            && let Ok(item) = scanner.value()
        {
            items.push(item);
        }
        items.sort_by_key(|item| (item.parse::<i128>().ok(), item.trim_matches('"'), *item));
        let sorted = format!("[{}]", items.join(","));
        assert_eq!(
            sorted.len(),
            span.len(),
            "sorting a set must not change the length of its JSON"
        );
        text.replace_range(span.clone(), &sorted);
    }
    text
}

/// Returns variants of the arguments, with the decimals padded to each number of places up to the maximum.
pub(super) fn with_other_places(arguments: &str, spans: &Spans) -> impl Iterator<Item = String> {
    (0..=MAX_DECIMAL_PLACES).map(move |places| {
        let mut text = arguments.to_owned();
        for span in spans.decimals.iter().rev() {
            let number = arguments[span.clone()].trim_matches('"');
            let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
            let padded = format!("{whole}.{:0<places$}", fraction.trim_end_matches('0'));
            if !number.contains(['e', 'E']) {
                text.replace_range(
                    span.clone(),
                    &format!("\"{}\"", padded.trim_end_matches('.')),
                );
            }
        }
        text
    })
}
