//! Retries the change of a setting that another command has changed at the same time.

use coracle_client::{ClientError, exact_code};

use crate::Failure;

/// An attempt fails only because another command has succeeded, so this many concurrent commands all succeed.
const MAX_ATTEMPTS: usize = 64;

/// Repeats `attempt` while it conflicts with other changes. An attempt reads a setting, and returns the result of the
/// conditional request that replaces it.
pub(crate) async fn retry<T>(
    attempt: impl AsyncFn() -> Result<Result<T, ClientError>, Failure>,
) -> Result<T, Failure> {
    for _ in 1..MAX_ATTEMPTS {
        match attempt().await? {
            Err(error) if is_changed(&error) => {}
            result => return Ok(result?),
        }
    }
    Ok(attempt().await??)
}

/// Whether a conditional request was refused because the setting did not have the expected value.
pub(crate) fn is_changed(error: &ClientError) -> bool {
    error.exact_code() == Some(exact_code::SETTING_CHANGED)
}
