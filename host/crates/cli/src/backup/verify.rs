//! `coracle backup verify`: checks backups by restoring them in this process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use clap::Args;
use coracle_backup::Hash;
use coracle_contract::{Machines, printable};
use coracle_driver::backups::VerificationStatus;
use coracle_runtime::{Engine, SolePlugin};
use serde_json::json;
use tokio::runtime::Handle;

use super::list::damage_reason;
use super::selection::{BackupSelector, warn_about_stray_files};
use crate::progress::{Progress, Unit};
use crate::replay::replica::{engine, run_on_plugin_thread};
use crate::{Failure, Global, console};
use coracle_node::backup::BackupError;
use coracle_node::backup::catalog::{Contents, Wanted};
use coracle_node::backup::saved::{Saved, SavedFsm};
use coracle_node::backup::verify::{Scratch, Verdict, Verifier};

/// The maximum number of compiled plugins that are cached across fsms and backups.
const MAX_STAGED: usize = 8;

const DAMAGED_FILE_HINT: &str = "the next backup rewrites damaged files where possible";

const DAMAGED_MANIFEST_HINT: &str = "later backups cannot repair a damaged manifest: remove its backup with \
     `coracle backup prune` and --id";

#[derive(Debug, Args)]
#[command(after_help = "\
Reads the whole backup, compiles each plugin, and starts it with the saved state. The plugin's memory is then
compared with the digest that the cluster computed. This needs twice the memory of the largest fsm.

The results are stored with the backups, so that the next backup rewrites damaged files and pruning keeps the
newest backup that is known to be restorable.

Examples:
  coracle backup verify backups
  coracle backup verify backups --all")]
pub(super) struct Verify {
    #[command(flatten)]
    choice: BackupSelector,
    /// Check the files of all backups, restore each backup that is not verified yet, and report damaged backups
    #[arg(long, conflicts_with_all = ["id", "tenant", "fsm"])]
    all: bool,
}

impl Verify {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let contents = self.choice.place.contents().await?;
        match self.all {
            true => verify_all(global, contents, self.choice.cluster.as_deref()).await,
            false => self.verify_one(global, contents).await,
        }
    }

    async fn verify_one(&self, global: &Global, contents: Contents) -> Result<(), Failure> {
        let (wanted, repository) = (self.choice.wanted(), contents.repository.clone());
        let id = contents.choose(&wanted)?.listing.id.clone();
        let saved = match self.choice.among(&contents).await {
            Ok(saved) => Some(saved),
            // The verification below hits the same error and records it.
            Err(BackupError::Repository(_) | BackupError::Unusable { .. }) => None,
            Err(error) => return Err(error.into()),
        };
        let (backup_id, scope, bytes) = (
            id.clone(),
            wanted.scope.clone(),
            saved.as_ref().map(Saved::bytes),
        );
        let verdict = with_local_verifier(contents, bytes, move |verifier| {
            Ok(verifier.verify(&backup_id, scope))
        })
        .await?;
        warn_if_not_recorded(verdict.unnoted.as_ref());
        let fsms = match verdict.fsms {
            Ok(fsms) => fsms,
            Err(error) => {
                let instead = Contents::of(&repository).await?.instead(&wanted);
                return Err(Failure::from(error).hint(&format!("{DAMAGED_FILE_HINT}; {instead}")));
            }
        };
        if global.json() {
            console::json(&json!({ "id": id, "fsms": fsms }))?;
        } else {
            let rows = fsms.into_iter().map(|(name, found)| {
                let result = found.unverified.map(|why| format!("not compared: {why}"));
                let result = result.unwrap_or_else(|| "restored and verified".into());
                vec![name, found.index.to_string(), result]
            });
            let head = ["FSM", "INDEX", "RESULT"].map(str::to_owned).to_vec();
            console::data(&console::table(&Vec::from_iter(
                [head].into_iter().chain(rows),
            )))?;
        }
        let lacks =
            saved.and_then(|saved| super::describe_missing(&saved.missing, &saved.uncut).next());
        lacks.map_or(Ok(()), |name| {
            Err(Failure::other(format!("backup {id} lacks {name}")))
        })
    }
}

async fn verify_all(
    global: &Global,
    contents: Contents,
    cluster: Option<&str>,
) -> Result<(), Failure> {
    let (repository, all) = (
        contents.repository.clone(),
        contents.catalog.backups().iter().rev(),
    );
    let ids = Vec::from_iter(
        all.filter(|backup| Contents::is_named(&backup.owner, cluster))
            .map(|backup| backup.listing.id.clone()),
    );
    if ids.is_empty() && contents.survey.unread.is_empty() {
        let cluster = cluster.map(str::to_owned);
        contents.choose(&Wanted {
            cluster,
            ..Wanted::default()
        })?;
    }
    warn_about_stray_files(&contents);
    let mut chunks = BTreeSet::new();
    for id in &ids {
        match repository.manifest(id).await {
            Ok(manifest) => chunks.extend(manifest.chunks()),
            // The backup was pruned concurrently.
            Err(coracle_backup::Error::Missing { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let progress = Progress::new("reading", Unit::Bytes, None);
    let noted = repository
        .check(chunks, &|bytes| progress.add(bytes))
        .await?;
    progress.finish();
    warn_if_not_recorded(noted.err().as_ref());
    let mut results = with_local_verifier(Contents::of(&repository).await?, None, move |verifier| {
        let contents = verifier.contents;
        let found = ids
            .iter()
            .filter_map(|id| contents.catalog.get(id).zip(contents.survey.get(id)));
        let judged = found.map(|(owned, backup)| {
            let why = match owned.listing.soundness {
                VerificationStatus::Hurt => damage_reason(backup).cloned(),
                VerificationStatus::Verified => None,
                _ => match verifier.verify(&backup.id, None) {
                    Verdict {
                        fsms: Err(error),
                        is_conclusive: false,
                        ..
                    } => {
                        return Err(Failure::from(error)
                            .at("the backup cannot be verified on this machine or with this release"));
                    }
                    verdict => verdict.fsms.err().map(|error| error.to_string()),
                },
            };
            let lacks = super::describe_missing(&backup.manifest.missing, &backup.manifest.uncut)
                .next()
                .map(|name| format!("it lacks {name}"));
            Ok((backup.id.clone(), why.or(lacks)))
        });
        judged.collect::<Result<Vec<_>, _>>()
    })
    .await?;
    results.extend(
        contents
            .survey
            .unread
            .iter()
            .map(|backup| (backup.id.clone(), Some(backup.error.to_string()))),
    );
    show_all(global, &results, contents.survey.unread.len())
}

/// Prints the results of `--all`. Each result is a backup id and its damage, if any. `unread` is the number of backups
/// whose manifest is unreadable.
fn show_all(
    global: &Global,
    results: &[(String, Option<String>)],
    unread: usize,
) -> Result<(), Failure> {
    if global.json() {
        let backups = Vec::from_iter(
            results
                .iter()
                .map(|(id, why)| json!({ "id": id, "hurt": why })),
        );
        console::json(&json!({ "backups": backups }))?;
    } else {
        let rows = results.iter().map(|(id, why)| {
            let result = why.as_ref().map(|why| format!("damaged: {why}"));
            vec![id.clone(), result.unwrap_or_else(|| "sound".into())]
        });
        let head = ["ID", "RESULT"].map(str::to_owned).to_vec();
        console::data(&console::table(&Vec::from_iter(
            [head].into_iter().chain(rows),
        )))?;
    }
    let hurt = Vec::from_iter(
        results
            .iter()
            .filter(|result| result.1.is_some())
            .map(|result| result.0.as_str()),
    );
    let Some(newest) = hurt.last() else {
        return Ok(());
    };
    let message = format!(
        "damaged backups: {} of {}, the last of them {}",
        hurt.len(),
        results.len(),
        printable(newest)
    );
    let files = (hurt.len() > unread)
        .then(|| format!("{DAMAGED_FILE_HINT}; take a backup, and verify again"));
    let manifests = (unread > 0).then(|| DAMAGED_MANIFEST_HINT.to_owned());
    let hints = Vec::from_iter(files.into_iter().chain(manifests));
    Err(Failure::other(message).hint(&hints.join("; ")))
}

fn warn_if_not_recorded(error: Option<&coracle_backup::Error>) {
    if let Some(error) = error {
        console::message(&format!(
            "warning: cannot record the result for later backups ({error}); if anything is damaged, take the \
             next backup with --read-all"
        ));
    }
}

/// Runs `work` with a verifier, on a thread whose stack is large enough for plugins. `bytes` is the total for the
/// progress bar, if known.
pub(super) async fn with_local_verifier<T: Send + 'static>(
    contents: Contents,
    bytes: Option<u64>,
    work: impl FnOnce(&mut Verifier<'_>) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let runtime = Handle::current();
    run_on_plugin_thread(move || {
        let progress = Progress::new("verifying", Unit::Bytes, bytes);
        let mut scratch = Compiler {
            engine: engine()?,
            staged: BTreeMap::new(),
        };
        let done = work(&mut Verifier {
            contents: &contents,
            scratch: &mut scratch,
            runtime: &runtime,
            progress: &|bytes| progress.add(bytes),
        });
        progress.finish();
        done
    })
    .await
}

struct Compiler {
    engine: Arc<Engine>,
    staged: BTreeMap<Hash, Arc<SolePlugin>>,
}

impl Scratch for Compiler {
    fn machines(
        &mut self,
        (_, fsm): (&str, &SavedFsm),
        file: &Bytes,
    ) -> Result<Option<Arc<dyn Machines>>, String> {
        if let Some(plugin) = self.staged.get(&fsm.plugin()) {
            return Ok(Some(Arc::clone(plugin) as _));
        }
        if self.staged.len() >= MAX_STAGED {
            self.staged.clear();
        }
        let plugin = SolePlugin::stage(Arc::clone(&self.engine), file.to_vec());
        let plugin = Arc::new(plugin.map_err(|error| format!("cannot load the plugin: {error}"))?);
        self.staged.insert(fsm.plugin(), Arc::clone(&plugin));
        Ok(Some(plugin))
    }
}
