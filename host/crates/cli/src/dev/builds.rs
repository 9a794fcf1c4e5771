//! Deploys the builds of `coracle dev` to an fsm. Only [`Builds::reset`] discards the state, at the user's request.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use coracle_client::{Client, Code, CreateFsm, DigestHex};
use tokio::time::sleep;

use super::super::failure::Exit;
use super::super::local::LocalCluster;
use super::super::{Failure, console, fsm, plugin};

/// The maximum time for compiling or starting a plugin on a busy computer.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// The delay between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The result of upgrading an fsm to a new build.
#[derive(Debug)]
pub(super) enum UpgradeResult {
    Kept,
    /// The old build could not save the state, so the new build replayed the commands.
    Replayed,
    /// The fsm did not exist and was created.
    Created,
    /// The upgrade failed, and the old build keeps running.
    Refused(Failure),
}

pub(super) struct Builds<'a> {
    cluster: &'a LocalCluster,
    client: Client,
    fsm: &'static str,
    /// The most recently uploaded build, which may not be the running build.
    newest: DigestHex,
}

impl<'a> Builds<'a> {
    /// Creates the fsm from the first build.
    pub(super) async fn begin(
        cluster: &'a LocalCluster,
        client: Client,
        fsm: &'static str,
        file: &Path,
    ) -> Result<Self, Failure> {
        let builds = Self {
            newest: upload(cluster, &client, file).await?,
            cluster,
            client,
            fsm,
        };
        builds.create().await?;
        Ok(builds)
    }

    /// Uploads a new build and upgrades the fsm to it.
    pub(super) async fn take_over(&mut self, file: &Path) -> Result<UpgradeResult, Failure> {
        self.newest = upload(self.cluster, &self.client, file).await?;
        match fsm::upgrade(&self.client, self.fsm, &self.named(), false).await {
            Ok(upgraded) if upgraded.done.unsaved.is_some() => Ok(UpgradeResult::Replayed),
            Ok(_) => Ok(UpgradeResult::Kept),
            Err(failure) if failure.is_plugin_error() => Ok(UpgradeResult::Refused(failure)),
            // The fsm does not exist if the build failed to start at the last reset.
            Err(failure) if failure.has_code(Code::NotFound) => {
                self.create().await.map(|()| UpgradeResult::Created)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Discards the state and recreates the fsm from the latest build.
    pub(super) async fn reset(&self) -> Result<(), Failure> {
        match self.client.remove_fsm(self.fsm).await {
            Err(error) if error.code() != Some(Code::NotFound) => Err(error.into()),
            _ => self.create().await,
        }
    }

    async fn create(&self) -> Result<(), Failure> {
        let spec = CreateFsm {
            plugin: self.newest,
            config: [].into(),
            limits: BTreeMap::new(),
        };
        let plugin = self.named();
        let create = async || fsm::create(&self.client, self.fsm, &plugin, spec.clone()).await;
        let created = retry_while_slow(|| self.cluster.has_majority(), create).await;
        created.map(drop)
    }

    /// Returns the latest build's digest in the form of a PLUGIN argument.
    fn named(&self) -> PathBuf {
        self.newest.to_string().into()
    }
}

async fn upload(
    cluster: &LocalCluster,
    client: &Client,
    file: &Path,
) -> Result<DigestHex, Failure> {
    let upload = async || plugin::upload(client, file).await;
    Ok(retry_while_slow(|| cluster.has_majority(), upload)
        .await?
        .digest)
}

/// Retries `work` after timeouts and temporary unavailability. A node keeps compiling after a request times out, so no
/// work is lost.
async fn retry_while_slow<T>(
    can_succeed: impl Fn() -> bool,
    work: impl AsyncFn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let (began, mut is_first) = (Instant::now(), true);
    loop {
        let failure = match work().await {
            Ok(done) => return Ok(done),
            Err(failure) => failure,
        };
        let is_slow = matches!(failure.exit, Exit::TimedOut | Exit::Unavailable)
            && !failure.has_code(Code::DiskFull);
        if !is_slow || !can_succeed() || began.elapsed() >= COMPILE_TIMEOUT {
            return Err(failure);
        }
        if std::mem::take(&mut is_first) {
            console::message(&format!(
                "the plugin is not ready yet; still waiting ({})",
                failure.message()
            ));
        }
        sleep(RETRY_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Returns whether work that first fails with `exit` is retried and succeeds.
    async fn is_retried(exit: Exit, has_majority: bool) -> bool {
        let has_failed = Cell::new(false);
        let work = async || match has_failed.replace(true) {
            false => Err(Failure::new(exit, "no")),
            true => Ok(()),
        };
        retry_while_slow(|| has_majority, work).await.is_ok()
    }

    #[tokio::test]
    async fn only_what_is_slow_is_waited_for() {
        assert!(is_retried(Exit::TimedOut, true).await);
        assert!(!is_retried(Exit::TimedOut, false).await);
        assert!(!is_retried(Exit::Refused, true).await);
    }
}
