//! `coracle token`: manages access tokens. For compatibility with earlier releases, it also handles join tickets.

mod enable;
mod recover;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use coracle_client::{AccessRole, Client, Code, Grant, TicketInfo, TicketRevoked};
use serde::Serialize;

use super::times::{ends, lifetime};
use super::{Failure, Global, console, ticket};
use coracle_node::text;

#[derive(Debug, Subcommand)]
pub(super) enum Token {
    /// Create an access token
    #[command(subcommand)]
    Create(Create),
    /// Permanently enable access tokens in a cluster that was migrated from the first release, which had none
    Enable(enable::Enable),
    /// Create a new admin token after the last one was lost; requires access to a node's directory
    Recover(recover::Recover),
    /// List access tokens, and the tickets that have not expired
    List,
    /// Revoke a token, so that requests with it are rejected
    Revoke {
        /// The token's id, or its caller name if that is unique; see `coracle token list`
        id: String,
    },
    /// The former name of `coracle ticket show`
    #[command(hide = true)]
    Show {
        /// The ticket
        ticket: OsString,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum Create {
    /// Create an access token for a client of the cluster
    Access(Access),
    /// The former name of `coracle ticket create`
    #[command(hide = true)]
    Join(ticket::Create),
}

#[derive(Debug, Args)]
#[command(after_help = "\
The token is shown only once, and cannot have more permissions than your own token. Each role includes the
roles listed before it:
  monitor  metrics, health and status, but no fsm data
  read     inspect and query fsms
  write    apply commands
  deploy   create, upgrade, restore and remove fsms
  admin    everything, including nodes and their settings

A token for one fsm ends when that fsm is removed, and is valid again if the fsm is restored.

Example:
  coracle token create access alice --role write --fsm kv --ttl 30d
  CORACLE_TOKEN=cra1... coracle apply kv put boat coracle")]
pub(super) struct Access {
    /// The name of the user or program that the token identifies
    #[arg(value_name = "CALLER")]
    principal: String,
    /// The token's role: monitor, read, write, deploy or admin
    #[arg(long)]
    role: AccessRole,
    /// Restrict the token to this fsm [default: the whole cluster]
    #[arg(long, value_name = "NAME", conflicts_with = "tenant")]
    fsm: Option<String>,
    /// Restrict the token to this tenant's fsms
    #[arg(long, value_name = "NAME")]
    tenant: Option<String>,
    /// The token's lifetime, e.g. 30m, 1h, 2d [default: no expiry]
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    ttl: Option<Duration>,
    /// Issue a client certificate for this certificate signing request (PEM) instead of a token
    #[arg(long, value_name = "FILE")]
    csr: Option<PathBuf>,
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
            Self::Show { ticket } => ticket::show(ticket, "token", global),
        }
    }
}

impl Access {
    async fn run(&self, global: &Global) -> Result<(), Failure> {
        let mut wanted = Grant::new(&self.principal, self.role);
        (wanted.fsm, wanted.tenant) = (self.fsm.clone(), self.tenant.clone());
        wanted.ttl_seconds = self.ttl.map(|ttl| ttl.as_secs());
        wanted.csr = self.csr.as_deref().map(read).transpose()?;
        let client = global.client()?;
        let made = client.grant(&wanted).await?;
        // Warn if the fsm does not exist. Creating the token first is allowed, but a typo is more likely.
        if let Some(fsm) = &self.fsm
            && let Err(error) = client.get_fsm(fsm).await
            && error.code() == Some(Code::NotFound)
        {
            console::message(&format!(
                "warning: there is no fsm {fsm}, so the token cannot be used until that fsm is created; see \
                 `coracle fsm list`"
            ));
        }
        if global.json() {
            return console::json(&made);
        }
        let (shown, use_it) = match (&made.token, &made.certificate) {
            (Some(token), _) => (token.as_str(), "to use the token, put it in CORACLE_TOKEN"),
            (None, Some(certificate)) => (
                certificate.trim_end(),
                "present it as the TLS client certificate at \
                 an https:// endpoint",
            ),
            (None, None) => {
                return Err(Failure::other(
                    "the node returned neither a token nor a certificate",
                ));
            }
        };
        console::data(shown)?;
        let place = place(self.fsm.as_deref(), self.tenant.as_deref());
        let (id, principal, role) = (&made.id, &self.principal, self.role);
        console::message(&format!(
            "token {id}: {principal} has the role {role} on {place}; {use_it}"
        ));
        Ok(())
    }
}

fn read(file: &Path) -> Result<String, Failure> {
    let failed = |e| Failure::usage(format!("cannot read {}: {e}", file.display()));
    text::read(file).map_err(failed)
}

/// Describes a token's scope.
fn place(fsm: Option<&str>, tenant: Option<&str>) -> String {
    match (fsm, tenant) {
        (Some(fsm), _) => format!("fsm {fsm}"),
        (None, Some(tenant)) => format!("tenant {tenant}"),
        (None, None) => "the cluster".to_owned(),
    }
}

/// Revokes the access token or join ticket identified by `id`.
async fn revoke(id: &str, global: &Global) -> Result<(), Failure> {
    let client = global.client()?;
    let id = &resolve_id(&client, id).await?;
    let (what, id) = match client.revoke_access(id).await {
        Err(no_token) if no_token.code() == Some(Code::NotFound) => {
            match client.revoke_ticket(id).await {
                Err(error) if error.code() == Some(Code::NotFound) => return Err(no_token.into()),
                revoked => ("ticket", revoked?.id),
            }
        }
        revoked => ("token", revoked?.id),
    };
    if global.json() {
        return console::json(&TicketRevoked { id });
    }
    console::message(&format!("{what} {id} is revoked"));
    Ok(())
}

/// Resolves a token id or a unique caller name to a token id.
async fn resolve_id(client: &Client, text: &str) -> Result<String, Failure> {
    if text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(text.to_owned());
    }
    let tokens = client.access().await?.tokens.into_iter();
    let ids: Vec<_> = tokens
        .filter(|token| token.principal == text)
        .map(|token| token.id)
        .collect();
    match ids.as_slice() {
        [] => Err(
            Failure::usage(format!("no token has the id or the caller {text:?}"))
                .hint("see `coracle token list`"),
        ),
        [id] => Ok(id.clone()),
        _ => Err(Failure::usage(format!(
            "several tokens have the caller {text}: {}",
            ids.join(", ")
        ))
        .hint("specify one of these ids")),
    }
}

/// The JSON output of `token list`.
#[derive(Debug, Serialize)]
struct TokenListing {
    access: Vec<serde_json::Value>,
    /// The tickets, under their former name.
    tokens: Vec<TicketInfo>,
}

async fn list(global: &Global) -> Result<(), Failure> {
    let client = global.client()?;
    let access = client.exact().access().await?;
    let role = |at: usize| {
        access
            .word(&format!("/tokens/{at}/role"))
            .unwrap_or_default()
    };
    let has_ended = |at: usize| access.json()["tokens"][at]["fsm_removed"] == true;
    let tokens = match client.tickets().await {
        // Only admins may list join tickets.
        Err(error) if error.code() == Some(Code::Forbidden) => Vec::new(),
        listed => listed?.tickets,
    };
    if global.json() {
        let exact = access.tokens.iter().enumerate().map(|(at, token)| {
            let mut token = serde_json::json!(token);
            token["role"] = role(at).into();
            token["fsm_removed"] = has_ended(at).into();
            token
        });
        let access = exact.collect();
        return console::json(&TokenListing { access, tokens });
    }
    let head = ["TOKEN", "FOR", "MAY", "ENDS"].map(str::to_owned).to_vec();
    let access = access.tokens.iter().enumerate().map(|(at, token)| {
        let place = place(token.fsm.as_deref(), token.tenant.as_deref());
        let may = format!("{} on {place}", role(at));
        vec![
            token.id.clone(),
            token.principal.clone(),
            may,
            match has_ended(at) {
                true => "ended with its fsm".to_owned(),
                false => ends(token.expires),
            },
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
