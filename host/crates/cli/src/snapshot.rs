//! `coracle snapshot`: take, save, verify and restore the state of an fsm.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use coracle_client::{Checked, Client, DigestHex, Restore, SnapshotInfo};

use super::failure::Exit;
use super::{Failure, Global, console, legacy, progress, verification};

mod file;

pub(super) use file::{
    SnapshotMetadata, inspect, limits_for_new, must_not_exist, save, upload_file,
};

#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
`coracle snapshot FSM` is short for `coracle snapshot take FSM`.

Examples:
  coracle snapshot save kv kv.snapshot         everything acknowledged until now, in a file
  coracle snapshot inspect kv.snapshot
  coracle snapshot restore kv kv.snapshot"
)]
pub(super) struct Snapshot {
    #[command(subcommand)]
    command: Option<Command>,
    /// The name of the fsm
    #[arg(required = true)]
    fsm: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Take a snapshot now, and print its last log index once the leader has saved it
    Take {
        /// The name of the fsm
        fsm: String,
    },
    /// List the snapshots on the contacted node
    List {
        /// The name of the fsm
        fsm: String,
    },
    /// Save the state of an fsm to a file
    Save(Save),
    /// Verify a saved snapshot's digest and describe its contents; needs no cluster
    Inspect {
        /// The saved snapshot
        file: PathBuf,
    },
    /// Replace the state of a running fsm with a saved snapshot
    #[command(after_help = "\
Every replica switches to the snapshot's state, including its idempotency keys, at the same log index. The
plugin, config and limits do not change. If the plugin cannot restore the snapshot, nothing changes and the
exit code is 9. The current state is lost: to keep it, run `coracle snapshot save` first.

The fsm keeps its own log index. If that is lower than the snapshot's index, the command warns that fencing
tokens may repeat. To start above the snapshot's index, use `coracle fsm create --from-snapshot` instead.

If the file contains only a memory image of another plugin, that plugin first converts the image. If the
cluster no longer has that plugin, upload it with `coracle plugin add`.")]
    Restore {
        /// The name of the fsm
        fsm: String,
        /// The saved snapshot
        #[arg(required = true)]
        file: Option<PathBuf>,
        #[arg(long, value_name = "FILE", hide = true, conflicts_with = "file")]
        from: Option<PathBuf>,
    },
}

#[derive(Debug, Args)]
#[command(after_help = "\
The file includes all previously acknowledged commands: a new snapshot is taken if anything has changed since
the last one. The file is durable when the command returns. Rerun an interrupted command to resume the
download. Prints the snapshot's digest.

The snapshot is `verified` if the node restored it in a fresh plugin instance and got the same state back. If
that restore fails or produces different JSON, nothing is saved and the exit code is 9.

Other plugins can restore the file too. However, with --last or --index the file may contain only a memory
image, which a cluster can restore only if it has the plugin that wrote it. Memory images also work for
plugins without a `snapshot` function.

Examples:
  coracle snapshot save kv kv.snapshot
  coracle snapshot save kv old.snapshot --last       works without a leader, too")]
struct Save {
    /// The name of the fsm
    fsm: String,
    /// The file to write; must not exist
    #[arg(required = true)]
    file: Option<PathBuf>,
    #[arg(long, value_name = "FILE", hide = true, conflicts_with = "file")]
    out: Option<PathBuf>,
    /// Save the contacted node's newest snapshot, regardless of its age, instead of taking a new one
    #[arg(long)]
    last: bool,
    /// Save the existing snapshot at this log index; see `coracle snapshot list`
    #[arg(long, value_name = "INDEX", conflicts_with = "last")]
    index: Option<u64>,
    /// Skip verification, and save the snapshot even if its plugin cannot restore it
    #[arg(long)]
    force: bool,
}

impl Snapshot {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        match (&self.command, &self.fsm) {
            (Some(Command::Take { fsm }), _) | (None, Some(fsm)) => take(global, fsm).await,
            (Some(Command::List { fsm }), _) => list(global, fsm).await,
            (Some(Command::Save(save)), _) => save.run(global).await,
            (Some(Command::Inspect { file }), _) => show(global, &inspect(file)?),
            (Some(Command::Restore { fsm, file, from }), _) => {
                restore(global, fsm, legacy::either(file, from)).await
            }
            (None, None) => Err(Failure::usage("specify an fsm")),
        }
    }
}

async fn take(global: &Global, fsm: &str) -> Result<(), Failure> {
    let client = global.client()?;
    let label = format!("taking a snapshot of {fsm}");
    let taken = progress::during(&label, client.snapshot(fsm)).await?;
    if global.json() {
        console::json(&taken)
    } else {
        console::index(taken.index, &format!("the snapshot contains {fsm} up to"))
    }
}

async fn list(global: &Global, fsm: &str) -> Result<(), Failure> {
    let list = global.reading_client(fsm).await?.snapshots(fsm).await?;
    if global.json() {
        return console::json(&list);
    }
    let head = ["NODE", "INDEX", "TERM", "BYTES", "FOR", "PLUGIN", "DIGEST"];
    let rows = list.snapshots.iter().map(|snapshot| {
        vec![
            format!("n{}", list.node),
            snapshot.index.to_string(),
            snapshot.term.to_string(),
            snapshot.bytes.to_string(),
            if snapshot.image_only {
                "this plugin"
            } else {
                "any plugin"
            }
            .to_owned(),
            short(snapshot.plugin),
            snapshot.digest.to_string(),
        ]
    });
    let head = head.map(str::to_owned).to_vec();
    let rows: Vec<_> = std::iter::once(head).chain(rows).collect();
    console::data(&console::table(&rows))
}

fn short(digest: DigestHex) -> String {
    digest.to_string().chars().take(12).collect()
}

impl Save {
    async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = global.reading_client(&self.fsm).await?;
        let file = legacy::either(&self.file, &self.out);
        must_not_exist(file)?;
        let mut checked = match (self.last, self.index) {
            (false, None) if self.out.is_some() => self.newest(&client).await?,
            (false, None) => self.current(&client).await?,
            (_, index) => {
                self.verify(&client, self.find(&client, index).await?)
                    .await?
            }
        };
        checked.done = save(&client, &self.fsm, &checked.done, file).await?;
        let wanted = &checked.done;
        if global.json() {
            return console::json(&checked);
        }
        console::message(&format!(
            "{} contains {} up to log index {}, {}",
            file.display(),
            self.fsm,
            wanted.index,
            verification::describe(checked.verification.as_ref())
        ));
        if wanted.image_only {
            console::message(&format!(
                "the file contains only a memory image: to restore it, a cluster needs plugin {}",
                wanted.plugin
            ));
        }
        console::value(wanted.digest, &format!("its digest is {}", wanted.digest))
    }

    /// Returns the node's newest snapshot, which needs no leader, or takes a snapshot if there is none. The former
    /// `--out` flag keeps this behaviour.
    async fn newest(&self, client: &Client) -> Result<Checked<SnapshotInfo>, Failure> {
        match client.snapshots(&self.fsm).await?.snapshots.pop() {
            Some(newest) => self.verify(client, newest).await,
            None => self.current(client).await,
        }
    }

    /// Returns a snapshot that includes all acknowledged commands. Takes a new snapshot unless the newest is up to
    /// date.
    async fn current(&self, client: &Client) -> Result<Checked<SnapshotInfo>, Failure> {
        let fsm = &self.fsm;
        let acknowledged = client.barrier(fsm).await.map_err(|error| {
            let hint = format!(
                "`coracle snapshot save {fsm} FILE --last` saves a node's newest snapshot \
                 without a leader"
            );
            Failure::from(error).hint(&hint)
        })?;
        let newest = client.snapshots(fsm).await?.snapshots.pop();
        if let Some(newest) =
            newest.filter(|snapshot| snapshot.index >= acknowledged.index && !snapshot.image_only)
        {
            return self.verify(client, newest).await;
        }
        let label = format!("taking a snapshot of {fsm}");
        let taken = progress::during(&label, client.export_checked(fsm, self.force)).await?;
        // The leader has the snapshot now, but the contacted node may lag behind.
        client.barrier(fsm).await?;
        let found = self.find(client, Some(taken.done.index)).await?;
        if found.image_only {
            let text = format!(
                "the node saved only a memory image of {fsm}, because it lacks memory or disk space"
            );
            let hint = "try again, or save the image with `--last`; restoring an image requires its plugin";
            return Err(Failure::other(text).hint(hint));
        }
        Ok(Checked::new(found, taken.verification))
    }

    /// Requests verification of an existing snapshot.
    async fn verify(
        &self,
        client: &Client,
        snapshot: SnapshotInfo,
    ) -> Result<Checked<SnapshotInfo>, Failure> {
        let found =
            verification::of_snapshot(client, &self.fsm, snapshot.index, self.force).await?;
        Ok(Checked::new(snapshot, Some(found)))
    }

    /// Returns the contacted node's snapshot at `index`, or its newest snapshot if `index` is `None`.
    async fn find(&self, client: &Client, index: Option<u64>) -> Result<SnapshotInfo, Failure> {
        let list = client.snapshots(&self.fsm).await?;
        let mut newest_first = list.snapshots.into_iter().rev();
        let found = newest_first.find(|snapshot| index.is_none_or(|index| index == snapshot.index));
        found.ok_or_else(|| {
            let (fsm, node) = (&self.fsm, list.node);
            let text = match index {
                Some(index) => format!("n{node} has no snapshot of {fsm} at log index {index}"),
                None => format!("n{node} has no snapshot of {fsm}"),
            };
            let hint = format!("list the node's snapshots with `coracle snapshot list {fsm}`");
            Failure::new(Exit::NotFound, text).hint(&hint)
        })
    }
}

fn show(global: &Global, image: &SnapshotMetadata) -> Result<(), Failure> {
    if global.json() {
        return console::json(image);
    }
    console::data(&image.text())
}

async fn restore(global: &Global, fsm: &str, file: &Path) -> Result<(), Failure> {
    let client = global.client()?;
    let image = inspect(file)?;
    image.note_other_name(fsm);
    let group = client.get_fsm(fsm).await?.group;
    upload_file(&client, file, &image).await?;
    let wanted = Restore {
        image: image.digest,
        fresh: false,
    };
    let restored =
        super::restore::single::restore(&client, (fsm, group), wanted, image.bytes).await??;
    super::restore::links::warn_about_held_links(&client, fsm).await;
    if restored.index <= image.index {
        console::message(&format!(
            "warning: the log index of {fsm} is {}, and the snapshot was saved at {}, so fencing tokens may repeat.\n\
             To prevent that, {}.",
            restored.index,
            image.index,
            raise_index_advice(fsm, image.index)
        ));
    }
    if global.json() {
        console::json(&restored)
    } else {
        console::index(restored.index, &format!("{fsm} is restored at"))
    }
}

/// Explains how to give a running fsm a higher log index without losing the commands that it has applied meanwhile.
pub(crate) fn raise_index_advice(fsm: &str, index: u64) -> String {
    let file = format!("{}-current.snapshot", fsm.replace('/', "-"));
    format!(
        "stop the fsm's clients and run `coracle snapshot save {fsm} {file}`. If that succeeds, run \
         `coracle fsm remove {fsm}` and `coracle fsm create {fsm} --from-snapshot {file} --index-above \
         {index}`, then set up its links and placement again"
    )
}
