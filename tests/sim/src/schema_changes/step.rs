//! The steps of a run, and how a seed chooses them.

use coracle_doubles::kv::declared::{BAD_NUMBER, TABLES, Variant};

use super::NODES;
use crate::random::Random;

/// The capital letters collide with other keys in the new key encoding.
const KEYS: &[u8] = b"aabbccdefghijklAC";

/// A change to one table.
#[derive(Debug, Clone, Copy)]
pub enum Write {
    Insert(char, u64),
    Delete(char),
    Swap(char, char),
    Truncate,
}

/// Something that a client, an operator, the leader or a fault does.
#[derive(Debug, Clone, Copy)]
pub enum Step {
    Command(usize, Write),
    /// A command that writes and then ends with this step of the machine, `refuse` or `trap`.
    Undone(usize, Write, &'static str),
    /// Replaces the rows of both tables with this many valid rows.
    Fill(u8),
    /// Sets a timer that swaps two rows, or fires the timer that is set.
    Timer(usize, char, char),
    Upgrade(Variant),
    /// Begins a code rollback to the previous plugin.
    Rollback,
    /// Upgrades with a single entry, even during another operation.
    Activate(Variant),
    /// Converts a batch of this many rows.
    Convert(u32),
    /// The leader does what its pacer says. A batch takes this many milliseconds.
    Pace(u64),
    Switch,
    Cancel,
    /// An operator skips a batch that this node has applied.
    Skip(usize),
    /// A batch and a cancellation of an earlier operation arrive late.
    Stale,
    Release,
    /// Sets `store_bytes` to this much above the present size, or to its default.
    Limit(Option<u64>),
    Checkpoint,
    Backup,
    Restore,
    /// Returns to the plugin and the state of the backup, with the entry of a rollback by replay.
    Replay,
    CatchUp(usize),
    /// Restarts a node. The next leader has a new pacer.
    Crash(usize),
    /// Sends a node the newest snapshot.
    Install(usize),
    Sleep(usize),
}

impl Write {
    pub(super) fn command(self, table: usize) -> String {
        let table = TABLES[table];
        match self {
            Self::Insert(key, number) => format!("insert {table} {key} {number}"),
            Self::Delete(key) => format!("delete {table} {key}"),
            Self::Swap(first, second) => format!("swap {table} {first} {second}"),
            Self::Truncate => format!("truncate {table}"),
        }
    }
}

impl Step {
    pub(super) fn draw(random: &mut Random, running: Variant, is_pending: bool) -> Self {
        let (table, node) = (
            random.below(2) as usize,
            random.below(NODES as u64) as usize,
        );
        let [key, other] = [(); 2].map(|()| char::from(*random.pick(KEYS)));
        let write = match random.below(20) {
            0 => Write::Truncate,
            1..5 => Write::Delete(key),
            5..12 => Write::Swap(key, other),
            12..15 => Write::Insert(key, *random.pick(&[0, 1, BAD_NUMBER])),
            _ => Write::Insert(key, random.between(100, 90_000)),
        };
        match (random.below(100), is_pending) {
            (0..26, true) | (0..10, false) => Self::Command(table, write),
            (..28, true) => Self::Fill(3),
            (..54, true) => Self::Convert(*random.pick(&[1, 1, 1, 3, 20])),
            (..58, true) => Self::Pace(random.between(1, 200)),
            (..62, true) => Self::Switch,
            (62, true) => Self::Cancel,
            (63, true) => Self::Skip(node),
            (..36, _) => Self::Upgrade(next_variant(random, running)),
            (..50, _) => Self::Rollback,
            (..64, _) => Self::Fill(*random.pick(&[0, 3, 6, 12, 12])),
            (..69, _) => Self::Undone(table, write, random.pick::<&str>(&["refuse", "trap"])),
            (..73, _) => Self::Timer(table, key, other),
            (73, _) => Self::Activate(next_variant(random, running)),
            (74, _) => Self::Stale,
            (75, _) => Self::Release,
            (..79, _) => Self::Limit(*random.pick(&[None, None, Some(0), Some(200)])),
            (..83, _) => Self::Checkpoint,
            (..86, _) => Self::Backup,
            (86, _) => Self::Restore,
            (87, _) => Self::Replay,
            (..91, _) => Self::CatchUp(node),
            (..95, _) => Self::Crash(node),
            (..98, _) => Self::Install(node),
            _ => Self::Sleep(node),
        }
    }
}

/// Usually a variant that can take over from the running one.
pub(super) fn next_variant(random: &mut Random, running: Variant) -> Variant {
    let (is_legacy, keeps) = (random.chance(150), random.chance(850));
    let [has_token, is_migrated, folds_keys] =
        [running.has_token, running.is_migrated, running.folds_keys]
            .map(|has| !is_legacy && ((has && keeps) || random.chance(250)));
    Variant {
        has_index: random.chance(700),
        is_unique: random.chance(600),
        has_token,
        is_migrated,
        folds_keys,
        is_legacy,
    }
}
