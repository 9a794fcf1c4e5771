//! Errors from reading rows or timers.

use coracle_client::Code;
use coracle_contract::rows::StoreError;
use coracle_proto::NodeId;

use crate::server::rpc::Failure;

#[derive(Debug, thiserror::Error)]
pub(super) enum InspectionError {
    #[error("there is no table {0:?}: `coracle table list FSM` shows the tables")]
    NoTable(String),
    #[error("there is no row {table}[{key}]; {form}")]
    NoRow {
        table: String,
        key: String,
        form: String,
    },
    #[error("invalid key `{text}`: write its parts as JSON, such as `\"ann\", 7`; {form}")]
    BadKey { text: String, form: String },
    #[error("the fsm is not running on its leader: `coracle status` shows why")]
    NotRunning,
    #[error("the leader {0} runs a release that cannot show rows or timers: upgrade that node")]
    OldLeader(NodeId),
    #[error(
        "the table view (the fixed copy of the rows being listed) has expired, or its node has restarted: start \
         again from the first page"
    )]
    ViewExpired,
    #[error(
        "the table view is on {0}, which is unreachable: retry, or start again from the first page"
    )]
    ViewUnreachable(NodeId),
    #[error("too many tables are being exported: retry when an export has finished")]
    TooManyViews,
    #[error("cannot open a table view: {0}")]
    NoRandomness(anyhow::Error),
    #[error("cannot read the rows: {0}")]
    Store(#[from] StoreError),
}

impl From<InspectionError> for Failure {
    fn from(error: InspectionError) -> Self {
        let code = match error {
            InspectionError::NoTable(_) | InspectionError::NoRow { .. } => Code::NotFound,
            InspectionError::BadKey { .. } => Code::BadRequest,
            InspectionError::NotRunning | InspectionError::ViewUnreachable(_) => Code::Unavailable,
            InspectionError::OldLeader(_) | InspectionError::ViewExpired => Code::Conflict,
            InspectionError::TooManyViews => Code::Busy,
            InspectionError::NoRandomness(_) | InspectionError::Store(_) => Code::Internal,
        };
        Self::not_applied(code, error.to_string())
    }
}
