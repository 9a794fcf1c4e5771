//! Method calls and event output at the `coracle dev` prompt.

use std::fmt::Display;

use coracle_client::{Client, Fsm, FsmEvent, Watch, WatchFrom};
use coracle_contract::MethodKind;
use coracle_plugin_test::{Invocation, Kept};

use super::super::{Failure, call, console, shell, watch};
use super::FSM;

/// The methods and events of the fsm, if it has any.
#[derive(Debug)]
pub(super) struct Methods {
    name: &'static str,
    fsm: Fsm,
    watch: Option<Watch>,
}

impl Methods {
    pub(super) fn new(client: &Client, name: &'static str) -> Self {
        Self {
            name,
            fsm: client.fsm(name),
            watch: None,
        }
    }

    pub(super) fn has_any(&self) -> bool {
        self.watch.is_some()
    }

    /// Starts watching events if needed, since a new build may be the first with methods. `is_new` means that the fsm
    /// was just created.
    pub(super) async fn follow(&mut self, is_new: bool) {
        if is_new || self.watch.is_none() {
            // Watch from the start, because `on_start` emits events before any watch exists.
            let all = self.fsm.watch(&[], WatchFrom::Index(0)).await;
            self.watch = match all {
                Ok(watch) => Some(watch),
                Err(_) => self.watch_from_now().await,
            };
        }
    }

    /// Starts a watch for future events. Returns `None` if the machine has no methods.
    async fn watch_from_now(&self) -> Option<Watch> {
        self.fsm.watch(&[], WatchFrom::Now).await.ok()
    }

    /// Returns the next event, or the error that ended the watch. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Result<FsmEvent, Failure> {
        match &mut self.watch {
            Some(watch) => Ok(watch.next().await?),
            None => std::future::pending().await,
        }
    }

    /// Prints the result of [`next`](Self::next), and restarts a failed watch.
    pub(super) async fn show(
        &mut self,
        next: Result<FsmEvent, Failure>,
        json: bool,
    ) -> Result<(), Failure> {
        let (member, mark) = match self.name {
            FSM => Default::default(),
            name => (format!(r#","fsm":"{name}""#), format!("{name}: ")),
        };
        match next {
            Ok(event) if json => console::data(&format!(
                r#"{{"event":{}{member}}}"#,
                watch::document(&event)?
            )),
            Ok(event) => console::data(&format!("{mark}event {}", watch::line(&event))),
            Err(failure) => {
                self.watch = self.watch_from_now().await;
                if self.watch.is_some() {
                    console::message(&format!("events may be missing: {}", failure.message()));
                }
                Ok(())
            }
        }
    }

    /// Translates `[call] METHOD NAME=VALUE ...` to an `apply` or `query` line for the shell.
    pub(super) async fn to_shell_line(&self, line: &str, kept: &Kept) -> Result<String, Failure> {
        let wrong = |error: &dyn Display| Failure::usage(error.to_string());
        let first = line.split_whitespace().next().unwrap_or_default();
        if shell::is_builtin(first) || self.watch.is_none() {
            return kept.command(line).map_err(|error| wrong(&error));
        }
        let call = Invocation::parse(Invocation::behind_call(line).unwrap_or(line), kept);
        let call = call.map_err(|error| wrong(&error))?;
        let schema = call::schema(&self.fsm).await?;
        let method = schema.find(call.method()).map_err(|error| wrong(&error))?;
        let word = match method.kind {
            MethodKind::Query => "query",
            _ => "apply",
        };
        let arguments = call
            .arguments(method)
            .map_err(call::argument_error(method))?;
        Ok(format!("{word} {} {arguments}", method.name))
    }
}
