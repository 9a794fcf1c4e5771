//! The Rust client for Coracle. Applies commands, runs queries and administers a cluster.
//!
//! Commands and queries use the native protocol ([`wire`]), and all other requests use HTTP. Concurrent calls on one
//! [`Client`] are batched automatically. Use a [`Session`] to apply a stream of commands in order.
//!
//! This crate defines the API's bodies, headers and errors, which the server also uses.
//! `docs/reference/http.md` describes the API for other languages.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use coracle_client::{Client, QueryOptions};
//!
//! let client = Client::builder(vec!["http://127.0.0.1:7401".parse()?])
//!     .token(std::env::var("CORACLE_TOKEN")?)
//!     .connect()
//!     .await?;
//! let applied = client.apply("kv", "put boat coracle".into()).await?;
//! let options = QueryOptions { min_index: Some(applied.index), ..QueryOptions::default() };
//! let answer = client.query("kv", "get boat".into(), options).await?;
//! assert_eq!(answer.reply, "coracle");
//! # Ok(())
//! # }
//! ```
//!
//! # Newer nodes
//!
//! Unknown fields and frames are ignored. An unknown enum value is mapped to the closest known variant:
//!
//! | unknown | is read as | original value |
//! |---|---|---|
//! | code | the [`Code`] that fits its outcome and status | [`Problem::exact_code`] |
//! | outcome | [`Outcome::Unknown`] | |
//! | state of an fsm | [`FsmState::Waiting`] | [`Client::exact`] |
//! | stage of a plugin | [`Stage::Unknown`] | [`Client::exact`] |
//! | role of a node, of a token | [`MemberRole::Learner`], [`Role::Read`] | [`Client::exact`] |
//! | event | [`Happening::Lagged`], with one missed | [`EventStream::next_exact`] |

// Every public item needs documentation, because this crate is used outside this repository.
#![warn(missing_docs)]

mod access;
mod audit;
mod authority;
mod availability;
mod backups;
mod client;
mod duration;
mod endpoint;
mod error;
mod event;
mod exact;
mod expected;
mod failed_work;
mod former;
#[cfg(feature = "fuzzing")]
#[path = "../../../../tests/fuzz/entries/client.rs"]
pub mod fuzzing;
mod grant;
pub mod header;
mod health;
mod history;
mod inspection;
mod key;
mod limit_overrides;
mod links;
mod members;
mod methods;
mod model;
mod nearest;
mod operations;
mod placement;
mod policy;
mod problem;
mod recovery;
mod releases;
mod session_id;
mod snapshots;
mod tenants;
mod time;
mod unfit;
mod upgrades;
mod verification;
pub mod wire;
mod zones;

pub use access::{
    AccessCreated, AccessInfo, AccessList, AccessRevoked, CreateAccess, Role, UnknownRole,
};
pub use audit::{AuditTrail, Deed};
pub use authority::{AuthorityInfo, FinishAuthority};
pub use availability::{Availability, AvailabilityList, FsmAvailability, FsmCounts};
pub use backups::{BackupOf, BackupRun, BackupSchedule, BackupStatus};
pub use client::console::{ConsoleLink, CreateConsoleLink, WhoAmI};
pub use client::operate::*;
pub use client::pause::PauseSet;
pub use client::slow::{SlowCommand, SlowCommands, SlowEntry};
pub use client::{
    Applied, Called, Client, ClientBuilder, Consistency, EventStream, ExactClient, Fsm,
    PROXY_BODY_BYTES, Queried, QueryOptions, Session, SessionOptions, Watch, WatchFrom,
};
pub use duration::{InvalidDuration, parse_duration};
pub use endpoint::{Endpoint, InvalidEndpoint};
pub use error::{AttemptError, ClientError};
pub use event::{Event, EventFilter, EventKind, Happening, InvalidKind};
pub use exact::Exact;
pub use expected::Expected;
pub use failed_work::{
    FailedWork, FailedWorkChanged, FailedWorkOptions, FailedWorkPage, FailedWorkSelection,
};
#[allow(
    deprecated,
    reason = "exported for compatibility with earlier releases"
)]
pub use former::{CreateToken, ImageReceived, TokenCreated, TokenInfo, TokenList, TokenRevoked};
pub use grant::{AccessRole, Grant, UnknownAccessRole};
pub use health::{Condition, Finding, Health};
pub use history::{
    Differences, FsmChange, FsmHistory, KeptState, LimitUse, MethodChange, OtherAnswer, OtherValue,
    PluginName, Probation, ProbationInfo, Replayed, Rollback, RollbackPlan, RolledBack,
    UpgradePlan, Way, WayBack,
};
pub use inspection::{PendingTimer, RowPage, ScanOptions, StoredRow, TableList, TimerPage};
pub use key::random_key;
#[allow(
    deprecated,
    reason = "exported for compatibility with the first release"
)]
pub use limit_overrides::LimitOverrides;
pub use links::{FsmLinks, HookHosts, IncomingLink, LinkState, OutgoingLink, PausedEnd, SetLink};
pub use members::{
    ChangeMember, ChangeParameters, CreateTicket, InvalidRole, MemberChange, MemberChanged,
    MemberInfo, MemberList, MemberRole, PlaceFsm, Placed, TicketCreated, TicketInfo, TicketList,
    TicketRevoked, node_id,
};
pub use methods::{FailedTimer, FsmEvent, FsmTable, FsmTimers, Woken, exact_code};
pub use model::{
    ChainHead, Check, CreateFsm, DigestHex, FSM_NAME_PATTERN, FsmInfo, FsmList, FsmState,
    FsmStatus, InvalidDigest, InvalidName, LimitsSet, NAME_PATTERN, NodeStaging, PluginInfo,
    PluginList, Probe, RecoveredInfo, Removed, SetLimits, SignPlugin, Skip, Skipped, Snapshotted,
    Stage, Staging, Status, Trust, Trusted, Upgrade, Upgraded, check_fsm_name,
};
pub use operations::{
    FsmToCreate, FsmToRestore, HookOptions, LinkToRestore, OperationInfo, OperationList,
    RestoreFsms,
};
pub use placement::{
    ClusterPlacement, CreateOptions, FsmReplicas, FsmsCreated, MAX_CREATED_FSMS, NodeCapacity,
    RemainingReplicas, ReplicaMove, ReplicaRule,
};
pub use problem::{Code, Outcome, Problem};
pub use recovery::FsmRecovery;
pub use releases::{
    ClusterVersionInfo, EnableTokens, FeatureInfo, NodeRelease, Releases, TokensEnabled,
};
pub use session_id::{InvalidSession, SessionId};
pub use snapshots::{
    AWAITING_RESTORE, MAX_INDEX_ABOVE, Restore, Restored, SNAPSHOT_PART_BYTES, SnapshotInfo,
    SnapshotList, TakeSnapshot, UploadReceived, time_for_bytes,
};
pub use tenants::{RestoreTenant, SetSigners, SetTenant, TenantInfo, TenantList, TenantRemoved};
pub use time::{ClockInfo, ClocksAccepted, Rewound, TimeAhead};
pub use unfit::UnfitReason;
pub use upgrades::{
    AbortedUpgrade, PendingUpgrade, PluginChange, PluginSwitch, TableWork, UpgradeStatus,
};
pub use verification::{Checked, StatusReport, Unexportable, Verification};
pub use zones::{VoterZone, ZoneStatus};
