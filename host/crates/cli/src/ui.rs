//! `coracle ui`: prints a login link for a node's web console.

use std::time::Duration;

use clap::Args;
use coracle_client::{Client, Code, ConsoleLink, Endpoint};
use serde_json::json;

use super::times::{lifetime, span};
use super::{Failure, Global, console};

#[derive(Debug, Args)]
#[command(after_help = "\
The link can be used once. It points to the first node that responds, and works even without a quorum. Opening
the link starts a session with your token's permissions. The session ends early if the token expires or is
revoked, or if that node stops.

Examples:
  coracle ui
  coracle ui --endpoint https://db2:7401 --ttl 8h")]
pub(super) struct Ui {
    /// How long the session lasts, at most 12h [default: 1h]
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    ttl: Option<Duration>,
}

impl Ui {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = |endpoint| Ok(global.builder(vec![endpoint])?.retries(false).build()?);
        let (url, link) = link(global.known_endpoints()?, client, self.ttl).await?;
        let (within, ttl) = (link.link_seconds, link.ttl_seconds);
        if global.json() {
            return console::json(
                &json!({ "url": url, "link_seconds": within, "ttl_seconds": ttl }),
            );
        }
        let [within, ttl] = [within, ttl].map(|seconds| span(Duration::from_secs(seconds)));
        console::message(&format!(
            "open this link within {within}; it works once, and starts a session of {ttl}"
        ));
        console::data(&url)
    }
}

/// Requests a login link from each endpoint in turn, because the URL must point to the node that issued the link.
pub(super) async fn link(
    endpoints: Vec<Endpoint>,
    client: impl Fn(Endpoint) -> Result<Client, Failure>,
    ttl: Option<Duration>,
) -> Result<(String, ConsoleLink), Failure> {
    let mut last = Failure::usage("no endpoint is given");
    for endpoint in endpoints {
        last = match client(endpoint.clone())?.console_link(ttl).await {
            Ok(link) => return Ok((format!("{endpoint}{}", link.path), link)),
            Err(error) => error.into(),
        };
        if last.has_code(Code::Unauthorized) || last.has_code(Code::BadRequest) {
            break;
        }
    }
    Err(match last.has_code(Code::NotFound) {
        true => last.hint("the node's release has no console: upgrade the node"),
        false => last,
    })
}
