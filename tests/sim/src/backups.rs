//! Simulates scheduled backups. Several clusters run the production `Scheduler` on one repository, which gets corrupted
//! and fills up.
//!
//! Leaders change, nodes are killed during a backup, clocks jump, and restored clusters run alongside their source
//! clusters. The invariants are checked against the true history, which the schedulers cannot see.

mod repository;

use std::num::NonZeroU32;

use coracle_driver::backups::{Catalog, Listing, Report, Scheduler, Step, VerificationStatus};
use coracle_driver::directory::{
    BackupOutcome, BackupSchedule, BackupStep, DirectoryCommand, DirectoryState, Lineage, Scope,
    Verification,
};
use coracle_driver::features::Feature;
use coracle_proto::{Index, NodeId};

use self::repository::{Repository, Stored};
use crate::random::Random;

/// The name that all clusters share.
const NAME: &str = "prod";
const MAX_CLUSTERS: usize = 3;
const NODES: usize = 3;

const TICK_SECONDS: u64 = 10;
const EVERY_SECONDS: u64 = 600;

/// The number of ticks with faults. A phase without faults follows.
const STORM: u32 = 2500;
const CALM: u32 = 1500;

/// From this tick on, a repository used by a single cluster has space for only one backup more than the cluster
/// retains.
const TIGHT: u32 = STORM + 700;

/// The result of a check. The error describes the violated rule.
type Outcome = Result<(), String>;

struct Cluster {
    directory: DirectoryState,
    index: Index,
    /// The cluster's wall clock, in seconds since the Unix epoch.
    now: u64,
    leader: usize,
    /// The scheduler of each node, with the step that it is doing.
    nodes: Vec<(Scheduler, Option<Step>)>,
    keep: usize,
    verify_every: u64,
    /// The clusters that this one descends from, each with the number of the backup at which they diverged.
    ancestors: Vec<(usize, u64)>,
}

struct World {
    random: Random,
    clusters: Vec<Cluster>,
    repository: Repository,
    /// The size of every backup.
    bytes: u64,
    most_clusters: usize,
    has_faults: bool,
}

/// Runs one seed.
///
/// # Errors
///
/// Returns the first violated rule.
pub fn run(seed: u64) -> Outcome {
    let mut random = Random::new(seed);
    let mut world = World {
        bytes: *random.pick(&[1 << 20, 1 << 30]),
        repository: Repository::default(),
        clusters: Vec::new(),
        most_clusters: random.between(1, MAX_CLUSTERS as u64) as usize,
        has_faults: true,
        random,
    };
    world.found(None);
    for tick in 0..STORM + CALM {
        world.has_faults = tick < STORM;
        match tick {
            ..STORM => world.disturb()?,
            STORM => world.repository.room = None,
            TIGHT => world.leave_little_room(),
            _ => {}
        }
        for cluster in 0..world.clusters.len() {
            world.clusters[cluster].now += TICK_SECONDS;
            (0..NODES).try_for_each(|node| world.turn(cluster, node))?;
        }
    }
    (0..world.clusters.len()).try_for_each(|cluster| world.check_calm(cluster))
}

impl Cluster {
    fn apply(&mut self, command: DirectoryCommand) {
        self.index += 1;
        let applied = self
            .directory
            .apply(self.index, self.now * 1_000_000_000, command);
        applied.expect("the directory takes it");
    }

    fn schedule(&mut self, keep: usize) {
        self.keep = keep;
        let schedule = BackupSchedule {
            to: "/saved".into(),
            every_seconds: EVERY_SECONDS,
            keep: NonZeroU32::new(keep as u32).expect("it keeps some"),
            key_file: None,
        };
        self.apply(DirectoryCommand::Backups(BackupStep::SetVerified(
            schedule,
            self.verify_every,
        )));
    }
}

impl World {
    /// Adds a cluster that is either new or restored from the backup `from`.
    fn found(&mut self, from: Option<&Stored>) {
        let number = self.clusters.len() as u64;
        let mut cluster = Cluster {
            directory: DirectoryState::default(),
            index: from.map_or(0, |_| number << 50),
            now: 1_000_000_000 + MAX_CLUSTERS as u64 * self.random.below(100_000) + number,
            leader: 0,
            nodes: (1..=NODES as u64)
                .map(|node| (Scheduler::new(NodeId(node)), None))
                .collect(),
            keep: 0,
            verify_every: EVERY_SECONDS * self.random.between(1, 8),
            ancestors: Vec::new(),
        };
        let name = Feature::VerifiedBackups.name().to_owned();
        cluster.apply(DirectoryCommand::UseFeature { name, members: 0 });
        if let Some(from) = from {
            let catalog = self.repository.catalog();
            let restored = catalog.get(&from.listing.id).expect("it is listed");
            let lineage = cluster
                .directory
                .lineage
                .take()
                .expect("it has the feature");
            let ancestors = catalog.ancestors_after(restored);
            cluster.directory.lineage = Some(Lineage {
                ancestors,
                ..lineage
            });
            cluster.ancestors = self.clusters[from.cluster].ancestors.clone();
            cluster.ancestors.push((from.cluster, from.number));
        }
        cluster.schedule(self.random.between(1, 4) as usize);
        self.clusters.push(cluster);
    }

    fn disturb(&mut self) -> Outcome {
        let at = self.random.below(self.clusters.len() as u64) as usize;
        let (node, any) = (
            self.random.below(NODES as u64) as usize,
            self.random.next() as usize,
        );
        let (cluster, all) = (&mut self.clusters[at], &mut self.repository.backups);
        let some = any.checked_rem(all.len());
        match (self.random.below(1000), some) {
            (0..10, _) => cluster.leader = node,
            (10..20, _) => cluster.nodes[node] = (Scheduler::new(NodeId(node as u64 + 1)), None),
            (20..22, _) => cluster.now += 86_400,
            (22..24, _) => cluster.now -= 86_400,
            (24..26, _) => cluster.schedule(1 + any % 4),
            (26..32, Some(at)) => all[at].is_damaged = true,
            (32..36, Some(at)) if all[at].is_damaged => {
                all[at].listing.soundness = VerificationStatus::Hurt
            }
            (36..38, Some(at)) => self.repository.copy(at),
            (38..42, _) => self.repository.room = any.is_multiple_of(2).then_some(all.len()),
            (42..46, _) => drop(self.take(at, false)),
            (46, _) if self.clusters.len() < self.most_clusters => {
                let from = some
                    .filter(|_| !node.is_multiple_of(NODES))
                    .map(|at| all[at].clone());
                self.found(from.as_ref());
            }
            (47..70, _) => return self.check_newest(),
            _ => {}
        }
        Ok(())
    }

    fn leave_little_room(&mut self) {
        let others = self
            .repository
            .backups
            .iter()
            .filter(|backup| !backup.is_of(0) || !backup.listing.is_complete);
        let room = others.count() + self.clusters[0].keep + 1;
        self.repository.room = Some(room).filter(|_| self.clusters.len() == 1);
    }

    /// Advances the scheduler of a node. Each step takes one tick, during which faults can occur.
    fn turn(&mut self, at: usize, node: usize) -> Outcome {
        let cluster = &mut self.clusters[at];
        let (scheduler, step) = &mut cluster.nodes[node];
        let Some(step) = step.take() else {
            *step = scheduler.poll(cluster.now, cluster.leader == node, &cluster.directory);
            return Ok(());
        };
        // A node checks only occasionally whether its scheduler was replaced.
        if scheduler.is_replaced(&cluster.directory) && self.random.chance(500) {
            return Ok(());
        }
        let report = match self.has_faults && self.random.chance(20) {
            true => Report::Failed("away".into()),
            false => self.carry_out((at, node), step)?,
        };
        self.clusters[at].nodes[node].0.report(report);
        Ok(())
    }

    fn carry_out(&mut self, (at, node): (usize, usize), step: Step) -> Result<Report, String> {
        let cluster = &mut self.clusters[at];
        Ok(match step {
            Step::CatchUp => Report::Done,
            Step::Begin(_) if cluster.leader != node => Report::Failed("not the leader".into()),
            Step::Begin(step) => {
                cluster.apply(DirectoryCommand::Backups(step));
                Report::Begun(cluster.index)
            }
            Step::Take(_) => self.take(at, true),
            Step::Survey => {
                let own =
                    Catalog::identity_of(NAME, cluster.directory.lineage.as_ref(), cluster.index);
                Report::Surveyed(self.repository.catalog(), own)
            }
            Step::Verify(id) => self.repository.verify(&id),
            Step::Prune => {
                let going = cluster.nodes[node]
                    .0
                    .to_prune(&self.repository.catalog(), &cluster.directory);
                self.repository.remove(going, (at, cluster.keep))?
            }
            Step::Record(step) => {
                self.repository.check_record(at, &step)?;
                cluster.apply(DirectoryCommand::Backups(step));
                Report::Done
            }
        })
    }

    fn take(&mut self, at: usize, is_scheduled: bool) -> Report {
        let (cluster, id) = (&self.clusters[at], format!("{:016x}", self.random.next()));
        let time = cluster.now * 1_000_000;
        let listing = Listing {
            id: id.clone(),
            cluster: NAME.into(),
            lineage: cluster.directory.lineage.clone(),
            scope: Scope::Cluster,
            tenant_id: None,
            tenant_created: None,
            index: cluster.index,
            time,
            sequence: self.repository.catalog().next_sequence(NAME, time),
            bytes: self.bytes,
            is_scheduled,
            is_complete: !(self.has_faults && self.random.chance(100)),
            saved: Default::default(),
            missing: Default::default(),
            is_copy: false,
            soundness: VerificationStatus::Untried,
        };
        let outcome = BackupOutcome {
            backup: Some(id),
            error: (!listing.is_complete).then(|| "it lacks an fsm".into()),
            ..BackupOutcome::default()
        };
        match self
            .repository
            .add(at, listing, self.has_faults && self.random.chance(150))
        {
            true => Report::Taken(outcome),
            false => Report::Full("full".into()),
        }
    }

    /// Checks that a restore without flags selects the last backup of the cluster that has superseded all others.
    fn check_newest(&self) -> Outcome {
        let all = self.repository.backups.iter();
        let all = Vec::from_iter(all.filter(|backup| {
            !backup.listing.is_copy || backup.listing.soundness != VerificationStatus::Hurt
        }));
        let last = |cluster, all: &mut dyn Iterator<Item = &Stored>| {
            all.filter(|backup| backup.cluster == cluster)
                .map(|backup| backup.number)
                .max()
        };
        let has_ended_in = |other: usize, heir: usize| {
            let last = last(other, &mut self.repository.backups.iter());
            let mut ancestors = self.clusters[heir].ancestors.iter();
            other == heir
                || ancestors.any(|(ancestor, parted)| *ancestor == other && last <= Some(*parted))
        };
        let heir = all.iter().find(|heir| {
            all.iter()
                .all(|backup| has_ended_in(backup.cluster, heir.cluster))
        });
        let wanted = heir.and_then(|backup| last(backup.cluster, &mut all.iter().copied()));
        let catalog = self.repository.catalog();
        let chosen = catalog.newest(|_| true).ok().flatten();
        let chosen = chosen
            .and_then(|backup| self.repository.get(&backup.listing.id))
            .map(|backup| backup.number);
        match chosen == wanted {
            true => Ok(()),
            false => Err(format!(
                "a restore takes backup {chosen:?}, and the right one is {wanted:?}"
            )),
        }
    }

    /// Checks that backups are recent, verified and pruned some time after the last fault.
    fn check_calm(&self, at: usize) -> Outcome {
        let cluster = &self.clusters[at];
        let backups = cluster
            .directory
            .backups
            .as_ref()
            .expect("it has a schedule");
        let age = Verification::of(&cluster.directory).age(&cluster.directory, cluster.now);
        let count = self
            .repository
            .backups
            .iter()
            .filter(|backup| backup.is_of(at) && backup.listing.is_complete)
            .count();
        // Allow for a backup that was just taken. A large verified backup also stays until the next one is verified.
        let most = cluster.keep + 1 + usize::from(self.bytes > 1 << 20);
        let rules = [
            (
                backups.failures == 0 && backups.age(cluster.now) <= 2 * EVERY_SECONDS,
                "backups have ceased",
            ),
            (
                age <= cluster.verify_every + EVERY_SECONDS,
                "no backup was verified in time",
            ),
            (count <= most, "old backups were not pruned"),
        ];
        let broken = rules.into_iter().find(|rule| !rule.0);
        broken.map_or(Ok(()), |(_, rule)| Err(format!("cluster {at}: {rule}")))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn schedules_keep_their_rules() {
        for seed in 0..100 {
            assert_eq!(super::run(seed), Ok(()), "seed {seed}");
        }
    }
}
