//! Surveys a repository's backups and their health without reading any chunks.
//!
//! A backup is a *manifest* file that lists content-addressed *chunks* of data, which backups share.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use futures_util::{StreamExt as _, stream};
use tokio::task::spawn_blocking;

use crate::findings::Findings;
use crate::published::Published;
use crate::repository::{ChunkMetadata, chunk_path, manifest_path};
use crate::{Error, Hash, Location, Manifest, Repository, Trial, marker};

/// The maximum number of manifests read concurrently. Each may be large.
const MAX_IN_FLIGHT: usize = 4;

/// The pattern of generated backup ids, with `0` for a digit and `a` for a hex digit.
const ID: &str = "00000000T000000.000Z-aaaa";

#[derive(Debug)]
pub struct Survey {
    /// The readable backups, sorted by id.
    pub backups: Vec<Surveyed>,
    pub unread: Vec<Unread>,
    /// Files with the manifest extension that have neither valid contents nor a generated id.
    pub strays: Vec<String>,
    /// The backups to whose manifests a symbolic link in the repository leads. Removing such a backup breaks the link.
    pub link_targets: BTreeSet<String>,
    /// Whether any stray is a renamed encrypted manifest, which decrypts only under its original name.
    pub(crate) has_renamed: bool,
    /// A manifest that was listed, and was gone when it was read.
    pub(crate) vanished: Option<String>,
    pub(crate) listed: BTreeMap<Hash, ChunkMetadata>,
    /// The chunks that a prune has renamed, but not deleted.
    pub(crate) renamed_chunks: BTreeSet<Hash>,
    pub(crate) findings: Findings,
    pub(crate) published: Published,
}

/// A backup with a valid manifest.
#[derive(Debug, Clone)]
pub struct Surveyed {
    pub id: String,
    /// The manifest, with the chunk lists of its states cleared to save memory.
    pub manifest: Manifest,
    /// A description of a missing or damaged chunk that the backup needs.
    pub hurt: Option<String>,
    pub trial: Option<Trial>,
    pub(crate) checksum: Hash,
}

/// A manifest that cannot be read.
#[derive(Debug)]
pub struct Unread {
    pub id: String,
    pub error: Error,
}

impl Survey {
    pub fn get(&self, id: &str) -> Option<&Surveyed> {
        self.backups.iter().find(|backup| backup.id == id)
    }

    fn add(
        &mut self,
        repository: &Repository,
        id: String,
        (mut manifest, checksum): (Manifest, Hash),
    ) {
        let hurt = manifest.chunks().find_map(|id| {
            let how = match self.listed.contains_key(&id) || self.renamed_chunks.contains(&id) {
                false => "is missing",
                true if self.findings.hurt.contains(&id) => "is damaged, archived or unreadable",
                true => return None,
            };
            Some(format!("{} {how}", repository.store.name(&chunk_path(id))))
        });
        for chunk in manifest.chunks() {
            self.published.unshared.remove(&chunk);
        }
        for state in manifest.states.values_mut() {
            (state.sessions, state.rows, state.state, state.pages) = Default::default();
        }
        let trial = self.findings.trials.get(&checksum).cloned();
        self.backups.push(Surveyed {
            id,
            manifest,
            hurt,
            trial,
            checksum,
        });
    }
}

impl Repository {
    pub async fn survey(&self) -> Result<Survey, Error> {
        // In this order, a backup that is written or pruned meanwhile does not seem to lack chunks.
        let published = self.list_records().await?;
        self.survey_of(self.backups().await?, published).await
    }

    /// Surveys the backups that a listing has just shown.
    pub(crate) async fn survey_of(
        &self,
        ids: Vec<String>,
        mut published: Published,
    ) -> Result<Survey, Error> {
        self.read_missing_records(&mut published, &ids).await?;
        let link_targets = match self.location().clone() {
            Location::Folder(root) => {
                let ids = ids.clone();
                let found = spawn_blocking(move || link_targets(&root, ids)).await;
                found.map_err(|error| self.store.failed(error))?
            }
            _ => BTreeSet::new(),
        };
        let (listed, renamed_chunks) = self.listed_and_renamed().await?;
        let mut survey = Survey {
            backups: Vec::new(),
            unread: Vec::new(),
            strays: Vec::new(),
            link_targets,
            has_renamed: false,
            vanished: None,
            listed,
            renamed_chunks,
            findings: self.findings().await?,
            published,
        };
        let read = |id: String| {
            let this = self.clone();
            async move { (this.manifest_and_checksum(&id).await, id) }
        };
        let mut manifests = stream::iter(ids).map(read).buffered(MAX_IN_FLIGHT).boxed();
        while let Some((manifest, id)) = manifests.next().await {
            match manifest {
                Ok(read) => survey.add(self, id, read),
                // The backup was pruned or moved meanwhile.
                Err(Error::Missing { file }) => survey.vanished = Some(file),
                Err(Error::Damaged { .. } | Error::TooLarge { .. }) if !is_id(&id) => {
                    let key_check = marker::check_manifest_key(self, &id).await;
                    survey.has_renamed |= matches!(key_check, Err(Error::WrongKey(_)));
                    survey.strays.push(id);
                }
                Err(error) if error.is_of_a_file() || matches!(error, Error::Newer { .. }) => {
                    survey.unread.push(Unread { id, error });
                }
                Err(error) => return Err(error),
            }
        }
        survey.find_obsolete_records();
        Ok(survey)
    }
}

/// Returns the ids whose manifest is the target of another manifest that is a symbolic link.
fn link_targets(root: &Path, ids: Vec<String>) -> BTreeSet<String> {
    let path = |id: &String| root.join(manifest_path(id));
    let resolve = |id: &String| path(id).canonicalize().ok();
    let (links, files): (Vec<_>, Vec<_>) = ids.into_iter().partition(|id| path(id).is_symlink());
    let targets = BTreeSet::from_iter(links.iter().filter_map(resolve));
    let is_target =
        |id: &String| !targets.is_empty() && resolve(id).is_some_and(|to| targets.contains(&to));
    files.into_iter().filter(is_target).collect()
}

pub(crate) fn is_id(name: &str) -> bool {
    let fits = |(character, wanted): (char, char)| match wanted {
        '0' => character.is_ascii_digit(),
        'a' => character.is_ascii_hexdigit(),
        _ => character == wanted,
    };
    name.len() == ID.len() && name.chars().zip(ID.chars()).all(fits)
}
