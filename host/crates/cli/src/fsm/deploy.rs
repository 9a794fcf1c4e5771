//! `coracle fsm deploy`: creates an fsm, or changes only what differs from the command line.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use coracle_client::{
    Client, Code, CreateFsm, CreateOptions, DigestHex, FsmInfo, FsmState, check_fsm_name,
};
use coracle_contract::Limits;
use coracle_node::config::new_fsm_limits;
use serde_json::json;

use super::upgrade::{upgrade_with, with_warnings};
use super::{FsmOptions, resolve, unchanged};
use crate::failure::Exit;
use crate::restore::awaiting;
use crate::{Failure, Global, console, progress};

#[derive(Debug, Args)]
#[command(after_help = "\
Prints `created`, `updated` or `unchanged`. Running it again changes nothing and keeps the previous
version for a rollback, even if the plugin was rebuilt from the same source.

Limits and replicas that you do not name keep their values. The settings of an existing fsm cannot
change: if --config differs from them, nothing changes and the exit code is 6.

Example:
  coracle fsm deploy jobs queue.wasm --config retries=3 --limit memory_bytes=67108864")]
pub(crate) struct Deploy {
    /// The name of the fsm
    name: String,
    /// The plugin: a file, or the name or digest of an uploaded plugin
    plugin: PathBuf,
    #[command(flatten)]
    properties: FsmOptions,
}

impl Deploy {
    pub(super) async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let name = &self.name;
        check_fsm_name(name).map_err(|error| Failure::usage(error.to_string()))?;
        let spec = self.properties.spec()?;
        Limits::default()
            .with(&spec.limits)
            .map_err(|unknown| Failure::usage(unknown.to_string()))?;
        let result = match client.exact().get_fsm(name).await {
            Ok(current) if awaiting::is_awaiting(&current) => {
                let text = format!("fsm {name} is waiting for a restore; finish the restore first");
                return Err(Failure::new(Exit::Conflict, text));
            }
            Ok(_) => {
                let client = global.replica_client(name).await?;
                match self.update(&client, &spec).await? {
                    true => "updated",
                    false => "unchanged",
                }
            }
            Err(error) if error.code() == Some(Code::NotFound) => {
                self.create(client, spec).await?;
                "created"
            }
            Err(error) => return Err(error.into()),
        };
        if global.json() {
            return console::json(&json!({ "name": name, "result": result }));
        }
        console::value(result, &format!("fsm {name} is {result}"))
    }

    async fn create(&self, client: &Client, mut spec: CreateFsm) -> Result<(), Failure> {
        spec.plugin = resolve(client, &self.plugin).await?;
        let mut options = CreateOptions::default();
        options.replicas = self.properties.replicas;
        let created = client.create_fsm_with(&self.name, &spec, options);
        progress::during(&format!("creating fsm {}", self.name), created).await?;
        Ok(())
    }

    /// Returns whether anything has changed.
    async fn update(&self, client: &Client, spec: &CreateFsm) -> Result<bool, Failure> {
        let name = &self.name;
        let current = &client.get_fsm(name).await?;
        check_settings(current, &spec.config)?;
        let running = unchanged::running_plugin(client, current).await?;
        let plugin = unchanged::resolve_against(client, name, &self.plugin, Some(running)).await?;
        report_kept_limits(current, &spec.limits);
        let (raised, lowered) = (spec.limits.clone().into_iter())
            .filter(|(limit, value)| current.limits.get(limit) != Some(value))
            .partition(|(limit, value)| current.limits.get(limit) < Some(value));
        // The new plugin may need the raised limits, and the old plugin may not fit within the lowered limits.
        let mut has_changed = self.set_limits(client, raised).await?;
        // If the node and the history disagree, upgrade: repeating an upgrade keeps the rollback option.
        if plugin != running || plugin != current.plugin {
            let upgrade = upgrade_with(client, name, plugin, false, None);
            with_warnings(client, name, Some(current.plugin), upgrade).await?;
            console::message(&format!("{name} runs the new plugin {plugin}"));
            has_changed = true;
        }
        has_changed |= self.set_limits(client, lowered).await?;
        let is_running = matches!(current.state, FsmState::Running | FsmState::Elsewhere);
        // The node itself refuses a change of plugin or limits during another upgrade.
        if !has_changed && is_running {
            self.check_no_other_upgrade(client, plugin).await?;
        }
        has_changed |= self.set_replicas(client).await?;
        if !has_changed && !is_running {
            let text = format!(
                "fsm {name} needs no change, but its state is `{}`",
                current.state
            );
            return Err(Failure::new(Exit::Unavailable, text).hint("see `coracle status`"));
        }
        Ok(has_changed)
    }

    /// Fails if another upgrade or rollback is replacing `plugin`. A table conversion outlives its command.
    async fn check_no_other_upgrade(
        &self,
        client: &Client,
        plugin: DigestHex,
    ) -> Result<(), Failure> {
        let name = &self.name;
        let pending = match client.upgrade_status(name).await {
            Ok(status) => status.pending,
            // Nodes of older releases do not upgrade in the background.
            Err(error) if error.code() == Some(Code::NotFound) => None,
            Err(error) => return Err(error.into()),
        };
        if pending.is_some_and(|pending| pending.to.digest != plugin.to_string()) {
            let text = format!("a change of fsm {name} to another plugin is in progress");
            return Err(Failure::new(Exit::Conflict, text).hint(&format!(
                "wait for the change or stop it with `coracle upgrade {name} --cancel`, and then deploy again"
            )));
        }
        // An upgrade may have finished since the plugins were compared.
        let current = client.get_fsm(name).await?;
        if unchanged::running_plugin(client, &current).await? != plugin {
            let text = format!("fsm {name} switched to another plugin during this deployment");
            return Err(Failure::new(Exit::Conflict, text).hint("deploy again"));
        }
        Ok(())
    }

    async fn set_limits(
        &self,
        client: &Client,
        limits: BTreeMap<String, u64>,
    ) -> Result<bool, Failure> {
        if limits.is_empty() {
            return Ok(false);
        }
        let (name, listed) = (&self.name, list_limits(limits.iter()));
        let label = format!("changing the limits of {name}");
        progress::during(&label, client.set_limits(name, limits)).await?;
        console::message(&format!("{name} now has {listed}"));
        Ok(true)
    }

    async fn set_replicas(&self, client: &Client) -> Result<bool, Failure> {
        let name = &self.name;
        if let Some(count) = self.properties.replicas
            && client.replicas(name).await?.replicas != Some(count)
        {
            client.set_replicas(name, count).await?;
            console::message(&format!(
                "the number of replicas of {name} is set to {count}; they move in the background"
            ));
            return Ok(true);
        }
        Ok(false)
    }
}

/// Fails if `wanted` differs from the fsm's settings. The error lists only keys, because values may be secrets.
fn check_settings(current: &FsmInfo, wanted: &BTreeMap<String, String>) -> Result<(), Failure> {
    let mut keys = BTreeSet::from_iter(current.config.keys().chain(wanted.keys()).cloned());
    keys.retain(|key| current.config.get(key) != wanted.get(key));
    if keys.is_empty() {
        return Ok(());
    }
    let (name, keys) = (&current.name, Vec::from_iter(keys).join(", "));
    let text = format!(
        "the settings of fsm {name} cannot change, and --config differs in: {keys}; nothing has changed"
    );
    Err(Failure::new(Exit::Conflict, text).hint(&format!(
        "give the settings that `coracle fsm show {name}` lists, or copy the fsm with `coracle fsm create NEW \
         --from-snapshot FILE --config KEY=VALUE`"
    )))
}

/// Prints the non-default limits that `wanted` omits, because removing `--limit` from a script does not reset them.
fn report_kept_limits(current: &FsmInfo, wanted: &BTreeMap<String, u64>) {
    let defaults = Vec::from_iter(
        Limits::default()
            .by_name()
            .chain(new_fsm_limits().by_name()),
    );
    let kept = current.limits.iter().filter(|(limit, value)| {
        !wanted.contains_key(*limit) && !defaults.contains(&(limit.as_str(), **value))
    });
    let kept = list_limits(kept);
    if !kept.is_empty() {
        console::message(&format!(
            "note: {} keeps these limits, although they were not given with --limit: {kept}",
            current.name
        ));
    }
}

fn list_limits<'a>(limits: impl Iterator<Item = (&'a String, &'a u64)>) -> String {
    let pairs = limits.map(|(limit, value)| format!("{}={value}", Limits::public_name(limit)));
    Vec::from_iter(pairs).join(" ")
}
