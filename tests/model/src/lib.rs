//! Model-checks the production Raft core exhaustively in small, bounded scenarios called slices.
//!
//! [`coracle_proto::Raft`] can be cloned, compared and hashed, so it serves directly as the state of a stateright
//! model. Timers, writes, crashes and message deliveries are the transitions. Any message may arrive next, twice or
//! never. Each [`Invariant`] is checked with access to every disk, and every slice must reach its [goals](Goal).

mod abstract_raft;
mod action;
mod bug;
mod disk;
mod ghost;
mod goals;
mod invariants;
mod network;
mod replica;
mod report;
mod search;
mod slice;
mod state;

pub use abstract_raft::{AbstractAction, AbstractRaft, AbstractState};
pub use action::Action;
pub use bug::Bug;
pub use goals::Goal;
pub use invariants::Invariant;
pub use report::{Outcome, check};
pub use search::Search;
pub use slice::{Budget, Slice, slice, slices};
pub use state::State;
