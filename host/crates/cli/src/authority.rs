//! `coracle authority`: manages the cluster's certificate authority.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::{Args, Subcommand};
use coracle_client::{AuthorityInfo, FinishAuthority};
use coracle_transport::identity::certificate_expiry;

use super::times::format_timestamp;
use super::{Failure, Global, console, context, start};
use coracle_node::config::Config;
use coracle_node::renewal::Renewal;

#[derive(Debug, Subcommand)]
#[command(after_help = "\
The certificate authority (CA) signs the certificates that authenticate nodes to each other and to clients.
The CA is valid for twenty years. Replace it if its private key, ca.key, may have been compromised:
  coracle authority replace           all nodes get new certificates; old and new are trusted
  coracle authority show > ca.crt     for each client that has a copy of ca.crt
  coracle authority finish            stop trusting the old CA")]
pub(super) enum Authority {
    /// Print the certificates that clients need as ca.crt
    Show,
    /// Create a new certificate authority and issue new certificates to all nodes
    Replace,
    /// Stop trusting the old certificate authority
    Finish {
        /// Proceed even if some nodes do not respond; those nodes must then join again
        #[arg(long)]
        force: bool,
    },
    /// Renew a node's certificate without contacting the cluster
    Renew(Renew),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Use this command if a node's certificate has expired or is not valid yet, and the node does not have the
certificate authority's key. Nodes that have the key renew their certificates automatically. This machine's
clock must be correct. The certificate file is replaced, and a running node reloads it automatically. To avoid
moving the key, copy node.crt to the machine that has the key, renew it there, and copy it back.

Examples:
  coracle authority renew n4 --key cluster/ca.key
  coracle authority renew node.crt --key cluster/n1/ca.key")]
pub(super) struct Renew {
    /// The directory or configuration file of the node, or its certificate (*.crt, *.pem)
    node: PathBuf,
    /// The certificate authority's key; if NODE is a certificate, ca.crt must be next to the key [default: the node's
    /// copy]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
}

impl Renew {
    fn run(&self, global: &Global) -> Result<(), Failure> {
        let renewal = self.files()?;
        let new = renewal.run(SystemTime::now());
        let new = new.map_err(|error| Failure::other(error.to_string()))?;
        let ends = certificate_expiry(&new).map_err(|error| Failure::other(error.to_string()))?;
        let file = renewal.certificate.display().to_string();
        match global.json() {
            true => console::json(&serde_json::json!({"certificate": file, "expires": ends})),
            false => console::data(&format!(
                "{file} is valid until {}",
                format_timestamp(ends.unsigned_abs())
            )),
        }
    }

    fn files(&self) -> Result<Renewal, Failure> {
        let lacks_key = || {
            Failure::usage(
                "specify the certificate authority's key with --key; voters store it as ca.key",
            )
        };
        if is_certificate(&self.node) {
            let key = self.key.clone().ok_or_else(lacks_key)?;
            return Ok(Renewal {
                certificate: self.node.clone(),
                authority: key.with_file_name("ca.crt"),
                authority_key: key,
            });
        }
        let mut renewal = Renewal::of(&Config::load(&start::configuration(&self.node))?);
        match &self.key {
            Some(key) => renewal.authority_key.clone_from(key),
            None if renewal.authority_key.exists() => {}
            None => return Err(lacks_key()),
        }
        Ok(renewal)
    }
}

fn is_certificate(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| extension == "crt" || extension == "pem")
}

impl Authority {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let info = match self {
            Self::Renew(renew) => return renew.run(global),
            Self::Show => global.client()?.authority().await?,
            Self::Replace => global.client()?.replace_authority().await?,
            Self::Finish { force } => {
                let finish = FinishAuthority { force: *force };
                global.client()?.finish_authority(&finish).await?
            }
        };
        let AuthorityInfo { certificates, .. } = &info;
        // If the request went to the context's cluster, update the context so that this user need not copy `ca.crt`.
        if global.endpoints.is_empty() {
            context::trust(global.context.as_deref(), certificates)?;
        }
        match (global.json(), self) {
            (true, _) => console::json(&info),
            (_, Self::Show) => console::data(certificates.trim_end()),
            (_, Self::Replace) => {
                console::message(
                    "all nodes have new certificates. Give clients the new ca.crt (`coracle authority show`), \
                     then run `coracle authority finish` to stop trusting the old certificate authority",
                );
                Ok(())
            }
            _ => {
                console::message("only the new certificate authority is trusted now");
                Ok(())
            }
        }
    }
}
