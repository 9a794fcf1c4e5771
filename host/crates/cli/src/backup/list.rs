//! `coracle backup list`: lists the backups at a location.

use coracle_backup::{Surveyed, Trial};
use coracle_driver::backups::{OwnedBackup, VerificationStatus};
use indicatif::HumanBytes;
use serde_json::{Value, json};

use super::selection::{LocationArgs, warn_about_stray_files};
use crate::{Failure, Global, console};
use coracle_node::backup::catalog::Contents;

pub(super) async fn run(global: &Global, place: &LocationArgs) -> Result<(), Failure> {
    let contents = place.contents().await?;
    let oldest_first = contents.catalog.backups().iter().rev();
    let all = Vec::from_iter(
        oldest_first.filter_map(|owned| Some((owned, contents.survey.get(&owned.listing.id)?))),
    );
    warn_about_stray_files(&contents);
    if global.json() {
        let backups = Vec::from_iter(all.iter().map(|backup| backup_json(&contents, *backup)));
        console::json(&json!({ "backups": backups }))?;
    } else {
        let head = ["ID", "CLUSTER", "OF", "FSMS", "SIZE", "NOTE"]
            .map(str::to_owned)
            .to_vec();
        let unread = contents.survey.unread.iter();
        let unread = unread.map(|backup| {
            [&backup.id, "", "", "", "", "unreadable"]
                .map(str::to_owned)
                .to_vec()
        });
        let rows = all.iter().map(|backup| row(&contents, *backup));
        console::data(&console::table(&Vec::from_iter(
            [head].into_iter().chain(rows).chain(unread),
        )))?;
    }
    match contents.survey.unread.into_iter().next_back() {
        Some(unread) => Err(unread.error.into()),
        None => Ok(()),
    }
}

/// Returns the reason why a backup cannot be restored, if one is known.
pub(super) fn damage_reason(backup: &Surveyed) -> Option<&String> {
    match &backup.trial {
        Some(Trial::Failed(why)) => backup.hurt.as_ref().or(Some(why)),
        _ => backup.hurt.as_ref(),
    }
}

fn backup_json(contents: &Contents, (owned, backup): (&OwnedBackup, &Surveyed)) -> Value {
    let mut summary = super::summary(&backup.id, &backup.manifest);
    let ancestor = contents.catalog.ancestors(&owned.owner).into_iter().next();
    summary["identity"] = Contents::label(&owned.owner).into();
    summary["ancestor"] = ancestor.map(|ancestor| Contents::label(&ancestor.0)).into();
    summary["copy"] = owned.listing.is_copy.into();
    summary["verified"] = (owned.listing.soundness == VerificationStatus::Verified).into();
    summary["hurt"] = damage_reason(backup).cloned().into();
    summary
}

fn row(contents: &Contents, (owned, backup): (&OwnedBackup, &Surveyed)) -> Vec<String> {
    let (listing, manifest, owner) = (&owned.listing, &backup.manifest, &owned.owner);
    let mut all = contents.catalog.backups().iter();
    let is_name_ambiguous =
        all.any(|other| other.owner.cluster == owner.cluster && other.owner != *owner);
    let words = [
        (listing.is_scheduled, "scheduled"),
        (listing.is_copy, "a copy"),
        (
            listing.soundness == VerificationStatus::Verified,
            "verified",
        ),
        (damage_reason(backup).is_some(), "hurt"),
    ];
    let words = words
        .into_iter()
        .filter(|note| note.0)
        .map(|note| note.1.to_owned());
    let ancestor = contents.catalog.ancestors(owner).into_iter().next();
    let ancestor =
        ancestor.map(|ancestor| format!("restored from {}", Contents::label(&ancestor.0)));
    let lacks = super::describe_missing(&manifest.missing, &manifest.uncut)
        .map(|name| format!("lacks {name}"));
    vec![
        backup.id.clone(),
        match is_name_ambiguous {
            true => Contents::label(owner),
            false => owner.cluster.clone(),
        },
        manifest.inventory.scope.to_string(),
        manifest.states.len().to_string(),
        HumanBytes(manifest.bytes()).to_string(),
        Vec::from_iter(words.chain(ancestor).chain(lacks)).join(", "),
    ]
}
