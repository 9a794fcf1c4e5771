//! The fsms and plugins of the test cluster. Operations that could interfere with each other use separate fsms.

use std::sync::LazyLock;

use sha2::{Digest as _, Sha256};

pub(crate) const COMMANDS: &str = "commands";
/// The fsm that no row modifies.
pub(crate) const READS: &str = "reads";
pub(crate) const TIMERS: &str = "timers";
pub(crate) const TABLES: &str = "tables";
pub(crate) const EVENTS: &str = "events";
pub(crate) const UPGRADE: &str = "upgrade";
pub(crate) const UPGRADE_PLAN: &str = "upgrade-plan";
pub(crate) const ROLLBACK_CODE: &str = "rollback-code";
pub(crate) const ROLLBACK_REPLAY: &str = "rollback-replay";
pub(crate) const ROLLBACK_PLAN: &str = "rollback-plan";
pub(crate) const RESTORE: &str = "restore";
pub(crate) const UPLOAD: &str = "upload";
pub(crate) const LIMITS: &str = "limits";
pub(crate) const PAUSE: &str = "pause";
/// The fsm that `Stage::move_on` pauses.
pub(crate) const RESUME: &str = "resume";
pub(crate) const PLACEMENT: &str = "placement";
pub(crate) const REPLICAS: &str = "replicas";
pub(crate) const REMOVAL: &str = "removal";
pub(crate) const SNAPSHOT: &str = "snapshot";
pub(crate) const EXPORT: &str = "export";
pub(crate) const BACKUP: &str = "backup";
pub(crate) const FILES: &str = "files";
pub(crate) const REPAIRS: &str = "repairs";
pub(crate) const TRANSFER: &str = "transfer";
pub(crate) const LINKED: &str = "linked";
pub(crate) const SENDER: &str = "sender";
pub(crate) const RECEIVER: &str = "receiver";

/// The target node may have missed the creation, the removal and the upgrade of these three fsms.
pub(crate) const CREATED: &str = "created";
pub(crate) const REMOVED: &str = "removed";
/// The fsm that is upgraded from [`PLAIN`] to [`PROBE`].
pub(crate) const UPGRADED: &str = "upgraded";

/// These two fsms exist only once the node was asked to create them.
pub(crate) const CREATION: &str = "creation";
pub(crate) const BATCH_CREATION: &str = "batch-creation";

/// The fsms that begin with [`BANK`].
pub(crate) const BANKS: &[&str] = &[
    COMMANDS,
    READS,
    TIMERS,
    EVENTS,
    UPGRADE,
    UPGRADE_PLAN,
    ROLLBACK_CODE,
    ROLLBACK_REPLAY,
    ROLLBACK_PLAN,
    RESTORE,
    UPLOAD,
    LIMITS,
    PAUSE,
    RESUME,
    PLACEMENT,
    REPLICAS,
    REMOVAL,
    SNAPSHOT,
    EXPORT,
    BACKUP,
    FILES,
    REPAIRS,
    TRANSFER,
    LINKED,
    SENDER,
    RECEIVER,
    REMOVED,
];

/// The banks that a new stage has upgraded to [`BANK_V2`].
pub(crate) const ROLLBACKS: &[&str] = &[ROLLBACK_CODE, ROLLBACK_REPLAY, ROLLBACK_PLAN];

/// Returns all fsms that a new stage has.
pub(crate) fn all() -> Vec<&'static str> {
    [BANKS, &[UPGRADED, TABLES]].concat()
}

/// A plugin whose journal notes each command, with its caller.
pub(crate) static BANK: LazyLock<Plugin> = LazyLock::new(|| Plugin::read("bank"));
pub(crate) static BANK_V2: LazyLock<Plugin> = LazyLock::new(|| Plugin::read("bank-v2"));
/// A plugin that writes rows.
pub(crate) static ROW_STORE: LazyLock<Plugin> = LazyLock::new(|| Plugin::read("rows"));
/// A plugin that has no methods, and asks for no caller.
pub(crate) static PLAIN: LazyLock<Plugin> = LazyLock::new(|| Plugin::read("probe-plain"));
/// A plugin that has methods, and asks for the caller.
pub(crate) static PROBE: LazyLock<Plugin> = LazyLock::new(|| Plugin::read("probe"));

#[derive(Debug)]
pub(crate) struct Plugin {
    pub(crate) bytes: Vec<u8>,
    pub(crate) digest: String,
}

impl Plugin {
    fn read(name: &str) -> Self {
        let bytes = std::fs::read(coracle_it::plugin(name)).unwrap();
        let digest = format!("{:x}", Sha256::digest(&bytes));
        Self { bytes, digest }
    }
}
