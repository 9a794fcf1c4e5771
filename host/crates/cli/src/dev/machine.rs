//! One running fsm of a `coracle dev` session.

use std::path::Path;

use coracle_client::Client;
use tokio::task::JoinSet;

use super::super::Failure;
use super::super::local::LocalCluster;
use super::super::shell::Shell;
use super::builds::Builds;
use super::methods::Methods;
use super::traffic;

pub(super) struct Machine<'a> {
    pub(super) name: &'static str,
    /// The index of this machine's project or plugin in the session's sources.
    pub(super) source: usize,
    pub(super) builds: Builds<'a>,
    pub(super) shell: Shell<'a>,
    pub(super) methods: Methods,
    client: Client,
    traffic: JoinSet<()>,
}

impl<'a> Machine<'a> {
    pub(super) async fn begin(
        cluster: &'a LocalCluster,
        client: &Client,
        name: &'static str,
        source: usize,
        file: &Path,
    ) -> Result<Self, Failure> {
        let mut machine = Self {
            name,
            source,
            builds: Builds::begin(cluster, client.clone(), name, file).await?,
            shell: Shell::new(cluster, client.clone(), name),
            methods: Methods::new(client, name),
            client: client.clone(),
            traffic: JoinSet::new(),
        };
        machine.follow(true).await;
        Ok(machine)
    }

    /// Updates the event and link watchers after a new build has started. `is_new` means that the fsm was just created.
    pub(super) async fn follow(&mut self, is_new: bool) {
        self.methods.follow(is_new).await;
        if is_new {
            self.traffic.shutdown().await;
        }
        if self.traffic.is_empty() && self.methods.has_any() {
            self.traffic
                .spawn(traffic::follow(self.client.clone(), self.name));
        }
    }
}
