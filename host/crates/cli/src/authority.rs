//! `coracle authority`: whose certificates the cluster trusts.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::{Args, Subcommand};
use coracle_client::{AuthorityInfo, FinishAuthority};
use coracle_transport::identity::certificate_expiry;

use super::times::moment;
use super::{Failure, Global, console, context, start};
use coracle_node::config::Config;
use coracle_node::renewal::Renewal;

#[derive(Debug, Subcommand)]
#[command(after_help = "\
The authority signs the certificates by which nodes know each other and clients know the nodes. It is
good for twenty years. Replace it if somebody else may have its key, ca.key:
  coracle authority replace           all nodes get new certificates; old and new are trusted
  coracle authority show > ca.crt     for each client that has a copy of ca.crt
  coracle authority finish            the old authority is trusted no more")]
pub(super) enum Authority {
    /// Print the certificates that clients need as ca.crt
    Show,
    /// Have a new authority sign the certificates of all nodes
    Replace,
    /// Trust the old authority no more
    Finish {
        /// Also if nodes do not answer; they have to join anew then
        #[arg(long)]
        force: bool,
    },
    /// Renew the certificate of a node, without the cluster
    Renew(Renew),
}

#[derive(Debug, Args)]
#[command(after_help = "\
For a node whose certificate has ended or is not valid yet, and that lacks the authority's key. One
that has the key renews its own. The clock of this machine must be right. The file is replaced, and a
node that runs takes it up by itself. The key need not leave its machine: bring node.crt there, and back.

Examples:
  coracle authority renew n4 --key cluster/ca.key
  coracle authority renew node.crt --key cluster/n1/ca.key")]
pub(super) struct Renew {
    /// The folder or configuration file of the node, or its certificate (*.crt, *.pem)
    node: PathBuf,
    /// The authority's key; for a certificate, with ca.crt beside it [default: that of the node]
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
                moment(ends.unsigned_abs())
            )),
        }
    }

    fn files(&self) -> Result<Renewal, Failure> {
        let lacks_key =
            || Failure::usage("name the authority's key with --key: voters have it as ca.key");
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
        .is_some_and(|it| it == "crt" || it == "pem")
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
        // This user at least need not copy it, if it is the cluster of the context that was asked.
        if global.endpoints.is_empty() {
            context::trust(global.context.as_deref(), certificates)?;
        }
        match (global.json(), self) {
            (true, _) => console::json(&info),
            (_, Self::Show) => console::data(certificates.trim_end()),
            (_, Self::Replace) => {
                console::say(
                    "all nodes have new certificates. Give clients the new ca.crt (`coracle authority show`), \
                     then trust the old authority no more: `coracle authority finish`",
                );
                Ok(())
            }
            _ => {
                console::say("only the new authority is trusted");
                Ok(())
            }
        }
    }
}
