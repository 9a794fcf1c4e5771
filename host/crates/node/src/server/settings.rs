//! Runtime settings. Changes are persisted in the data directory and override the configuration file after a restart.

pub(super) mod file;
pub(super) mod required;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use anyhow::Context as _;
use coracle_contract::Limits;
use coracle_driver::NodeConfig;
use coracle_driver::fsm::WorkerOptions;
use coracle_proto::NodeId;
use tokio::sync::watch;
use toml::Value;

use self::file::{FILE, SettingsFile};
use crate::api::http;
use crate::config::{Config, SettingError, is_hot};

/// Controls the log level of this process.
#[derive(Clone)]
pub struct LogControl {
    set: Arc<SetLevel>,
    /// Whether the environment overrides the file's `log.level`.
    #[doc(hidden)]
    pub ignores_file: bool,
}

type SetLevel = dyn Fn(&str) -> Result<(), String> + Send + Sync;

impl LogControl {
    /// Creates a control from a callback that takes a level or filter directives.
    pub fn new(set: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static) -> Self {
        Self {
            set: Arc::new(set),
            ignores_file: false,
        }
    }

    /// Creates a control that rejects changes, for a process whose logging the node does not own.
    pub fn none() -> Self {
        Self::new(|_| {
            Err(
                "cannot change the log level: the node does not control this process's logging"
                    .to_owned(),
            )
        })
    }
}

impl fmt::Debug for LogControl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogControl")
    }
}

/// Why a setting was not changed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ChangeError {
    /// The key or value is invalid.
    #[error(transparent)]
    Setting(#[from] SettingError),
    /// The change could not be applied.
    #[error("{key}: {reason}")]
    Refused {
        /// The setting.
        key: String,
        /// The reason for the failure.
        reason: String,
    },
    /// The change could not be persisted.
    #[error("cannot save the change in {FILE}: {0}")]
    Persist(io::Error),
}

/// The result of reloading the configuration file.
#[derive(Debug)]
pub(super) struct Reloaded {
    pub(super) config: Arc<Config>,
    /// The settings whose value changed.
    pub(super) changed: BTreeSet<String>,
    /// The settings whose effective value differs from the file.
    pub(super) ignored: BTreeSet<String>,
}

/// The node's effective settings.
#[derive(Debug)]
pub(super) struct Settings {
    /// The configuration as read at startup.
    pub(super) file: Config,
    /// The startup configuration, with the hot settings from the latest reload.
    reread: Mutex<Config>,
    current: watch::Sender<Arc<Config>>,
    http: watch::Sender<http::HttpLimits>,
    changes: Mutex<BTreeMap<String, Value>>,
    kept: Arc<SettingsFile>,
    log: LogControl,
}

impl Settings {
    /// Applies the persisted runtime overrides on top of `file`.
    pub(super) fn open(
        file: Config,
        kept: Arc<SettingsFile>,
        log: LogControl,
    ) -> anyhow::Result<Self> {
        let changes = kept.contents().changes;
        let current = merge(&file, &changes).with_context(|| {
            format!("invalid {FILE} in the data directory: correct or remove the file")
        })?;
        if current.log.level != file.log.level {
            // This fails harmlessly if the node does not own the process's logging.
            let _ = (log.set)(&current.log.level);
        }
        Ok(Self {
            http: watch::Sender::new(current.limits.http()),
            current: watch::Sender::new(Arc::new(current)),
            reread: Mutex::new(file.clone()),
            file,
            changes: Mutex::new(changes),
            kept,
            log,
        })
    }

    /// Returns the current settings.
    pub(super) fn get(&self) -> Arc<Config> {
        Arc::clone(&self.current.borrow())
    }

    /// Subscribes to changes of the settings.
    pub(super) fn watch(&self) -> watch::Receiver<Arc<Config>> {
        self.current.subscribe()
    }

    /// Subscribes to changes of the HTTP limits.
    pub(super) fn http(&self) -> watch::Receiver<http::HttpLimits> {
        self.http.subscribe()
    }

    /// Whether `took` reaches the slow command threshold.
    pub(super) fn is_slow(&self, took: Duration) -> bool {
        let threshold = self.current.borrow().metrics.slow_command_ms;
        threshold > 0 && took >= Duration::from_millis(threshold)
    }

    /// Returns the checkpoint and freeze thresholds for workers.
    pub(super) fn worker_options(&self) -> WorkerOptions {
        let current = self.current.borrow();
        WorkerOptions {
            checkpoint_entries: current.snapshot.entries,
            checkpoint_bytes: current.snapshot.bytes,
            ..WorkerOptions::default().freezing_after(self.file.snapshot.freeze_bytes)
        }
    }

    /// Returns the idle time after which an fsm sleeps. Zero disables sleep.
    pub(super) fn sleep_after(&self) -> Duration {
        Duration::from_millis(self.file.snapshot.sleep_after_ms)
    }

    /// Returns the minimum interval between background checks of an fsm. Zero disables them.
    pub(super) fn check_interval(&self) -> Duration {
        Duration::from_millis(self.file.snapshot.check_interval_ms)
    }

    /// Returns the default fsm limits: the configured defaults on top of `built_in`.
    pub(super) fn default_limits(&self, built_in: Limits) -> Limits {
        let limits = self.file.defaults_on(built_in);
        limits.expect("invariant: the names were checked when the file was read")
    }

    /// Returns the runtime overrides.
    pub(super) fn changed(&self) -> BTreeMap<String, Value> {
        self.changes().clone()
    }

    /// Returns the settings that a [`change`](Self::change) would put in force, or `None` if they are invalid.
    pub(super) fn preview(&self, wanted: &BTreeMap<String, Option<Value>>) -> Option<Config> {
        let mut next = self.changed();
        next.retain(|key, _| !wanted.contains_key(key));
        next.extend(
            wanted
                .iter()
                .filter_map(|(key, value)| Some((key.clone(), value.clone()?))),
        );
        merge(&self.reread(), &next).ok()
    }

    /// Atomically sets or clears (`None`) overrides, and persists them before publishing them. Returns the new
    /// configuration for the consensus core.
    pub(super) fn change(
        &self,
        wanted: &BTreeMap<String, Option<Value>>,
    ) -> Result<Arc<Config>, ChangeError> {
        let mut changes = self.changes();
        let mut next = changes.clone();
        for (key, value) in wanted {
            match value {
                Some(value) => next.insert(key.clone(), value.clone()),
                None => {
                    let default = self.file.settings().remove(key);
                    self.file
                        .with_setting(key, default.as_ref().unwrap_or(&Value::Integer(0)))?;
                    next.remove(key)
                }
            };
        }
        let config = merge(&self.reread(), &next)?;
        self.set_level(&config)?;
        self.kept
            .update(|contents| contents.changes.clone_from(&next))
            .map_err(ChangeError::Persist)?;
        *changes = next;
        Ok(self.publish(config))
    }

    /// Atomically applies the hot settings of `new`. Runtime overrides still take precedence.
    pub(super) fn reload(&self, new: &Config) -> Result<Reloaded, ChangeError> {
        let changes = self.changes();
        let mut hot = new.settings();
        hot.retain(|key, _| is_hot(key) && !(self.log.ignores_file && key == "log.level"));
        let mut base = merge(&self.file, &hot)?;
        base.named.retain(|key| !is_hot(key));
        base.named
            .extend(new.named.iter().filter(|key| is_hot(key)).cloned());
        let config = merge(&base, &changes)?;
        self.set_level(&config)?;
        let changed = differences(&self.get(), &config);
        *self.reread() = base;
        Ok(Reloaded {
            changed,
            ignored: differences(&config, new),
            config: self.publish(config),
        })
    }

    fn set_level(&self, config: &Config) -> Result<(), ChangeError> {
        if config.log.level == self.get().log.level {
            return Ok(());
        }
        (self.log.set)(&config.log.level).map_err(|reason| ChangeError::Refused {
            key: "log.level".into(),
            reason,
        })
    }

    fn publish(&self, config: Config) -> Arc<Config> {
        let config = Arc::new(config);
        self.http.send_replace(config.limits.http());
        self.current.send_replace(Arc::clone(&config));
        config
    }

    fn reread(&self) -> MutexGuard<'_, Config> {
        self.reread.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn changes(&self) -> MutexGuard<'_, BTreeMap<String, Value>> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Derives the consensus configuration from the node's settings.
pub(super) fn node_config(config: &Config) -> NodeConfig {
    let size = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
    let default = NodeConfig::new(NodeId(config.node));
    NodeConfig {
        raft: coracle_proto::Config {
            election_timeout: config.raft.election_timeout(),
            heartbeat_interval: config.raft.heartbeat_interval(),
            max_inflight_appends: size(config.raft.max_inflight_appends),
            max_inflight_bytes: size(config.raft.max_inflight_bytes),
            max_uncommitted_bytes: size(config.raft.max_uncommitted_bytes),
            clock_drift: Duration::from_millis(config.raft.clock_drift_ms),
            quiesce_after: config.raft.quiesce_after,
            ..default.raft
        },
        commit_zones: size(config.raft.commit_zones),
        max_command_bytes: size(config.limits.command_bytes),
        max_queued_commands: size(config.limits.queued_commands),
        max_queued_bytes: size(config.limits.queued_bytes),
        retained_entries: config.snapshot.retained_entries,
        retained_bytes: config.snapshot.retained_bytes,
        ..default
    }
}

fn differences(one: &Config, other: &Config) -> BTreeSet<String> {
    let (one, other) = (one.settings(), other.settings());
    let keys = one.keys().chain(other.keys());
    keys.filter(|key| one.get(*key) != other.get(*key))
        .cloned()
        .collect()
}

fn merge(file: &Config, changes: &BTreeMap<String, Value>) -> Result<Config, SettingError> {
    // A setting may be valid only after another one. Retry, so that the order does not matter.
    let mut left: Vec<_> = changes.iter().collect();

    let mut config = file.clone();
    loop {
        let before = left.len();
        let mut refused = None;
        left.retain(|(key, value)| match config.with_setting(key, value) {
            Ok(next) => {
                config = next;
                false
            }
            Err(error) => {
                refused = Some(error);
                true
            }
        });
        match refused {
            None => return Ok(config),
            Some(error) if left.len() == before => return Err(error),
            Some(_) => {}
        }
    }
}

#[cfg(feature = "fuzzing")]
#[path = "../../../../../tests/fuzz/entries/settings.rs"]
pub(super) mod fuzzing;

#[cfg(test)]
mod tests {
    use std::path::Path;

    use coracle_doubles::disk::{Fault, MemoryDisk};
    use coracle_driver::Disk;
    use coracle_driver::features::Feature;

    use super::required::RequiredFeatures;
    use super::*;
    use crate::config::parse_value;

    fn config() -> Config {
        let text = r#"cluster = "blue"
node = 1
data_dir = "data"
listen = { quic = "127.0.0.1:7400", http = "127.0.0.1:7401" }
tls = { cert = "a", key = "b", ca = "c" }
peers = [{ id = 1, quic = "127.0.0.1:7400", http = "127.0.0.1:7401" }]
"#;
        Config::parse(text, Path::new("c.toml")).unwrap()
    }

    fn open(disk: &Arc<dyn Disk>) -> Settings {
        let kept = SettingsFile::open(Arc::clone(disk)).unwrap();
        Settings::open(config(), kept, LogControl::none()).unwrap()
    }

    fn change(pairs: &[(&str, Option<&str>)]) -> BTreeMap<String, Option<Value>> {
        let pairs = pairs.iter();
        pairs
            .map(|(key, value)| ((*key).to_owned(), value.map(parse_value)))
            .collect()
    }

    #[test]
    fn a_change_outlives_a_restart_until_it_is_taken_back() {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
        let wanted = change(&[("snapshot.entries", Some("5"))]);
        open(&disk).change(&wanted).unwrap();

        let restarted = open(&disk);
        assert_eq!(restarted.get().snapshot.entries, 5);
        assert_eq!(restarted.worker_options().checkpoint_entries, 5);
        restarted
            .change(&change(&[("snapshot.entries", None)]))
            .unwrap();
        assert_eq!(open(&disk).get().snapshot.entries, 100_000);
    }

    #[test]
    fn a_folder_opens_only_with_a_release_that_has_its_features() {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
        let needs = || RequiredFeatures::open(SettingsFile::open(Arc::clone(&disk)).unwrap());
        needs().unwrap().add(&Feature::names()).unwrap();
        let settings = open(&disk);
        assert!(settings.changed().is_empty());

        let mut beside = RequiredFeatures::open(Arc::clone(&settings.kept)).unwrap();
        beside.add(&["timers".to_owned()].into()).unwrap();
        let wanted = change(&[("snapshot.entries", Some("5"))]);
        settings.change(&wanted).unwrap();

        let error = needs().unwrap_err();
        assert!(error.to_string().contains("\"timers\""), "{error}");
    }

    #[test]
    fn a_disk_that_fails_is_not_taken_for_one_without_changes() {
        let memory = MemoryDisk::new();
        let disk: Arc<dyn Disk> = Arc::new(memory.clone());
        let wanted = change(&[("snapshot.entries", Some("5"))]);
        open(&disk).change(&wanted).unwrap();

        for fault in [Fault::Crash, Fault::Read] {
            memory.fail_after(0, fault);
            if fault == Fault::Crash {
                disk.sync_dir(Path::new("")).unwrap_err();
            }
            let error = SettingsFile::open(Arc::clone(&disk)).unwrap_err();
            assert!(format!("{error:#}").contains("settings.toml"), "{error:#}");
            memory.restart();
        }
        assert_eq!(open(&disk).get().snapshot.entries, 5);
    }

    #[test]
    fn several_change_together_or_not_at_all() {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
        let settings = open(&disk);
        let together = change(&[
            ("raft.election_timeout_ms", Some("150")),
            ("raft.heartbeat_ms", Some("40")),
        ]);
        settings.change(&together).unwrap();
        assert_eq!(settings.get().raft.election_timeout_ms, 150);

        let half = change(&[
            ("raft.heartbeat_ms", Some("10")),
            ("storage.cache_bytes", Some("1")),
        ]);
        settings.change(&half).unwrap_err();
        assert_eq!(settings.get().raft.heartbeat_ms, 40);
    }

    #[test]
    fn a_log_that_is_not_the_nodes_own_keeps_its_level() {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
        let settings = open(&disk);
        let error = settings
            .change(&change(&[("log.level", Some("trace"))]))
            .unwrap_err();
        assert!(error.to_string().starts_with("log.level"), "{error}");
        assert_eq!(settings.get().log.level, "info");
    }
}
