//! `coracle config`: shows and changes the settings of running nodes.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use serde_json::Value;

use super::{Failure, Global, console};
use coracle_node::config::parse_value;

#[derive(Debug, Subcommand)]
#[command(after_help = "\
A change persists across restarts and overrides the configuration file until you remove it with `unset`.
docs/reference/configuration.md explains every setting.

Examples:
  coracle config show --origin
  coracle config show log.level raft.
  coracle config set log.level debug
  coracle config set raft.heartbeat_ms 50 --all-nodes")]
pub(super) enum Config {
    /// Show the settings of the contacted node
    Show(Show),
    /// Change a setting while the node runs
    Set(Set),
    /// Undo a change, and use the value of the configuration file again
    Unset(Unset),
}

#[derive(Debug, Args)]
pub(super) struct Show {
    /// The settings to show, e.g. log.level, or a prefix such as `log.` [default: all]
    keys: Vec<String>,
    /// Also show where each value comes from: default, file or runtime
    #[arg(long)]
    origin: bool,
    /// Show only settings that can change while the node runs
    #[arg(long)]
    hot: bool,
}

#[derive(Debug, Args)]
pub(super) struct Set {
    /// The setting, e.g. log.level
    key: String,
    /// The new value
    #[arg(allow_hyphen_values = true)]
    value: String,
    /// Change every node of the cluster, not only the contacted node
    #[arg(long)]
    all_nodes: bool,
}

#[derive(Debug, Args)]
pub(super) struct Unset {
    /// The setting
    key: String,
    /// Change every node of the cluster, not only the contacted node
    #[arg(long)]
    all_nodes: bool,
}

impl Config {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Show(show) => show.run(global).await,
            Self::Set(set) => {
                let value = serde_json::to_value(parse_value(&set.value));
                let value = value.map_err(|e| Failure::usage(e.to_string()))?;
                change(global, &set.key, value, set.all_nodes).await
            }
            Self::Unset(unset) => change(global, &unset.key, Value::Null, unset.all_nodes).await,
        }
    }
}

impl Show {
    async fn run(&self, global: &Global) -> Result<(), Failure> {
        let mut view = global.node_client()?.config().await?;
        let known = |key: &String| {
            view.settings
                .iter()
                .any(|setting| key_matches(&setting.key, key))
        };
        if let Some(key) = self.keys.iter().find(|key| !known(key)) {
            return Err(Failure::usage(format!(
                "unknown setting {key:?}: see `coracle config show`"
            )));
        }
        view.settings.retain(|setting| {
            let requested = self.keys.iter().any(|key| key_matches(&setting.key, key));
            (requested || self.keys.is_empty()) && (setting.hot || !self.hot)
        });
        if global.json() {
            return console::json(&view);
        }
        let mut head = vec!["SETTING", "VALUE"];
        if self.origin {
            head.extend(["ORIGIN", "HOT"]);
        }
        let mut rows = vec![head.into_iter().map(str::to_owned).collect()];
        for setting in view.settings {
            let mut row = vec![setting.key, setting.value.to_string()];
            if self.origin {
                let hot = if setting.hot { "yes" } else { "no" };
                row.extend([setting.origin, hot.to_owned()]);
            }
            rows.push(row);
        }
        console::data(&console::table(&rows))
    }
}

/// Returns whether `key` equals `requested`, or starts with it if `requested` ends with a dot.
fn key_matches(key: &str, requested: &str) -> bool {
    key == requested || requested.ends_with('.') && key.starts_with(requested)
}

async fn change(global: &Global, key: &str, value: Value, all_nodes: bool) -> Result<(), Failure> {
    let set = BTreeMap::from([(key.to_owned(), value)]);
    let changed = global.node_client()?.set_config(set, all_nodes).await?;
    if global.json() {
        console::json(&changed)?;
    } else {
        for node in changed.nodes.iter().filter(|node| node.ok) {
            console::data(&format!("n{} {key}", node.node))?;
        }
    }
    let failed: Vec<String> = changed
        .nodes
        .iter()
        .filter_map(|node| Some(format!("n{}: {}", node.node, node.error.as_ref()?)))
        .collect();
    if failed.is_empty() {
        return Ok(());
    }
    Err(Failure::other(format!(
        "the setting was not changed on all nodes: {}; run the same command again to retry",
        failed.join("; ")
    )))
}
