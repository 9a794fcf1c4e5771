//! The `StateMachine` trait.

use std::io::{BufRead, Write};

use crate::{Decode, Encode, Environment, Error, Malformed};

/// A replicated state machine.
///
/// A panic in any method causes a WebAssembly trap. The command that panicked has no effect, and later commands
/// continue from the previous state.
pub trait StateMachine: Sized + 'static {
    /// The plugin's display name.
    const NAME: &'static str;
    /// The plugin's display version, usually `env!("CARGO_PKG_VERSION")`.
    const VERSION: &'static str;

    /// The encoding of commands, queries and results: [`Postcard`](crate::Postcard) for custom types,
    /// [`Text`](crate::Text) for human-readable text, or [`Raw`](crate::Raw) for plain bytes.
    type Format: for<'a> Decode<'a, Self::Command<'a>>
        + for<'a> Decode<'a, Self::Query<'a>>
        + Encode<Self::Reply>
        + Encode<Self::Answer>
        + Encode<Self::Refusal>;
    /// A decoded command, which may borrow from the input.
    type Command<'a>;
    /// A decoded query, which may borrow from the input.
    type Query<'a>;
    /// The result of a command.
    type Reply;
    /// The result of a query.
    type Answer;
    /// The reason for refusing a command or query. Decoding errors are converted to this type too.
    type Refusal: From<Malformed>;

    /// Creates the initial state of a new fsm.
    ///
    /// # Errors
    /// An error prevents the fsm from being created, and is reported to the operator.
    fn init(environment: &Environment) -> Result<Self, Error>;

    /// Applies a command.
    ///
    /// # Errors
    /// An error refuses the command. The host then undoes the command's changes to the state.
    fn apply(
        &mut self,
        environment: &Environment,
        command: Self::Command<'_>,
    ) -> Result<Self::Reply, Self::Refusal>;

    /// Runs a read-only query.
    ///
    /// # Errors
    /// An error refuses the query.
    fn query(
        &self,
        environment: &Environment,
        query: Self::Query<'_>,
    ) -> Result<Self::Answer, Self::Refusal>;

    /// Writes the whole state to the buffered `sink`. See [`state`](crate::state) for the common formats.
    ///
    /// Durability does not depend on this method, because the host takes snapshots of the plugin's memory. However, a
    /// plugin without `snapshot` and `restore` can never be upgraded, because no other plugin can read its state.
    ///
    /// # Errors
    /// An error cancels the snapshot and is reported to the operator. The fsm keeps running.
    fn snapshot(&self, environment: &Environment, sink: &mut impl Write) -> Result<(), Error> {
        let _ = (environment, sink);
        Err(Error::new("the plugin has no `snapshot`"))
    }

    /// Creates the state machine from a snapshot written by this plugin or, in an upgrade, by the previous plugin. The
    /// implementation must read the whole snapshot.
    ///
    /// # Errors
    /// An error rejects the upgrade and is reported to the operator. The old plugin keeps running.
    fn restore(environment: &Environment, source: &mut impl BufRead) -> Result<Self, Error> {
        let _ = (environment, source);
        Err(Error::new("the plugin has no `restore`"))
    }
}
