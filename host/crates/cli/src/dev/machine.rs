//! One fsm of `coracle dev`, with the project or the plugin from which it is made.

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
    /// Its place among the sources of the session.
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

    /// Another build runs. `is_new`: the fsm was created for it.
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
