//! Serves one native protocol request. The runs of an HTTP batch use the same path.
//!
//! The native protocol is the binary alternative to HTTP. A *run* is a group of consecutive commands from a batch that
//! are submitted together.

use std::future::ready;

use coracle_client::wire::{Ask, Response};
use coracle_client::{Consistency, QueryOptions, check_fsm_name};
use coracle_contract::Digest;
use coracle_driver::directory::{Role, Scope};

use crate::api::ApiError;
use crate::api::admission::{
    Admission, AdmissionPolicy, AdmissionRequest, ConnectionInfo, Permission, RequestTimeout,
};
use crate::api::error::bad_request;

pub(super) const APPLY: AdmissionPolicy = AdmissionPolicy {
    body_bytes: |limits| limits.command_bytes,
    ..AdmissionPolicy::of("apply", Permission::Role(Role::Write))
};
const QUERY: AdmissionPolicy = AdmissionPolicy::of("query", Permission::Role(Role::Read));

/// Admits a request and serves it. Its token may have been revoked since the last one.
pub(super) async fn answer(
    admission: &Admission,
    conn: &ConnectionInfo,
    (token, time): (Digest, RequestTimeout),
    fsm: String,
    ask: Ask,
) -> Result<Response, ApiError> {
    let deadline = time.deadline();
    let policy = match ask {
        Ask::Hello => {
            return Err(bad_request(
                "a hello is allowed only as the first frame".into(),
            ));
        }
        Ask::Open | Ask::Apply(_) => APPLY,
        Ask::Query(..) => QUERY,
    };
    check_fsm_name(&fsm).map_err(|error| bad_request(error.to_string()))?;
    let admission_request = AdmissionRequest {
        conn,
        policy,
        scope: &Scope::Fsm(fsm.clone()),
        credentials: Ok((token, time)),
    };
    let checked = match ask {
        Ask::Query(options, _) => check_options(options),
        _ => Ok(()),
    };
    let (permit, ask) = admission
        .admit(admission_request, ready(checked.map(|()| ask)))
        .await?;
    let (service, caller) = (admission.service(), permit.caller);
    Ok(match ask {
        Ask::Hello | Ask::Open => Response::Opened(
            time.read(service.open_session(caller, fsm, deadline))
                .await?,
        ),
        Ask::Apply(run) => Response::Answers(
            time.act(service.apply_run(caller, fsm, run, deadline))
                .await?,
        ),
        Ask::Query(options, queries) => Response::Answers(
            time.read(service.query_all(caller, fsm, queries, options, deadline))
                .await?,
        ),
    })
}

/// Rejects conflicting query options.
pub(super) fn check_options(options: QueryOptions) -> Result<(), ApiError> {
    if options.max_staleness.is_none() || options.consistency == Consistency::Stale {
        return Ok(());
    }
    let word = options.consistency.word();
    Err(bad_request(format!(
        "a maximum staleness applies only to stale queries, but this query's consistency is {word}"
    )))
}
