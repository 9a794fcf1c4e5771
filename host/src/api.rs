//! What the outside sees of a node: a trait that the server implements, and HTTP over it.

pub mod access;
pub mod authority;
pub mod error;
pub mod http;
pub mod members;
pub mod service;
pub mod snapshots;
pub mod tenants;
pub mod time;

pub use access::{AccessService, Caller};
pub use authority::AuthorityService;
pub use error::ApiError;
pub use members::MemberService;
pub use service::{Applied, Future, LeaderAction, Message, Queried, Service};
pub use snapshots::{OpenSnapshot, SnapshotService};
pub use tenants::{Connected, TenantService};
pub use time::TimeService;
