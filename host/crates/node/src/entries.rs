//! Describes log entries for the command line and the console.

use coracle_contract::{Digest, Limits, MessageOutcome, printable};
use coracle_driver::failed_work::WorkAction;
use coracle_driver::links::{LinkEntry, Resumption, Sender};
use coracle_driver::migration::MigrationEntry;
use coracle_driver::operations::{OperationAction, OperationEntry, Preparation};
use coracle_driver::payload::{Batch, Body, Payload, decode};
use coracle_proto::{Configuration, Entry, EntryKind};

/// What an entry holds.
#[derive(Debug)]
pub enum Content {
    /// Commands of clients.
    Commands(Batch),
    /// A human-readable description of any other entry.
    Other(String),
}

/// Decodes an entry. Also returns its timestamp, if any, in nanoseconds since the Unix epoch.
pub fn content(entry: &Entry) -> (Option<u64>, Content) {
    let payload = match entry.kind {
        EntryKind::Noop => {
            return (
                None,
                Content::Other("(a leader began its term, or filled a gap)".into()),
            );
        }
        EntryKind::Configuration => {
            let members = Configuration::decode(&entry.payload).map(|members| members.to_string());
            let text = members.unwrap_or_else(|error| error.to_string());
            return (None, Content::Other(format!("(members: {text})")));
        }
        EntryKind::Normal => decode(&entry.payload),
    };
    match payload {
        Ok(Payload { time, body, .. }) => (Some(time), describe_body(body)),
        Err(error) => (None, Content::Other(format!("({error})"))),
    }
}

fn describe_body(body: Body) -> Content {
    let short = |digest: &Digest| digest.to_string()[..12].to_owned();
    Content::Other(match body {
        Body::Commands(batch) => return Content::Commands(batch),
        Body::Create(spec) => format!("(created with plugin {})", short(&spec.plugin)),
        Body::CreateFrom { image, spec, .. } => format!(
            "(request to start with plugin {} and snapshot {})",
            short(&spec.plugin),
            short(&image)
        ),
        Body::Migration(entry) => match entry {
            MigrationEntry::Begin { plugin, .. } => {
                format!("(preparing tables for plugin {})", short(&plugin))
            }
            MigrationEntry::Step { rows, .. } => format!("(converting up to {rows} rows)"),
            MigrationEntry::TrackInputs { .. } => "(tracking what migrations read)".into(),
            MigrationEntry::Abort { .. } => "(schema change aborted)".into(),
            MigrationEntry::Release { .. } => "(old tables released)".into(),
        },
        Body::Operation(OperationEntry { id, action }) => match action {
            OperationAction::Prepare(Preparation::Restore { image, .. }) => format!(
                "(request to restore snapshot {}, as operation {id})",
                short(&image)
            ),
            OperationAction::Prepare(Preparation::Seal { .. }) => {
                format!("(request to stop new messages on links, as operation {id})")
            }
            OperationAction::Prepare(Preparation::StayEmpty | Preparation::Freeze) => {
                format!("(request to freeze the fsm, as operation {id})")
            }
            OperationAction::Commit => format!("(operation {id} committed)"),
            OperationAction::Abort => format!("(operation {id} aborted)"),
        },
        Body::Recovery(_) => "(recovered from a surviving replica)".into(),
        Body::SetPaused(true) => "(paused)".into(),
        Body::SetPaused(false) => "(resumed)".into(),
        Body::Start => "(restored from a backup)".into(),
        Body::Activate(spec) => format!(
            "(request to activate plugin {}{})",
            short(&spec.plugin),
            non_default_limits(&spec.limits)
        ),
        Body::ActivateDroppingTimers(spec) => format!(
            "(request to activate plugin {}, and to drop the timers whose method it lacks)",
            short(&spec.plugin)
        ),
        Body::FailedWork(entry) => match entry.action {
            WorkAction::Retry { .. } => "(failed work is retried)".into(),
            WorkAction::Drop => "(failed work is dropped)".into(),
        },
        Body::Checkpoint => "(snapshot)".into(),
        Body::Export => "(snapshot, for an export)".into(),
        Body::Epoch(epoch) => format!("(snapshot, then switch to engine epoch {epoch})"),
        Body::Timers { .. } | Body::OrderedTimers { .. } => "(timers)".into(),
        Body::Retire => "(removed)".into(),
        Body::Rewind | Body::RewindWithHooks => "(time is set back)".into(),
        Body::Restore { image, .. } => format!("(request to restore snapshot {})", short(&image)),
        Body::Rollback(request) => format!(
            "(request to roll back to plugin {})",
            short(&request.plugin)
        ),
        Body::Skip { index } => format!("(entry {index} is skipped)"),
        Body::Link(entry) => format!("({})", printable(&describe_link_entry(&entry))),
    })
}

fn describe_link_entry(entry: &LinkEntry) -> String {
    let incoming = |sender: &Sender| format!("link {} from {}", sender.link, sender.fsm);
    match entry {
        LinkEntry::Open { link, route } | LinkEntry::OpenHook { link, route, .. } => match route
            .resumption
        {
            Resumption::Exact => format!("request to open link {link}"),
            Resumption::Resend => format!("request to open link {link} and resend its backlog"),
            Resumption::GiveUp => format!("request to open link {link} and abandon its backlog"),
        },
        LinkEntry::Accept(request) => format!("request to accept {}", incoming(&request.sender)),
        LinkEntry::Accepted { link, .. } => format!("the receiver has accepted link {link}"),
        LinkEntry::Receipts { link, receipts, .. }
        | LinkEntry::PriorityReceipts { link, receipts, .. } => {
            let counts = MessageOutcome::ALL.into_iter().filter_map(|outcome| {
                let count = receipts
                    .iter()
                    .filter(|receipt| receipt.answer.outcome == outcome)
                    .count();
                (count > 0).then(|| format!("{count} {}", outcome.name()))
            });
            format!(
                "outcomes on link {link}: {}",
                Vec::from_iter(counts).join(", ")
            )
        }
        LinkEntry::Acknowledge { sender, below, .. } => {
            format!(
                "{}: the outcomes of messages below {below} are acknowledged",
                incoming(sender)
            )
        }
        LinkEntry::Hold { link, .. } => format!("the receiver has rejected link {link}"),
        LinkEntry::HoldAll => "all links are held".into(),
        LinkEntry::Close { link, .. } => format!("link {link} is removed"),
        LinkEntry::CloseIfEmpty { link, .. } => format!("link {link} is removed if it is empty"),
        LinkEntry::End { sender, .. } => format!("{} is removed", incoming(sender)),
        LinkEntry::SetPolicy { link, .. } => format!("the delivery settings of link {link} change"),
        LinkEntry::PrepareRewind => "the links are prepared for setting the time back".into(),
        LinkEntry::WakeCommands { link } => format!("commands that wait for link {link} are woken"),
        LinkEntry::Retry { link } => format!("link {link} is retried"),
        LinkEntry::DropAnswers { link } => format!("dormant answers of link {link} are dropped"),
    }
}

/// The limits that differ from their defaults, each after a space.
fn non_default_limits(limits: &Limits) -> String {
    let defaults = Limits::default()
        .by_name()
        .zip(crate::config::new_fsm_limits().by_name());
    let both = limits.by_name().zip(defaults);
    let non_default_limits =
        both.filter(|(limit, (former, default))| limit != former && limit != default);
    non_default_limits
        .map(|((name, value), _)| format!(" {}={value}", Limits::public_name(name)))
        .collect()
}
