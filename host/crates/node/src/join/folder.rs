//! The directory of a node that joined: the same files as `coracle init` lays out.

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use coracle_transport::identity::{CertificateRequest, IdentityError, certificate_name};

use super::place::Place;
use super::wire::Admission;
use crate::address::without_scheme;
use crate::config::Listen;
use crate::files::{PRIVATE_FILE, PRIVATE_FOLDER, PUBLIC_FILE, replace};
use crate::init::CONFIGURATION;
use crate::server::FIRST_START;
use crate::ticket::Ticket;

const FIRST_START_TEXT: &str = "\
This file marks a node that has never started, and is deleted on the first start. After that, the
node treats an empty data directory as data loss and refuses to start.
";

/// Errors of a directory for a new node.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    #[error(
        "{} is not empty and does not contain a previously joined node: choose a new directory", .0.display()
    )]
    InUse(PathBuf),
    #[error(
        "{} contains a node of another cluster, but the ticket is for {cluster}: choose a new directory, or start \
         the existing node with `coracle start {}`",
        folder.display(), folder.display()
    )]
    OtherCluster { folder: PathBuf, cluster: String },
    #[error("cannot generate a key: {0}")]
    Identity(#[from] IdentityError),
    #[error("cannot write {}: {source}", path.display())]
    Disk { path: PathBuf, source: io::Error },
}

/// The directory of a node that joins.
#[derive(Debug, Clone)]
pub struct NodeFolder(PathBuf);

impl NodeFolder {
    /// Opens a directory that is empty, or was used for joining this cluster before.
    ///
    /// # Errors
    ///
    /// See [`FolderError`].
    pub fn open(path: &Path, ticket: &Ticket) -> Result<Self, FolderError> {
        let folder = Self(path.to_owned());
        if folder.has_joined() {
            let authority = crate::text::read(&path.join("ca.crt")).unwrap_or_default();
            // Compare only the name: a node may keep starting with the same ticket after a CA rotation.
            let name = certificate_name(&authority);
            if name.is_ok_and(|name| name.cluster.as_str() == ticket.cluster) {
                return Ok(folder);
            }
            return Err(FolderError::OtherCluster {
                folder: path.to_owned(),
                cluster: ticket.cluster.clone(),
            });
        }
        let begun = path.join("node.key").exists();
        if !begun && !crate::files::is_unused(path) {
            return Err(FolderError::InUse(path.to_owned()));
        }
        Ok(folder)
    }

    /// Whether a node has joined in this directory already.
    pub fn has_joined(&self) -> bool {
        self.config().exists()
    }

    /// Returns the path of the configuration file.
    pub fn config(&self) -> PathBuf {
        self.0.join(CONFIGURATION)
    }

    /// The certificate request of the node. Its key is made once, so that asking again is the same
    /// request.
    ///
    /// # Errors
    ///
    /// See [`FolderError`].
    pub fn request(&self) -> Result<CertificateRequest, FolderError> {
        let path = self.0.join("node.key");
        if let Ok(key) = crate::text::read(&path) {
            return Ok(CertificateRequest::from_key_pem(&key)?);
        }
        let made = fs::DirBuilder::new()
            .recursive(true)
            .mode(PRIVATE_FOLDER)
            .create(&self.0);
        made.map_err(|source| FolderError::Disk {
            path: self.0.clone(),
            source,
        })?;
        let request = CertificateRequest::generate()?;
        write(&path, &request.key_pem(), PRIVATE_FILE)?;
        Ok(request)
    }

    /// Writes the node's files. The configuration is written last, because it marks the join as complete.
    pub(crate) fn lay_out(
        &self,
        admission: &Admission,
        place: &Place,
        zone: Option<&(String, Option<u64>)>,
    ) -> Result<(), FolderError> {
        write(
            &self.0.join("node.crt"),
            &admission.certificate,
            PUBLIC_FILE,
        )?;
        write(&self.0.join("ca.crt"), &admission.authority, PUBLIC_FILE)?;
        write(&self.0.join(FIRST_START), FIRST_START_TEXT, PUBLIC_FILE)?;
        let text = configuration(admission, place, zone);
        write(&self.config(), &text, PUBLIC_FILE)
    }
}

fn configuration(
    admission: &Admission,
    place: &Place,
    zone: Option<&(String, Option<u64>)>,
) -> String {
    use std::fmt::Write as _;

    let Admission { node, cluster, .. } = admission;
    let Listen { quic, http } = &place.listen;
    let named = zone.map_or_else(String::new, |(name, _)| format!("zone = \"{name}\"\n"));
    let mut text = format!(
        "# Node {node} of cluster {cluster}, which joined with a ticket. Paths are relative to \
         this file.\ncluster = \"{cluster}\"\nnode = {node}\ndata_dir = \"data\"\njoined = true\n{named}\n\
         [listen]\nquic = \"{quic}\"  # peers, mutual TLS\nhttp = \"{http}\"  # clients, HTTPS and local HTTP\n\n\
         [tls]\ncert = \"node.crt\"\nkey = \"node.key\"\nca = \"ca.crt\"\n\n\
         # This node's announced addresses, and its peers' at join time. Nodes learn of changes automatically.\n"
    );
    let own = (*node, place.quic.to_string(), place.http.to_string());
    let others = admission.members.iter().filter(|(id, ..)| id != node);
    for (id, quic, http) in std::iter::once(&own).chain(others) {
        let http = without_scheme(http);
        write!(
            text,
            "[[peers]]\nid = {id}\nquic = \"{quic}\"\nhttp = \"{http}\"\n\n"
        )
        .expect("invariant: writing to a String cannot fail");
    }
    let rule = zone.and_then(|(_, needed)| *needed);
    text.extend(rule.map(|needed| format!("[raft]\ncommit_zones = {needed}\n")));
    text
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), FolderError> {
    replace(path, text, mode).map_err(|source| FolderError::Disk {
        path: path.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use coracle_client::MemberRole;
    use coracle_proto::NodeId;
    use coracle_transport::identity::Authority;

    use super::*;
    use crate::config::Config;
    use crate::ticket::Secret;

    fn ticket(authority: &Authority) -> Ticket {
        Ticket {
            cluster: authority.cluster().to_string(),
            pin: authority.spki_pin().expect("pin"),
            addresses: vec!["127.0.0.1:7400".parse().expect("an address")],
            token: 1,
            secret: Secret([0; 16]),
            role: MemberRole::Voter,
            expires: 0,
        }
    }

    #[test]
    fn a_folder_is_laid_out_as_that_of_a_node_that_can_start() {
        let temp = tempfile::tempdir().expect("temp");
        let path = temp.path().join("node");
        let authority = Authority::generate("c").expect("authority");
        let folder = NodeFolder::open(&path, &ticket(&authority)).expect("is free");
        let request = folder.request().expect("a key");
        assert_eq!(
            folder.request().expect("the same").key_pem(),
            request.key_pem()
        );
        let admission = Admission {
            node: 4,
            certificate: authority.sign_csr(NodeId(4), request.csr()).expect("signs"),
            authority: authority.cert_pem().to_owned(),
            cluster: "c".into(),
            members: vec![(1, "127.0.0.1:7400".into(), "http://127.0.0.1:7401".into())],
        };
        let at = |text: &str| text.parse().expect("an address");
        let own = Place {
            listen: Listen {
                quic: at("[::]:7500"),
                http: at("[::]:7501"),
            },
            quic: at("db4:7500"),
            http: at("db4:7501"),
        };

        let zone = ("eu-1a".to_owned(), Some(2));
        folder
            .lay_out(&admission, &own, Some(&zone))
            .expect("lays out");

        let config = Config::load(&folder.config()).expect("loads");
        assert_eq!(
            (config.node, config.joined, config.peers.len()),
            (4, true, 2)
        );
        assert_eq!(
            (config.zone.as_deref(), config.raft.commit_zones),
            (Some("eu-1a"), 2)
        );
        let key = fs::metadata(path.join("node.key")).expect("key");
        assert_eq!(key.permissions().mode() & 0o777, 0o600);
        assert!(NodeFolder::open(&path, &ticket(&authority)).is_ok_and(|f| f.has_joined()));
        let other = Authority::generate("d").expect("authority");
        let refused = NodeFolder::open(&path, &ticket(&other));
        assert!(matches!(refused, Err(FolderError::OtherCluster { .. })));
    }

    #[test]
    fn a_folder_with_something_else_in_it_is_left_alone() {
        let temp = tempfile::tempdir().expect("temp");
        fs::write(temp.path().join("precious"), "x").expect("write");
        let authority = Authority::generate("c").expect("authority");
        let refused = NodeFolder::open(temp.path(), &ticket(&authority));
        assert!(matches!(refused, Err(FolderError::InUse(_))));
    }
}
