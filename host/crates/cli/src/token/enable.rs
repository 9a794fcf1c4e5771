//! `coracle token enable`: creates the first access token of a migrated cluster.

use clap::Args;
use coracle_client::{Client, Code, Endpoint};
use serde_json::json;

use super::super::context::{self, Context};
use super::super::{Failure, Global, TOKEN_VARIABLE, console, token_variable};
use coracle_node::access;

#[derive(Debug, Args)]
#[command(after_help = "\
A cluster that was migrated from the first release (461fb13) accepts requests without a token from programs on a node's
own machine. This command makes all nodes require tokens, and cannot be undone. Run it on a node's machine.

Prints the first admin's token, which is taken from CORACLE_TOKEN or generated. The token is saved in a
context before it is sent to the cluster, so you can safely rerun an interrupted command.

Example:
  coracle token enable --endpoint http://127.0.0.1:7401")]
pub(crate) struct Enable {}

impl Enable {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let endpoints = global.endpoints()?;
        let with = |token: &str| global.with_cluster(endpoints.clone(), token).client();
        // Connect without a token, because the cluster would not recognize any token yet.
        let mut without = Client::builder(endpoints.clone());
        if let Some(timeout) = global.timeout {
            without = without.timeout(timeout);
        }
        if let Some(authority) = global.authority()? {
            without = without.authority(authority);
        }
        let without = without.build()?;
        let (token, enabled) = match without.members().await {
            Ok(members) => {
                let token = choose(&members.cluster, &endpoints)?;
                let authority = without.authority().await?.certificates;
                keep(&members.cluster, &endpoints, &token, authority)?;
                let enabled = match without.enable_tokens(&token).await {
                    Ok(enabled) => enabled,
                    // If only the response was lost, the token is already valid.
                    Err(first) => with(&token)?
                        .enable_tokens(&token)
                        .await
                        .map_err(|_| Failure::from(first).hint("run the same command again"))?,
                };
                (token, enabled)
            }
            // An earlier run may have succeeded.
            Err(error) if error.code() == Some(Code::Unauthorized) => {
                let token = global.token()?.ok_or(error)?;
                let enabled = with(&token)?.enable_tokens(&token).await?;
                (token, enabled)
            }
            Err(error) => return Err(error.into()),
        };
        if global.json() {
            return console::json(&json!({"id": enabled.id, "token": token}));
        }
        console::data(&token)?;
        console::message(&format!(
            "access tokens are permanently enabled, and token {} is an admin token; create more with \
             `coracle token create access`",
            enabled.id
        ));
        Ok(())
    }
}

/// Returns the token from `CORACLE_TOKEN`, or from an earlier run whose request may still arrive, or a new token.
fn choose(cluster: &str, endpoints: &[Endpoint]) -> Result<String, Failure> {
    let earlier = || context::saved_token(cluster, endpoints);
    match token_variable()?.or_else(earlier) {
        Some(token) if access::is_token(&token) => Ok(token),
        Some(_) => Err(Failure::usage(format!(
            "invalid token in {TOKEN_VARIABLE} or in the context {cluster}: expected `cra1` followed by 32 hex \
             digits"
        ))
        .hint("remove the invalid token to have a new one generated")),
        None => access::draw().map_err(|e| Failure::other(format!("cannot generate a token: {e}"))),
    }
}

/// Saves the token in a context. Fails if the token would not be stored anywhere, which could lock the user out.
fn keep(
    cluster: &str,
    endpoints: &[Endpoint],
    token: &str,
    authority: String,
) -> Result<(), Failure> {
    let endpoints = endpoints.iter().map(Endpoint::to_string).collect();
    let context = Context::new(endpoints, Some(token.to_owned()), Some(authority));
    match context::save_new(cluster, context, true) {
        Ok(saved) => console::message(&format!(
            "the token is saved in {}; {}",
            saved.file.display(),
            saved.describe_selection()
        )),
        Err(failure) if token_variable()?.is_some() => {
            console::message(&format!(
                "cannot save the token in a context: {}",
                failure.message()
            ));
        }
        Err(failure) => {
            return Err(failure.hint(&format!(
                "tokens are still off; fix this error, or set {TOKEN_VARIABLE} to a token that you have stored \
                 elsewhere"
            )));
        }
    }
    Ok(())
}
