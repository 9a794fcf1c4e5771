//! Recovers admin access through a request file in the data directory, so that no port has to accept such requests.
//!
//! The file is empty, so that it fits on a full disk, and its name contains the token's digest. The node removes it
//! once the token is registered, and writes a refusal file if the request fails permanently.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use coracle_client::{Code, DigestHex};
use coracle_contract::Digest;
use coracle_driver::directory::{
    AccessToken, AuditedOperation, DirectoryCommand, FIRST_PRINCIPAL, Scope,
};
use coracle_proto::NodeId;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};

use crate::access;
use crate::files::{PUBLIC_FILE, replace};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::router::Router;
use crate::server::rpc::Failure;
use crate::server::security::certificates::Certificates;
use crate::server::settings::Settings;

const REQUEST: &str = "admin-request.";
const REFUSAL: &str = "admin-request.refused";

/// The polling interval, and the timeout for one attempt.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The status of a request.
#[derive(Debug)]
pub enum Progress {
    Waits,
    Done,
    Refused(String),
}

/// Writes a request file to the data directory, replacing any earlier request.
pub fn leave(data: &Path, token: &Digest) -> io::Result<()> {
    match fs::remove_file(data.join(REFUSAL)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    while let Some(earlier) = asked(data) {
        fs::remove_file(request(data, &earlier))?;
    }
    fs::File::create(request(data, token))?;
    fs::File::open(data)?.sync_all()
}

pub fn progress(data: &Path) -> Progress {
    if asked(data).is_some() {
        return Progress::Waits;
    }
    fs::read_to_string(data.join(REFUSAL)).map_or(Progress::Done, Progress::Refused)
}

/// Like [`progress`], but reports a refusal if another request has replaced the request for `token`.
pub fn progress_of(data: &Path, token: &Digest) -> Progress {
    match asked(data) {
        Some(pending) if pending != *token => Progress::Refused(
            "another `coracle token recover` has replaced this request: use the token of that command".into(),
        ),
        _ => progress(data),
    }
}

fn request(data: &Path, token: &Digest) -> PathBuf {
    data.join(format!("{REQUEST}{token}"))
}

/// Returns the token digest of the pending request, if any.
fn asked(data: &Path) -> Option<Digest> {
    fs::read_dir(data).ok()?.flatten().find_map(|file| {
        let name = file.file_name().into_string().ok()?;
        let token = Digest(name.strip_prefix(REQUEST)?.parse::<DigestHex>().ok()?.0);
        (file.path() == request(data, &token)).then_some(token)
    })
}

/// Serves the requests in the data directory.
#[derive(Debug)]
pub(in crate::server) struct AdminRequests {
    node: NodeId,
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    settings: Arc<Settings>,
    certificates: Arc<Certificates>,
}

impl AdminRequests {
    pub(in crate::server) fn new(
        parts: &Components,
        certificates: &Arc<Certificates>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            settings: Arc::clone(&parts.settings),
            certificates: Arc::clone(certificates),
        })
    }

    /// Serves requests until the node stops.
    pub(in crate::server) async fn watch(self: Arc<Self>) {
        let data = &self.settings.file.data_dir;
        loop {
            sleep(POLL_INTERVAL).await;
            let Some(token) = asked(data) else { continue };
            let refusal = match self.grant(token).await {
                Ok(()) => None,
                Err(failure) if failure.code().retryable() => {
                    debug!(%failure, "cannot create the requested admin token; will retry");
                    continue;
                }
                Err(failure) => Some(failure.to_string()),
            };
            warn!(
                id = access::id(&token),
                refusal, "an admin token was requested through this node's data directory"
            );
            // Another request may have taken its place.
            if asked(data) == Some(token) {
                let written = refusal.map_or(Ok(()), |reason| {
                    replace(&data.join(REFUSAL), &reason, PUBLIC_FILE)
                });
                if let Err(error) = written.and_then(|()| fs::remove_file(request(data, &token))) {
                    // Stop, because the leftover file would recreate the token after a revocation.
                    return warn!(%error, "remove {REQUEST}{token} from the data directory; further admin token \
                         requests are ignored");
                }
            }
        }
    }

    async fn grant(&self, digest: Digest) -> Result<(), Failure> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        self.router.catch_up(deadline).await?;
        self.certificates.signing_authority()?;
        let directory = self.cluster.directory();
        // A new token needs an existing token as its creator. The directory always keeps one permanent admin token.
        let Some((&by, _)) = directory
            .access
            .iter()
            .find(|(_, token)| token.is_lasting_admin())
        else {
            let message = "the cluster has no token yet: see `coracle token enable`, or `access.admin` in the \
                           configuration";
            return Err(Failure::not_applied(Code::Conflict, message));
        };
        let id = access::short(&digest);
        let deed = AuditedOperation {
            token: id,
            principal: FIRST_PRINCIPAL.into(),
            from: format!("the folder of {}", self.node),
            operation: "recoverAccess".into(),
            place: Scope::Cluster,
            target: format!("/v1/access/{}", access::id(&digest)),
            outcome: None,
        };
        if !directory.trail.deeds.iter().any(|record| record.id == id) {
            self.router
                .record(DirectoryCommand::BeginDeed { id, deed }, deadline)
                .await?;
        }
        let token = AccessToken::first();
        self.router
            .record(
                DirectoryCommand::CreateAccess { digest, by, token },
                deadline,
            )
            .await?;
        let outcome = String::new();
        self.router
            .record(DirectoryCommand::EndDeed { id, outcome }, deadline)
            .await
    }
}
