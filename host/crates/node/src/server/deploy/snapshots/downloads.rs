//! Whole copies of snapshots that link their rows, for clients who download them.
//!
//! A range needs the length and the digest of the whole file, so that is written first. It has no name, and goes with its
//! last reader, also in a crash. It outlasts its snapshot, because a download may take longer than many checkpoints.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_client::{Code, DigestHex, SnapshotInfo};
use coracle_contract::Digest;
use coracle_driver::SnapshotReader;
use coracle_log::layers_of_file;
use coracle_proto::{GroupId, Index, LogId};
use tokio::sync::Mutex as Turn;
use tokio::time::{Duration, Instant, sleep};

use crate::backup::whole::Whole;
use crate::server::library::Library;
use crate::server::library::transfers::{Transfers, blocking};
use crate::server::parts::Parts;
use crate::server::rpc::Failure;

/// Copies that a node keeps. The one goes that was not asked for the longest.
const MAX_COPIES: usize = 8;

/// A copy goes when nobody has asked for it for so long.
const IDLE_TIME: Duration = Duration::from_secs(300);

type Copies = BTreeMap<(GroupId, Index), WholeCopy>;

/// What a client is told of a file, and its bytes.
type Found = (SnapshotInfo, Box<dyn SnapshotReader>);

#[derive(Debug)]
struct WholeCopy {
    /// The digest of the snapshot that it was made of.
    source: DigestHex,
    info: SnapshotInfo,
    file: File,
    asked: Instant,
}

#[derive(Debug)]
pub(super) struct Downloads {
    library: Arc<Library>,
    transfers: Arc<Transfers>,
    folder: PathBuf,
    copies: Mutex<Copies>,
    /// One is written at a time, so that the look at the room on the disk holds.
    writing: Arc<Turn<()>>,
}

impl Downloads {
    pub(super) fn new(parts: &Parts) -> Arc<Self> {
        Arc::new(Self {
            library: Arc::clone(&parts.library),
            transfers: Arc::clone(&parts.transfers),
            folder: parts.settings.file.data_dir.clone(),
            copies: Mutex::default(),
            writing: Arc::default(),
        })
    }

    /// The copy of this entry, if there is one. `source`: the digest of its snapshot, unless that is gone.
    pub(super) async fn kept(
        &self,
        place: (GroupId, Index),
        source: Option<DigestHex>,
    ) -> Result<Option<Found>, Failure> {
        let (info, file) = match self.copies().get_mut(&place) {
            Some(copy) if source.is_none_or(|it| it == copy.source) => {
                copy.asked = Instant::now();
                (copy.info.clone(), copy.file.try_clone())
            }
            _ => return Ok(None),
        };
        let layers = blocking(move || anyhow::Ok(layers_of_file(file?, "to download".into())?));
        Ok(layers.await.map_err(internal)?.pop().map(|it| (info, it)))
    }

    /// The copy of a snapshot. One that was begun is finished if the client gives up, so that his next try finds it.
    pub(super) async fn of(self: &Arc<Self>, snapshot: SnapshotInfo) -> Result<Found, Failure> {
        let (place, source) = (
            (GroupId(snapshot.group), snapshot.index),
            Some(snapshot.digest),
        );
        if let Some(found) = self.kept(place, source).await? {
            return Ok(found);
        }
        let last = LogId {
            term: snapshot.term,
            index: snapshot.index,
        };
        let (library, digest) = (Arc::clone(&self.library), Digest(snapshot.digest.0));
        // Before the wait, so that no checkpoint takes its files away.
        let whole = blocking(move || {
            Whole::of(
                library.files.layers(place.0, last, &digest)?,
                library.plugins.engine.store(),
            )
        });
        let whole = whole
            .await
            .map_err(|reason| Failure::not_applied(Code::NotFound, reason))?;
        let turn = Arc::clone(&self.writing).lock_owned().await;
        if let Some(found) = self.kept(place, source).await? {
            return Ok(found);
        }
        self.make_room(whole.bytes)?;
        let this = Arc::clone(self);
        let written = tokio::spawn(async move {
            let _turn = turn;
            if let Err(reason) = this.write(whole, snapshot).await {
                return Err(
                    match this.transfers.finds_damage(place.0, (last, digest)).await {
                        true => Failure::not_applied(
                            Code::Unavailable,
                            format!(
                                "the snapshot is damaged on this node: try again when it has healed, or ask another one ({reason})"
                            ),
                        ),
                        false => internal(reason),
                    },
                );
            }
            this.kept(place, source).await
        });
        let found = written.await.map_err(|it| internal(it.to_string()))??;
        found.ok_or_else(|| internal("it has gone meanwhile".into()))
    }

    fn make_room(&self, bytes: u64) -> Result<(), Failure> {
        // No copy goes for one that cannot fit anyway.
        let kept = self.copies().values().map(|it| it.info.bytes).sum();
        self.library.room.check_copy(bytes, kept)?;
        loop {
            let (room, mut copies) = (self.library.room.check_copy(bytes, 0), self.copies());
            let oldest = copies.iter().min_by_key(|it| it.1.asked).map(|it| *it.0);
            match oldest.filter(|_| room.is_err() || copies.len() >= MAX_COPIES) {
                Some(place) => copies.remove(&place),
                None => return Ok(room?),
            };
        }
    }

    async fn write(self: &Arc<Self>, whole: Whole, mut info: SnapshotInfo) -> Result<(), String> {
        let (place, source) = ((GroupId(info.group), info.index), info.digest);
        let folder = self.folder.clone();
        let copy = blocking(move || {
            let mut file = tempfile::tempfile_in(folder)?;
            info.digest = DigestHex(whole.write(&mut file)?.0);
            info.bytes = file.metadata()?.len();
            let asked = Instant::now();
            anyhow::Ok(WholeCopy {
                source,
                info,
                file,
                asked,
            })
        });
        let (copy, this) = (copy.await?, Arc::downgrade(self));
        self.copies().insert(place, copy);
        tokio::spawn(async move {
            while let Some(left) = this.upgrade().and_then(|it| it.expire(place)) {
                sleep(left).await;
            }
        });
        Ok(())
    }

    /// Removes the copies whose time is over, and answers how much this one has left.
    fn expire(&self, place: (GroupId, Index)) -> Option<Duration> {
        let mut copies = self.copies();
        copies.retain(|_, it| it.asked.elapsed() < IDLE_TIME);
        Some(IDLE_TIME.saturating_sub(copies.get(&place)?.asked.elapsed()))
    }

    fn copies(&self) -> MutexGuard<'_, Copies> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn internal(reason: String) -> Failure {
    Failure::not_applied(
        Code::Internal,
        format!("no whole copy of the snapshot was made: {reason}"),
    )
}
