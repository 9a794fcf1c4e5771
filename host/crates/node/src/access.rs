//! Generates, recognises and hashes access tokens.

use std::io;

use coracle_contract::Digest;
use sha2::{Digest as _, Sha256};

/// The prefix of every access token, which lets secret scanners find leaks.
const PREFIX: &str = "cra1";

/// Generates a token with 128 random bits.
///
/// # Errors
/// Fails if the operating system's random generator fails.
pub fn draw() -> io::Result<String> {
    Ok(format!("{PREFIX}{}", coracle_client::random_key()?))
}

/// Formats a token from `bits`, which must be unpredictable.
pub(crate) fn from_bits(bits: &[u8; 16]) -> String {
    format!("{PREFIX}{}", data_encoding::HEXLOWER.encode(bits))
}

/// Whether `text` has the format of a generated token.
pub fn is_token(text: &str) -> bool {
    let drawn = text.strip_prefix(PREFIX);
    drawn.is_some_and(|drawn| {
        drawn.len() == 32 && drawn.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

/// Redacts the tokens in a message, such as one that quotes a file.
#[doc(hidden)]
pub fn hide(message: &str) -> String {
    let mut parts = message.split(PREFIX);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |shown, part| {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_hexdigit());
        let gap = if rest.len() < part.len() { "..." } else { "" };
        format!("{shown}{PREFIX}{gap}{rest}")
    })
}

/// Returns the SHA-256 digest that the cluster stores. A token has too much entropy for a brute-force search.
pub fn digest(token: &str) -> Digest {
    Digest(Sha256::digest(token).into())
}

/// Returns the numeric form of [`id`], which the audit trail stores.
pub fn short(digest: &Digest) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = digest.0;
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

/// Returns a token's public id: 16 hex digits.
pub fn id(digest: &Digest) -> String {
    digest.to_string().chars().take(16).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drawn_token_is_one_and_a_word_is_none() {
        let token = draw().expect("random bytes");
        assert!(is_token(&token));
        assert_ne!(digest(&token), digest(&draw().expect("random bytes")));
        for word in ["", "secret", "cra1", &token[1..], &token[..35]] {
            assert!(!is_token(word), "{word}");
        }
    }

    #[test]
    fn a_message_loses_its_tokens() {
        let token = draw().expect("random bytes");
        let message = format!("admin = \"{token}\" # {token}, `cra1`");
        assert_eq!(hide(&message), "admin = \"cra1...\" # cra1..., `cra1`");
    }

    #[test]
    fn the_id_is_the_beginning_of_the_digest() {
        assert_eq!(id(&Digest([0xab; 32])), "abababababababab");
    }
}
