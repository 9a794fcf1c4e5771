//! Repairs lone surrogates in JSON. JavaScript writes them for text cut within an emoji, but Rust strings forbid them.

use std::borrow::Cow;

/// Replaces each lone surrogate with U+FFFD. Use the result only for parsing, and forward the original.
pub fn well_formed(json: &[u8]) -> Cow<'_, [u8]> {
    let unit = |at: usize| {
        let digits = json.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
    };
    let (mut whole, mut at) = (Cow::Borrowed(json), 0);
    while let Some(found) = json.iter().skip(at).position(|byte| *byte == b'\\') {
        at += found;
        at += match (unit(at), unit(at + 6)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => 12,
            (Some(0xd800..0xe000), _) => {
                whole.to_mut()[at + 2..at + 6].copy_from_slice(b"fffd");
                6
            }
            _ => 2,
        };
    }
    whole
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_half_that_stands_alone_is_replaced() {
        for (json, text) in [
            (r#""a\ud83d""#, "a\u{fffd}"),
            (r#""\uDE80\uD83D""#, "\u{fffd}\u{fffd}"),
            (
                r#""\ud83d\ud83d\ude80\ud83d\n""#,
                "\u{fffd}\u{1f680}\u{fffd}\n",
            ),
            (r#""\\ud83d\\\ud83d""#, "\\ud83d\\\u{fffd}"),
        ] {
            let read: String = serde_json::from_slice(&well_formed(json.as_bytes())).expect(json);
            assert_eq!(read, text);
        }
        assert!(matches!(well_formed(br"\ud83\"), Cow::Borrowed(_)));
    }
}
