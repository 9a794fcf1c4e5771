//! Adjusts tokens, tickets, histories and replaced hook secrets when the cluster's time is rewound.
//!
//! A *hook* is a webhook: an HTTP endpoint to which an fsm sends messages. A *rewind* is an operator's request to set
//! the replicated time back after a clock error.

use super::state::{CommandResult, DirectoryState};
use crate::features::Feature;

impl DirectoryState {
    /// Deletes the tokens and tickets that had expired at `from`. The others keep their remaining lifetime.
    pub(super) fn rewind_tokens(&mut self, from: u64, to: u64) -> CommandResult {
        let by = from.saturating_sub(to);
        self.access.retain(|_, token| !token.has_ended(from));
        self.members.tokens.retain(|_, token| token.expires > from);
        let access = self.access.values_mut();
        let tickets = self.members.tokens.values_mut();
        let ends = access.filter_map(|token| token.expires.as_mut());
        for end in ends.chain(tickets.map(|token| &mut token.expires)) {
            debug_assert!(
                *end > from,
                "expired tokens were deleted, so the subtraction cannot underflow"
            );
            *end -= by;
        }
        self.links.rewind_secrets(to);
        if self.uses(Feature::Operations) {
            self.histories.rewind(to);
        }
        Ok(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use coracle_contract::Digest;

    use super::super::{AccessToken, DirectoryCommand, JoinToken, NodeRole};
    use super::*;

    #[test]
    fn nothing_that_had_ended_comes_back_and_nothing_lasts_longer() {
        // The directory's own time counts too, if it is later than `from`.
        for (time, from) in [(10, 1000), (1000, 500)] {
            let mut state = DirectoryState::default();
            for (id, expires) in [(1, None), (2, Some(200)), (3, Some(1000)), (4, Some(1060))] {
                let token = AccessToken {
                    expires,
                    ..AccessToken::first()
                };
                state.access.insert(Digest([id; 32]), token);
                let ticket = expires.map(|expires| JoinToken {
                    verifier: [id; 32],
                    role: NodeRole::Voter,
                    expires,
                    uses_left: 1,
                });
                let ticket = ticket.map(|ticket| (id.into(), ticket));
                state.members.tokens.extend(ticket);
            }
            let command = DirectoryCommand::RewindTokens { from, to: 100 };
            state.apply(1, time, command).expect("is applied");

            let access = state.access.values().map(|token| token.expires);
            assert_eq!(Vec::from_iter(access), [None, Some(160)]);
            let tickets = state.members.tokens.values().map(|ticket| ticket.expires);
            assert_eq!(Vec::from_iter(tickets), [160]);
        }
    }
}
