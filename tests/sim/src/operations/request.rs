//! The requests of operators, and the entries that a node proposes for each.

use coracle_contract::{Digest, Limits, MachineSpec};
use coracle_driver::directory::{
    Author, DirectoryCommand, HistoryStep, LinkStep, LinkTarget, NewLink, Placement, Revision,
    RevisionKind,
};
use coracle_driver::links::DEFAULT_QUEUE_BYTES;
use coracle_driver::migration::MigrationEntry;
use coracle_driver::operations::{
    NewOperation, OperationKind, OperationStep, RestoreLink, RestoreState, RestoreTarget,
};
use coracle_driver::payload::Body;
use coracle_driver::rollback::{Rollback, StateAfter};

use super::cluster::{Cluster, Engine, Proposal, TIME};
use super::setup::{
    AWAITING, AWAITING_GROUP, Build, EMPTY_TENANT, LINKS, MISSING, PAYEE, PAYEE_GROUP, PAYER,
    PAYER_GROUP, PAYMENTS, Setup, new_fsm, payment,
};
use super::stewards::NODE;

pub(super) const NEW_LINK: &str = "audit";
pub(super) const NEW_QUEUE_BYTES: u64 = 4096;
pub(super) const NEW_REPLY_BYTES: u64 = 4096;

/// What a client asks for. Unless stated otherwise, a request concerns the payee, or the link that leads to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Request {
    /// Restores payer and payee from a cut, and creates a removed payee again. Each client has another cut.
    RestoreCut,
    /// The same, but the payer refuses its state.
    RestoreBadCut,
    /// Restores the cut into a new group for the payee, which was halted and recovers unexpectedly.
    RestoreHalted,
    /// Restores the cut and the awaiting fsm in one operation.
    RestoreThree,
    RestoreAwaiting,
    /// Restores an fsm that does not exist into the empty tenant.
    RestoreMissing,
    /// Removes the awaiting fsm unless it has a state.
    CancelRestore,
    /// Cancels the operation in progress.
    CancelOperation,
    /// Adds a second link from the payer to the payee.
    Link,
    /// Changes the size of the queue.
    Relink,
    Unlink,
    GiveUp,
    /// Gives the link up with a single entry of the directory.
    DropRoute,
    Remove,
    RemoveLost,
    /// Removes the payee with a single entry of the directory, whatever the backlogs.
    Retire,
    /// Releases the payee from its operation, as a recovery does.
    Recover,
    /// Creates an fsm with the payee's name.
    Recreate,
    CreateMissing,
    RemoveTenant,
    Upgrade,
    Rollback,
    ChangeSchema,
    SetLimits,
    Move,
    BackUp,
    Pay,
}

impl Request {
    /// The requests that are searched in pairs. `RestoreThree` has too many states for that.
    pub const PAIRED: [Self; 26] = [
        Self::RestoreCut,
        Self::RestoreBadCut,
        Self::RestoreHalted,
        Self::RestoreAwaiting,
        Self::RestoreMissing,
        Self::CancelRestore,
        Self::CancelOperation,
        Self::Link,
        Self::Relink,
        Self::Unlink,
        Self::GiveUp,
        Self::DropRoute,
        Self::Remove,
        Self::RemoveLost,
        Self::Retire,
        Self::Recover,
        Self::Recreate,
        Self::CreateMissing,
        Self::RemoveTenant,
        Self::Upgrade,
        Self::Rollback,
        Self::ChangeSchema,
        Self::SetLimits,
        Self::Move,
        Self::BackUp,
        Self::Pay,
    ];

    /// Every pair once. The search of a pair includes both of its orders.
    pub fn pairs() -> impl Iterator<Item = [Self; 2]> {
        let all = Self::PAIRED
            .into_iter()
            .flat_map(|first| Self::PAIRED.map(|second| [first, second]));
        all.filter(|[first, second]| first <= second)
    }

    /// Returns whether the payee's leader runs this request under its mutex for changes of the plugin and the limits.
    pub(super) fn changes_spec(self) -> bool {
        matches!(
            self,
            Self::Upgrade | Self::Rollback | Self::ChangeSchema | Self::SetLimits
        )
    }

    pub(super) fn steps(self) -> u8 {
        match self {
            Self::SetLimits => 2,
            Self::Upgrade | Self::Rollback => 3,
            Self::ChangeSchema => 5,
            _ => 1,
        }
    }
}

/// What a node knows when it builds an entry. The entry may commit much later.
pub(super) struct Planner<'a> {
    pub(super) engine: &'a Engine,
    pub(super) setup: &'a Setup,
    pub(super) cluster: &'a Cluster,
    pub(super) key: u8,
}

impl Planner<'_> {
    /// Returns the entry for a step of a request, or none if the subject of the request is gone.
    pub(super) fn plan(&self, request: Request, step: u8) -> Option<Proposal> {
        let directory = self.engine.directory(self.cluster);
        let [payer, payee] = self.setup.cuts[usize::from(self.key) - 1];
        let unlinked = self.setup.unlinked;
        let command = match request {
            Request::RestoreCut | Request::RestoreHalted => {
                self.restore(request, &[(PAYER, payer), (PAYEE, payee)])
            }
            Request::RestoreBadCut => self.restore(request, &[(PAYER, payee), (PAYEE, payee)]),
            Request::RestoreThree => self.restore(
                request,
                &[(PAYER, payer), (PAYEE, payee), (AWAITING, unlinked)],
            ),
            Request::RestoreAwaiting => self.restore(request, &[(AWAITING, unlinked)]),
            Request::RestoreMissing => self.restore(request, &[(MISSING, unlinked)]),
            Request::CancelRestore => self.begin(OperationKind::CancelRestore {
                group: AWAITING_GROUP,
            }),
            Request::CancelOperation => {
                let id = directory.active_operations().next()?.id;
                DirectoryCommand::Operation(OperationStep::Cancel { id })
            }
            Request::Link => self.link(NEW_LINK)?,
            Request::Relink => self.link(PAYMENTS)?,
            Request::Unlink => self.begin(OperationKind::Unlink {
                sender: PAYER_GROUP,
                link: PAYMENTS.into(),
                generation: self.generation(PAYMENTS)?,
                give_up: false,
            }),
            Request::GiveUp => self.begin(OperationKind::Unlink {
                sender: PAYER_GROUP,
                link: PAYMENTS.into(),
                generation: self.generation(PAYMENTS)?,
                give_up: true,
            }),
            Request::Remove | Request::RemoveLost => self.begin(OperationKind::Remove {
                group: PAYEE_GROUP,
                is_lost: request == Request::RemoveLost,
            }),
            Request::DropRoute => DirectoryCommand::Links(LinkStep::Unlink {
                sender: PAYER_GROUP,
                link: PAYMENTS.into(),
                expected: Some(self.generation(PAYMENTS)?),
            }),
            Request::Retire => {
                DirectoryCommand::Operation(OperationStep::Retire { group: PAYEE_GROUP })
            }
            Request::Recover => {
                DirectoryCommand::Operation(OperationStep::Abandon { group: PAYEE_GROUP })
            }
            Request::Recreate => DirectoryCommand::CreateFsm(new_fsm(PAYEE)),
            Request::CreateMissing => DirectoryCommand::CreateFsm(new_fsm(MISSING)),
            Request::RemoveTenant => DirectoryCommand::RemoveTenant {
                name: EMPTY_TENANT.into(),
            },
            Request::Move => DirectoryCommand::PlaceFsm {
                name: PAYEE.into(),
                placement: Placement::Nodes(vec![NODE]),
            },
            Request::Upgrade => return self.change_plugin(Build::UniqueIndex, step),
            Request::Rollback => return self.change_plugin(Build::Previous, step),
            Request::ChangeSchema => return self.change_schema(step),
            Request::SetLimits => return self.set_limits(step),
            Request::Pay => return Some(payment()),
            Request::BackUp => unreachable!("a backup only reads"),
        };
        Some(Proposal::Directory(command))
    }

    /// Returns the entries with which a leader cleans up after a failed change of the plugin.
    pub(super) fn clean_up(&self) -> Vec<Proposal> {
        let abandon = self
            .pending_revision()
            .map(|revision| revise(HistoryStep::Abandon(revision.index)));
        let abort = self.schema_change().map(|id| {
            migration(MigrationEntry::Abort {
                id,
                reason: String::new(),
            })
        });
        abandon.into_iter().chain(abort).collect()
    }

    fn begin(&self, kind: OperationKind) -> DirectoryCommand {
        let new = NewOperation {
            key: self.key.into(),
            by: Author::Unknown,
            timeout_seconds: 30,
            kind,
        };
        DirectoryCommand::Operation(OperationStep::Begin(new))
    }

    fn restore(&self, request: Request, images: &[(&str, Digest)]) -> DirectoryCommand {
        let states = images.iter().map(|&(name, image)| {
            let target = match self.engine.directory(self.cluster).fsm(name) {
                Some(fsm) if name == PAYEE && request == Request::RestoreHalted => {
                    RestoreTarget::Halted {
                        group: fsm.group,
                        base: 0,
                    }
                }
                Some(fsm) => RestoreTarget::Existing {
                    group: fsm.group,
                    fresh: false,
                },
                None => RestoreTarget::New {
                    fsm: Box::new(new_fsm(name)),
                    replicas: None,
                    base: 0,
                    placement: None,
                },
            };
            RestoreState {
                image,
                target,
                ordered_hooks: Default::default(),
            }
        });
        let links = LINKS
            .into_iter()
            .filter(|_| images.len() > 1)
            .map(|(from, link, to)| RestoreLink {
                from: from.into(),
                link: link.into(),
                to: to.into(),
                queue_bytes: DEFAULT_QUEUE_BYTES,
            });
        self.begin(OperationKind::Restore {
            states: states.collect(),
            links: links.collect(),
        })
    }

    fn generation(&self, link: &str) -> Option<u64> {
        Some(
            self.engine
                .directory(self.cluster)
                .link(PAYER_GROUP, link)?
                .route
                .generation,
        )
    }

    fn link(&self, link: &str) -> Option<DirectoryCommand> {
        Some(DirectoryCommand::Links(LinkStep::Link(NewLink {
            queue_bytes: Some(NEW_QUEUE_BYTES),
            seen: self.engine.log(self.cluster, PAYER_GROUP)?.status.applied,
            expected: Some(self.generation(link).unwrap_or(0)),
            ..NewLink::new(PAYER_GROUP, link, LinkTarget::Fsm(PAYEE_GROUP))
        })))
    }

    fn pending_revision(&self) -> Option<Revision> {
        self.engine
            .directory(self.cluster)
            .histories
            .get(PAYEE_GROUP)?
            .pending
            .clone()
    }

    fn schema_change(&self) -> Option<u64> {
        self.engine
            .observe(self.cluster, PAYEE_GROUP)?
            .schema_change()
    }

    fn change_plugin(&self, build: Build, step: u8) -> Option<Proposal> {
        let status = &self.engine.log(self.cluster, PAYEE_GROUP)?.status;
        let (spec, plugin) = (status.spec.clone()?, build.plugin());
        let is_rollback = build == Build::Previous;
        Some(match step {
            0 => revise(HistoryStep::Begin(Revision {
                index: status.applied + 1,
                time: TIME,
                by: Author::Unknown,
                kind: if is_rollback {
                    RevisionKind::RollbackCode
                } else {
                    RevisionKind::Upgrade
                },
                from: spec.plugin,
                to: plugin,
                probation: None,
                dropped: Vec::new(),
            })),
            1 if is_rollback => {
                let state = StateAfter::Present {
                    dropped: Vec::new(),
                    drops_timers: false,
                };
                Proposal::Entry(PAYEE_GROUP, Body::Rollback(Rollback { plugin, state }))
            }
            1 => Proposal::Entry(PAYEE_GROUP, Body::Activate(MachineSpec { plugin, ..spec })),
            _ => revise(
                self.pending_revision()
                    .map_or(HistoryStep::Abandon(0), HistoryStep::End),
            ),
        })
    }

    fn change_schema(&self, step: u8) -> Option<Proposal> {
        let plugin = Build::NewField.plugin();
        match step {
            0 => Some(migration(MigrationEntry::Begin {
                plugin,
                is_rollback: false,
                dropped: Vec::new(),
                request: Vec::new(),
            })),
            1 => Some(migration(MigrationEntry::Step {
                id: self.schema_change()?,
                plugin,
                rows: 1,
            })),
            _ => self.change_plugin(Build::NewField, step - 2),
        }
    }

    fn set_limits(&self, step: u8) -> Option<Proposal> {
        let status = &self.engine.log(self.cluster, PAYEE_GROUP)?.status;
        let spec = status.spec.clone()?;
        let limits = Limits {
            reply_bytes: NEW_REPLY_BYTES,
            ..spec.limits
        };
        Some(match step {
            0 => Proposal::Directory(DirectoryCommand::SetLimits {
                group: PAYEE_GROUP,
                limits,
                seen: status.applied,
            }),
            _ => Proposal::Entry(PAYEE_GROUP, Body::Activate(MachineSpec { limits, ..spec })),
        })
    }
}

fn revise(step: HistoryStep) -> Proposal {
    Proposal::Directory(DirectoryCommand::Revise {
        group: PAYEE_GROUP,
        step,
    })
}

fn migration(entry: MigrationEntry) -> Proposal {
    Proposal::Entry(PAYEE_GROUP, Body::Migration(entry))
}
