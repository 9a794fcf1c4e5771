//! Encodes the decimals in an index as strings that sort by value (docs/reference/contract-tables.md).

use crate::Value;
use crate::store::MAX_KEY_BYTES;

/// Bounds the padding with zeros. A number with a larger exponent is too long for a key anyway.
const MAX_EXPONENT: i64 = 2 * MAX_KEY_BYTES as i64;

/// Replaces a decimal or an integer by its stored text. Other values stay as they are.
pub(super) fn normalize(part: &mut Value) {
    if let Some(stored) = sortable_part(part) {
        *part = Value::Text(stored);
    }
}

/// Returns the stored text of a decimal or an integer.
pub(super) fn sortable_part(part: &Value) -> Option<String> {
    match part {
        Value::Text(text) => sortable(text),
        Value::Int(number) => sortable(&number.to_string()),
        _ => None,
    }
}

/// Encodes a decimal whose type serde hides. It is stored as bytes, so that a scan can tell it from a string.
pub(super) fn hidden_part(part: &Value) -> Option<Value> {
    let stored = sortable_part(part)?;
    Some(Value::List(
        stored.bytes().map(|byte| Value::Int(byte.into())).collect(),
    ))
}

/// Returns a decimal without an exponent, a plus sign or redundant zeros.
pub(super) fn canonical(text: &str) -> Option<String> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent = exponent.parse::<i64>().ok()?;
    let exponent = exponent.clamp(-MAX_EXPONENT, MAX_EXPONENT) as isize;
    let zeros = "0".repeat(exponent.unsigned_abs());
    let digits = [&zeros, whole, fraction, &zeros].concat();
    if mantissa.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let point = (zeros.len() + whole.len()).checked_add_signed(exponent)?;
    let whole = format!("{:0>1}", digits[..point].trim_start_matches('0'));
    let fraction = digits[point..].trim_end_matches('0');
    let separator = if fraction.is_empty() { "" } else { "." };
    let is_negative = text.starts_with('-') && (whole != "0" || !fraction.is_empty());
    let sign = if is_negative { "-" } else { "" };
    Some([sign, &whole, separator, fraction].concat())
}

fn sortable(text: &str) -> Option<String> {
    let text = canonical(text)?;
    let unsigned = text.trim_start_matches('-');
    let magnitude = format!(
        "{:04}:{unsigned}",
        unsigned.find('.').unwrap_or(unsigned.len())
    );
    if !text.starts_with('-') {
        return Some(magnitude);
    }
    let complement = magnitude.bytes().map(|byte| match byte {
        b'0'..=b'9' => char::from(b'9' - byte + b'0'),
        _ => char::from(byte),
    });
    Some(format!("-{}~", String::from_iter(complement)))
}
