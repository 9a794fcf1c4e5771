//! `coracle restore`: restores a backup into a running cluster, or as a new cluster.

pub(crate) mod awaiting;
mod cuts;
mod dependencies;
mod fsm_identity;
pub(crate) mod links;
mod missing;
mod new_cluster;
pub(crate) mod operation;
mod plan;
mod running;
pub(crate) mod single;
mod stepwise;
mod tenant_identity;
mod trial;
mod upload;

use std::sync::Arc;

use clap::Args;
use coracle_backup::Scope;
use coracle_client::Client;
use coracle_node::backup::saved::Saved;

use super::backup::selection::BackupSelector;
use super::failure::Exit;
use super::{Failure, Global};

#[derive(Debug, Args)]
#[command(after_help = "\
In a running cluster, this command creates the missing fsms and leaves existing fsms unchanged. If you are a
cluster admin, it also restores missing tenants, signatures, placement and settings. Tokens are restored only
into a new cluster. Linked fsms are restored together or not at all, even if this command is interrupted.
After an interruption, run the command again to restore the remaining fsms.

Examples:
  coracle restore backups --fsm kv --as kv-yesterday
  coracle restore backups --tenant shop --replace
  coracle restore backups --new-cluster cluster --hosts db1,db2,db3 --ca-key safe/ca.key")]
pub(super) struct Restore {
    #[command(flatten)]
    choice: BackupSelector,
    #[command(flatten)]
    running: running::Options,
    #[command(flatten)]
    new: new_cluster::Options,
}

impl Restore {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let Some(dir) = &self.new.new_cluster else {
            return self.restore_running(global).await;
        };
        let saved = self.choice.open(None).await?;
        let (id, lacking) = (
            saved.id.clone(),
            Vec::from_iter(saved.missing.keys().cloned()),
        );
        self.new.run(global, saved, dir).await?;
        if lacking.is_empty() {
            return Ok(());
        }
        let failure = missing::failure(&self.choice, &id, &lacking).await;
        Err(failure.then("the new cluster has all other fsms: start it, and then restore the missing fsms into it"))
    }

    async fn restore_running(&self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        let mut saved = match self.choice.open(Some(&client)).await {
            Ok(saved) => saved,
            Err(failure) => return Err(missing::explain(failure, &self.choice).await),
        };
        // `--tenant` or `--as` confirms that the current owner of the name may receive the data. `--fsm` alone does
        // not, because operators use it for repairs and it matches backups only by name.
        let names_owner = matches!(self.choice.wanted().scope, Some(Scope::Tenant(_)))
            || self.running.name.is_some();
        let (tenant_ids, excluded) = if names_owner {
            (tenant_identity::TenantIds::new(), None)
        } else {
            tenant_identity::exclude(&client, &mut saved).await?
        };
        let lacking = self.lacking(&client, &saved).await?;
        let failed = self
            .running
            .run(global, &Arc::new(saved), tenant_ids)
            .await
            .err();
        // The first failure decides the exit code. Scripts take a conflict to mean that all fsms exist.
        let failures = match failed {
            Some(failure) if failure.exit == Exit::Conflict => [lacking, excluded, Some(failure)],
            failed => [failed, lacking, excluded],
        };
        let mut failures = failures.into_iter().flatten();
        let first = failures.next();
        failures.for_each(|failure| failure.print(global.json()));
        first.map_or(Ok(()), Err)
    }

    /// Returns a failure if the backup lacks any of the requested fsms.
    async fn lacking(&self, client: &Client, saved: &Saved) -> Result<Option<Failure>, Failure> {
        let mut names = Vec::from_iter(saved.missing.keys().cloned());
        if !self.running.replace && !saved.fsms.is_empty() {
            names = missing::without_state(client, names).await?;
        }
        if names.is_empty() {
            return Ok(None);
        }
        Ok(Some(
            missing::failure(&self.choice, &saved.id, &names).await,
        ))
    }
}
