//! Commands that wait at a node, as a host keeps them: one reader follows the events of their fsm for [`Wakeups`].
//! Each is woken within a bounded time after an event on its topic, an upgrade or a restore, and by nothing else.

use std::collections::BTreeMap;

use coracle_driver::events::{Start, Unread};
use coracle_driver::task::WaiterId;
use coracle_driver::wakeups::{WAVE, Wakeups};
use coracle_proto::{GroupId, Index, Instant, NodeId};

use super::INTERVAL;
use super::callers::Call;
use crate::invariants::{Check, Violation, violated};
use crate::world::World;

const NAME: &str = "waiting";

/// Those that wait at one node for one fsm.
#[derive(Debug)]
pub(super) struct Room {
    life: u64,
    wakeups: Wakeups,
    start: Start,
    stirred: Index,
    seats: BTreeMap<WaiterId, Seat>,
    /// How many have come.
    came: u64,
}

#[derive(Debug)]
struct Seat {
    call: Call,
    topic: String,
    since: Index,
    /// It came to a room that may have read past its event, and has not looked for that yet.
    is_new: bool,
    /// The events since its entry are gone.
    has_gap: bool,
    /// When it must have been woken.
    owed: Option<u64>,
}

impl World {
    /// A command was told at the entry `since` to wait for a topic.
    pub(super) fn seat(&mut self, call: Call, topic: String, since: Index) {
        let node = self.pick_node();
        let life = self.life(node);
        let room = self.methods.rooms.entry((node, call.group));
        let room = room.or_insert_with(|| Room {
            life,
            wakeups: Wakeups::default(),
            start: Start::Index(since - 1),
            stirred: 0,
            seats: BTreeMap::new(),
            came: 0,
        });
        let id = WaiterId(room.came);
        room.wakeups.add(id, &topic, since);
        let seat = Seat {
            call,
            topic,
            since,
            is_new: room.came > 0,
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
            let leave = |_: &WaiterId, seat: &mut Seat| !stays || seat.call.until <= now;
            for (id, seat) in Vec::from_iter(room.seats.extract_if(.., leave)) {
                room.wakeups.remove(id);
                self.try_call(seat.call);
            }
            if !room.seats.is_empty() {
                self.methods.rooms.insert(place, room);
            }
        }
        Ok(())
    }

    /// Answers whether the room stays. If not, all in it try again.
    fn follow(&mut self, place: (NodeId, GroupId), room: &mut Room) -> Result<bool, Violation> {
        let now = Instant(self.now);
        for (id, seat) in room.seats.iter_mut().filter(|(_, it)| it.is_new) {
            if self.has_missed(place, seat)? {
                room.wakeups.missed(now, *id);
            }
        }
        let read_through = match self.read_events(place, room.start, &[])? {
            Some((Ok(page), _)) => {
                if page.stirred > room.stirred {
                    room.wakeups.stir(now, page.stirred);
                }
                for (_, event) in &page.events {
                    room.wakeups.event(now, &event.topic, event.index);
                }
                (room.start, room.stirred) = (Start::After(page.next), page.stirred);
                page.next.index() - u64::from(page.has_more)
            }
            Some((Err(Unread::Behind(_) | Unread::Asleep), _)) => 0,
            _ => return Ok(false),
        };
        self.wake(place.1, room)?;
        self.check_owed(place, room, read_through)?;
        Ok(true)
    }

    fn has_missed(&mut self, place: (NodeId, GroupId), seat: &mut Seat) -> Result<bool, Violation> {
        let (start, topics) = (Start::Index(seat.since - 1), [seat.topic.clone()]);
        let has_missed = match self.read_events(place, start, &topics)? {
            Some((Ok(page), _)) => {
                seat.has_gap = page.has_more;
                page.stirred >= seat.since
                    || page.events.iter().any(|(_, it)| it.topic == seat.topic)
            }
            Some((Err(Unread::Reset | Unread::Compacted), _)) => {
                seat.has_gap = true;
                true
            }
            _ => return Ok(false),
        };
        seat.is_new = false;
        Ok(has_missed || seat.has_gap)
    }

    fn wake(&mut self, group: GroupId, room: &mut Room) -> Check {
        let woken = room.wakeups.poll(Instant(self.now));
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

    /// `through`: the last entry whose events the room has read.
    fn check_owed(
        &mut self,
        (node, group): (NodeId, GroupId),
        room: &mut Room,
        through: Index,
    ) -> Check {
        let meaning = self.methods.meanings.of(&self.invariants, group);
        let waves = u64::from(room.came.ilog2());
        let latest = self.now + waves * WAVE.as_nanos() as u64 + INTERVAL;
        for seat in room.seats.values_mut().filter(|it| !it.is_new) {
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
