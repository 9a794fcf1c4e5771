//! `coracle backup verify`: restores a backup in this process, one fsm after the other.

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::Args;
use coracle_backup::{Hash, Scope};
use coracle_driver::directory::Founder;
use coracle_driver::fsm::restore_and_compare;
use coracle_driver::{Section, SnapshotError, SnapshotReader};
use coracle_proto::NodeId;
use coracle_runtime::SolePlugin;
use serde::Serialize;
use tokio::runtime::Handle;

use super::place::Choice;
use crate::progress::{Progress, Unit};
use crate::replay::sides::{engine, stage, with_stack};
use crate::{Failure, Global, console};
use coracle_node::backup::founding::Founding;
use coracle_node::backup::saved::Saved;

#[derive(Debug, Args)]
#[command(after_help = "\
Reads every byte, compiles each plugin, and starts it with its state. The memory that it then has is
compared with the digest that the cluster computed. This takes the memory of the largest fsm twice.")]
pub(super) struct Verify {
    #[command(flatten)]
    choice: Choice,
}

/// What was found of one fsm.
#[derive(Debug, Serialize)]
struct Found {
    index: u64,
    /// Why it was not compared.
    unverified: Option<String>,
}

impl Verify {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let (saved, runtime) = (Arc::new(self.choice.open().await?), Handle::current());
        let its = Arc::clone(&saved);
        let fsms = with_stack(move || verify(&its, &runtime)).await?;
        if global.json() {
            console::json(&serde_json::json!({ "id": saved.id, "fsms": fsms }))?;
        } else {
            let rows = fsms.into_iter().map(|(name, found)| {
                let result = found.unverified.map(|why| format!("not compared: {why}"));
                vec![
                    name,
                    found.index.to_string(),
                    result.unwrap_or_else(|| "restored, and the same".into()),
                ]
            });
            let head = ["FSM", "INDEX", "RESULT"].map(str::to_owned).to_vec();
            console::data(&console::table(&Vec::from_iter(
                [head].into_iter().chain(rows),
            )))?;
        }
        let lacks = saved.missing.keys().next();
        lacks.map_or(Ok(()), |name| {
            Err(Failure::other(format!("backup {} lacks {name}", saved.id)))
        })
    }
}

fn verify(saved: &Saved, runtime: &Handle) -> Result<BTreeMap<String, Found>, Failure> {
    let progress = Progress::new("verifying", Unit::Bytes, Some(saved.bytes()));
    let (engine, count) = (engine()?, |bytes| progress.add(bytes));
    let (mut found, mut sizes) = (BTreeMap::new(), BTreeMap::<Hash, u64>::new());
    for digest in saved.inventory.plugins.keys() {
        let fsms = Vec::from_iter(saved.fsms.iter().filter(|(_, it)| it.plugin() == *digest));
        let file = runtime.block_on(saved.plugin(*digest))?;
        sizes.extend(file.as_ref().map(|it| (*digest, it.len() as u64)));
        let plugin = file
            .filter(|_| !fsms.is_empty())
            .map(|it| stage(&engine, &it));
        let plugin: Option<Arc<SolePlugin>> = plugin.transpose()?;
        for (name, fsm) in fsms {
            let unverified = match &plugin {
                Some(plugin) => saved
                    .read((name, fsm), runtime, &count, |it| {
                        restore_and_compare(&**plugin, it)
                    })?
                    .map(|why| why.to_string()),
                None => {
                    saved.read((name, fsm), runtime, &count, read_through)?;
                    Some("its bytes are sound, but its plugin is not in the backup".into())
                }
            };
            let index = fsm.header.last.index;
            found.insert(name.clone(), Found { index, unverified });
        }
    }
    if saved.scope == Scope::Cluster {
        let (quic, http) = ("localhost:1".to_owned(), "localhost:2".to_owned());
        let founders = vec![Founder {
            node: NodeId(1),
            quic,
            http,
        }];
        Founding::of(saved, &sizes, "verify".into(), founders)?;
    }
    progress.finish();
    Ok(found)
}

fn read_through(reader: &mut dyn SnapshotReader) -> Result<(), SnapshotError> {
    while !reader.read(Section::Pages, usize::MAX)?.is_empty() {}
    Ok(())
}
