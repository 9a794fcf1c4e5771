//! A node's client API: the service traits that the server implements, and the admission control shared by HTTP and the
//! native protocol.

pub mod access;
pub(crate) mod admission;
pub mod authority;
pub mod backups;
pub mod error;
mod exchange;
pub mod http;
pub mod inspection;
pub mod links;
pub mod members;
pub mod methods;
mod native;
pub mod observe;
pub mod operations;
pub mod placement;
pub(crate) mod record;
pub mod service;
pub mod snapshots;
pub mod tenants;
pub mod time;

pub use access::{AccessService, Caller};
pub use authority::AuthorityService;
pub use backups::BackupService;
pub use error::ApiError;
pub use links::LinkService;
pub use members::MemberService;
pub use methods::{MethodService, Wanted};
pub use service::{Applied, Future, LeaderAction, Message, Queried, Service, UpgradeMode};
pub use snapshots::{OpenSnapshot, SnapshotService};
pub use tenants::{Connected, TenantService};
pub use time::TimeService;

/// The former name of `UpgradeMode`.
#[deprecated(note = "renamed to `UpgradeMode`")]
pub use UpgradeMode as Care;
