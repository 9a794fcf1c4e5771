//! Parses a machine's JSON output without rounding integers beyond 64 bits.

use super::Value;
use crate::json::Scanner;

/// Parses JSON, converting each integer that a [`Value`] cannot represent to a string of digits.
pub(super) fn parsed(json: &str) -> Value {
    let (mut scanner, mut exact) = (Scanner::new(json, 0), String::new());
    while !scanner.is_at_end() {
        if let mark @ (b'[' | b']' | b'{' | b'}' | b',' | b':') = scanner.peek() {
            scanner.take(mark);
            exact.push(mark.into());
        } else {
            let scalar = scanner.value().expect("the SDK writes JSON");
            let quote = if is_rounded(scalar) { "\"" } else { "" };
            exact.extend([quote, scalar, quote]);
        }
    }
    serde_json::from_str(&exact).expect("the SDK writes JSON")
}

fn is_rounded(scalar: &str) -> bool {
    let is_integer = scalar
        .bytes()
        .all(|byte| byte == b'-' || byte.is_ascii_digit());
    let is_exact = |number: serde_json::Number| match number.as_f64() {
        Some(float) if number.is_f64() => format!("{float:.0}") == scalar,
        _ => true,
    };
    is_integer && !scalar.parse().is_ok_and(is_exact)
}
