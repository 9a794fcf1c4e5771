//! The node's modules are called `coracle::...` in the log and in its filters, although their crate is `coracle_node`.
//!
//! Operators' filters and queries use these names, which are also the paths that the crate `coracle` offers.

use std::fmt;

use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::{Format, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

const SHOWN: &str = "coracle::";
const COMPILED: &str = concat!(env!("CARGO_CRATE_NAME"), "::");

/// Returns the name by which the log shows the target of an event.
pub(super) fn shown(target: &str) -> String {
    match target.strip_prefix(COMPILED) {
        Some(module) => format!("{SHOWN}{module}"),
        None => target.to_owned(),
    }
}

/// Returns a filter that also selects the modules that `directives` call by their shown names.
pub fn filter_of(directives: &str) -> String {
    let modules = directives
        .split(',')
        .filter_map(|directive| directive.trim().strip_prefix(SHOWN));
    modules.fold(directives.to_owned(), |all, module| {
        format!("{all},{COMPILED}{module}")
    })
}

/// Formats events as lines of text.
#[derive(Debug, Default)]
pub struct Text(Format);

impl<S, N> FormatEvent<S, N> for Text
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut to: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let (mut line, target) = (String::new(), event.metadata().target());
        self.0
            .format_event(context, Writer::new(&mut line), event)?;
        to.write_str(&line.replacen(target, &shown(target), 1))
    }
}
