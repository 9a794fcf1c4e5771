//! Maps the command names of kubectl, etcdctl, nomad, docker and similar tools to Coracle's commands.

/// A list of alternative spellings, each with its replacement or hint.
pub(super) type Table = &'static [(&'static [&'static str], &'static str)];

/// Synonyms of top-level commands, in the singular.
pub(super) const NOUNS: Table = &[
    (&["console", "dashboard", "web"], "ui"),
    (&["machine"], "fsm"),
    (&["server", "peer"], "node"),
    (&["namespace"], "tenant"),
    (&["setting"], "config"),
    (&["ctx"], "context"),
    (&["replica", "replication"], "placement"),
];

/// Read-only top-level commands, which `get NAME` and `list NAME` may run directly.
pub(super) const REPORTS: &[&str] = &["audit", "events", "health", "log", "slow", "status"];

/// Synonyms of verbs. The other tables use only the canonical verbs.
pub(super) const VERBS: Table = &[
    (&["ls", "ps"], "list"),
    (
        &["get", "describe", "inspect", "info", "view", "status"],
        "show",
    ),
    (&["add", "new", "upload", "push"], "create"),
    (&["rm", "del", "delete", "destroy"], "remove"),
    (&["use", "switch"], "select"),
];

/// The verbs of other backup tools. They have no single equivalent, but must not be taken for a directory name.
pub(super) const OTHER_VERBS: &str = "cancel check clean cleanup compact disable enable expire find forget gc help \
    history init keys mount now off on pause purge repair resume run save start stop take unlock";

/// Commands that users expect under a different path.
pub(super) const COMMAND_ALIASES: Table = &[
    (&["version"], "--version"),
    (&["ls", "ps", "list"], "fsm list"),
    (
        &["rollback", "undo", "revert", "fsm undo", "fsm revert"],
        "fsm rollback",
    ),
    (&["history"], "fsm history"),
    (&["limits"], "fsm limits"),
    (&["pause", "fsm suspend"], "fsm pause"),
    (&["resume", "unpause", "fsm unpause"], "fsm resume"),
    (&["fsm upgrade", "fsm update"], "upgrade"),
    (&["fsm bulk-create", "fsm batch-create"], "fsm create-many"),
    (&["moves"], "placement show"),
    (&["fsm call"], "call"),
    (&["fsm apply"], "apply"),
    (&["fsm query"], "query"),
    (&["fsm watch"], "watch"),
    (&["fsm log", "fsm logs"], "log"),
    (&["fsm tables"], "table list"),
    (&["rows", "fsm rows"], "table scan"),
    (&["table dump"], "table export"),
    (&["fsm timers"], "timers"),
    (&["fsm replay"], "replay"),
    (&["fsm snapshot"], "snapshot take"),
    (&["plugin build"], "build"),
    (&["plugin test"], "test"),
    (&["backup restore"], "restore"),
    (&["node create"], "members add"),
    (&["node remove"], "members remove"),
    (&["node promote"], "members promote"),
    (&["node demote"], "members demote"),
    (&["node replace"], "members replace"),
    (&["node start", "serve"], "start"),
    (&["node health"], "health"),
    (
        &["drain", "cordon", "node cordon", "members drain"],
        "node drain",
    ),
    (
        &["undrain", "uncordon", "node uncordon", "members undrain"],
        "node undrain",
    ),
    (&["move-leader"], "leader transfer"),
    (&["config use-context"], "context select"),
    (
        &[
            "config get-contexts",
            "config current-context",
            "context current",
        ],
        "context list",
    ),
    (&["cluster-info"], "status"),
    (&["benchmark"], "bench apply"),
];

/// Hints for commands that are ambiguous or do not exist.
pub(super) const HINTS: Table = &[
    (
        &["show"],
        "`coracle status` shows the cluster, and `coracle fsm show FSM` an fsm; `coracle call FSM METHOD` and \
         `coracle query FSM QUERY` read its data",
    ),
    (
        &["put", "set", "exec", "invoke", "send"],
        "use `coracle call FSM METHOD` or `coracle apply FSM COMMAND` to change an fsm's data, or \
         `coracle config set KEY VALUE` to change a setting",
    ),
    (
        &[
            "create",
            "deploy",
            "run",
            "install",
            "update",
            "fsm run",
            "fsm start",
        ],
        "`coracle fsm create NAME PLUGIN` runs a plugin, `coracle upgrade FSM PLUGIN` replaces it, and \
         `coracle start DIR` runs a node",
    ),
    (
        &["remove"],
        "specify what to remove: `coracle fsm remove FSM`, `coracle members remove NODE`, \
         `coracle tenant remove NAME` or `coracle token revoke ID`",
    ),
    (
        &["plugin remove", "plugin prune"],
        "the cluster removes unused plugins automatically when they use too much disk space: see \
         docs/reference/limits.md",
    ),
    (
        &["snapshot remove", "snapshot prune"],
        "nodes remove old snapshots automatically; delete a saved snapshot like any other file",
    ),
    (
        &["backup create", "backup take", "backup save", "backup run"],
        "`coracle backup LOCATION` takes a backup",
    ),
    (
        &["backup remove"],
        "old backups are removed by pruning: see `coracle backup prune --help`",
    ),
    (
        &["fsm restore"],
        "use `coracle restore LOCATION` for a backup, or `coracle snapshot restore FSM FILE` for a saved snapshot",
    ),
    (
        &[
            "stop",
            "kill",
            "restart",
            "node stop",
            "node restart",
            "fsm stop",
            "fsm restart",
        ],
        "a node stops on SIGTERM, and `coracle start DIR` runs it again; an fsm runs until `coracle fsm remove FSM` \
         deletes it with its data",
    ),
    (
        &["join", "node join", "members join"],
        "create a join ticket with `coracle ticket create`, then run `coracle start DIR --join TICKET`",
    ),
    (
        &[
            "login", "logout", "whoami", "auth", "acl", "user", "users", "role",
        ],
        "clients authenticate with access tokens: see `coracle token --help`, and `coracle context --help` for \
         saving a token",
    ),
    (
        &[
            "cluster", "endpoint", "top", "stats", "metrics", "alarm", "ping",
        ],
        "see `coracle health`, `coracle status` and `coracle node list`; `coracle ui` has charts",
    ),
    (
        &["scale", "fsm scale", "fsm move", "fsm replicas"],
        "`coracle fsm place` sets an fsm's nodes or its replica count, and `coracle ticket create` lets a new \
         node join",
    ),
    (
        &["balance", "rebalance", "placement rebalance"],
        "fsms with a replica count are balanced automatically: see `coracle placement show`; \
         `coracle leader spread` balances the leaders",
    ),
    (
        &["plan", "diff", "rollout", "fsm plan"],
        "see `coracle upgrade FSM PLUGIN --plan`, `coracle fsm history FSM` and `coracle fsm rollback FSM`",
    ),
];

/// Hints for commands that take no argument but are often given a name.
pub(super) const WITHOUT_ARGUMENTS: Table = &[
    (
        &["node drain", "node undrain", "node ready"],
        "this command acts on the contacted node: pass its address with --endpoint (see `coracle node list`)",
    ),
    (
        &["status", "health", "fsm list"],
        "this command takes no name; use `coracle fsm show FSM` to show one fsm",
    ),
    (
        &["node list", "members list"],
        "`coracle node list` shows all nodes, and takes no name",
    ),
];
