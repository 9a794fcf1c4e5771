//! `coracle token recover`: creates an admin token for a user who has a node's directory and the cluster's CA key.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use coracle_transport::identity::{Authority, authorities};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::super::credentials::required_secret;
use super::super::failure::Exit;
use super::super::{Failure, Global, console, start};
use coracle_node::config::Config;
use coracle_node::server::admin_request::{self, Progress};
use coracle_node::{access, text};

/// The default time to wait for the node to process the request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between checks of the request's status.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Args)]
#[command(after_help = "\
Run this command on the machine of a node that has the certificate authority's key, ca.key. The command writes
a request to the node's data directory and prints the new token. As soon as the node is running and has a
leader, it registers the token and adds a record to the audit trail. The lost token stays valid until you
revoke it.

Example:
  export CORACLE_TOKEN=$(coracle token recover cluster/n1)")]
pub(crate) struct Recover {
    /// The directory or configuration file of a node
    node: PathBuf,
    /// Grant admin access to a changed CORACLE_SECRET instead of creating a new token
    #[arg(long)]
    secret: bool,
}

impl Recover {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let config = Config::load(&start::configuration(&self.node))?;
        check_key(&config)?;
        let token = match self.secret {
            true => required_secret()?.admin_token(),
            false => access::draw()
                .map_err(|e| Failure::other(format!("cannot generate a token: {e}")))?,
        };
        let (digest, data) = (access::digest(&token), &config.data_dir);
        let failed = |e| {
            Failure::other(format!(
                "cannot write the request to {}: {e}",
                data.display()
            ))
        };
        admin_request::leave(data, &digest).map_err(failed)?;
        let deadline = Instant::now() + global.timeout.unwrap_or(REQUEST_TIMEOUT);
        let is_good = loop {
            match admin_request::progress_of(data, &digest) {
                Progress::Done => break true,
                Progress::Refused(why) => return Err(Failure::new(Exit::Conflict, why)),
                Progress::Waits if Instant::now() >= deadline => break false,
                Progress::Waits => sleep(POLL_INTERVAL).await,
            }
        };
        let id = access::id(&digest);
        if global.json() {
            return console::json(&json!({"id": id, "token": token, "pending": !is_good}));
        }
        console::data(&token)?;
        console::message(&match is_good {
            true => {
                format!(
                    "token {id} is an admin token; find the lost token in `coracle token list` and revoke it"
                )
            }
            false => format!(
                "token {id} becomes an admin token once n{} runs and has a leader",
                config.node
            ),
        });
        Ok(())
    }
}

/// Checks the CA key. The node repeats this check, but checking here reports the error even while the node is down.
fn check_key(config: &Config) -> Result<(), Failure> {
    let path = config.authority_key();
    let refused = |why: String| {
        let text = format!(
            "this command requires the cluster's key, {}: {why}",
            path.display()
        );
        Failure::new(Exit::Forbidden, text)
            .hint("specify the directory of a voter, or restore `ca.key`")
    };
    let key = text::read(&path).map_err(|e| refused(e.to_string()))?;
    let trusted = text::read(&config.tls.ca).map_err(|e| refused(e.to_string()))?;
    let trusted = authorities(&trusted).map_err(|e| refused(e.to_string()))?;
    match trusted
        .iter()
        .any(|certificate| Authority::find(certificate, &key).is_ok())
    {
        true => Ok(()),
        false => Err(refused(
            "the key belongs to another certificate authority".into(),
        )),
    }
}
