//! Writes the initial snapshots of a cluster that is created from a backup, and verifies backed-up states.

use coracle_contract::{Environment, Limits, MachineSpec, Machines};
use coracle_proto::{Configuration, GroupId, LogId};

use super::chain::Chain;
use super::header::{SessionSummary, SnapshotHeader};
use super::image_file::{PageTree, load};
use super::instance::FrozenImage;
use super::key_archive::ArchiveSummary;
use super::key_file::{read_archive, unloadable};
use super::label::Label;
use super::round_trip::{RoundTrip, RoundTripError, Unverified};
use super::rows_file::read_rows;
use super::sessions::Sessions;
use super::solo::SoloError;
use super::state_file::{
    END_OF_RECORDS, Overread, SessionSection, copy_sections, read_up_to_archive, write_sessions,
};
use super::stop::StopReason;
use crate::directory::DirectoryState;
use crate::links::Links;
use crate::version::ClusterVersion;
use crate::{Section, SnapshotError, SnapshotReader, SnapshotRef, SnapshotStore};

/// The starting point of a group. All replicas get the same file, so these values need not come from a log.
#[derive(Debug, Clone)]
pub struct Seed {
    pub group: GroupId,
    pub configuration: Configuration,
    /// The environment of the snapshot's last entry.
    pub environment: Environment,
}

impl Seed {
    /// Writes the first snapshot of group 0.
    pub fn of_directory(
        &self,
        state: &DirectoryState,
        files: &dyn SnapshotStore,
    ) -> Result<SnapshotRef, SnapshotError> {
        let header = self.header(MachineSpec {
            plugin: MachineSpec::NATIVE,
            config: Vec::new(),
            limits: Limits::default(),
            contract: String::new(),
            epoch: 0,
        });
        let mut file = files.create(self.group, header.last, &header.encode())?;
        file.write(Section::State, &state.encode())?;
        Ok(header.reference(file.finish()?))
    }

    /// Writes the first snapshot of an fsm, with the state, idempotency keys, timers and pause of `saved`. Sessions and
    /// events are dropped, and links are held until an operator resumes them.
    pub fn of_fsm(
        &self,
        saved: &mut dyn SnapshotReader,
        label: Label,
        files: &dyn SnapshotStore,
    ) -> Result<SnapshotRef, SoloError> {
        let (old, ((saved_sessions, mut host_state), first_keys)) =
            read_header_and_sessions(saved)?;
        let mut sessions = Sessions::default();
        sessions.keys = saved_sessions.keys;
        sessions.pause.set(saved_sessions.pause.is_paused(), 0);
        let mut header = self.header(old.spec);
        (header.image, header.rows) = (old.image, old.rows);
        header.keys = old.keys.for_another_log();
        header.sessions.commands = sessions.keys.len() as u64;
        header.environment.time = header.environment.time.max(old.environment.time);
        if let Some(host_state) = &mut host_state {
            host_state.replace(header.last.index, Some(host_state.clone()));
            if let Some(links) = host_state.links_mut() {
                if !links.is_sound() {
                    return Err(SoloError::Host("the snapshot's links are malformed".into()));
                }
                links.replace(header.last, &Links::default());
            }
            host_state.configure(&self.configuration, header.environment.time);
        }
        let mut write = || -> Result<_, StopReason> {
            let mut file = files.create_linked(
                (self.group, header.last),
                &header.encode(),
                None,
                saved.files(),
            )?;
            write_sessions(
                file.as_mut(),
                (&sessions, host_state.as_ref()),
                Some(label.clone()),
            )?;
            if header.keys.rows.is_some() {
                file.write(
                    Section::Sessions,
                    &[&END_OF_RECORDS[..], &first_keys].concat(),
                )?;
            }
            let sections = [
                Section::Sessions,
                Section::Rows,
                Section::State,
                Section::Pages,
            ];
            copy_sections(saved, file.as_mut(), &sections)?;
            Ok(file.finish()?)
        };
        Ok(header.reference(write()?))
    }

    fn header(&self, spec: MachineSpec) -> SnapshotHeader {
        let index = self.environment.index;
        SnapshotHeader {
            group: self.group,
            last: LogId { term: 1, index },
            configuration: self.configuration.clone(),
            environment: self.environment,
            spec,
            sessions: SessionSummary { commands: 0 },
            chain: Chain::new(),
            skipped: 0,
            image: None,
            rows: None,
            version: ClusterVersion::NEWEST,
            keys: ArchiveSummary::default(),
        }
    }
}

/// Restores a state with its plugin and verifies it: an image against its recorded digest, and a portable snapshot by a
/// round trip. Returns the reason if the check is inconclusive. The thread's stack must be large enough for guest
/// calls.
pub fn restore_and_compare(
    machines: &dyn Machines,
    saved: &mut dyn SnapshotReader,
) -> Result<Option<Unverified>, SoloError> {
    let (header, (_, first_keys)) = read_header_and_sessions(saved)?;
    let archive = read_archive(machines.store(), saved, &first_keys);
    archive
        .and_then(|archive| archive.map_err(unloadable))
        .map_err(StopReason::from)?;
    let Some(summary) = &header.image else {
        return match RoundTrip::new(machines, None, &mut |_| Ok(())).of_file(saved) {
            Ok(()) => Ok(None),
            Err(RoundTripError::Unverified(Unverified::Host(reason))) => {
                Err(SoloError::Host(reason))
            }
            Err(RoundTripError::Unverified(reason)) => Ok(Some(reason)),
            Err(objection) => Err(SoloError::Guest(objection.to_string())),
        };
    };
    let rows = read_rows(machines.store(), saved).map_err(StopReason::from)?;
    let image = load(machines, &header.spec, (&summary.outline, rows), saved)
        .map_err(StopReason::from)??;
    let mut tree = PageTree::default();
    tree.follow(&*image, &mut || {})?;
    let (found, wanted) = (tree.digest(&*image, &mut || {}), summary.digest);
    if found != wanted {
        let message =
            format!("the snapshot's image has the digest {found}, but had {wanted} in the cluster");
        return Err(SoloError::Guest(message));
    }
    FrozenImage::after_entry(&header.environment, image).fork(machines, &header.spec, false)?;
    Ok(None)
}

fn read_header_and_sessions(
    saved: &mut dyn SnapshotReader,
) -> Result<(SnapshotHeader, (SessionSection, Overread)), SoloError> {
    let header = SnapshotHeader::decode(saved.header());
    let header = header.map_err(|error| SoloError::Host(error.to_string()))?;
    let saved_sessions =
        read_up_to_archive(saved)?.map_err(|error| SoloError::Host(error.to_string()))?;
    Ok((header, saved_sessions))
}
