//! Parses the tokens, tickets and secrets that a user supplies, and chooses the token for a command.
//!
//! An invalid credential is an error, because ignoring it would run the command under a different identity. Error
//! messages never contain the credential.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use super::{Failure, Global, context};
use coracle_node::bootstrap::ClusterSecret;
use coracle_node::text;
use coracle_node::ticket::Ticket;

/// The environment variable that contains the access token.
pub(super) const TOKEN_VARIABLE: &str = "CORACLE_TOKEN";

impl Global {
    /// Returns the first available access token from the override, `CORACLE_TOKEN`, the context and `CORACLE_SECRET`.
    /// The token of the context is available only if `--endpoint` names nothing but that context's cluster.
    pub(super) fn token(&self) -> Result<Option<String>, Failure> {
        if self.token.is_some() {
            return Ok(self.token.clone());
        }
        if let Some(token) = token_variable()? {
            return Ok(Some(token));
        }
        let of_secret = || secret_variable().map(|secret| secret.map(|it| it.admin_token()));
        let context = context::find(self.context.as_deref())?.unwrap_or_default();
        let Some(saved) = &context.token else {
            return of_secret();
        };
        let Some(foreign) = self.find_foreign_endpoint(&context) else {
            return token("the token of the context", saved.as_bytes()).map(Some);
        };
        of_secret()?.map(Some).ok_or_else(|| {
            Failure::usage(format!(
                "{foreign} is not a known address of the context {}, so its token is not sent there",
                context.name
            ))
            .hint(&format!(
                "set {TOKEN_VARIABLE} to a token for that address, or choose its context with --context; see \
                 `coracle context list`"
            ))
        })
    }
}

/// Returns the token in `CORACLE_TOKEN`, if the variable is set.
pub(super) fn token_variable() -> Result<Option<String>, Failure> {
    let given = std::env::var_os(TOKEN_VARIABLE);
    let token = given.map(|value| token(TOKEN_VARIABLE, value.as_bytes()));
    let hint = format!("set the variable to an access token, or run `unset {TOKEN_VARIABLE}`");
    token.transpose().map_err(|failure| failure.hint(&hint))
}

/// Parses `found` as a token. `place` names its source in error messages.
pub(super) fn token(place: &str, found: &[u8]) -> Result<String, Failure> {
    let wrong = match text::value(found) {
        Err(error) => error.to_string(),
        Ok("") => "it is empty".to_owned(),
        Ok(token) if token.contains(['\r', '\n']) => "it has several lines".to_owned(),
        Ok(token) if token.contains(|character| !matches!(character, ' '..='~')) => {
            "it contains characters that are not valid in a token".to_owned()
        }
        Ok(token) => return Ok(token.to_owned()),
    };
    Err(Failure::usage(format!("{place} cannot be used: {wrong}")))
}

/// Parses a join ticket from an argument or an environment variable.
pub(super) fn ticket(given: &OsStr) -> Result<Ticket, Failure> {
    let wrong = |error| Failure::usage(format!("the ticket cannot be used: {error}"));
    Ok(text::value(given.as_bytes()).map_err(wrong)?.parse()?)
}

/// The environment variable that contains the shared secret for `start --peers`.
const SECRET_VARIABLE: &str = "CORACLE_SECRET";

/// Returns the secret in `CORACLE_SECRET`, if the variable is set.
pub(super) fn secret_variable() -> Result<Option<ClusterSecret>, Failure> {
    let Some(given) = std::env::var_os(SECRET_VARIABLE) else {
        return Ok(None);
    };
    let wrong = |why: String| Failure::usage(format!("{SECRET_VARIABLE} cannot be used: {why}"));
    let text = text::value(given.as_bytes()).map_err(|error| wrong(error.to_string()))?;
    ClusterSecret::new(text)
        .map(Some)
        .map_err(|error| wrong(error.to_string()))
}

pub(super) fn required_secret() -> Result<ClusterSecret, Failure> {
    secret_variable()?.ok_or_else(|| {
        Failure::usage(format!("{SECRET_VARIABLE} is not set")).hint(
            "set the same secret on all nodes; you can generate one with `openssl rand -hex 32`",
        )
    })
}
