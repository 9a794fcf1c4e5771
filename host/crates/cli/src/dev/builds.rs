//! Gives the builds of `coracle dev` to an fsm. Only [`Builds::reset`] drops a state, and only its author asks for that.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use coracle_client::{Client, Code, CreateFsm, DigestHex};
use tokio::time::sleep;

use super::super::failure::Exit;
use super::super::local::LocalCluster;
use super::super::{Failure, console, fsm, plugin};

/// How long a busy machine may take to compile a plugin, or to start it.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// Time between two tries.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// What has become of the state when a new build was offered it.
#[derive(Debug)]
pub(super) enum Takeover {
    Kept,
    /// The old build could not save it, so the new one has repeated the commands.
    Repeated,
    /// There was no fsm.
    Begun,
    /// The old build goes on with it.
    Refused(Failure),
}

pub(super) struct Builds<'a> {
    cluster: &'a LocalCluster,
    client: Client,
    fsm: &'static str,
    /// The last one that the cluster has taken, whether it runs or not.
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

    /// Offers the state to a new build.
    pub(super) async fn take_over(&mut self, file: &Path) -> Result<Takeover, Failure> {
        self.newest = upload(self.cluster, &self.client, file).await?;
        match fsm::upgrade(&self.client, self.fsm, &self.named(), false).await {
            Ok(upgraded) if upgraded.done.unsaved.is_some() => Ok(Takeover::Repeated),
            Ok(_) => Ok(Takeover::Kept),
            Err(failure) if failure.is_of_fsm() => Ok(Takeover::Refused(failure)),
            // The build of the last reset did not start.
            Err(failure) if failure.has_code(Code::NotFound) => {
                self.create().await.map(|()| Takeover::Begun)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Drops the state, and has the newest build begin anew.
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

    /// The newest build, as a command line names it.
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

/// Tries again while it is only time that lacks. A node goes on compiling when a request ends, so no work is lost.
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
            console::say(&format!(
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

    /// Whether work succeeds that first fails in this way.
    async fn outlasts(exit: Exit, has_majority: bool) -> bool {
        let has_failed = Cell::new(false);
        let work = async || match has_failed.replace(true) {
            false => Err(Failure::new(exit, "no")),
            true => Ok(()),
        };
        retry_while_slow(|| has_majority, work).await.is_ok()
    }

    #[tokio::test]
    async fn only_what_is_slow_is_waited_for() {
        assert!(outlasts(Exit::TimedOut, true).await);
        assert!(!outlasts(Exit::TimedOut, false).await);
        assert!(!outlasts(Exit::Refused, true).await);
    }
}
