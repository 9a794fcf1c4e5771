//! Online schema changes under writes and faults, compared with a model after every step.
//!
//! The workers, the migration engine and the pacer are the production ones. Consensus is a model: there is one
//! committed log, which the nodes apply late, apply again after a crash, or skip with a snapshot.

pub(crate) mod files;
mod model;
mod operator;
mod replica;
mod step;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::migration::MigrationStatus;
use coracle_contract::{Digest, FailureClass, Limits};
use coracle_doubles::kv::declared::Variant;
use coracle_driver::migration::{MigrationEntry, Pacer};
use coracle_driver::payload::{Body, encode_commands, encode_host};
use coracle_driver::task::{Command, Outcome, Task, WaiterId};
use coracle_proto::{Entry, EntryKind, Index};

use self::files::Files;
use self::model::Model;
use self::replica::Replica;
pub use self::step::{Step, Write};
use crate::invariants::{Check, Violation, violated};
use crate::links::replica::Log;
use crate::plan::MS;
use crate::random::Random;
use crate::survive::without_panic;
use crate::trace::Trace;

const NODES: usize = 2;
const STEPS: usize = 100;

/// The last upgrade of a run must finish within this many batches, with a write before each.
const MAX_LAST_BATCHES: usize = 20;

#[derive(Debug)]
struct World {
    log: Arc<Log>,
    files: Files,
    /// Applies each entry at once and never crashes. The nodes must equal it.
    reference: Replica,
    nodes: [Replica; NODES],
    pacer: Pacer,
    limits: Limits,
    model: Model,
    /// The id of the operation that must be pending.
    pending: Option<Index>,
    previous: Variant,
    backup: Option<(Digest, Model)>,
    trace: Trace,
    seen: BTreeSet<&'static str>,
}

/// Runs the steps of a seed, and returns the situations that occurred.
///
/// # Errors
/// The first invariant that is violated.
pub fn run(seed: u64, print: bool) -> Result<BTreeSet<&'static str>, Violation> {
    without_panic(|| {
        let random = &mut Random::new(seed);
        let first = step::next_variant(random, Variant::default());
        let mut world = World::new(first, random.chance(800), print)?;
        for _ in 0..STEPS {
            world.take(Step::draw(
                random,
                world.model.variant,
                world.pending.is_some(),
            ))?;
        }
        world.upgrade_under_load()?;
        Ok(world.seen)
    })
}

/// Runs these steps on the default variant. Each table starts with the rows `a` to `f`, whose numbers are 0 to 5.
///
/// # Errors
/// The first invariant that is violated.
pub fn play(steps: &[Step]) -> Check {
    [true, false].into_iter().try_for_each(|is_imaged| {
        let mut world = World::new(Variant::default(), is_imaged, false)?;
        steps.iter().try_for_each(|step| world.take(*step))?;
        (0..NODES).try_for_each(|node| world.catch_up(node))
    })
}

impl World {
    fn new(variant: Variant, is_imaged: bool, print: bool) -> Result<Self, Violation> {
        let (log, files) = (Arc::default(), Files::default());
        let replica = |settings| Replica::new(&log, &files, is_imaged, settings);
        let mut world = Self {
            reference: replica((4, 1 << 20)),
            nodes: [(0, 500), (1000, 4000)].map(replica),
            log,
            files,
            pacer: Pacer::default(),
            limits: Limits::default(),
            model: Model::default(),
            pending: None,
            previous: variant,
            backup: None,
            trace: Trace::new(print),
            seen: BTreeSet::new(),
        };
        world.model.variant = variant;
        world.succeed(&Body::Create(world.spec(variant)))?;
        world.take(Step::Fill(6)).map(|()| world)
    }

    fn take(&mut self, step: Step) -> Check {
        self.trace
            .remark(self.last() * MS, || format!("schema change: {step:?}"));
        self.perform(step)?;
        let (mut rows, status) = (self.reference.rows()?, self.status());
        if status.pending.as_ref().map(|operation| operation.id) != self.pending {
            return violated(
                "an operation ends only for a reason",
                format!("{step:?}: {status:?}"),
            );
        }
        if self.pending.is_none()
            && status.retained_for.is_none()
            && rows.stored_bytes() != rows.bytes()
        {
            return violated("no shadow outlives its operation", format!("{step:?}"));
        }
        if rows.bytes() > self.limits.store_bytes {
            return violated("tables stay within their limit", format!("{step:?}"));
        }
        self.model.check(&mut rows)
    }

    fn perform(&mut self, step: Step) -> Check {
        match (step, self.status().pending.clone()) {
            (Step::Command(table, write), _) => self.write(&[(table, write)])?,
            (Step::Undone(table, write, end), _) => {
                drop(self.command(format!("{};{end}", write.command(table))))
            }
            (Step::Fill(rows), _) => {
                let inserts =
                    (0..rows).map(|row| Write::Insert(char::from(b'a' + row), row.into()));
                let writes = std::iter::once(Write::Truncate).chain(inserts);
                self.write(&Vec::from_iter(
                    writes.flat_map(|write| [(0, write), (1, write)]),
                ))?;
            }
            (Step::Timer(table, first, second), _) => self.timer(table, Write::Swap(first, second)),
            (Step::Upgrade(target), _) => self.begin(target, false),
            (Step::Rollback, _) => self.begin(self.previous, true),
            (Step::Activate(target), _) => self.activate(target)?,
            (Step::Convert(rows), Some(operation)) => self.convert(&operation, rows)?,
            (Step::Pace(millis), Some(operation)) => self.pace(&operation, millis)?,
            (Step::Switch, Some(operation)) => self.switch(&operation)?,
            (Step::Cancel, Some(operation)) => self.cancel(operation.id),
            (Step::Skip(node), Some(operation)) => {
                self.convert(&operation, 1)?;
                self.catch_up(node)?;
                self.host(&Body::Skip { index: self.last() });
                self.pending = None;
            }
            (
                Step::Convert(_) | Step::Pace(_) | Step::Switch | Step::Cancel | Step::Skip(_),
                None,
            ) => {}
            (Step::Stale, _) => {
                let (id, plugin, rows) = (1, self.previous.plugin(), 5);
                self.migration(MigrationEntry::Step { id, plugin, rows });
                self.cancel(id);
            }
            (Step::Release, _) => {
                let plugin = self.previous.plugin();
                self.migration(MigrationEntry::Release { plugin });
                self.model.retained = Default::default();
            }
            (Step::Limit(room), _) => self.set_limit(room)?,
            (Step::Checkpoint, _) => self.succeed(&Body::Checkpoint)?,
            (Step::Backup, _) => self.back_up()?,
            (Step::Restore, _) => self.restore(false)?,
            (Step::Replay, _) => self.restore(true)?,
            (Step::CatchUp(node), _) => self.catch_up(node)?,
            (Step::Crash(node), _) => {
                self.catch_up(node)?;
                self.nodes[node].restart();
                self.pacer = Pacer::default();
            }
            (Step::Install(node), _) => self.install(node)?,
            (Step::Sleep(node), _) => {
                self.catch_up(node)?;
                self.nodes[node].tell(Task::Sleep);
            }
        }
        Ok(())
    }

    fn write(&mut self, writes: &[(usize, Write)]) -> Check {
        let steps = Vec::from_iter(writes.iter().map(|(table, write)| write.command(*table)));
        let mut next = self.model.clone();
        let is_valid = writes
            .iter()
            .all(|(table, write)| next.write(*table, *write));
        match self.command(steps.join(";")) {
            Some(Outcome::Ok(_)) if is_valid => self.model = next,
            Some(Outcome::Refused(_)) if !is_valid => {}
            Some(Outcome::Failed(FailureClass::Memory)) if self.is_limited() => {}
            outcome => {
                return violated(
                    "commands match the model",
                    format!("{steps:?}: {outcome:?}"),
                );
            }
        }
        Ok(())
    }

    /// A second swap would undo the first, so the rows show whether a timer fires exactly once.
    fn timer(&mut self, table: usize, swap: Write) {
        let (founders, least_step) = (Vec::new(), 0);
        self.host(&Body::OrderedTimers {
            founders,
            least_step,
        });
        if let Some((table, swap)) = self.model.timer.take() {
            self.model.write(table, swap);
        } else {
            self.command(format!("after 1 {}", swap.command(table)));
            self.model.timer = Some((table, swap));
        }
    }

    fn install(&mut self, node: usize) -> Check {
        if let Some(snapshot) = self.reference.snapshot.clone()
            && snapshot.last.index > self.nodes[node].worker.status().applied
        {
            if self.pending.is_some_and(|id| id < snapshot.last.index) {
                self.seen.insert("snapshots sent during a backfill");
            }
            self.nodes[node].snapshot = Some(snapshot.clone());
            self.nodes[node].tell(Task::Install { snapshot });
        }
        self.catch_up(node)
    }

    fn catch_up(&mut self, node: usize) -> Check {
        let through = self.last();
        self.nodes[node].worker.push(Task::Wake);
        self.nodes[node].tell(Task::Apply { through });
        let state = |replica: &Replica| {
            let (rows, status) = (replica.rows()?, replica.worker.status());
            Ok::<_, Violation>((
                status.chain,
                rows.sum(),
                rows.internal_sum(),
                status.migration,
            ))
        };
        match (state(&self.nodes[node])?, state(&self.reference)?) {
            (found, expected) if found == expected => Ok(()),
            states => violated(
                "replicas agree",
                format!("node {node} at {through}: {states:?}"),
            ),
        }
    }

    fn upgrade_under_load(&mut self) -> Check {
        let has_index = !self.model.variant.has_index;
        let target = Variant {
            has_index,
            is_unique: true,
            has_token: true,
            is_migrated: true,
            folds_keys: true,
            is_legacy: false,
        };
        for step in [
            Step::Cancel,
            Step::Limit(None),
            Step::Fill(12),
            Step::Upgrade(target),
        ] {
            self.take(step)?;
        }
        for batch in 0..MAX_LAST_BATCHES {
            self.take(Step::Command(batch % 2, Write::Swap('a', 'l')))?;
            self.take(Step::Pace(50))?;
            if self.model.variant == target {
                return (0..NODES).try_for_each(|node| self.catch_up(node));
            }
        }
        violated(
            "an upgrade finishes under load",
            format!("{:?}", self.status()),
        )
    }

    fn status(&self) -> Arc<MigrationStatus> {
        self.reference.worker.status().migration.unwrap_or_default()
    }

    fn last(&self) -> Index {
        self.log.lock().len() as Index
    }

    fn command(&mut self, text: String) -> Option<Outcome> {
        let command = Command {
            body: text.into(),
            key: None,
            caller: None,
        };
        self.commit(|time, seed| encode_commands(time, seed, &[command]))
    }

    fn host(&mut self, body: &Body) -> Option<Outcome> {
        self.commit(|time, seed| encode_host(time, seed, body))
    }

    fn succeed(&mut self, body: &Body) -> Check {
        match self.host(body) {
            Some(Outcome::Done) => Ok(()),
            outcome => violated(
                "a backfill does not affect other entries",
                format!("{body:?}: {outcome:?}"),
            ),
        }
    }

    fn commit(&mut self, encode: impl FnOnce(u64, [u8; 32]) -> Bytes) -> Option<Outcome> {
        let (index, mut seed) = (self.last() + 1, [0; 32]);
        seed[..8].copy_from_slice(&index.to_le_bytes());
        let entry = Entry {
            term: 1,
            index,
            kind: EntryKind::Normal,
            payload: encode(index * MS, seed),
        };
        let (position, waiters) = (entry.id(), vec![Some(WaiterId(index))]);
        self.log.lock().push(entry);
        self.reference
            .worker
            .push(Task::Expect { position, waiters });
        self.reference.tell(Task::Apply { through: index })
    }
}
