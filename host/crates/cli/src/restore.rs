//! `coracle restore`: brings a backup into a running cluster, or makes a new cluster of it.

pub(crate) mod awaiting;
mod cuts;
pub(crate) mod links;
mod namesakes;
mod new_cluster;
mod running;
mod surroundings;
mod upload;

use clap::Args;

use super::backup::place::Choice;
use super::{Failure, Global};

#[derive(Debug, Args)]
#[command(after_help = "\
Into a running cluster, it creates the fsms that are missing there, and leaves the others alone. For
the cluster's admin, missing tenants come back too, with signatures, placement and settings. Tokens
come back only into a new cluster. If it is interrupted, run it again.

Examples:
  coracle restore backups --fsm kv --as kv-yesterday
  coracle restore backups --tenant shop --replace
  coracle restore backups --new-cluster cluster --hosts db1,db2,db3 --ca-key safe/ca.key")]
pub(super) struct Restore {
    #[command(flatten)]
    choice: Choice,
    #[command(flatten)]
    running: running::Options,
    #[command(flatten)]
    new: new_cluster::Options,
}

impl Restore {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        match &self.new.new_cluster {
            Some(dir) => {
                self.new
                    .run(global, self.choice.open(None).await?, dir)
                    .await
            }
            None => {
                let client = global.client()?;
                let mut saved = self.choice.open(Some(&client)).await?;
                // Both `--tenant` and `--fsm` name the tenant that is to get the data.
                let excluded = match self.choice.wanted().scope {
                    Some(_) => None,
                    None => namesakes::exclude(&client, &mut saved).await?,
                };
                let restored = self.running.run(global, &saved).await;
                if let (Err(_), Some(excluded)) = (&restored, &excluded) {
                    excluded.print(global.json());
                }
                restored.and(excluded.map_or(Ok(()), Err))
            }
        }
    }
}
