//! `/v1/time`: recovery from incorrect clocks.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use coracle_client::{ClocksAccepted, Rewound};

use super::operation::{CLUSTER_ADMIN, Operation, post};
use super::{Api, ApiError};

/// The default timeout for a rewind, which may write an entry in every group.
const REWIND_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn operations() -> Vec<Operation> {
    vec![
        post(
            CLUSTER_ADMIN,
            "/v1/time/accept",
            accept,
            "acceptClocks",
            "Confirms that a clock jump was correct, so that nodes use the new time.",
        )
        .json_response::<ClocksAccepted>(),
        post(
            CLUSTER_ADMIN,
            "/v1/time/rewind",
            rewind,
            "rewindTime",
            "Sets back the time of every group that is ahead of the clocks. Fsms see time move backwards.",
        )
        .json_response::<Rewound>(),
    ]
}

async fn accept(
    State(api): State<Api>,
    headers: HeaderMap,
) -> Result<Json<ClocksAccepted>, ApiError> {
    let time = api.time(&headers)?;
    let accepted = api.service().accept_clocks(time.deadline());
    time.act(accepted).await.map(Json)
}

async fn rewind(State(api): State<Api>, headers: HeaderMap) -> Result<Json<Rewound>, ApiError> {
    let time = api.time_or(&headers, REWIND_TIMEOUT)?;
    let rewound = api.service().rewind(time.deadline());
    time.act(rewound).await.map(Json)
}
