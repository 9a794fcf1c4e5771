//! The steps of the bank simulation, and how a seed chooses them.

use coracle_driver::links::{Drain, Resumption};

use super::{FSMS, LINKS, NODES};
use crate::random::Random;

/// One step of a run. Fsms, nodes and links are numbered from 0. In a pair of numbers, the fsm precedes the node.
#[derive(Debug, Clone, Copy)]
pub enum Step {
    Millis(u64),
    /// A client asks for a transfer on this link.
    Transfer(usize, Kind),
    /// Opens or closes an fsm's gate. While it is closed, the fsm rejects [gated](Kind::Gated) transfers.
    Gate(usize, bool),
    /// All that an fsm's leader has proposed is committed, and due timers fire.
    Commit(usize),
    Apply(usize, usize),
    /// A node applies the next directory change.
    Learn(usize, usize),
    /// Completes one relay action or reply that is in flight.
    Move(usize, Luck),
    /// Completes everything in flight. Then all fsms commit, and all nodes catch up and run their reconcilers.
    Round(Luck),
    /// Delivers one delayed or duplicated action.
    Stray(usize),
    /// The reconciler of a node takes the next step of an operation for an fsm.
    Steward(usize, usize, Luck),
    /// An undecided operation times out.
    Expire,
    /// Sets the behaviour of the webhook server.
    Respond(Response),
    /// Elects a leader and drops uncommitted entries. The old leader's relay keeps running.
    Elect(usize, usize),
    /// The leader of an fsm starts or cancels the preparation for a leader change.
    Drain(usize, Option<Drain>),
    /// A node starts again from its newest snapshot.
    Crash(usize, usize),
    Sleep(usize, usize),
    Checkpoint(usize),
    /// Upgrades to this plugin version or, with `None`, to a plugin without the callback method.
    Upgrade(usize, Option<u8>),
    /// An operator links, for the first time or again.
    Link(usize, Resumption),
    /// An operator removes a link and gives up its backlog.
    Unlink(usize),
    UnlinkIfEmpty(usize),
    /// An operator retries the failed work of an fsm.
    RetryFailed(usize),
    /// An operator drops the failed messages of a link.
    DropFailed(usize),
    /// All links of an fsm are held, although it has lost nothing.
    Hold(usize),
    /// An operator pauses or resumes an fsm.
    SetPaused(usize, bool),
    /// The leaders' relays pause for a backup.
    Pause,
    /// The backup takes a snapshot of an fsm.
    Save(usize),
    /// An operator begins to restore those snapshots, if they are a cut.
    Restore,
}

/// The behaviour of a transfer.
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
    /// The message has no callback. Its receiver needs an open gate, or traps.
    Unanswered,
    /// A timer sends it, and refuses while the sender's gate is closed.
    GatedTimer,
}

/// The delivery outcome of an action or a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Luck {
    Fine,
    Lost,
    /// The relay sees a failure, but the action may still arrive at any later time.
    Late,
    /// The action arrives now and may arrive again. Webhook requests are never duplicated this way.
    Doubled,
}

/// How the webhook server handles a request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Response {
    #[default]
    Ok,
    /// The server responds with 402, even if it accepted an earlier attempt.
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

/// The parameters from which a seed generates steps.
#[derive(Debug, Clone, Copy)]
pub(super) struct StepParameters {
    /// The probability of a fault, per thousand.
    faults: u64,
    /// Whether operators also take actions that can give a message the outcome `unknown`.
    gives_up: bool,
    closes_gates: bool,
    pauses: bool,
    /// The maximum number of transfers in a burst.
    burst: u64,
}

impl StepParameters {
    pub(super) fn draw(random: &mut Random, pauses: bool) -> Self {
        Self {
            pauses,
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
        match random.below(if self.pauses { 51 } else { 43 }) {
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
            43.. => Step::SetPaused(fsm, random.chance(400)),
            _ => Step::Elect(fsm, node),
        }
    }
}

/// Returns random indexes of an fsm, a node, a link and an item in flight.
fn places(random: &mut Random) -> [usize; 4] {
    [FSMS, NODES, LINKS.len(), 1000].map(|bound| random.below(bound as u64) as usize)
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
