//! `coracle ticket`: manages the join tickets of new nodes.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::time::{Duration, SystemTime};

use clap::builder::RangedI64ValueParser;
use clap::{Args, Subcommand};
use coracle_client::{CreateTicket, MemberRole, TicketCreated};
use coracle_driver::directory::MAX_TOKEN_USES;
use serde::Serialize;

use super::times::{ends, format_timestamp, lifetime, span};
use super::{Failure, Global, console, credentials};
use coracle_node::server::MAX_TOKEN_TTL;
use coracle_node::ticket::TicketError;

#[derive(Debug, Subcommand)]
pub(super) enum Ticket {
    /// Create a ticket that lets new nodes join the cluster
    Create(Create),
    /// List the tickets that have not expired
    List,
    /// Revoke a ticket, so that no more nodes can join with it
    Revoke {
        /// The id of the ticket; see `coracle ticket list`
        id: String,
    },
    /// Show a ticket's contents, except its secret; needs no cluster
    Show {
        /// The ticket
        ticket: OsString,
    },
}

#[derive(Debug, Args)]
#[command(after_help = "\
The ticket is shown only once. Anyone who has it can add a node to the cluster until the ticket expires or is
used up. A new node needs the ticket only for its first start.

Example:
  coracle ticket create --ttl 1h
  coracle start node4 --join crc1...")]
pub(super) struct Create {
    /// The ticket's lifetime, e.g. 30m, 1h, 2d
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = ttl)]
    ttl: Duration,
    /// The number of nodes that may join with the ticket
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = uses())]
    uses: u32,
    /// The role of the new node once it has caught up: voter, learner or witness
    #[arg(long, default_value = "voter")]
    role: MemberRole,
}

fn ttl(text: &str) -> Result<Duration, String> {
    let time = lifetime(text)?;
    if time > MAX_TOKEN_TTL {
        return Err(format!("must be 1s to {}", span(MAX_TOKEN_TTL)));
    }
    Ok(time)
}

fn uses() -> RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(MAX_TOKEN_USES))
}

/// The output of `ticket show`.
#[derive(Debug, Serialize)]
struct TicketDetails {
    cluster: String,
    authority: String,
    addresses: Vec<String>,
    /// The ticket's id, under the key `id`, or `token` for the former `token show` command.
    #[serde(flatten)]
    id: BTreeMap<&'static str, String>,
    role: MemberRole,
    expires: u64,
    expired: bool,
}

impl Ticket {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(global).await,
            Self::List => list(global).await,
            Self::Revoke { id } => revoke(id, global).await,
            Self::Show { ticket } => show(ticket, "id", global),
        }
    }
}

impl Create {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let wanted = CreateTicket {
            role: self.role,
            ttl_seconds: self.ttl.as_secs(),
            uses: self.uses,
        };
        let made = global.client()?.create_ticket(&wanted).await?;
        if global.json() {
            return console::json(&made);
        }
        console::data(&made.ticket)?;
        console::message(&hint(&made, self.ttl));
        Ok(())
    }
}

fn hint(made: &TicketCreated, ttl: Duration) -> String {
    let times = match made.uses {
        1 => "once".to_owned(),
        uses => format!("{uses} times"),
    };
    format!(
        "ticket {}: usable {times} within {}; the new node becomes a {}. On the new machine:\n  coracle start \
         NEW_DIR --join {}",
        made.id,
        span(ttl),
        made.role,
        made.ticket
    )
}

async fn list(global: &Global) -> Result<(), Failure> {
    let list = global.client()?.tickets().await?;
    if global.json() {
        return console::json(&list);
    }
    let head = ["TICKET", "ROLE", "USES LEFT", "ENDS"].map(str::to_owned);
    let rows = list.tickets.into_iter().map(|ticket| {
        let (role, left) = (ticket.role.to_string(), ticket.uses_left.to_string());
        vec![ticket.id, role, left, ends(Some(ticket.expires))]
    });
    let rows: Vec<_> = std::iter::once(head.to_vec()).chain(rows).collect();
    console::data(&console::table(&rows))
}

async fn revoke(id: &str, global: &Global) -> Result<(), Failure> {
    let revoked = global.client()?.revoke_ticket(id).await?;
    if global.json() {
        return console::json(&revoked);
    }
    console::message(&format!("ticket {} is revoked", revoked.id));
    Ok(())
}

/// Prints a ticket's contents. `id` is the label for the ticket's id.
pub(super) fn show(given: &OsStr, id: &'static str, global: &Global) -> Result<(), Failure> {
    let ticket = credentials::ticket(given)?;
    let authority = ticket.pin.iter().map(|byte| format!("{byte:02x}"));
    let shown = TicketDetails {
        cluster: ticket.cluster.clone(),
        authority: authority.collect(),
        addresses: ticket.addresses.iter().map(ToString::to_string).collect(),
        id: [(id, ticket.token_id())].into(),
        role: ticket.role,
        expires: ticket.expires,
        expired: ticket.check(SystemTime::now()).is_err(),
    };
    if global.json() {
        return console::json(&shown);
    }
    let rows = [
        ("cluster", shown.cluster),
        ("authority", shown.authority),
        ("addresses", shown.addresses.join(", ")),
        (id, ticket.token_id()),
        ("role", shown.role.to_string()),
        ("expires", format_timestamp(shown.expires)),
        ("expired", shown.expired.to_string()),
    ];
    let rows = rows.map(|(key, value)| vec![key.to_owned(), value]);
    console::data(&console::table(&rows))
}

impl From<TicketError> for Failure {
    fn from(error: TicketError) -> Self {
        Self::usage(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_may_be_good_for_seconds_or_for_days() {
        let seconds = |text: &str| ttl(text).map(|time| time.as_secs());
        for (text, expected) in [("90s", 90), ("5m", 300), ("1h", 3600), ("2d", 172_800)] {
            assert_eq!(seconds(text), Ok(expected), "{text}");
        }
        for text in [
            "",
            "h",
            "soon",
            "-1h",
            "1.5h",
            "0s",
            "999ms",
            "31d",
            "99999999999h",
        ] {
            assert!(ttl(text).is_err(), "{text:?}");
        }
    }
}
