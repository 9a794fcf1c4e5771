//! `coracle fsm create`: creates one fsm, empty or from a saved snapshot.

use std::path::{Path, PathBuf};

use clap::Args;
use coracle_client::{
    Client, ClientError, Code, CreateFsm, CreateOptions, DigestHex, FsmInfo, FsmToCreate,
    FsmToRestore, MAX_INDEX_ABOVE, Outcome, Restore, RestoreFsms, check_fsm_name,
};

use super::{FsmOptions, resolve};
use crate::failure::Exit;
use crate::restore::awaiting;
use crate::restore::links::warn_about_held_links;
use crate::restore::operation::{self, Attempt};
use crate::restore::single;
use crate::snapshot::SnapshotMetadata;
use crate::{Failure, console, progress, snapshot};

#[derive(Debug, Args)]
#[command(after_help = "\
Waits until the fsm is serving requests. If PLUGIN is a file, it is uploaded first. A snapshot may come from
another cluster. If you omit PLUGIN, this cluster must already have the plugin that wrote the snapshot.

The log of an fsm created from a snapshot starts above the current time in microseconds, so that fencing
tokens keep increasing, even if some were issued after the snapshot was taken. --index-above chooses
another start.

Examples:
  coracle fsm create kv kv.wasm
  coracle fsm create orders shop.wasm --replicas 3
  coracle fsm create kv2 --from-snapshot kv.snapshot
  coracle fsm create locks --from-snapshot locks.snapshot --index-above 1000000000
  coracle fsm create jobs queue.wasm --config retries=3 --limit memory_bytes=67108864")]
pub(crate) struct Create {
    /// The name of the new fsm: a-z, 0-9, '-', '_', beginning with a letter
    name: String,
    /// The plugin: a file, or the name, digest or digest prefix of an uploaded plugin
    #[arg(value_name = "PLUGIN", required_unless_present_any = ["from_snapshot", "former_plugin"])]
    plugin: Option<PathBuf>,
    #[arg(
        long = "plugin",
        value_name = "PLUGIN",
        hide = true,
        conflicts_with = "plugin"
    )]
    former_plugin: Option<PathBuf>,
    /// Start with the state of a saved snapshot; the plugin, config and limits default to the snapshot's
    #[arg(long, value_name = "FILE")]
    from_snapshot: Option<PathBuf>,
    /// Start the log above this index, if it is higher than the snapshot's index; at most 2^52
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(..=MAX_INDEX_ABOVE))]
    index_above: Option<u64>,
    #[command(flatten)]
    properties: FsmOptions,
}

/// The result of creating an fsm.
struct Created {
    info: FsmInfo,
    /// A warning, if the log could not start above the requested index.
    low_index: Option<String>,
}

/// The fsm into which a snapshot is restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    /// An existing fsm. It receives the state only if an interrupted attempt left it behind.
    Existing,
    /// A new fsm that serves nothing until it has the state.
    Awaiting,
    /// A new fsm that serves requests immediately, because the cluster cannot make it wait for the restore.
    Serving,
}

impl Create {
    pub(super) fn restores(&self) -> bool {
        self.from_snapshot.is_some()
    }

    pub(super) async fn run(&self, client: &Client) -> Result<FsmInfo, Failure> {
        let mut spec = self.properties.spec()?;
        check_fsm_name(&self.name).map_err(|e| Failure::usage(e.to_string()))?;
        let plugin = self.plugin.as_deref().or(self.former_plugin.as_deref());
        match (&self.from_snapshot, plugin) {
            (Some(file), plugin) => self.create_from(client, file, plugin, spec).await,
            (None, Some(plugin)) => {
                spec.plugin = resolve(client, plugin).await?;
                let index = self.index_above.unwrap_or(0);
                let Created { info, low_index } = self.create_above(client, &spec, index).await?;
                low_index
                    .iter()
                    .for_each(|warning| console::message(warning));
                Ok(info)
            }
            (None, None) => Err(Failure::usage("specify a plugin")),
        }
    }

    /// Creates the fsm with a log that starts above `index`. If the cluster cannot do that, for example because a node
    /// runs an earlier release, the log starts at 1 and the result contains a warning.
    async fn create_above(
        &self,
        client: &Client,
        spec: &CreateFsm,
        index: u64,
    ) -> Result<Created, Failure> {
        let name = &self.name;
        let label = format!("creating fsm {name}");
        let mut options = CreateOptions::default();
        options.replicas = self.properties.replicas;
        options.index_above = (index > 0).then_some(index);
        let created = client.create_fsm_with(name, spec, options);
        let why = match progress::during(&label, created).await {
            // Retry without the index. If the error has another cause, the second attempt fails too.
            Err(ClientError::Problem(problem))
                if index > 0 && matches!(problem.code, Code::Conflict | Code::BadRequest) =>
            {
                problem.detail
            }
            created => {
                let (info, low_index) = (created?, None);
                return Ok(Created { info, low_index });
            }
        };
        options.index_above = None;
        let info = progress::during(&label, client.create_fsm_with(name, spec, options)).await?;
        let low_index = Some(format!(
            "warning: the log index of {name} does not begin above {index}, so fencing tokens may repeat: \
             {why}\nTo prevent that, wait until all nodes are up and run this release. Then {}.",
            snapshot::raise_index_advice(name, index)
        ));
        Ok(Created { info, low_index })
    }

    /// Creates the target of a restore. If the cluster supports it, the fsm serves nothing until it is restored.
    async fn create_target(
        &self,
        client: &Client,
        spec: &CreateFsm,
        index: u64,
        existed: bool,
    ) -> Result<(Created, Target), Failure> {
        let name = &self.name;
        let created = awaiting::create(client, name, spec, index, self.properties.replicas);
        let (created, target) =
            match progress::during(&format!("creating fsm {name}"), created).await? {
                Ok(info) => {
                    let low_index = None;
                    (Created { info, low_index }, Target::Awaiting)
                }
                Err(warning) => {
                    let created = self.create_above(client, spec, index).await?;
                    if !existed {
                        console::message(&warning);
                    }
                    (created, Target::Serving)
                }
            };
        Ok((created, if existed { Target::Existing } else { target }))
    }

    /// Creates the fsm and restores the snapshot before any command is applied.
    async fn create_from(
        &self,
        client: &Client,
        file: &Path,
        plugin: Option<&Path>,
        mut spec: CreateFsm,
    ) -> Result<FsmInfo, Failure> {
        let (name, image) = (&self.name, snapshot::inspect(file)?);
        image.note_other_name(name);
        if spec.config.is_empty() {
            spec.config = image.config.clone();
        }
        let takes_saved_limits = self.properties.limits.is_empty();
        if takes_saved_limits {
            spec.limits = image.limits();
        }
        spec.plugin = match plugin {
            Some(plugin) => resolve(client, plugin).await?,
            None => known_plugin(client, image.plugin).await?,
        };
        snapshot::upload_file(client, file, &image).await?;
        let created = self.create_and_restore(client, (file, &image), &spec).await;
        let info = match (created, image.lower_limits().filter(|_| takes_saved_limits)) {
            (Err(refused), Some(limits)) if refused.has_code(Code::BadRequest) => {
                let spec = CreateFsm { limits, ..spec };
                let info = self
                    .create_and_restore(client, (file, &image), &spec)
                    .await?;
                console::message(&format!(
                    "warning: the snapshot's limits exceeded the cluster's maximums and were lowered: see \
                     `coracle fsm limits {name}`"
                ));
                info
            }
            (created, _) => created?,
        };
        warn_about_held_links(client, name).await;
        Ok(info)
    }

    /// Creates and restores the fsm atomically. Returns false if the cluster lacks the feature `operations`.
    async fn create_atomically(
        &self,
        client: &Client,
        image: &SnapshotMetadata,
        spec: &CreateFsm,
        index: u64,
    ) -> Result<bool, Failure> {
        let mut create = FsmToCreate::new(spec.clone(), index);
        (create.replicas, create.exact_replicas) = (self.properties.replicas, true);
        let mut target = FsmToRestore::new(&self.name, image.digest);
        target.create = Some(create);
        let mut request = RestoreFsms::default();
        request.fsms.push(target);
        let Attempt::Ended(ended) = operation::restore(client, &request, image.bytes).await? else {
            return Ok(false);
        };
        operation::error_of(&ended).map_or(Ok(true), |error| {
            Err(Failure::from(error).for_removed_fsm(&self.name))
        })
    }

    /// Creates and restores the fsm. Uses separate steps only if the fsm exists or the cluster lacks the feature
    /// `operations`, which provides atomic restores.
    async fn create_and_restore(
        &self,
        client: &Client,
        (file, image): (&Path, &SnapshotMetadata),
        spec: &CreateFsm,
    ) -> Result<FsmInfo, Failure> {
        let wanted = self.index_above.map_or_else(|| image.unused_index(), Ok)?;
        let (name, index) = (&self.name, image.index.max(wanted));
        let existed = client
            .list_fsms()
            .await?
            .fsms
            .iter()
            .any(|fsm| fsm.name == *name);
        if !existed && self.create_atomically(client, image, spec, index).await? {
            return client.get_fsm(name).await.map_err(|error| {
                Failure::new(
                    Exit::TimedOut,
                    format!(
                        "{name} was created and restored, but its status cannot be fetched: {error}"
                    ),
                )
            });
        }
        let (created, target) = self.create_target(client, spec, index, existed).await?;
        self.enforce_replica_count(client, target).await?;
        let restore = Restore {
            image: image.digest,
            fresh: true,
        };
        let restored = single::restore(client, (name, created.info.group), restore, image.bytes);
        if let Err(error) = restored.await? {
            return Err(clean_up(client, (name, target), file, error).await);
        }
        created
            .low_index
            .iter()
            .for_each(|warning| console::message(warning));
        // Fetch the status again, because `created.info` predates the restore.
        Ok(client.get_fsm(name).await.unwrap_or(created.info))
    }

    /// Sets the replica count explicitly, so that the cluster rejects a count that its rules do not allow. Creating an
    /// fsm for a restore would silently use the nearest allowed count.
    async fn enforce_replica_count(&self, client: &Client, target: Target) -> Result<(), Failure> {
        if let Some(count) = self.properties.replicas
            && let Err(error) = client.set_replicas(&self.name, count).await
        {
            let is_new = target != Target::Existing && error.outcome() == Outcome::NotApplied;
            let failure = Failure::from(error);
            if is_new
                && !failure.is_outage()
                && !awaiting::remove_if_awaiting(client, &self.name).await?
            {
                return Err(with_fsm_kept_hint(failure, &self.name));
            }
            return Err(failure);
        }
        Ok(())
    }
}

/// Returns `digest`, the plugin that wrote a snapshot, or fails if the cluster does not have that plugin.
async fn known_plugin(client: &Client, digest: DigestHex) -> Result<DigestHex, Failure> {
    let known = client.list_plugins().await?.plugins;
    if known.iter().any(|plugin| plugin.digest == digest) {
        return Ok(digest);
    }
    let text = format!(
        "the snapshot was written by plugin {digest}, which this cluster does not have: upload it with \
         `coracle plugin add FILE`, or specify another plugin"
    );
    Err(Failure::new(Exit::NotFound, text))
}

fn with_fsm_kept_hint(failure: Failure, name: &str) -> Failure {
    failure.then(&format!(
        "fsm {name} was not removed, because it may already contain data: check `coracle fsm show {name}`, and \
         run `coracle fsm remove {name}` if it is unused"
    ))
}

/// Removes a new fsm after a failed restore, unless that could lose data. Returns the failure to report.
async fn clean_up(
    client: &Client,
    (name, target): (&str, Target),
    file: &Path,
    error: ClientError,
) -> Failure {
    if error.outcome() != Outcome::NotApplied {
        return error.into();
    }
    let failure = Failure::from(error);
    if target != Target::Existing {
        return match awaiting::remove_if_awaiting(client, name).await {
            Ok(true) => failure.for_removed_fsm(name),
            Ok(false) | Err(_) => with_fsm_kept_hint(failure, name),
        };
    }
    // Do not suggest overwriting the fsm after an outage, which reveals nothing about its state.
    if failure.is_outage() {
        return failure;
    }
    let text = format!(
        "fsm {name} already exists and was not changed: {}; choose another name, or overwrite its state with \
         `coracle snapshot restore {name} {}`",
        failure.message(),
        file.display()
    );
    Failure::new(Exit::Conflict, text)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use coracle_client::{AWAITING_RESTORE, Problem};
    use serde_json::json;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// Cleans up after a restore that has failed with `code`, at a node that shows `kv` in this exact state. Returns
    /// the failure, and whether the fsm was removed.
    async fn run_clean_up(
        target: Target,
        code: Code,
        exact_state: Option<&str>,
    ) -> (Failure, bool) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let state = exact_state.map_or("running", |_| "waiting");
        let mut fsm =
            json!({ "name": "kv", "group": 9, "plugin": DigestHex([0; 32]), "state": state });
        if let Some(word) = exact_state {
            fsm["exact_state"] = word.into();
        }
        let (body, requests) = (fsm.to_string(), Arc::new(Mutex::new(Vec::new())));
        let seen = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let mut lines = BufReader::new(stream).lines();
                while let Some(line) = lines
                    .next_line()
                    .await
                    .unwrap()
                    .filter(|line| !line.is_empty())
                {
                    seen.lock().unwrap().push(line);
                }
                let length = body.len();
                let response = format!(
                    "HTTP/1.1 200 OK\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
                );
                lines
                    .into_inner()
                    .write_all(response.as_bytes())
                    .await
                    .unwrap();
            }
        });
        let client = Client::builder(vec![endpoint.parse().unwrap()])
            .build()
            .unwrap();
        let error = ClientError::Problem(Box::new(Problem::new(code, "no")));

        let failure = clean_up(&client, ("kv", target), Path::new("file"), error).await;

        let is_removed = requests
            .lock()
            .unwrap()
            .iter()
            .any(|line| line.starts_with("DELETE /v1/fsms/kv/restore "));
        (failure, is_removed)
    }

    #[tokio::test]
    async fn a_new_fsm_that_still_waits_goes_when_its_restore_fails() {
        let (failure, is_removed) = run_clean_up(
            Target::Awaiting,
            Code::RestoreFailed,
            Some(AWAITING_RESTORE),
        )
        .await;
        assert_eq!((failure.exit, is_removed), (Exit::Refused, true));
    }

    #[tokio::test]
    async fn a_new_fsm_stays_if_another_run_or_a_client_may_have_given_it_a_state() {
        for target in [Target::Awaiting, Target::Serving] {
            let (failure, is_removed) = run_clean_up(target, Code::RestoreFailed, None).await;
            assert_eq!((failure.exit, is_removed), (Exit::Refused, false));
        }
    }

    #[tokio::test]
    async fn an_outage_is_no_reason_to_replace_the_state_of_an_existing_fsm() {
        for (code, exit) in [
            (Code::Unavailable, Exit::Unavailable),
            (Code::RestoreFailed, Exit::Conflict),
        ] {
            let (failure, is_removed) = run_clean_up(Target::Existing, code, None).await;
            assert_eq!((failure.exit, is_removed), (exit, false));
            assert_eq!(
                failure.message().contains("snapshot restore"),
                exit == Exit::Conflict
            );
        }
    }
}
