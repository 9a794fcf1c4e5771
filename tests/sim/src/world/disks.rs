//! Injects disk faults: I/O errors, ignored syncs, full disks, hangs and total loss.

use std::path::{Path, PathBuf};

use coracle_doubles::disk::Fault;
use coracle_driver::directory::NodeRole;
use coracle_driver::{Event, Unfit};
use coracle_proto::NodeId;

use super::cluster::LONG;
use super::{Action, World};
use crate::attack::{Attack, DiskOperation, FileKind};
use crate::invariants::Harm;
use crate::plan::MS;
use crate::process::Process;
use crate::survive::set_harmed;

impl World {
    pub(super) fn attack_disk(&mut self, attack: Attack) {
        match attack {
            Attack::PowerSoon { node, operations } => {
                self.doom(node, operations, Fault::Crash, &[Harm::Power]);
            }
            Attack::DiskError {
                node,
                operations,
                kind,
            } if self.plan.atlas.allows(node) => match kind {
                DiskOperation::Read => self.doom(node, operations, Fault::Read, &[Harm::Error]),
                DiskOperation::Write => self.doom(node, operations, Fault::Write, &[Harm::Error]),
                // Combined with a power failure that discards the anchor's unsynced writes, this loss is documented as
                // undetectable.
                DiskOperation::MisdirectedWrite
                    if self.plan.faults.power && self.plan.settings.anchor_commits > 1 => {}
                DiskOperation::MisdirectedWrite => {
                    self.doom(
                        node,
                        operations,
                        Fault::Misdirect,
                        &[Harm::Error, Harm::Damage],
                    );
                }
                DiskOperation::Sync => {
                    self.doom(node, operations, Fault::Sync, &[Harm::Error, Harm::Dropped]);
                }
                // Corrupt data that was read may be written back.
                DiskOperation::FlippedRead => {
                    self.doom(
                        node,
                        operations,
                        Fault::ReadFlip,
                        &[Harm::Error, Harm::Damage],
                    );
                }
            },
            Attack::Full { node, slack, time } => self.fill(NodeId(node), slack, time),
            Attack::Flip {
                node,
                file,
                position,
                dense,
                kill,
            } if self.plan.atlas.allows(node) => {
                let node = NodeId(node);
                if self.flip(node, file, position, dense) && kill {
                    self.stop(node, false, 50 * MS);
                }
            }
            Attack::Lie { node, file, time } if self.plan.atlas.allows(node) => {
                self.lie(NodeId(node), file, time);
            }
            Attack::SlowDisk { node, factor, time } => {
                let until = self.now + time;
                if let Some(process) = self.processes.get_mut(&NodeId(node)) {
                    process.slow = (factor, until);
                }
            }
            Attack::HungDisk { node, time } => {
                let until = self.now + time;
                if let Some(process) = self.processes.get_mut(&NodeId(node)) {
                    process.hung_until = until;
                }
            }
            Attack::Wipe { node } if self.plan.atlas.allows(node) => self.wipe(NodeId(node)),
            _ => {}
        }
    }

    /// Schedules a disk fault after `operations` more operations, unless another fault is pending.
    fn doom(&mut self, node: u64, operations: u64, fault: Fault, harms: &[Harm]) {
        let Some(process) = self.processes.get_mut(&NodeId(node)) else {
            return;
        };
        // Together these faults roll back both the log and the anchor, which is documented as undetectable.
        if process.fakes_anchor && matches!(fault, Fault::Misdirect) {
            return;
        }
        let doomed = [Harm::Power, Harm::Error];
        if process.running.is_some() && doomed.iter().all(|harm| !process.harms.contains(harm)) {
            process.disk.fail_after(operations, fault);
            process.harms.extend(harms);
            if harms.contains(&Harm::Error) {
                set_harmed(true);
            }
            self.count("disk faults");
        }
    }

    fn fill(&mut self, node: NodeId, slack: u64, time: u64) {
        let Some(process) = self.processes.get_mut(&node) else {
            return;
        };
        let used = process.disk.used_bytes();
        process.disk.set_capacity(Some(used + slack));
        process.harms.insert(Harm::Full);
        self.after(time, Action::MakeRoom { node });
        self.look_for_room(node);
    }

    /// Frees space on a full disk.
    pub(super) fn make_room(&mut self, node: NodeId) {
        if let Some(process) = self.processes.get_mut(&node) {
            process.disk.set_capacity(None);
            process.harms.remove(&Harm::Full);
        }
        self.look_for_room(node);
    }

    /// Reports a disk as nearly full for `time`.
    pub(super) fn shorten(&mut self, node: NodeId, time: u64) {
        self.short_until.insert(node, self.now + time);
        self.after(time, Action::MakeRoom { node });
        self.look_for_room(node);
    }

    /// Keeps the last nearly full disk in that state, so that the other nodes must serve the clients.
    pub(super) fn leave_one_short(&mut self) {
        let all = std::mem::take(&mut self.short_until).into_iter();
        // Such a node gets no new replica, so an fsm might never reach its replica count.
        let all = all.filter(|_| !self.plan.faults.replicas);
        if let Some((node, _)) = all.max_by_key(|(_, until)| *until) {
            self.short_until.insert(node, u64::MAX);
            self.count("disk stays full");
        }
    }

    /// The operator frees some space where a group has no other node that could lead.
    pub(super) fn free_who_must_lead(&mut self) {
        let Some(short) = self.short_until.keys().next().copied() else {
            return;
        };
        let has_another = |group| {
            let members = self.invariants.configuration(group);
            let mut able = members.voters.difference(&members.witnesses);
            able.any(|voter| {
                voter.node != short
                    && self
                        .processes
                        .get(&voter.node)
                        .is_some_and(Process::lives_on)
            })
        };
        if !self.wanted_groups().all(has_another) {
            self.short_until.clear();
            self.look_for_room(short);
        }
    }

    /// Notifies a node when its disk space becomes low or recovers.
    pub(super) fn look_for_room(&mut self, node: NodeId) {
        let is_short = self
            .short_until
            .get(&node)
            .is_some_and(|until| self.now < *until);
        let Some(low) = self
            .running(node)
            .and_then(|running| running.room_changed(is_short))
        else {
            return;
        };
        self.tell(node, Event::Unfit(Unfit::Disk, low));
        self.tell_who_is_unfit();
    }

    /// Tells each node with low disk space which other nodes are also low.
    pub(super) fn tell_who_is_unfit(&mut self) {
        let mut unfit = self.node_ids();
        unfit.retain(|node| self.running(*node).is_some_and(|running| running.low));
        for node in &unfit {
            self.tell(*node, Event::Unwilling(unfit.iter().copied().collect()));
        }
    }

    fn flip(&mut self, node: NodeId, file: FileKind, position: u64, dense: bool) -> bool {
        let Some(process) = self.processes.get_mut(&node) else {
            return false;
        };
        let Some(path) = path(process, file, position) else {
            return false;
        };
        let bytes = process.disk.contents(&path).unwrap_or_default();
        let mut places = (0..bytes.len()).filter(|at| !dense || bytes[*at] != 0);
        let count = places.clone().count() as u64;
        let Some(nth) = (position / 8).checked_rem(count) else {
            return false;
        };
        let Some(at) = places.nth(nth as usize) else {
            return false;
        };
        process.harms.insert(Harm::Damage);
        set_harmed(true);
        process.disk.flip_bit(&path, at as u64 * 8 + position % 8)
    }

    fn lie(&mut self, node: NodeId, file: FileKind, time: u64) {
        let Some(process) = self.processes.get_mut(&node) else {
            return;
        };
        if process.running.is_none() {
            return;
        }
        let place = match file {
            // Existing snapshot files are already synced, so target the directory.
            FileKind::Snapshot => Some(PathBuf::from("snapshots")),
            _ => path(process, file, time),
        };
        let Some(place) = place else {
            return;
        };
        if matches!(file, FileKind::Anchor) {
            // A misdirected write to the log may be pending; see `doom`.
            if process
                .harms
                .is_superset(&[Harm::Error, Harm::Damage].into())
            {
                return;
            }
            process.fakes_anchor = true;
        }
        process.disk.set_lying(Some(&place));
        process.harms.insert(Harm::Lie);
        set_harmed(true);
        self.after(time, Action::LieEnds { node });
    }

    /// Cuts the power of a disk that ignored syncs, which exposes the lost writes.
    pub(super) fn lie_ends(&mut self, node: NodeId) {
        if self.healed {
            return;
        }
        self.stop(node, true, 20 * MS);
        if let Some(process) = self.processes.get_mut(&node) {
            let before = snapshots(process);
            process.disk.crash(self.random.next());
            process.disk.set_lying(None);
            process.fakes_anchor = false;
            if before != snapshots(process) {
                self.count("snapshot lost to a lying sync");
            }
        }
    }

    fn wipe(&mut self, node: NodeId) {
        self.stop(node, false, 0);
        if let Some(process) = self.processes.get_mut(&node)
            && !process.lost
        {
            process.wipe();
            process.lost = true;
            // The newcomer gets its role.
            self.join(NodeRole::Learner, LONG, Some(node));
        }
    }

    /// Returns the duration of a write with the base `latency`, including slow and hung disks.
    pub(super) fn disk_time(&self, node: NodeId, latency: u64) -> u64 {
        let Some(process) = self.processes.get(&node) else {
            return latency;
        };
        let (factor, until) = process.slow;
        let latency = match self.now < until {
            true => latency * factor,
            false => latency,
        };
        latency.max(process.hung_until.saturating_sub(self.now))
    }
}

/// Returns the snapshot files of a node, by name and length.
fn snapshots(process: &Process) -> Vec<(PathBuf, usize)> {
    let files = process.disk.files().into_iter();
    let files = files.filter(|path| path.starts_with("snapshots"));
    let len = |path: &PathBuf| process.disk.contents(path).map_or(0, |bytes| bytes.len());
    files.map(|path| (path.clone(), len(&path))).collect()
}

fn path(process: &Process, file: FileKind, choice: u64) -> Option<PathBuf> {
    let files = process.disk.files();
    let is = |path: &&PathBuf| match file {
        FileKind::Log => path.ends_with("log/log.redb") || path.ends_with("log/journal"),
        FileKind::Anchor => path.as_path() == Path::new("log/anchor"),
        FileKind::Snapshot => path.starts_with("snapshots"),
    };
    let files: Vec<_> = files.iter().filter(is).collect();
    let at = choice.checked_rem(files.len() as u64)?;
    files.get(at as usize).map(|path| (*path).clone())
}
