//! The fsms and plugins of a stage. An operation that could disturb another has an fsm of its own.

use std::sync::LazyLock;

use sha2::{Digest as _, Sha256};

pub(crate) const COMMANDS: &str = "commands";
/// Nothing changes it while the node is asked.
pub(crate) const READS: &str = "reads";
pub(crate) const TIMERS: &str = "timers";
pub(crate) const EVENTS: &str = "events";
pub(crate) const UPGRADE: &str = "upgrade";
pub(crate) const UPGRADE_PLAN: &str = "upgrade-plan";
pub(crate) const ROLLBACK_CODE: &str = "rollback-code";
pub(crate) const ROLLBACK_REPLAY: &str = "rollback-replay";
pub(crate) const ROLLBACK_PLAN: &str = "rollback-plan";
pub(crate) const RESTORE: &str = "restore";
pub(crate) const UPLOAD: &str = "upload";
pub(crate) const LIMITS: &str = "limits";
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

/// What the cluster does to these three, the asked node may have missed.
pub(crate) const CREATED: &str = "created";
pub(crate) const REMOVED: &str = "removed";
/// From [`PLAIN`] to [`PROBE`].
pub(crate) const UPGRADED: &str = "upgraded";

/// There is none, until the node is asked for it.
pub(crate) const CREATION: &str = "creation";
pub(crate) const BATCH_CREATION: &str = "batch-creation";

/// Those that begin with [`BANK`].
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

/// Those of them that a new stage has upgraded to [`BANK_V2`].
pub(crate) const ROLLBACKS: &[&str] = &[ROLLBACK_CODE, ROLLBACK_REPLAY, ROLLBACK_PLAN];

/// All that a new stage has.
pub(crate) fn all() -> Vec<&'static str> {
    [BANKS, &[UPGRADED]].concat()
}

/// Its journal notes each command, with its caller.
pub(crate) static BANK: LazyLock<Plugin> = LazyLock::new(|| Plugin::read("bank"));
pub(crate) static BANK_V2: LazyLock<Plugin> = LazyLock::new(|| Plugin::read("bank-v2"));
/// It has no methods, and asks for no caller.
pub(crate) static PLAIN: LazyLock<Plugin> = LazyLock::new(|| Plugin::read("probe-plain"));
/// It has both.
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
