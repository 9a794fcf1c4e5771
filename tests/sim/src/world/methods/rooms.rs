//! Commands that wait at a node, in the driver's [`Room`](wakeups::Room). Each is woken within a bounded time after an
//! event on its topic, an upgrade or a restore that the node has applied, and by nothing else.

use std::collections::BTreeMap;

use coracle_driver::events::{FeedError, Start};
use coracle_driver::task::WaiterId;
use coracle_driver::wakeups::{self, WAVE};
use coracle_proto::{GroupId, Index, Instant, NodeId};

use super::INTERVAL;
use super::callers::Call;
use crate::invariants::{Check, Violation, violated};
use crate::world::World;

const NAME: &str = "waiting";

/// The maximum number of reads per poll. A real host reads much more often than the simulator polls.
const MAX_READS_PER_LOOK: usize = 256;

/// The commands that wait on one node for one fsm.
#[derive(Debug)]
pub(super) struct Room {
    life: u64,
    real: wakeups::Room,
    seats: BTreeMap<WaiterId, WaitingCall>,
    /// The number of commands that have started waiting.
    came: u64,
}

#[derive(Debug)]
struct WaitingCall {
    call: Call,
    topic: String,
    since: Index,
    /// Whether events after the command's entry were discarded.
    has_gap: bool,
    /// The deadline by which the command must be woken.
    owed: Option<u64>,
}

/// The result of the event reads in one poll.
enum Reads {
    /// All reads were served by a replica that has applied this index.
    Served(Index),
    /// The replica is behind, or asleep.
    Held,
    /// No replica runs on the node, so all commands are retried.
    Failed,
}

impl World {
    /// Registers a command that was told at the entry `since` to wait for a topic.
    pub(super) fn seat(&mut self, call: Call, topic: String, since: Index) {
        let node = self.pick_node();
        let life = self.life(node);
        let room = self.methods.rooms.entry((node, call.group));
        let room = room.or_insert_with(|| Room {
            life,
            real: wakeups::Room::default(),
            seats: BTreeMap::new(),
            came: 0,
        });
        let id = WaiterId(room.came);
        room.real.add(id, &topic, since);
        let seat = WaitingCall {
            call,
            topic,
            since,
            has_gap: false,
            owed: None,
        };
        room.seats.insert(id, seat);
        room.came += 1;
    }

    pub(super) fn look_into_rooms(&mut self) -> Check {
        for (place, mut room) in std::mem::take(&mut self.methods.rooms) {
            let stays = room.life == self.life(place.0) && self.follow(place, &mut room)?;
            let now = self.now;
            let leave = |_: &WaiterId, seat: &mut WaitingCall| !stays || seat.call.until <= now;
            for (id, seat) in Vec::from_iter(room.seats.extract_if(.., leave)) {
                room.real.remove(id);
                self.try_call(seat.call);
            }
            if !room.seats.is_empty() {
                self.methods.rooms.insert(place, room);
            }
        }
        Ok(())
    }

    /// Feeds new events to the waiting commands. Returns false if they must all be retried.
    fn follow(&mut self, place: (NodeId, GroupId), room: &mut Room) -> Result<bool, Violation> {
        let applied = match self.read_for(place, room)? {
            Reads::Served(applied) => applied,
            Reads::Held => 0,
            Reads::Failed => return Ok(false),
        };
        self.wake(place.1, room)?;
        self.check_owed(place, room, applied)?;
        Ok(true)
    }

    fn read_for(&mut self, place: (NodeId, GroupId), room: &mut Room) -> Result<Reads, Violation> {
        let (now, mut holds) = (Instant(self.now), 0);
        for _ in 0..MAX_READS_PER_LOOK {
            let Some(read) = room.real.next_read() else {
                return Ok(Reads::Held);
            };
            match self.read_events(place, read.start, &[])? {
                Some((Ok(page), applied)) => {
                    room.real.take(now, read, &page);
                    if read.may_wait && !page.has_more {
                        return Ok(Reads::Served(applied));
                    }
                }
                Some((Err(FeedError::Reset | FeedError::Compacted), _)) => {
                    let lost = match read.start {
                        Start::Index(index) => index + 1,
                        Start::Now | Start::After(_) => Index::MAX,
                    };
                    for seat in room.seats.values_mut() {
                        seat.has_gap |= seat.since <= lost;
                    }
                    room.real.take_gap(now, read);
                }
                // The head and the review each get their turn.
                Some((Err(FeedError::Behind(_) | FeedError::Asleep), _)) if holds == 0 => {
                    holds += 1
                }
                Some((Err(FeedError::Behind(_) | FeedError::Asleep), _)) => return Ok(Reads::Held),
                Some((Err(FeedError::NoMethods), _)) | None => return Ok(Reads::Failed),
            }
        }
        violated(NAME, format!("the room at {place:?} reads without end"))?;
        Ok(Reads::Failed)
    }

    fn wake(&mut self, group: GroupId, room: &mut Room) -> Check {
        let woken = room.real.poll(Instant(self.now));
        for seat in woken.iter().filter_map(|id| room.seats.remove(id)) {
            let meaning = self.methods.meanings.of(&self.invariants, group);
            if !seat.has_gap && !meaning.wakes(&seat.topic, seat.since, Index::MAX) {
                return violated(NAME, format!("{seat:?} is woken without cause"));
            }
            self.count("waiters woken");
            self.try_call(seat.call);
        }
        Ok(())
    }

    /// Checks that commands are woken in time. `through` is the last entry whose events could be read.
    fn check_owed(
        &mut self,
        (node, group): (NodeId, GroupId),
        room: &mut Room,
        through: Index,
    ) -> Check {
        let meaning = self.methods.meanings.of(&self.invariants, group);
        let waves = u64::from(room.came.ilog2());
        let latest = self.now + waves * WAVE.as_nanos() as u64 + INTERVAL;
        for seat in room.seats.values_mut() {
            if seat.owed.is_none() && meaning.wakes(&seat.topic, seat.since, through) {
                seat.owed = Some(latest);
            }
            if seat.owed.is_some_and(|at| at < self.now) {
                return violated(NAME, format!("{seat:?} at {node} is not woken"));
            }
        }
        Ok(())
    }
}
