//! Who may do what: tokens and tenants, certificates, and the record of what was done.

pub mod admin_request;
pub(super) mod audit;
pub(super) mod certificates;
mod logged_tokens;
pub(super) mod rotation;
pub(super) mod tenants;
pub(super) mod tokenless;
pub(super) mod tokens;
