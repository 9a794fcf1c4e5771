//! `coracle snapshot`: take, save, verify and restore the state of an fsm.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use coracle_client::{Checked, Client, DigestHex, Restore, SnapshotInfo};

use super::failure::Exit;
use super::{Failure, Global, console, former, progress, verification};

mod file;

pub(super) use file::{Image, bring, inspect, limits_for_new, must_not_exist, save};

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
    /// The fsm
    #[arg(required = true)]
    fsm: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Take a snapshot on every node now, and print the last log index in it
    Take {
        /// The fsm
        fsm: String,
    },
    /// List the snapshots that the asked node has
    List {
        /// The fsm
        fsm: String,
    },
    /// Save the state of an fsm to a file
    Save(Save),
    /// Check a saved snapshot against its digest, and show what is in it; needs no cluster
    Inspect {
        /// The saved snapshot
        file: PathBuf,
    },
    /// Replace the state of a running fsm by that of a saved snapshot
    #[command(after_help = "\
Every replica takes over the snapshot's state, and the idempotency keys remembered in it, at the
same log index. Plugin, config and limits stay as they are. If the plugin cannot restore the
snapshot, nothing changes and the exit code is 9. The state until then is lost: to keep it, save it
first with `coracle snapshot save`.

The fsm keeps its own log index. If that is below the snapshot's, there is a warning: only `coracle
fsm create --from-snapshot` begins above it.

A file that has only an image of another plugin is converted first, by that plugin. If the cluster
does not have it any more, upload it with `coracle plugin add`.")]
    Restore {
        /// The fsm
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
The file holds everything that was acknowledged before the call: a new snapshot is taken if there
is any change since the newest one. The file is durable when the command returns. If it is
interrupted, the same command goes on where it stopped. Prints the snapshot's digest.

It is `verified` if the node has restored it in a fresh instance, which gave the same state back. If
that fails, or gives other JSON, nothing is saved and the exit code is 9.

Other plugins can restore the file too. With --last or --index it may have only an image, which a
cluster can restore only if it has the plugin that wrote it; that also works for a plugin without a
`snapshot` function.

Examples:
  coracle snapshot save kv kv.snapshot
  coracle snapshot save kv old.snapshot --last       works without a leader, too")]
struct Save {
    /// The fsm
    fsm: String,
    /// The file to write; must not exist
    #[arg(required = true)]
    file: Option<PathBuf>,
    #[arg(long, value_name = "FILE", hide = true, conflicts_with = "file")]
    out: Option<PathBuf>,
    /// Take no new snapshot: save the newest one that the asked node has, however old it is
    #[arg(long)]
    last: bool,
    /// Take no new snapshot: save the one of this log index, see `coracle snapshot list`
    #[arg(long, value_name = "INDEX", conflicts_with = "last")]
    index: Option<u64>,
    /// Save it without verifying it, also if its plugin cannot restore it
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
                restore(global, fsm, former::either(file, from)).await
            }
            (None, None) => Err(Failure::usage("name an fsm")),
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
        console::index(taken.index, &format!("the snapshot holds {fsm} up to"))
    }
}

async fn list(global: &Global, fsm: &str) -> Result<(), Failure> {
    let list = global.reading_client(fsm).await?.snapshots(fsm).await?;
    if global.json() {
        return console::json(&list);
    }
    let head = ["NODE", "INDEX", "TERM", "BYTES", "FOR", "PLUGIN", "DIGEST"];
    let rows = list.snapshots.iter().map(|it| {
        vec![
            format!("n{}", list.node),
            it.index.to_string(),
            it.term.to_string(),
            it.bytes.to_string(),
            if it.image_only {
                "this plugin"
            } else {
                "any plugin"
            }
            .to_owned(),
            short(it.plugin),
            it.digest.to_string(),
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
        let file = former::either(&self.file, &self.out);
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
        console::say(&format!(
            "{} holds {} up to log index {}, {}",
            file.display(),
            self.fsm,
            wanted.index,
            verification::words(checked.verification.as_ref())
        ));
        if wanted.image_only {
            console::say(&format!(
                "it has only an image: to restore it, a cluster needs plugin {}",
                wanted.plugin
            ));
        }
        console::value(wanted.digest, &format!("its digest is {}", wanted.digest))
    }

    /// What `--out` has always saved: the node's newest snapshot, which takes no leader. If there is none, one is taken.
    async fn newest(&self, client: &Client) -> Result<Checked<SnapshotInfo>, Failure> {
        match client.snapshots(&self.fsm).await?.snapshots.pop() {
            Some(newest) => self.verify(client, newest).await,
            None => self.current(client).await,
        }
    }

    /// A snapshot with everything that was acknowledged before: the newest one if nothing was
    /// committed since, else one that is taken now.
    async fn current(&self, client: &Client) -> Result<Checked<SnapshotInfo>, Failure> {
        let fsm = &self.fsm;
        let acknowledged = client.barrier(fsm).await.map_err(|error| {
            let hint = format!("`coracle snapshot save {fsm} FILE --last` saves what a node has");
            Failure::from(error).hint(&hint)
        })?;
        let newest = client.snapshots(fsm).await?.snapshots.pop();
        if let Some(newest) = newest.filter(|it| it.index >= acknowledged.index && !it.image_only) {
            return self.verify(client, newest).await;
        }
        let label = format!("taking a snapshot of {fsm}");
        let taken = progress::during(&label, client.export_checked(fsm, self.force)).await?;
        // The leader has it now; the node that is asked may be a little behind.
        client.barrier(fsm).await?;
        let found = self.find(client, Some(taken.done.index)).await?;
        if found.image_only {
            let text =
                format!("the node has saved only an image of {fsm}, for want of memory or disk");
            let hint = "try again; `--last` saves the image, which is of no use without its plugin";
            return Err(Failure::other(text).hint(hint));
        }
        Ok(Checked::new(found, taken.verification))
    }

    /// Has a node check a snapshot that was there before.
    async fn verify(
        &self,
        client: &Client,
        snapshot: SnapshotInfo,
    ) -> Result<Checked<SnapshotInfo>, Failure> {
        let found =
            verification::of_snapshot(client, &self.fsm, snapshot.index, self.force).await?;
        Ok(Checked::new(snapshot, Some(found)))
    }

    /// A snapshot that the asked node has: the newest one unless an index is given.
    async fn find(&self, client: &Client, index: Option<u64>) -> Result<SnapshotInfo, Failure> {
        let list = client.snapshots(&self.fsm).await?;
        let mut newest_first = list.snapshots.into_iter().rev();
        let found = newest_first.find(|it| index.is_none_or(|index| index == it.index));
        found.ok_or_else(|| {
            let (fsm, node) = (&self.fsm, list.node);
            let text = match index {
                Some(index) => format!("n{node} has no snapshot of {fsm} at log index {index}"),
                None => format!("n{node} has no snapshot of {fsm}"),
            };
            let hint = format!("`coracle snapshot list {fsm}` shows those of a node");
            Failure::new(Exit::NotFound, text).hint(&hint)
        })
    }
}

fn show(global: &Global, image: &Image) -> Result<(), Failure> {
    if global.json() {
        return console::json(image);
    }
    console::data(&image.text())
}

async fn restore(global: &Global, fsm: &str, file: &Path) -> Result<(), Failure> {
    let client = global.client()?;
    let image = inspect(file)?;
    image.note_other_name(fsm);
    bring(&client, file, &image).await?;
    let wanted = Restore {
        image: image.digest,
        fresh: false,
    };
    let label = format!("restoring {fsm}");
    let restored = progress::during(&label, client.restore_sized(fsm, wanted, image.bytes)).await?;
    super::restore::links::warn_of_held(&client, fsm).await;
    if restored.index <= image.index {
        console::say(&format!(
            "warning: the log index of {fsm} is {}, and the snapshot was saved at {}, so fencing tokens may repeat.\n\
             If they must not, {}.",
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
        "stop its clients and run `coracle snapshot save {fsm} {file}`. If that succeeds, run `coracle fsm remove \
         {fsm}` and `coracle fsm create {fsm} --from-snapshot {file} --index-above {index}`, then link and place it again"
    )
}
