//! The user-facing name of a link.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver.

use std::fmt;

use coracle_driver::links::Sender;

/// The sender and the name of a link, displayed as the arguments of `coracle fsm link`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LinkName<'a> {
    /// The sender, with its tenant.
    pub(super) fsm: &'a str,
    pub(super) link: &'a str,
}

impl<'a> LinkName<'a> {
    pub(crate) fn new(fsm: &'a str, link: &'a str) -> Self {
        Self { fsm, link }
    }

    /// Returns the key under which the receiver knows the link.
    pub(super) fn sender(self) -> Sender {
        let local = self.fsm.split_once('/').map_or(self.fsm, |parts| parts.1);
        Sender {
            fsm: local.to_owned(),
            link: self.link.to_owned(),
        }
    }

    /// Formats the name for use in a message.
    pub(super) fn describe(self) -> String {
        format!("link {} of {}", self.link, self.fsm)
    }
}

impl fmt::Display for LinkName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.fsm, self.link)
    }
}
