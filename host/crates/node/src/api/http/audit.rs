//! Writes audit records before an operation begins and once its outcome is known.

use std::time::Duration;

use axum::http::request::Parts;
use axum::response::Response;
use coracle_client::{Code, ConfigChange, Grant, HookHosts};
use coracle_driver::directory::{AuditedOperation, HookHost, Scope, tenant_of};
use tokio::time::Instant;
use tracing::warn;

use super::{Api, cluster_operations, gate, links, request};
use crate::access;
use crate::api::admission::{AdmissionPolicy, Permission};
use crate::api::record::stored_target;
use crate::api::{ApiError, Caller};

/// The timeout for writing an audit record.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// The audit timeout for an operation that must work without a leader. After it, the operation runs unaudited.
const UNGATED_WRITE_TIMEOUT: Duration = Duration::from_millis(300);

/// The code with which a request has failed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Failed(pub(super) Code);

/// Records the start of an operation. Returns the record's id, or `None` if nothing was recorded.
pub(super) async fn begin(
    api: &Api,
    (parts, body): (&Parts, &[u8]),
    (caller, place): (&Caller, &Scope),
    policy: AdmissionPolicy,
) -> Result<Option<u64>, ApiError> {
    if !policy.recorded {
        return Ok(None);
    }
    let deed = AuditedOperation {
        token: access::short(&caller.token),
        principal: caller.access.principal.clone(),
        from: gate::conn(&parts.extensions).from.to_string(),
        operation: policy.name.to_owned(),
        place: restore_scope(policy.name, caller, body)
            .unwrap_or_else(|| audit_scope(policy.needs, caller, place)),
        target: stored_target(
            parts.uri.path(),
            subject(policy.name, parts, body).as_deref(),
        ),
        outcome: None,
    };
    let timeout = if policy.gated {
        WRITE_TIMEOUT
    } else {
        UNGATED_WRITE_TIMEOUT
    };
    let written = api.service().begin_deed(deed, Instant::now() + timeout);
    match written.await {
        Ok(id) => Ok(id),
        // A full disk must not block the operations that free space.
        Err(error) if policy.gated && error.problem().code != Code::DiskFull => Err(error),
        Err(error) => {
            let (who, what) = (&caller.access.principal, policy.name);
            warn!(%error, who, what, "cannot write to the audit trail; performing the operation without a record");
            Ok(None)
        }
    }
}

/// Extracts the audit subject from the body or query string. Omits setting values, which may be secret.
fn subject(operation: &str, parts: &Parts, body: &[u8]) -> Option<String> {
    match operation {
        "createAccess" => {
            let grant: Grant = request::json(body).ok()?;
            let place = match (grant.fsm, grant.tenant) {
                (Some(fsm), _) => format!("fsm {fsm}"),
                (None, Some(tenant)) => format!("tenant {tenant}"),
                (None, None) => "the cluster".to_owned(),
            };
            Some(format!("{}: {} on {place}", grant.principal, grant.role))
        }
        "changeConfig" => {
            let change: ConfigChange = request::json(body).ok()?;
            Some(Vec::from_iter(change.set.into_keys()).join(", "))
        }
        "beginRestore" => Some(cluster_operations::restored_fsms(body)?.join(", ")),
        "setLink" => links::subject(body),
        "removeLink" | "removeSender" => links::removal_subject(&parts.uri),
        "setHookHosts" => {
            let list: HookHosts = request::json(body).ok()?;
            let are_hosts = list
                .hosts
                .iter()
                .all(|host| host.parse::<HookHost>().is_ok());
            are_hosts.then(|| list.hosts.join(", "))
        }
        _ => None,
    }
}

/// Returns the audit scope of a restore, whose fsms are named in the body rather than the path.
fn restore_scope(operation: &str, caller: &Caller, body: &[u8]) -> Option<Scope> {
    if operation != "beginRestore" {
        return None;
    }
    let place = match &cluster_operations::restored_fsms(body)?[..] {
        [only] => Scope::Fsm(only.clone()),
        all => Scope::Tenant(tenant_of(all.first()?).to_owned()),
    };
    caller.access.scope.covers(&place).then_some(place)
}

/// Returns an operation's audit scope. One tenant's records must not evict those of others.
fn audit_scope(needs: Permission, caller: &Caller, named: &Scope) -> Scope {
    match needs {
        // Administering a tenant is a cluster-level operation.
        Permission::Cluster(_) => Scope::Cluster,
        // The path has no scope: tokens and plugins belong to their creator.
        Permission::InAnyScope(_) => caller.access.scope.clone(),
        _ => named.clone(),
    }
}

/// Records an operation's outcome before the response is sent. A failure is only logged, since the operation has run.
pub(super) async fn end(api: &Api, id: u64, outcome: String) {
    let written = api
        .service()
        .end_deed(id, outcome, Instant::now() + WRITE_TIMEOUT);
    if let Err(error) = written.await {
        warn!(%error, id, "cannot record an operation's outcome in the audit trail");
    }
}

/// The code with which a request has failed; empty if it has not.
pub(super) fn outcome(response: &Response) -> String {
    let failed = response.extensions().get::<Failed>();
    let code = failed.and_then(|Failed(code)| serde_json::to_value(code).ok());
    let word = code.and_then(|code| code.as_str().map(str::to_owned));
    word.unwrap_or_default()
}
