//! `coracle backup LOCATION`: reads the cluster's data through the client API and writes a backup.

use bytes::Bytes;
use coracle_backup::{Hash, Inventory, ReadBack};
use coracle_client::{BackupOf, Client, ClientError, Code, DigestHex};
use coracle_contract::printable;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use indicatif::HumanBytes;

use super::selection::{LocationArgs, ScopeArgs};
use crate::progress::{Progress, Unit};
use crate::{Failure, Global, console};
use coracle_node::backup::take::{Source, TakeError, take_after};

struct ClusterSource {
    client: Client,
    of: BackupOf,
    progress: Progress,
}

impl Source for ClusterSource {
    type Error = ClientError;

    async fn inventory(&self) -> Result<Inventory, ClientError> {
        self.client.backup_inventory(&self.of).await
    }

    async fn plugin(&self, digest: Hash) -> Result<Bytes, ClientError> {
        self.client.plugin_file(DigestHex(digest.0)).await
    }

    async fn state(&self, fsm: &str) -> Result<BoxStream<'static, Bytes>, ClientError> {
        Ok(self.client.backup_state(fsm).await?.boxed())
    }

    async fn cut(
        &self,
        fsm: &str,
        linked: &[String],
    ) -> Result<BoxStream<'static, Bytes>, ClientError> {
        Ok(self.client.backup_cut(fsm, linked).await?.boxed())
    }

    fn is_lost(error: &ClientError) -> bool {
        error.code() == Some(Code::NotFound)
    }

    async fn found_plugin(&self, digest: Hash, file: Bytes) {
        let upload = async {
            let inventory = self.inventory().await?;
            // Upload a tenant's private plugin for that tenant only, so that it stays private.
            match inventory
                .plugins
                .get(&digest)
                .map(|plugin| plugin.owners.first())
            {
                Some(Some(owner)) => self.client.put_plugin_for(owner, file).await.map(drop),
                Some(None) => self.client.put_plugin(file, drop).await.map(drop),
                None => Ok(()),
            }
        };
        let then = match upload.await {
            Ok(()) => "the plugin was uploaded to the cluster again".to_owned(),
            Err(error) => {
                format!(
                    "upload it again with `coracle plugin add`, because the automatic upload failed: {error}"
                )
            }
        };
        console::message(&format!(
            "warning: no node returned an intact copy of plugin {digest}, so it comes from an earlier backup; \
             {then}"
        ));
    }

    fn progress(&self, bytes: u64) {
        self.progress.add(bytes);
    }
}

pub(super) async fn run(
    global: &Global,
    place: &LocationArgs,
    no_encryption: bool,
    part: &ScopeArgs,
    reads_all: bool,
) -> Result<(), Failure> {
    let mut remote = ClusterSource {
        client: global.client()?,
        of: BackupOf::default(),
        progress: Progress::new("backing up", Unit::Bytes, None),
    };
    (remote.of.tenant, remote.of.fsm) = (part.tenant.clone(), part.fsm.clone());
    let repository = place.create(no_encryption).await?;
    // Keep reporting progress while S3 is unreachable or another process holds the lock.
    let alive = async || {
        remote.progress.add(0);
        let waits = repository.waits_for_lock();
        waits.then(|| {
            "waiting for the lock of another backup or prune; the lock of a dead process expires after a minute"
                .to_owned()
        })
    };
    let how = if reads_all {
        ReadBack::All
    } else {
        ReadBack::Little
    };
    let taken = remote
        .progress
        .during(take_after(&remote, &repository, false, how), alive)
        .await;
    remote.progress.finish();
    let taken = taken.map_err(|error| match error {
        TakeError::Source(error) => Failure::from(error),
        TakeError::Repository(error) => error.into(),
    })?;
    let manifest = &taken.manifest;
    if global.json() {
        let mut summary = super::summary(&taken.id, manifest);
        summary["written_bytes"] = taken.written_bytes.into();
        console::json(&summary)?;
    } else {
        console::message(&format!(
            "{} contains a backup of {}: fsms {} ({}), plugins {}, tenants {}, tokens {}; {} written",
            repository.location(),
            manifest.inventory.scope,
            manifest.states.len(),
            HumanBytes(manifest.bytes()),
            manifest.plugins.len(),
            manifest.inventory.tenants.len(),
            manifest.inventory.tokens.len(),
            HumanBytes(taken.written_bytes)
        ));
        console::data(&taken.id)?;
    }
    for (digest, _) in manifest
        .inventory
        .plugins
        .iter()
        .filter(|entry| !entry.1.is_readable)
    {
        console::message(&format!(
            "note: plugin {digest} belongs to the cluster and is not in the backup; a restore requires that the \
             cluster has this plugin"
        ));
    }
    for link in manifest
        .inventory
        .links
        .iter()
        .filter(|link| !link.is_open && !link.is_hook())
    {
        let how = match link
            .ends()
            .is_some_and(|ends| ends.iter().all(|fsm| manifest.states.contains_key(*fsm)))
        {
            true => "is not open in the backup",
            false => "has only one end in the backup",
        };
        console::message(&format!(
            "note: {link} {how}, so it will be held (paused) after a restore"
        ));
    }
    for digest in &taken.lost_plugins {
        console::message(&format!(
            "warning: no node has an intact copy of plugin {digest}, so the backup lacks it: upload it again \
             with `coracle plugin add`"
        ));
    }
    let lacks = taken
        .lacks()
        .map(|message| Failure::other(printable(&message)));
    lacks.map_or(Ok(()), |failure| {
        Err(failure.hint("see `coracle health`; the other fsms were saved"))
    })
}
