//! Restores an upload in two steps. Staging does everything that the guest can refuse, and installing writes the
//! snapshot.
//!
//! The state, timers, links and idempotency keys are replaced. The plugin, config, limits and pause
//! stay. An fsm that has no state yet starts paused if the upload was saved during a pause.
//!
//! A *guest* is a running instance of a plugin.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_contract::migration::require_indexes;
use coracle_contract::rows::Rows;
use coracle_contract::{Digest, Environment, Image, MachineSpec, Schema};

use super::refusals::{refusal, too_many_timers};
use super::saving::RestartCause;
use super::types::Checkpoint;
use crate::fsm::base::Base;
use crate::fsm::baseline::ImageBaseline;
use crate::fsm::chain::ChainLink;
use crate::fsm::host_state::HostState;
use crate::fsm::instance::{FrozenImage, Instance};
use crate::fsm::keys::IdempotencyKeys;
use crate::fsm::replicated::ReplicatedState;
use crate::fsm::status::Mode;
use crate::fsm::stop::{GuestFailure, StepError};
use crate::fsm::timers;
use crate::fsm::upload::Upload;
use crate::links::{LinkEntry, Links, Route};
use crate::operations::Mark;
use crate::version::ClusterVersion;

/// An upload that the guest has accepted. It exists only in memory, so a restart stages it again from the log.
#[derive(Debug)]
pub(in crate::fsm) struct Staged {
    /// The environment in which the guest loaded the state.
    pub(in crate::fsm) environment: Environment,
    pub(in crate::fsm) fills_indexes: bool,
    /// Whether installing the state also pauses the fsm.
    pub(in crate::fsm) pauses: bool,
    unreserved_queues: BTreeSet<String>,
    upload: Digest,
    host: HostPart,
    guest: GuestPart,
}

impl Staged {
    /// Adds what the directory knows about the fsm's links.
    pub(in crate::fsm) fn set_links(
        &mut self,
        routes: &BTreeMap<String, Route>,
        unreserved_queues: &BTreeSet<String>,
    ) {
        self.host.routes.clone_from(routes);
        self.unreserved_queues.clone_from(unreserved_queues);
    }
}

/// What a restore changes in the replicated state.
#[derive(Debug)]
struct HostPart {
    spec: MachineSpec,
    schema: Option<Arc<Schema>>,
    version: ClusterVersion,
    keys: IdempotencyKeys,
    routes: BTreeMap<String, Route>,
    host_state: Option<HostState>,
}

#[derive(Debug)]
enum GuestPart {
    Image(Arc<dyn Image>),
    Portable(Box<PortableState>),
}

#[derive(Debug)]
struct PortableState {
    /// The instance that loaded the state, or `None` after it has become the live instance.
    instance: Option<Instance>,
    /// The rows from which the instance started.
    rows: Option<Rows>,
    state_digest: Digest,
}

impl Checkpoint<'_> {
    /// Stages and installs an upload within one entry.
    pub(super) fn restore(
        &mut self,
        spec: &MachineSpec,
        upload: Digest,
        fills_indexes: bool,
    ) -> Result<ChainLink, StepError> {
        let mut staged = self.stage(spec, upload, fills_indexes)?;
        self.install(&mut staged, None)
    }

    /// Loads an upload without changing anything that is replicated. The live instance is dropped to save memory.
    pub(in crate::fsm) fn stage(
        &mut self,
        spec: &MachineSpec,
        upload: Digest,
        fills_indexes: bool,
    ) -> Result<Staged, StepError> {
        if self.replicated.spec().is_some() {
            let staged = self.load(spec, upload, fills_indexes)?;
            return Ok(Staged {
                pauses: false,
                ..staged
            });
        }
        let empty = self.replicated.clone();
        // Start an instance to find out whether the plugin has methods and is imaged.
        let started = self.guest.begin(Base::new(spec, self.environment, None));
        let staged = started.and_then(|_| {
            self.replicated
                .begin(self.environment, self.guest.schema().as_deref());
            self.replicated.run(spec);
            self.load(spec, upload, fills_indexes)
        });
        // No client may see the state that `init` has made.
        *self.replicated = empty;
        self.guest.forget();
        staged
    }

    fn load(
        &mut self,
        spec: &MachineSpec,
        digest: Digest,
        fills_indexes: bool,
    ) -> Result<Staged, StepError> {
        let mut upload = Upload::open(&*self.context.snapshots, digest, spec)?;
        self.save_until(0)?;
        let (mut keys, host_state) =
            upload.read_session_section(self.replicated.host_state().is_some())?;
        upload.read_archive(&*self.context.machines, &mut keys)?;
        let host = HostPart {
            spec: spec.clone(),
            schema: self.guest.schema(),
            version: upload.version(),
            keys,
            routes: BTreeMap::new(),
            host_state,
        };
        self.check_host_part(&host)?;
        let pauses = upload.was_paused && self.replicated.version() >= ClusterVersion::V0_5;
        let is_imaged = self.guest.mode() != Mode::Logical;
        let machines = &*self.context.machines;
        let mut rows = upload.rows(machines, spec)?;
        let guest =
            if let Some(image) = upload.only_image(machines, spec, is_imaged, rows.as_ref())? {
                self.guest.discard();
                // Instantiate the image now to check the limits. Once the restore is committed, it can no longer be
                // refused.
                FrozenImage::after_entry(self.environment, Arc::clone(&image))
                    .fork(machines, spec, false)?;
                GuestPart::Image(image)
            } else {
                if let Some(rows) = rows.as_mut().filter(|_| fills_indexes) {
                    require_indexes(rows, spec.plugin, self.environment);
                }
                GuestPart::Portable(Box::new(self.load_portable(
                    spec,
                    (digest, upload),
                    rows,
                )?))
            };
        Ok(Staged {
            environment: *self.environment,
            fills_indexes,
            pauses,
            unreserved_queues: BTreeSet::new(),
            upload: digest,
            host,
            guest,
        })
    }

    fn load_portable(
        &mut self,
        spec: &MachineSpec,
        (digest, mut upload): (Digest, Upload),
        mut rows: Option<Rows>,
    ) -> Result<PortableState, StepError> {
        let limit = spec.limits.snapshot_bytes;
        let buffer = self.convert_rows(spec, rows.as_mut(), RestartCause::Restore, |_, file| {
            upload.copy_state(limit, file)
        })?;
        if let Some(buffer) = buffer {
            drop(buffer);
            upload = Upload::open(&*self.context.snapshots, digest, spec)?;
        }
        // A snapshot does not record empty rows, and the instance must equal one that starts from the snapshot.
        let rows = rows.filter(|rows| !rows.is_empty());
        let (instance, state_digest) = upload.read_state(limit, rows.as_ref(), |source| {
            self.guest.start_successor(spec, self.environment, source)
        })?;
        Ok(PortableState {
            instance: Some(instance),
            rows,
            state_digest,
        })
    }

    fn check_host_part(&self, host: &HostPart) -> Result<(), GuestFailure> {
        if let Some(saved) = &host.host_state {
            let needed = saved
                .own_timers()
                .map(|command| timers::size(command))
                .sum();
            if needed > saved.timer_limit(&host.spec.limits) {
                return Err(too_many_timers(&host.spec, needed));
            }
        }
        let next = self.replicated_after(host);
        match next
            .host_state()
            .and_then(HostState::links)
            .is_none_or(Links::is_sound)
        {
            true => Ok(()),
            false => Err(refusal(
                "its links are malformed, or too many with those of the fsm: unlink some first"
                    .into(),
            )),
        }
    }

    /// Returns the replicated state as it will be after the restore.
    fn replicated_after(&self, host: &HostPart) -> ReplicatedState {
        let (mut next, schema) = (self.replicated.clone(), host.schema.as_deref());
        let saved = host.host_state.as_ref().and_then(HostState::links);
        if next.spec().is_none() {
            next.begin(self.environment, schema);
            next.run(&host.spec);
            let version = next.version();
            if let Some(state) = next.host_state_mut() {
                // The fsm has no state yet, so create a queue for each link that the directory lists. `replace_links`
                // below then pauses these queues, as it would for an existing fsm. It also keeps their retry periods,
                // so each queue starts with the saved period.
                for (link, route) in host.routes.clone() {
                    let queue = saved.and_then(|links| links.outgoing(&link));
                    let entry = LinkEntry::OpenHook {
                        retry_not_found_ms: queue
                            .map_or(0, |queue| queue.policy.retry_not_found_ms),
                        link,
                        route,
                    };
                    state.apply_link(self.position, self.environment.time, &entry, version);
                }
            }
        }
        if let Some(live) = next.host_state_mut() {
            live.replace_links(self.position, saved.cloned());
        }
        // The upload may have what only its version can save, even if this entry has no stamp.
        next.switch_to(host.version);
        next.replace_keys(host.keys.clone());
        next.replace_host_state(self.position.index, host.host_state.clone());
        next.begin(self.environment, schema);
        next
    }

    /// Makes a staged state a checkpoint of this group, so that later replicas do not need the upload.
    ///
    /// After an error nothing has changed, and the call can be repeated.
    pub(in crate::fsm) fn install(
        &mut self,
        staged: &mut Staged,
        mark: Option<Mark>,
    ) -> Result<ChainLink, StepError> {
        let (spec, mut next) = (&staged.host.spec, self.replicated_after(&staged.host));
        if staged.pauses {
            next.set_paused(true, self.environment.time);
        }
        if let Some(mark) = mark {
            next.set_mark(mark);
        }
        if let Some(links) = next.host_state_mut().and_then(HostState::links_mut) {
            links.withhold_space(&staged.unreserved_queues);
        }
        let portable = match &mut staged.guest {
            GuestPart::Portable(portable) => portable,
            GuestPart::Image(image) => {
                let frozen = FrozenImage::after_entry(self.environment, Arc::clone(image));
                let save = self.new_save_job(spec, frozen, next, ImageBaseline::default());
                return self.begin_from_image(save);
            }
        };
        let mut header = self.header(&next, spec);
        // A replica that starts from the snapshot must repeat exactly the call that made the staged instance.
        header.environment = staged.environment;
        let mut upload = Upload::open(&*self.context.snapshots, staged.upload, spec)?;
        let snapshot = self
            .snapshots
            .write(&header, (&next, portable.rows.clone()), |file| {
                upload.copy_state(spec.limits.snapshot_bytes, file)
            })?;
        let instance = portable
            .instance
            .take()
            .expect("invariant: a staged state is installed once");
        self.guest.begin_with(
            instance,
            Base::of(&header, &snapshot),
            ImageBaseline::default(),
        );
        *self.replicated = next;
        self.snapshots.accept(&header, snapshot, self.outbox);
        Ok(ChainLink::State(portable.state_digest))
    }
}
