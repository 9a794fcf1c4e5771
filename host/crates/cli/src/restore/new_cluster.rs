//! `coracle restore --new-cluster`: creates node directories like `coracle init`, and fills them from a backup.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use coracle_contract::Digest;
use coracle_driver::directory::{DirectoryState, Placement};
use coracle_transport::identity::Authority;
use serde_json::json;
use tokio::runtime::Handle;

use super::links;
use crate::init::{addresses, announce};
use crate::progress::{Progress, Unit};
use crate::{Failure, Global, console, context, times};
use coracle_node::backup::layout::{self, failed, sync};
use coracle_node::backup::saved::Saved;
use coracle_node::files::create_private_folder;
use coracle_node::init::{self, InitError};
use coracle_node::{access, text};

/// The spacing of node ids when the old certificate authority is reused. New ids start after the next multiple of this
/// value that leaves a gap of at least half of it. A returning old node is therefore rejected as removed, even if it
/// joined after the backup.
const ID_STEP: u64 = 100;

/// The default of `--base-port`.
const BASE_PORT: u16 = 7400;

/// The extension of the directory in which the cluster is assembled.
const PARTIAL: &str = "coracle-partial";

#[derive(Debug, Args)]
#[group(id = "new", conflicts_with_all = ["running", "tenant", "fsm"])]
#[command(next_help_heading = "A new cluster")]
pub(super) struct Options {
    /// Create the directories of a new cluster here, as `coracle init` does; must not exist
    #[arg(long, value_name = "DIR")]
    pub(super) new_cluster: Option<PathBuf>,
    /// The host name or address of each node, separated by commas [default: this machine]
    #[arg(
        long,
        value_name = "HOST[:PORT]",
        value_delimiter = ',',
        requires = "new_cluster",
        conflicts_with = "nodes"
    )]
    hosts: Vec<String>,
    /// Number of nodes on this machine, 1 to 9 [default: as many as the original cluster had]
    #[arg(long, value_name = "N", requires = "new_cluster")]
    nodes: Option<u64>,
    /// The first port; each node uses two ports [default: 7400, unless a saved context has these addresses]
    #[arg(long, value_name = "PORT", requires = "new_cluster")]
    base_port: Option<u16>,
    /// The old cluster's ca.key, so that clients can keep their ca.crt; put ca.crt next to the key, or pass it with
    /// --ca
    #[arg(long, value_name = "FILE", requires = "new_cluster")]
    ca_key: Option<PathBuf>,
    /// Do not select the new cluster's context, even if no context is selected
    #[arg(long, requires = "new_cluster")]
    keep_context: bool,
}

/// Refuses the addresses of a saved context. The copy accepts the old tokens, so it would take that cluster's writes.
fn check_unclaimed(addresses: &[init::Addresses]) -> Result<(), Failure> {
    let urls = addresses
        .iter()
        .flat_map(|node| format!("http://{}", node.http).parse());
    let Some((name, address)) = context::find_by_address(&Vec::from_iter(urls)) else {
        return Ok(());
    };
    let problem = format!(
        "{address} belongs to the context {name}, whose clients would write to the restored cluster"
    );
    Err(Failure::usage(problem).hint(&format!(
        "for a drill, choose other ports, such as --base-port 7500; to take the place of that cluster, pass \
         --base-port {BASE_PORT}"
    )))
}

impl Options {
    pub(super) async fn run(
        &self,
        global: &Global,
        saved: Saved,
        dir: &Path,
    ) -> Result<(), Failure> {
        let before = (saved.inventory.nodes.len() as u64).clamp(1, init::MAX_NODES);
        let base_port = self.base_port.unwrap_or(BASE_PORT);
        let addresses = addresses(&self.hosts, self.nodes.unwrap_or(before), base_port)?;
        if self.base_port.is_none() && self.hosts.is_empty() {
            check_unclaimed(&addresses)?;
        }
        let identity = self.identity(global, &saved)?;
        let (staging, settings) = (StagingDirectory::begin(dir)?, layout::settings(&saved)?);
        let token = access::draw().map_err(InitError::Random)?;
        let cluster = init::lay_out(token, &staging.cluster(), &identity, &addresses, &settings)?;
        let (saved, runtime, made) = (Arc::new(saved), Handle::current(), staging.cluster());
        let backup = Arc::clone(&saved);
        let filled = tokio::task::spawn_blocking(move || {
            let progress = Progress::new("restoring", Unit::Bytes, Some(backup.bytes()));
            let filled = layout::fill((&made, &cluster), &backup, &runtime, &|bytes| {
                progress.add(bytes)
            });
            progress.finish();
            filled
                .and_then(|directory| Ok((cluster, directory, links::held_in(&backup, &runtime)?)))
        });
        let (mut cluster, directory, held) = filled.await.map_err(failed(dir))??;
        fs::rename(staging.cluster(), dir).map_err(failed(dir))?;
        sync(&dir.join(".."))?;
        cluster.move_to(&staging.cluster(), dir);
        let tokens = saved.inventory.tokens.iter();
        let tokens = tokens.filter(|(digest, token)| {
            !times::has_ended(token.expires.map(|nanos| nanos / 1_000_000_000))
                && !directory.has_token_ended(&Digest(digest.0))
        });
        let tokens = tokens.map(|(digest, token)| {
            let (id, expires) = (access::id(&Digest(digest.0)), token.expires.map(|nanos| nanos / 1_000_000_000));
            let row = vec![
                id.clone(),
                token.principal.clone(),
                token.role.clone(),
                token.scope.to_string(),
                times::ends(expires),
            ];
            let document = json!({
                "id": id, "principal": token.principal, "role": token.role, "scope": token.scope, "expires": expires,
            });
            (row, document)
        });
        let (mut rows, tokens): (Vec<_>, Vec<_>) = tokens.unzip();
        if !global.json() && !rows.is_empty() {
            console::message(
                "these tokens are valid again; if any was revoked after the backup, revoke it with \
                 `coracle token revoke ID`:",
            );
            rows.insert(
                0,
                ["ID", "PRINCIPAL", "ROLE", "ON", "ENDS"]
                    .map(str::to_owned)
                    .to_vec(),
            );
            console::data(&format!("{}\n", console::table(&rows)))?;
        }
        let more =
            json!({ "id": saved.id, "fsms": Vec::from_iter(saved.fsms.keys()), "tokens": tokens });
        if self.ca_key.is_some() {
            // The restored cluster has the name of the old one, whose context may still be in use.
            cluster.cluster.push_str("-restored");
        }
        announce(global, dir, &cluster, !self.keep_context, Some(more))?;
        self.print_advice(&saved, &directory, dir);
        links::warn(&held);
        Ok(())
    }

    /// Returns the new cluster's certificate authority and its first node id.
    fn identity(&self, global: &Global, saved: &Saved) -> Result<(Authority, u64), Failure> {
        let Some(key) = &self.ca_key else {
            return Ok((init::new_authority(None)?, 1));
        };
        let read = |path: &Path| {
            text::read(path)
                .map_err(|error| Failure::usage(format!("cannot read {}: {error}", path.display())))
        };
        let certificates = read(
            &global
                .ca
                .clone()
                .unwrap_or_else(|| key.with_file_name("ca.crt")),
        )?;
        let authority = newest_authority(&certificates, &read(key)?).ok_or_else(|| {
            Failure::usage(format!(
                "the key {} does not match the CA certificate",
                key.display()
            ))
            .hint("specify the matching certificate with --ca")
        })?;
        let (actual, wanted) = (authority.cluster().as_str(), &saved.inventory.cluster);
        if actual != wanted {
            return Err(Failure::usage(format!(
                "{} is the key of cluster {actual}, but the backup is from cluster {wanted:?}",
                key.display()
            )));
        }
        let last = u32::try_from(saved.inventory.last_node)
            .map_err(|_| saved.unusable("its node ids are too high"))?;
        Ok((
            authority,
            (u64::from(last) + ID_STEP / 2).next_multiple_of(ID_STEP) + 1,
        ))
    }

    fn print_advice(&self, saved: &Saved, directory: &DirectoryState, dir: &Path) {
        for (name, fsm) in directory.fsms.iter() {
            if fsm.placement == Placement::All && saved.placed(name).is_some() {
                console::message(&format!(
                    "note: {name} was placed on specific nodes, and now runs on all nodes: see `coracle fsm place`"
                ));
            }
        }
        if let Some(key) = &self.ca_key {
            // A backup does not record the certificate authority, so an outdated key cannot be detected.
            console::message(&format!(
                "note: the new cluster trusts anyone who has {}; if that key was replaced or may have leaked, \
                 run `coracle authority replace`",
                key.display()
            ));
        } else {
            console::message(&format!(
                "clients need the new {}; to keep their existing CA certificate, restore with --ca-key instead",
                dir.join("ca.crt").display()
            ));
        }
        console::message(
            "the new cluster takes no backups until you run `coracle backup schedule`",
        );
    }
}

/// Returns the last authority in `certificates` whose key is in `keys`. During a replacement, both files contain the
/// old authority followed by the new one.
fn newest_authority(certificates: &str, keys: &str) -> Option<Authority> {
    let each = certificates.split_inclusive("-----END CERTIFICATE-----");
    let found = each
        .filter_map(|certificate| Authority::find(&format!("{}\n", certificate.trim()), keys).ok());
    found.last()
}

/// A staging directory next to the destination, so that the cluster appears atomically. It is deleted on drop.
struct StagingDirectory {
    path: PathBuf,
    _lock: File,
}

impl StagingDirectory {
    fn begin(dir: &Path) -> Result<Self, Failure> {
        match fs::remove_dir(dir) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                let message = format!(
                    "cannot use the existing path {} ({error}): choose a new directory",
                    dir.display()
                );
                return Err(Failure::other(message));
            }
            _ => {}
        }
        let name = dir
            .file_name()
            .ok_or_else(|| Failure::usage("specify a new directory"))?;
        let path = dir.with_file_name(name).with_added_extension(PARTIAL);
        let lock = create_private_folder(&path).and_then(|()| File::open(&path));
        let lock = lock.map_err(failed(&path))?;
        if matches!(lock.try_lock(), Err(fs::TryLockError::WouldBlock)) {
            return Err(Failure::other(format!(
                "another restore is writing to {}",
                dir.display()
            )));
        }
        let staging = Self { path, _lock: lock };
        if staging.cluster().exists() {
            fs::remove_dir_all(staging.cluster()).map_err(failed(&staging.path))?;
        }
        Ok(staging)
    }

    fn cluster(&self) -> PathBuf {
        self.path.join("cluster")
    }
}

impl Drop for StagingDirectory {
    fn drop(&mut self) {
        // The next attempt removes any leftovers.
        let _ignored = fs::remove_dir_all(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_authority_that_was_being_replaced_does_not_come_back() {
        let [old, new] = ["test"; 2].map(|name| Authority::generate(name).expect("an authority"));
        let certificates = [old.cert_pem(), new.cert_pem()].concat();
        let keys = [old.key_pem(), new.key_pem()].concat();
        for (keys, wanted) in [(keys.as_str(), &new), (old.key_pem(), &old)] {
            let found = newest_authority(&certificates, keys).expect("a key fits");
            assert_eq!(found.cert_pem(), wanted.cert_pem());
            assert_eq!(found.key_pem(), wanted.key_pem());
        }
        assert!(newest_authority(new.cert_pem(), old.key_pem()).is_none());
    }
}
