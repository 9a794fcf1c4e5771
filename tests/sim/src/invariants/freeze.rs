//! A model of the entries of a replicated restore. It turns them into the single entry that the other models know.

use coracle_contract::Digest;
use coracle_driver::operations::{OperationAction, OperationEntry, OperationId, Preparation};
use coracle_driver::payload::Body;

#[derive(Debug, Default)]
pub(super) struct Freeze {
    last_id: OperationId,
    /// The upload that is prepared, and the time of that entry. The fsm is frozen while there is one.
    prepared: Option<(Digest, u64)>,
}

impl Freeze {
    /// What the next entry means for the state machine, or none if the entry has no effect there.
    ///
    /// A commit sets `time` back to that of the preparation, at which the guest loaded the state.
    pub(super) fn translate(&mut self, body: Body, time: &mut u64) -> Option<Body> {
        let Body::Operation(OperationEntry { id, action }) = body else {
            let is_applied =
                self.prepared.is_none() || matches!(body, Body::Retire | Body::Skip { .. });
            return is_applied.then_some(body);
        };
        if id > self.last_id {
            self.last_id = id;
            self.prepared = match action {
                OperationAction::Prepare(Preparation::Restore { image, .. }) => {
                    Some((image, *time))
                }
                _ => None,
            };
            return None;
        }
        if id < self.last_id || matches!(action, OperationAction::Prepare(_)) {
            return None;
        }
        let (image, prepared_at) = self
            .prepared
            .take()
            .filter(|_| action == OperationAction::Commit)?;
        *time = prepared_at;
        Some(Body::Restore {
            image,
            fresh: false,
            fills_indexes: false,
        })
    }
}
