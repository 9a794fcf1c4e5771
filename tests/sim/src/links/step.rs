//! What can happen to the bank, and how a seed draws it.

use coracle_driver::links::{Drain, Resumption};

use super::{FSMS, LINKS, NODES};
use crate::random::Random;

/// What happens next. Fsms, nodes and links are numbered from 0, and an fsm comes before its node.
#[derive(Debug, Clone, Copy)]
pub enum Step {
    Millis(u64),
    /// A client asks for a transfer on this link.
    Transfer(usize, Kind),
    /// While an fsm's gate is closed, it refuses what is [gated](Kind::Gated).
    Gate(usize, bool),
    /// All that an fsm's leader has proposed is committed, and due timers fire.
    Commit(usize),
    Apply(usize, usize),
    /// A node hears of the next change of the directory.
    Learn(usize, usize),
    /// One action of a courier, or one reply, gets to its end.
    Move(usize, Luck),
    /// All of them do. Then all fsms commit, and all nodes learn, apply and run their stewards.
    Round(Luck),
    /// One of the actions that were late or doubled arrives.
    Stray(usize),
    /// The steward of a node takes the next step of an operation for an fsm.
    Steward(usize, usize, Luck),
    /// An undecided operation times out.
    Expire,
    /// The hooks' server does this from now on.
    Respond(Response),
    /// What is not committed is lost. The courier of the other node goes on, unaware.
    Elect(usize, usize),
    /// The leader of an fsm starts or cancels the preparation for a leader change.
    Drain(usize, Option<Drain>),
    /// A node starts again from its newest snapshot.
    Crash(usize, usize),
    Sleep(usize, usize),
    Checkpoint(usize),
    /// To this version of the plugin, or to one that takes no answers.
    Upgrade(usize, Option<u8>),
    /// An operator links, for the first time or again.
    Link(usize, Resumption),
    /// An operator removes a link and gives up its backlog.
    Unlink(usize),
    UnlinkIfEmpty(usize),
    /// All links of an fsm are held, although it has lost nothing.
    Hold(usize),
    /// The leaders' couriers pause for a backup.
    Pause,
    /// The backup takes a snapshot of an fsm.
    Save(usize),
    /// An operator begins to restore those snapshots, if they are a cut.
    Restore,
}

/// What is special about a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Plain,
    /// The receiver and the callback each need their gate open.
    Gated,
    /// The receiver refuses after the deposit.
    Refused,
    /// The receiver traps after the deposit.
    Trapped,
    /// The sending command refuses after the send.
    Undone,
    /// A timer sends it.
    Timed,
    /// The receiver sends another transfer.
    Relayed,
    /// The callback sends another transfer.
    Followed,
}

/// What becomes of an action or a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Luck {
    Fine,
    Lost,
    /// The courier is told that it has failed, and it may arrive at any later time.
    Late,
    /// The action arrives now, and may arrive once more. No request to a hook does.
    Doubled,
}

/// What the hooks' server does with a request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Response {
    #[default]
    Ok,
    /// The server answers 402, also if it has taken an earlier try.
    Declined,
    /// The server answers 429.
    Busy,
    /// The server takes the money and answers 500.
    Broken,
    /// The server takes the money, and its middleware answers 408.
    TimedOut,
    /// A proxy answers 404. No run outlasts the retry period.
    NotFound,
}

/// What a seed draws from.
#[derive(Debug, Clone, Copy)]
pub(super) struct Weather {
    /// The chance of a fault in a thousand.
    faults: u64,
    /// Operators also do what may answer a message `unknown`.
    gives_up: bool,
    closes_gates: bool,
    /// The transfers that come at once, at most.
    burst: u64,
}

impl Weather {
    pub(super) fn draw(random: &mut Random) -> Self {
        Self {
            faults: *random.pick(&[30, 120, 300]),
            gives_up: random.chance(400),
            closes_gates: random.chance(500),
            burst: *random.pick(&[1, 3, 9]),
        }
    }

    pub(super) fn steps(self, random: &mut Random) -> Vec<Step> {
        let [fsm, node, link, which] = places(random);
        if random.chance(self.faults / 3) {
            return vec![self.fault(random)];
        }
        let luck = match random.chance(self.faults) {
            true => *random.pick(&[Luck::Lost, Luck::Late, Luck::Doubled]),
            false => Luck::Fine,
        };
        vec![match random.below(300) {
            0 => return backup(random),
            1..=15 => {
                let burst = 0..random.between(1, self.burst);
                return burst.map(|_| Step::Transfer(link, kind(random))).collect();
            }
            16..=40 => Step::Millis(*random.pick(&[10, 100, 1500])),
            41..=90 => Step::Commit(fsm),
            91..=140 => Step::Apply(fsm, node),
            141..=155 => Step::Learn(fsm, node),
            156..=170 => Step::Round(luck),
            171..=175 => Step::Stray(which),
            176..=178 => Step::Link(link, Resumption::Exact),
            179..=180 => Step::Save(fsm),
            181..=190 => {
                use Response::{Broken, Busy, Declined, NotFound, Ok, TimedOut};
                Step::Respond(
                    *random.pick(&[Ok, Ok, Declined, Declined, Busy, Broken, TimedOut, NotFound]),
                )
            }
            191..=215 => Step::Steward(fsm, node, luck),
            216..=217 => return hand_over(random, luck),
            _ => Step::Move(which, luck),
        }]
    }

    fn fault(self, random: &mut Random) -> Step {
        let [fsm, node, link, _] = places(random);
        match random.below(43) {
            0..=5 => Step::Crash(fsm, node),
            6..=9 => Step::Sleep(fsm, node),
            10..=12 => Step::Checkpoint(fsm),
            13..=15 => Step::Upgrade(fsm, *random.pick(&[Some(1), Some(2), None])),
            16 => Step::Hold(fsm),
            17..=19 => Step::Restore,
            20..=25 if self.closes_gates => Step::Gate(fsm, random.chance(500)),
            26..=28 if self.gives_up => Step::Link(link, Resumption::GiveUp),
            29..=31 if self.gives_up => Step::Link(link, Resumption::Resend),
            32..=34 if self.gives_up => Step::Unlink(link),
            35..=36 => Step::UnlinkIfEmpty(link),
            37 => Step::Expire,
            _ => Step::Elect(fsm, node),
        }
    }
}

/// An fsm, a node, a link, and a place among what is under way.
fn places(random: &mut Random) -> [usize; 4] {
    [FSMS, NODES, LINKS.len(), 1000].map(|it| random.below(it as u64) as usize)
}

fn kind(random: &mut Random) -> Kind {
    use Kind::{Followed, Gated, Plain, Refused, Relayed, Timed, Trapped, Undone};
    *random.pick(&[
        Plain, Gated, Gated, Refused, Trapped, Undone, Timed, Relayed, Followed,
    ])
}

/// Draws the steps of a backup. Only some pause, because safety must rest on the check of the cut alone.
fn backup(random: &mut Random) -> Vec<Step> {
    let pause = random.chance(500).then_some(Step::Pause);
    let saves = (0..FSMS).flat_map(|fsm| [Step::Round(Luck::Fine), Step::Save(fsm)]);
    pause.into_iter().chain(saves).collect()
}

/// Draws a planned leader change, which may happen or be cancelled at any stage of its drain.
fn hand_over(random: &mut Random, luck: Luck) -> Vec<Step> {
    let [fsm, node, ..] = places(random);
    let drain = *random.pick(&[Drain::Graceful, Drain::Immediate]);
    let mut steps = vec![Step::Drain(fsm, Some(drain))];
    steps.extend((0..random.below(6)).map(|_| Step::Round(luck)));
    steps.push(*random.pick(&[Step::Elect(fsm, node), Step::Drain(fsm, None)]));
    steps
}
