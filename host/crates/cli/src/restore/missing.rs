//! Fails a restore whose backup lacks an fsm that was asked for, and names the backups that have it.

use coracle_backup::Scope;
use coracle_client::{Client, Code};
use coracle_contract::printable;
use coracle_driver::backups::{DivergedBackups, OwnedBackup, VerificationStatus};
use coracle_node::backup::catalog::Contents;

use super::awaiting::is_awaiting;
use crate::Failure;
use crate::backup::selection::BackupSelector;
use crate::failure::Exit;

/// Returns the `names` that have no state in the cluster. Without `--replace`, only these need restoring.
pub(super) async fn without_state(
    client: &Client,
    names: Vec<String>,
) -> Result<Vec<String>, Failure> {
    let mut found = Vec::new();
    for name in names {
        match client.exact().get_fsm(&name).await {
            Ok(fsm) if !is_awaiting(&fsm) => {}
            Err(error) if error.code() != Some(Code::NotFound) => return Err(error.into()),
            _ => found.push(name),
        }
    }
    Ok(found)
}

/// Returns the failure for the fsms `names`, which the backup `id` lacks.
pub(super) async fn failure(selector: &BackupSelector, id: &str, names: &[String]) -> Failure {
    let message = format!(
        "these fsms were not restored, because backup {} lacks their state: {}",
        printable(id),
        names.join(", ")
    );
    with_backup_hints(Failure::new(Exit::NotFound, message), selector, names).await
}

/// Extends a failure to open a backup with a hint that names a backup containing the fsm of `--fsm`.
pub(super) async fn explain(failure: Failure, selector: &BackupSelector) -> Failure {
    match selector.wanted().scope {
        Some(Scope::Fsm(name)) => with_backup_hints(failure, selector, &[name]).await,
        _ => failure,
    }
}

async fn with_backup_hints(
    failure: Failure,
    selector: &BackupSelector,
    names: &[String],
) -> Failure {
    let Ok(contents) = selector.place.contents().await else {
        return failure;
    };
    let cluster = selector.wanted().cluster;
    let hints = names
        .iter()
        .map(|name| newest_copy_hint(&contents, cluster.as_deref(), name));
    hints.fold(failure, |failure, hint| failure.then(&printable(&hint)))
}

fn newest_copy_hint(contents: &Contents, cluster: Option<&str>, name: &str) -> String {
    let has_state = |backup: &OwnedBackup| {
        let surveyed = contents.survey.get(&backup.listing.id);
        Contents::is_named(&backup.owner, cluster)
            && surveyed.is_some_and(|surveyed| surveyed.manifest.states.contains_key(name))
    };
    let is_undamaged = |backup: &OwnedBackup| backup.listing.soundness > VerificationStatus::Failed;
    let newest = match contents
        .catalog
        .newest(|backup| has_state(backup) && is_undamaged(backup))
    {
        // Suggest a damaged backup as a last resort, because the damage may affect only other fsms.
        Ok(None) => contents.catalog.newest(has_state),
        sound => sound,
    };
    match newest {
        // The newest copy may be that of a drill, which a hint must not recommend.
        Ok(Some(backup)) if cluster.is_none() && contents.check_target(backup, None).is_err() => {
            "`coracle backup list` shows the clusters: choose one with --cluster".to_owned()
        }
        Ok(Some(backup)) => format!(
            "restore the newest copy of {name} with `--id {} --fsm {name}`",
            backup.listing.id
        ),
        Ok(None) => format!("no readable backup in this location has {name}"),
        Err(DivergedBackups(backups)) => {
            let ids = Vec::from_iter(backups.iter().map(|backup| backup.listing.id.as_str()));
            format!(
                "backups of several clusters have {name}: {}",
                ids.join(", ")
            )
        }
    }
}
