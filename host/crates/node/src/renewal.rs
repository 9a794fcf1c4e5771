//! Renews a node's certificate offline, because a node with an invalid certificate cannot request a new one.

use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use coracle_transport::identity::{Authority, IdentityError, authorities, is_signed_by};

use crate::config::Config;
use crate::files::{PUBLIC_FILE, replace};

/// The files needed for a renewal. The node's private key is not required.
#[derive(Debug)]
pub struct Renewal {
    pub certificate: PathBuf,
    pub authority: PathBuf,
    pub authority_key: PathBuf,
}

#[derive(Debug, thiserror::Error)]
pub enum RenewalError {
    #[error("{}: {source}", path.display())]
    File {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("{}: {source}", path.display())]
    Content {
        path: PathBuf,
        source: IdentityError,
    },
    #[error(
        "no certificate authority in {} has signed {}: the node must join the cluster again",
        authority.display(), certificate.display()
    )]
    Foreign {
        certificate: PathBuf,
        authority: PathBuf,
    },
}

impl Renewal {
    pub fn of(config: &Config) -> Self {
        Self {
            certificate: config.tls.cert.clone(),
            authority: config.tls.ca.clone(),
            authority_key: config.authority_key(),
        }
    }

    /// Replaces the certificate by one that is also valid from `now` on, and returns that.
    pub fn run(&self, now: SystemTime) -> Result<String, RenewalError> {
        let old = read(&self.certificate)?;
        let trusted = authorities(&read(&self.authority)?).map_err(content(&self.authority))?;
        let mut signer = None;
        for authority in trusted {
            if is_signed_by(&old, &authority).map_err(content(&self.certificate))? {
                signer = Some(authority);
            }
        }
        let signer = signer.ok_or_else(|| RenewalError::Foreign {
            certificate: self.certificate.clone(),
            authority: self.authority.clone(),
        })?;
        let signer = Authority::find(&signer, &read(&self.authority_key)?);
        let signer = signer.map_err(content(&self.authority_key))?.at(now);
        let new = signer.extend(&old).map_err(content(&self.certificate))?;
        let before = std::fs::metadata(&self.certificate).map_err(file(&self.certificate))?;
        replace(&self.certificate, &new, PUBLIC_FILE).map_err(file(&self.certificate))?;
        // Restore the owner, because root's umask may lock out the node's user. Only root can do this, so ignore
        // errors.
        let _as_it_is = lchown(&self.certificate, Some(before.uid()), Some(before.gid()));
        Ok(new)
    }
}

fn read(path: &Path) -> Result<String, RenewalError> {
    crate::text::read(path).map_err(file(path))
}

fn file(path: &Path) -> impl FnOnce(std::io::Error) -> RenewalError {
    let path = path.to_owned();
    |source| RenewalError::File { path, source }
}

fn content(path: &Path) -> impl FnOnce(IdentityError) -> RenewalError {
    let path = path.to_owned();
    |source| RenewalError::Content { path, source }
}
