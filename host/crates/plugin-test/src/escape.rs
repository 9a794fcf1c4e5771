//! Escapes arbitrary bytes as a single line of script text, and unescapes such text.

use serde::de::IgnoredAny;

/// Whether a text is complete or only a prefix.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    All,
    Prefix,
}

/// Decodes script text. JSON has its own escapes and is copied unchanged, whether it is the whole text or an embedded
/// object or list. Everything else goes through [`unescape`].
pub(crate) fn read(text: &str, known: Extent) -> Vec<u8> {
    let text = text.as_bytes();
    if !text.contains(&b'\\') || json_length(text, known) == Some(text.len()) {
        return text.to_vec();
    }
    let (mut bytes, mut done, mut at) = (Vec::with_capacity(text.len()), 0, 0);
    while let Some(found) = text[at..].iter().position(|byte| b"{[".contains(byte)) {
        at += found;
        let Some(length) = json_length(&text[at..], known) else {
            at += 1;
            continue;
        };
        bytes.extend(unescape(&text[done..at]));
        done = at + length;
        bytes.extend(&text[at..done]);
        at = done;
    }
    bytes.extend(unescape(&text[done..]));
    bytes
}

/// Returns the length of the JSON value at the start of `text`.
fn json_length(text: &[u8], known: Extent) -> Option<usize> {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    match values.next()? {
        Ok(_) => Some(values.byte_offset()),
        Err(error) => (error.is_eof() && known == Extent::Prefix).then_some(text.len()),
    }
}

/// Decodes the escapes for backslash, tab, newline and carriage return, and `\xNN`. Any other backslash is literal.
pub(crate) fn unescape(mut rest: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(rest.len());
    while let Some((&first, after)) = rest.split_first() {
        let (byte, left) = match (first, after) {
            (b'\\', [b'\\', left @ ..]) => (b'\\', left),
            (b'\\', [b't', left @ ..]) => (b'\t', left),
            (b'\\', [b'n', left @ ..]) => (b'\n', left),
            (b'\\', [b'r', left @ ..]) => (b'\r', left),
            (b'\\', [b'x', high, low, left @ ..]) => match (digit(*high), digit(*low)) {
                (Some(high), Some(low)) => (high << 4 | low, left),
                _ => (first, after),
            },
            _ => (first, after),
        };
        bytes.push(byte);
        rest = left;
    }
    bytes
}

fn digit(letter: u8) -> Option<u8> {
    char::from(letter)
        .to_digit(16)
        .and_then(|digit| u8::try_from(digit).ok())
}

/// Encodes bytes as a single line that [`read`] decodes to the same bytes.
pub(crate) fn escape(bytes: &[u8]) -> String {
    const AS_JSON: &[(char, &str)] = &[('\\', "\\")];
    const SHORT: &[(char, &str)] = &[('\\', "\\\\"), ('\t', "\\t"), ('\n', "\\n"), ('\r', "\\r")];
    let texts = [AS_JSON, SHORT].map(|names| encode(bytes, names));
    let is_right = |text: &String| read(text, Extent::All) == bytes;
    let best = texts.into_iter().filter(is_right).min_by_key(String::len);
    // `\x` is never valid JSON, so this form is unambiguous.
    best.unwrap_or_else(|| encode(bytes, &[]))
}

/// Escapes bytes using the replacements in `names`, and `\xNN` for other special characters.
fn encode(bytes: &[u8], names: &[(char, &str)]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            let mut buffer = [0; 4];
            let own = &*letter.encode_utf8(&mut buffer);
            match names.iter().find(|(named, _)| *named == letter) {
                Some((_, name)) => text.push_str(name),
                // Escape the characters that are special to scripts or terminals.
                None if matches!(letter, '\\' | '\t')
                    || coracle_contract::printable(own) != own =>
                {
                    push_bytes(&mut text, own.as_bytes());
                }
                None => text.push(letter),
            }
        }
        push_bytes(&mut text, chunk.invalid());
    }
    // Escape a trailing space, which could otherwise be trimmed.
    if text.ends_with(' ') {
        text.pop();
        push_bytes(&mut text, b" ");
    }
    text
}

fn push_bytes(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        text.push_str(&format!("\\x{byte:02x}"));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn all_bytes_have_a_text(bytes: Vec<u8>) {
            prop_assert_eq!(read(&escape(&bytes), Extent::All), bytes);
        }

        #[test]
        fn all_texts_have_a_text(text: String) {
            let escaped = escape(text.as_bytes());
            prop_assert_eq!(read(&escaped, Extent::All), text.as_bytes());
            prop_assert!(!escaped.contains(char::is_control));
        }

        #[test]
        fn what_is_nearly_json_has_a_text(text in r#"(\[?"[n\\\n\t ]{0,3}"\]?| |\\){1,3}"#) {
            let escaped = escape(text.as_bytes());
            prop_assert_eq!(read(&escaped, Extent::All), text.as_bytes());
            prop_assert!(!escaped.ends_with(' '));
        }
    }

    #[test]
    fn json_stands_for_itself() {
        for json in [
            r#"{"text":"a\nb\t\\ \"c\" \u00e9"}"#,
            r#""C:\\new""#,
            r#"put a ["\r\n"] {"b":"\\x41"} 5"#,
        ] {
            assert_eq!(read(json, Extent::All), json.as_bytes());
            assert_eq!(escape(json.as_bytes()), json);
        }
        let begun = r#"{"text":"a\nb"#;
        assert_eq!(read(begun, Extent::Prefix), begun.as_bytes());
    }

    #[test]
    fn beside_json_escapes_stand_for_bytes() {
        for (text, bytes) in [
            (r#"a\tb ["\t"]\n"#, &b"a\tb [\"\\t\"]\n"[..]),
            (r#"say "a\nb""#, b"say \"a\nb\""),
            (r#"{"a":"\xff"}"#, b"{\"a\":\"\xff\"}"),
            (r#"{\n"a":1}"#, b"{\n\"a\":1}"),
            (r#"{"a\n"#, b"{\"a\n"),
        ] {
            assert_eq!(read(text, Extent::All), bytes, "{text}");
        }
    }

    #[test]
    fn a_backslash_before_anything_else_is_itself() {
        assert_eq!(unescape(br#"\"a\" \\ \x4 \x41"#), br#"\"a\" \ \x4 A"#);
    }
}
