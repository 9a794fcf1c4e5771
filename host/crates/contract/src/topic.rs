//! The rule by which a watched or declared topic selects the topics of events.

/// Returns whether `topic` is `selector` or lies below it. Part of the semantics.
///
/// A selector that ends in a letter or digit covers itself and what follows it after a `/`, so `user-1` does not cover
/// `user-17`. Any other selector, such as `free/` or `db.`, is a prefix. Every character outside ASCII counts as a
/// letter, so that the rule does not depend on a version of Unicode.
pub fn covers_topic(selector: &[u8], topic: &[u8]) -> bool {
    let is_word = |last: &u8| last.is_ascii_alphanumeric() || !last.is_ascii();
    topic.strip_prefix(selector).is_some_and(|rest| {
        matches!(rest, [] | [b'/', ..]) || !selector.last().is_some_and(is_word)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_that_ends_in_a_letter_or_digit_is_not_a_prefix() {
        for (selector, topic, is_covered) in [
            ("key/user-1", "key/user-1", true),
            ("key/user-1", "key/user-1/mail", true),
            ("key/user-1", "key/user-17", false),
            ("key/user-1", "key/user-1.old", false),
            ("key/user-1", "key/user-", false),
            ("key/caf\u{e9}", "key/caf\u{e9}s", false),
            ("free/", "free/door", true),
            ("free/", "free", false),
            ("key/db.", "key/db.host", true),
            ("", "any", true),
        ] {
            let found = covers_topic(selector.as_bytes(), topic.as_bytes());
            assert_eq!(found, is_covered, "{selector} and {topic}");
        }
    }
}
