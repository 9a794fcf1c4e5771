//! Idempotency keys.

use data_encoding::HEXLOWER;

/// Generates an idempotency key of 128 random bits, in hex.
///
/// # Errors
///
/// Fails if the operating system's random number generator is unavailable.
pub fn random_key() -> std::io::Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(std::io::Error::other)?;
    Ok(HEXLOWER.encode(&bytes))
}
