//! An fsm between its creation and the restore that gives it its state.

use coracle_client::{
    AWAITING_RESTORE, Client, ClientError, Code, CreateFsm, CreateOptions, Exact, FsmInfo,
};

/// Whether it has no state yet, so that nothing is lost with it.
pub(crate) fn is_awaiting(fsm: &Exact<FsmInfo>) -> bool {
    fsm.word("/state") == Some(AWAITING_RESTORE)
}

/// Creates an fsm that waits for its restore. Where the cluster cannot do that, as beside a node that is down or of an
/// earlier release, it answers a warning for whoever goes on with an fsm that serves at once.
pub(crate) async fn create(
    client: &Client,
    name: &str,
    spec: &CreateFsm,
    index: u64,
    replicas: Option<u8>,
) -> Result<Result<FsmInfo, String>, ClientError> {
    let mut options = CreateOptions::default();
    (options.replicas, options.index_above) = (replicas, Some(index));
    options.for_restore = true;
    match client.create_fsm_with(name, spec, options).await {
        // If it has another cause, the ordinary creation is refused too.
        Err(ClientError::Problem(it)) if matches!(it.code, Code::Conflict | Code::BadRequest) => {
            Ok(Err(format!(
                "warning: {name} serves an empty state until it is restored, and a command meanwhile makes the restore fail: {}",
                it.detail
            )))
        }
        created => created.map(Ok),
    }
}
