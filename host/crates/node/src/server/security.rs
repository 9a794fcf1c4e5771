//! Access control: tokens, tenants, certificates and the audit trail.

pub mod admin_request;
pub(super) mod audit;
pub(super) mod certificates;
mod logged_tokens;
pub(super) mod rotation;
pub(super) mod tenants;
pub(super) mod tokenless;
pub(super) mod tokens;
