//! The audit trail: who requested each change, and its outcome.
//!
//! An operation is recorded before it begins, so that a crash loses no record, and again with its outcome.

use serde::{Deserialize, Serialize};

use super::access::Scope;
use super::audit_records::AuditRecords;
use super::state::CommandResult;

/// The maximum size of a text field in bytes. Longer texts are truncated.
const MAX_TEXT: usize = 256;

/// An audited operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditedOperation {
    /// The first eight bytes of the access token's digest.
    pub token: u64,
    /// The token's principal.
    pub principal: String,
    /// The address that the request came from.
    pub from: String,
    /// The operation's name in the API description.
    pub operation: String,
    pub place: Scope,
    /// The path that the request targets.
    pub target: String,
    /// The error code, an empty string for success, or `None` if no outcome is recorded.
    pub outcome: Option<String>,
}

/// The most recent audit records.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Trail {
    /// The number of writes to the trail so far.
    pub last: u64,
    pub deeds: AuditRecords,
}

/// A record in the audit trail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// A random id, chosen by the node that performs the operation.
    pub id: u64,
    /// The value of [`Trail::last`] when this was last written.
    pub number: u64,
    /// The operation's start time, in nanoseconds since the Unix epoch.
    pub time: u64,
    pub deed: AuditedOperation,
}

impl Trail {
    /// Records the start of an operation.
    pub(super) fn record_start(
        &mut self,
        time: u64,
        id: u64,
        mut deed: AuditedOperation,
    ) -> CommandResult {
        let texts = [
            &mut deed.principal,
            &mut deed.from,
            &mut deed.operation,
            &mut deed.target,
        ];
        for text in texts {
            text.truncate(text.floor_char_boundary(MAX_TEXT));
        }
        self.last += 1;
        let number = self.last;
        self.deeds.add(AuditRecord {
            id,
            number,
            time,
            deed,
        });
        Ok(Vec::new())
    }

    /// Records an operation's outcome, unless its record has been evicted.
    pub(super) fn record_outcome(&mut self, id: u64, mut outcome: String) -> CommandResult {
        outcome.truncate(outcome.floor_char_boundary(MAX_TEXT));
        if let Some(written) = self.deeds.get_mut(id) {
            self.last += 1;
            written.number = self.last;
            written.deed.outcome = Some(outcome);
        }
        Ok(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::super::DirectoryCommand as C;
    use super::super::{DirectoryState, MAX_AUDIT_RECORDS};
    use super::*;

    fn deed(fsm: &str) -> AuditedOperation {
        AuditedOperation {
            token: 7,
            principal: "alice".into(),
            from: "127.0.0.1:1".into(),
            operation: "removeFsm".into(),
            place: Scope::Fsm(fsm.into()),
            target: format!("/v1/fsms/{fsm}"),
            outcome: None,
        }
    }

    fn begin(state: &mut DirectoryState, id: u64, fsm: &str) {
        let deed = deed(fsm);
        let begun = state.apply(id, id, C::BeginDeed { id, deed });
        begun.expect("is written down");
    }

    fn deeds(state: &DirectoryState) -> Vec<&AuditRecord> {
        state.trail.deeds.iter().collect()
    }

    #[test]
    fn a_deed_is_there_from_its_beginning_and_gets_its_outcome() {
        let mut state = DirectoryState::default();
        begin(&mut state, 5, "kv");
        assert_eq!(deeds(&state)[0].deed.outcome, None);
        let (id, outcome) = (5, "conflict".to_owned());
        state.apply(6, 0, C::EndDeed { id, outcome }).expect("ends");
        let written = deeds(&state)[0];
        assert_eq!((written.number, written.time), (2, 5));
        assert_eq!(written.deed.outcome.as_deref(), Some("conflict"));
        let (id, outcome) = (9, String::new());
        state
            .apply(7, 0, C::EndDeed { id, outcome })
            .expect("unknown");
        assert_eq!((state.trail.last, deeds(&state).len()), (2, 1));
    }

    #[test]
    fn whoever_does_much_covers_only_his_own_tracks() {
        let mut state = DirectoryState::default();
        begin(&mut state, 1, "bank/accounts");
        for id in 2..2000 {
            begin(&mut state, id, "shop/orders");
        }
        // Decoding must rebuild the record count of each tenant.
        state = DirectoryState::decode(&state.encode()).expect("decodes");
        begin(&mut state, 2000, "shop/orders");
        let deeds = deeds(&state);
        assert_eq!(deeds.len(), MAX_AUDIT_RECORDS);
        assert_eq!((deeds[0].id, deeds[1].id), (1, 1002));
    }

    #[test]
    fn long_texts_are_cut() {
        let mut state = DirectoryState::default();
        begin(&mut state, 1, &"\u{fc}".repeat(1000));
        let target = &deeds(&state)[0].deed.target;
        assert!(target.len() <= MAX_TEXT && target.ends_with('\u{fc}'));
    }
}
