//! `coracle token`: access tokens for clients, and tickets with which new nodes join.

mod enable;
mod recover;

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::builder::RangedI64ValueParser;
use clap::{Args, Subcommand};
use coracle_client::{
    AccessRole, Client, Code, CreateToken, Grant, MemberRole, TokenCreated, TokenInfo,
    TokenRevoked, parse_duration,
};
use coracle_driver::directory::MAX_TOKEN_USES;
use serde::Serialize;

use super::times::{moment, span};
use super::{Failure, Global, console, given_token};
use crate::server::MAX_TOKEN_TTL;
use crate::text;
use crate::ticket::TicketError;

#[derive(Debug, Subcommand)]
pub(super) enum Token {
    /// Make an access token or a ticket
    #[command(subcommand)]
    Create(Create),
    /// Turn access tokens on, for good, in a cluster that was migrated from 461fb13
    Enable(enable::Enable),
    /// Get a new token for an admin when the last one is lost; takes the folder of a node
    Recover(recover::Recover),
    /// List access tokens, and the tokens of tickets that can still be used
    List,
    /// Revoke a token: no request comes in with it any more, and no node can join
    Revoke {
        /// The id of the token, or whom it names if no other does; see `coracle token list`
        id: String,
    },
    /// Show what is in a ticket; needs no cluster and hides the secret
    Show {
        /// The ticket
        ticket: OsString,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum Create {
    /// Make an access token for a client of the cluster
    Access(Access),
    /// Make a ticket with which new nodes join the cluster
    Join(Join),
}

#[derive(Debug, Args)]
#[command(after_help = "\
The token is shown once. It may do no more than your own. The roles, each with all before it:
  monitor  metrics, health and status, and no data of any fsm
  read     look, and query fsms
  write    apply commands
  deploy   create, upgrade, restore and remove fsms
  admin    everything, also nodes and their settings

Example:
  coracle token create access alice --role write --fsm kv --ttl 30d
  CORACLE_TOKEN=cra1... coracle apply kv put boat coracle")]
pub(super) struct Access {
    /// Whom it names, for instance a program
    principal: String,
    /// What it lets its bearer do: monitor, read, write, deploy or admin
    #[arg(long)]
    role: AccessRole,
    /// The only fsm for which it is good [default: the whole cluster]
    #[arg(long, value_name = "NAME", conflicts_with = "tenant")]
    fsm: Option<String>,
    /// The only tenant for whose fsms it is good
    #[arg(long, value_name = "NAME")]
    tenant: Option<String>,
    /// Time until it ends, e.g. 30m, 1h, 2d [default: it does not end]
    #[arg(long, value_name = "DURATION", value_parser = time)]
    ttl: Option<Duration>,
    /// Make a client certificate for the key of this certificate request (PEM) instead of a token
    #[arg(long, value_name = "FILE")]
    csr: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The ticket is shown once. Whoever has it can become a node of the cluster until it expires or is
used up. Only the first start of the new node needs it.

Example:
  coracle token create join --ttl 1h
  coracle start node4 --join crc1...")]
pub(super) struct Join {
    /// Time until it expires, e.g. 30m, 1h, 2d
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = ttl)]
    ttl: Duration,
    /// Number of nodes that may join with it
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = uses())]
    uses: u32,
    /// The role of the new node once it has caught up: voter, learner or witness
    #[arg(long, default_value = "voter")]
    role: MemberRole,
}

fn ttl(text: &str) -> Result<Duration, String> {
    let time = time(text)?;
    if time > MAX_TOKEN_TTL {
        return Err(format!("must be 1s to {}", span(MAX_TOKEN_TTL)));
    }
    Ok(time)
}

fn time(text: &str) -> Result<Duration, String> {
    // Long ones are written in hours or days.
    let long = [("h", 3600), ("d", 24 * 3600)].into_iter();
    let mut long = long.filter_map(|(unit, seconds)| {
        let count: u32 = text.strip_suffix(unit)?.parse().ok()?;
        Some(Duration::from_secs(seconds).saturating_mul(count))
    });
    let time = match long.next() {
        Some(time) => time,
        None => parse_duration(text).map_err(|e| e.to_string())?,
    };
    match time.as_secs() {
        0 => Err("must be 1s or more".to_owned()),
        _ => Ok(time),
    }
}

fn uses() -> RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(MAX_TOKEN_USES))
}

/// The output of `token show`.
#[derive(Debug, Serialize)]
struct Shown {
    cluster: String,
    authority: String,
    addresses: Vec<String>,
    token: String,
    role: MemberRole,
    expires: u64,
    expired: bool,
}

impl Token {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Create(Create::Join(join)) => join.run(global).await,
            Self::Create(Create::Access(access)) => access.run(global).await,
            Self::Enable(enable) => enable.run(global).await,
            Self::Recover(recover) => recover.run(global).await,
            Self::List => list(global).await,
            Self::Revoke { id } => revoke(id, global).await,
            Self::Show { ticket } => show(ticket, global),
        }
    }
}

impl Join {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let wanted = CreateToken {
            role: self.role,
            ttl_seconds: self.ttl.as_secs(),
            uses: self.uses,
        };
        let made = global.client()?.create_token(&wanted).await?;
        if global.json() {
            return console::json(&made);
        }
        console::data(&made.ticket)?;
        console::say(&hint(&made, self.ttl));
        Ok(())
    }
}

impl Access {
    async fn run(&self, global: &Global) -> Result<(), Failure> {
        let mut wanted = Grant::new(&self.principal, self.role);
        (wanted.fsm, wanted.tenant) = (self.fsm.clone(), self.tenant.clone());
        wanted.ttl_seconds = self.ttl.map(|ttl| ttl.as_secs());
        wanted.csr = self.csr.as_deref().map(read).transpose()?;
        let made = global.client()?.grant(&wanted).await?;
        if global.json() {
            return console::json(&made);
        }
        let (shown, use_it) = match (&made.token, &made.certificate) {
            (Some(token), _) => (token.as_str(), "to use it, set CORACLE_TOKEN to it"),
            (None, Some(certificate)) => (certificate.trim_end(), "to use it, show it at https://"),
            (None, None) => {
                return Err(Failure::other(
                    "the node has made neither token nor certificate",
                ));
            }
        };
        console::data(shown)?;
        let place = place(self.fsm.as_deref(), self.tenant.as_deref());
        let (id, principal, role) = (&made.id, &self.principal, self.role);
        console::say(&format!(
            "token {id}: {principal} may {role} on {place}; {use_it}"
        ));
        Ok(())
    }
}

fn read(file: &Path) -> Result<String, Failure> {
    let failed = |e| Failure::usage(format!("cannot read {}: {e}", file.display()));
    text::read(file).map_err(failed)
}

/// Where a token is good.
fn place(fsm: Option<&str>, tenant: Option<&str>) -> String {
    match (fsm, tenant) {
        (Some(fsm), _) => format!("fsm {fsm}"),
        (None, Some(tenant)) => format!("tenant {tenant}"),
        (None, None) => "the cluster".to_owned(),
    }
}

/// The id says not which kind of token it is.
async fn revoke(id: &str, global: &Global) -> Result<(), Failure> {
    let client = global.client()?;
    let id = &id_of(&client, id).await?;
    let id = match client.revoke_access(id).await {
        Err(error) if error.code() == Some(Code::NotFound) => client.revoke_token(id).await?.id,
        revoked => revoked?.id,
    };
    if global.json() {
        return console::json(&TokenRevoked { id });
    }
    console::say(&format!("token {id} is revoked"));
    Ok(())
}

/// The id of the one token that names this principal, or the text itself.
async fn id_of(client: &Client, text: &str) -> Result<String, Failure> {
    if text.len() == 16 && text.bytes().all(|it| it.is_ascii_hexdigit()) {
        return Ok(text.to_owned());
    }
    let tokens = client.access().await?.tokens.into_iter();
    let ids: Vec<_> = tokens
        .filter(|it| it.principal == text)
        .map(|it| it.id)
        .collect();
    match ids.as_slice() {
        [] => Ok(text.to_owned()),
        [id] => Ok(id.clone()),
        _ => Err(
            Failure::usage(format!("several tokens name {text}: {}", ids.join(", ")))
                .hint("give one of these ids"),
        ),
    }
}

fn hint(made: &TokenCreated, ttl: Duration) -> String {
    let times = match made.uses {
        1 => "once".to_owned(),
        uses => format!("{uses} times"),
    };
    format!(
        "token {}: good {times}, for {}; its bearer becomes a {}. On the new machine:\n  \
         coracle start NEW_FOLDER --join {}",
        made.id,
        span(ttl),
        made.role,
        made.ticket
    )
}

/// What `token list` prints.
#[derive(Debug, Serialize)]
struct Listed {
    access: Vec<serde_json::Value>,
    /// Those of tickets.
    tokens: Vec<TokenInfo>,
}

async fn list(global: &Global) -> Result<(), Failure> {
    let client = global.client()?;
    let access = client.exact().access().await?;
    let role = |at: usize| {
        access
            .word(&format!("/tokens/{at}/role"))
            .unwrap_or_default()
    };
    let tokens = match client.tokens().await {
        // Only an admin lets nodes in.
        Err(error) if error.code() == Some(Code::Forbidden) => Vec::new(),
        tokens => tokens?.tokens,
    };
    if global.json() {
        let exact = access.tokens.iter().enumerate().map(|(at, token)| {
            let mut token = serde_json::json!(token);
            token["role"] = role(at).into();
            token
        });
        let access = exact.collect();
        return console::json(&Listed { access, tokens });
    }
    let head = ["TOKEN", "FOR", "MAY", "ENDS"].map(str::to_owned).to_vec();
    let access = access.tokens.iter().enumerate().map(|(at, token)| {
        let place = place(token.fsm.as_deref(), token.tenant.as_deref());
        let may = format!("{} on {place}", role(at));
        vec![
            token.id.clone(),
            token.principal.clone(),
            may,
            ends(token.expires),
        ]
    });
    let tickets = tokens.iter().map(|token| {
        let (role, left) = (token.role, token.uses_left);
        let may = format!("join as {role}, {left} left");
        vec![
            token.id.clone(),
            "new nodes".into(),
            may,
            ends(Some(token.expires)),
        ]
    });
    let rows: Vec<_> = std::iter::once(head).chain(access).chain(tickets).collect();
    console::data(&console::table(&rows))
}

fn ends(expires: Option<u64>) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let Some(expires) = expires else {
        return "never".to_owned();
    };
    match Duration::from_secs(expires).checked_sub(now.unwrap_or_default()) {
        None => "has ended".to_owned(),
        Some(left) => format!("in {}", span(left)),
    }
}

fn show(given: &OsStr, global: &Global) -> Result<(), Failure> {
    let ticket = given_token::ticket(given)?;
    let authority = ticket.pin.iter().map(|byte| format!("{byte:02x}"));
    let shown = Shown {
        cluster: ticket.cluster.clone(),
        authority: authority.collect(),
        addresses: ticket.addresses.iter().map(ToString::to_string).collect(),
        token: ticket.token_id(),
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
        ("token", shown.token),
        ("role", shown.role.to_string()),
        ("expires", moment(shown.expires)),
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
