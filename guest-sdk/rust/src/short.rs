//! The `machine!` macro, for a machine that consists of a state and two functions.

/// Defines a plugin from a type with `apply` and `query`. The initial state is `Default`, and snapshots use JSON.
///
/// ```
/// use coracle_guest::machine;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Counter {
///     sum: u64,
/// }
///
/// machine! {
///     impl Counter {
///         fn apply(&mut self, add: u64) -> Result<u64, String> {
///             self.sum = self.sum.checked_add(add).ok_or("that is too much")?;
///             Ok(self.sum)
///         }
///         fn query(&self, _: String) -> Result<u64, String> {
///             Ok(self.sum)
///         }
///     }
/// }
///
/// let mut host = coracle_guest::TestHost::<Counter>::new()?;
/// assert_eq!(host.apply("5"), Ok(b"5".to_vec()));
/// # Ok::<(), coracle_guest::Error>(())
/// ```
///
/// If the struct is declared inside the macro, before the `impl`, the macro derives these traits, and a field added by
/// an upgrade starts with its default. An upgrade that removes a saved field is rejected, to prevent accidental data
/// loss.
///
/// Commands, queries and results may have any type that implements serde's traits; see [`Json`](crate::Json). Both
/// functions may take `environment: &Environment` as their last parameter, and other methods may follow them. To read
/// settings during initialization or use another snapshot format, implement [`StateMachine`](crate::StateMachine).
#[macro_export]
macro_rules! machine {
    ($(#[$about:meta])* $visibility:vis struct $machine:ident { $($fields:tt)* } $($functions:tt)+) => {
        #[derive(Debug, Default, ::serde::Serialize, ::serde::Deserialize)]
        #[serde(default)]
        $(#[$about])*
        $visibility struct $machine { $($fields)* }

        $crate::machine! { $($functions)+ }
    };
    (
        impl $machine:ident {
            $(#[$about_apply:meta])*
            fn apply(
                &mut $this:ident,
                $command:tt: $Command:ty
                $(, $apply_environment:ident: &Environment)? $(,)?
            ) -> Result<$Reply:ty, $Refusal:ty> $apply:block

            $(#[$about_query:meta])*
            fn query(
                &$that:ident,
                $query:tt: $Query:ty
                $(, $query_environment:ident: &Environment)? $(,)?
            ) -> Result<$Answer:ty, $Denial:ty> $answer:block

            $($more:tt)*
        }
    ) => {
        impl $machine {
            $(#[$about_apply])*
            fn apply(
                &mut $this,
                $command: $Command
                $(, $apply_environment: &$crate::Environment)?
            ) -> Result<$Reply, $Refusal> $apply

            $(#[$about_query])*
            fn query(
                &$that,
                $query: $Query
                $(, $query_environment: &$crate::Environment)?
            ) -> Result<$Answer, $Denial> $answer

            $($more)*
        }

        impl $crate::StateMachine for $machine {
            const NAME: &'static str = env!("CARGO_PKG_NAME");
            const VERSION: &'static str = env!("CARGO_PKG_VERSION");
            type Format = $crate::Json;
            type Command<'a> = $Command;
            type Query<'a> = $Query;
            type Reply = $Reply;
            type Answer = $Answer;
            type Refusal = $Refusal;

            fn init(_: &$crate::Environment) -> Result<Self, $crate::Error> {
                Ok(Self::default())
            }

            fn apply(
                &mut self,
                _environment: &$crate::Environment,
                command: $Command,
            ) -> Result<$Reply, $Refusal> {
                // The inherent method takes precedence over the trait method.
                <$machine>::apply(
                    self,
                    command
                    $(, { let $apply_environment = _environment; $apply_environment })?
                )
            }

            fn query(
                &self,
                _environment: &$crate::Environment,
                query: $Query,
            ) -> Result<$Answer, $Refusal> {
                <$machine>::query(
                    self,
                    query
                    $(, { let $query_environment = _environment; $query_environment })?
                )
            }

            fn snapshot(
                &self,
                _: &$crate::Environment,
                sink: &mut impl ::std::io::Write,
            ) -> Result<(), $crate::Error> {
                #[allow(unused_imports, reason = "which trait is used depends on whether the state is `Debug`")]
                use $crate::state::check::{Shown, WithDebug as _, WithoutDebug as _};
                $crate::state::check::save(self, |state| (&Shown::new(state)).debug(), sink)
            }

            fn restore(
                _: &$crate::Environment,
                source: &mut impl ::std::io::BufRead,
            ) -> Result<Self, $crate::Error> {
                $crate::state::load(source)
            }
        }

        $crate::export!($machine);
    };
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use crate::{TestHost, check_restore};

    #[derive(Default, Serialize, Deserialize)]
    struct Notes {
        notes: Vec<(u64, String)>,
    }

    machine! {
        impl Notes {
            /// Stores a note with its time.
            fn apply(&mut self, note: String, environment: &Environment) -> Result<usize, String> {
                if note.is_empty() {
                    return Err(Self::refusal());
                }
                self.notes.push((environment.time(), note));
                Ok(self.notes.len())
            }

            fn query(&self, number: usize) -> Result<Option<String>, String> {
                Ok(self.notes.get(number).map(|(_, note)| note.clone()))
            }

            fn refusal() -> String {
                "a note has words".to_owned()
            }
        }
    }

    #[test]
    fn two_functions_are_a_whole_machine() {
        let mut host = TestHost::<Notes>::new().unwrap();
        assert_eq!(host.apply("buy bread"), Ok(b"1".to_vec()));
        assert_eq!(host.apply(""), Err(b"a note has words".to_vec()));
        assert_eq!(host.query("0"), Ok(b"buy bread".to_vec()));
        assert_eq!(host.query("1"), Ok(b"null".to_vec()));
        assert!(host.query("first").is_err());
        check_restore::<Notes>(&["a", "b"], &["c", "", "d"]);
    }
}
