//! `coracle fsm link`, `unlink` and `links`: manage the links on which fsms send messages.

pub(super) mod hosts;
pub(super) mod listing;
mod secret;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use coracle_client::{Client, LinkState, SetLink, parse_duration};

use super::{Failure, Global, console, progress};

#[derive(Debug, Args)]
#[command(after_help = "\
Waits until the link is open. Requires the role `deploy` on the sender and `write` on the receiver. Run the
command again to change a link; omitted options keep their values.

After an fsm is restored or copied, its links are held (paused). Running this command resumes a held link if
no message would be lost or duplicated. Otherwise, the command explains the risk, and you must choose --resend
or --give-up.

A webhook's host must be allowed with `coracle tenant hooks`. The signing secret is `whsec_` followed by 24 to
64 random bytes in base64, and cannot be read back. After you change the secret, requests are signed with both
the old and the new secret for 24 hours.

Examples:
  coracle fsm link bank savings
  coracle fsm link bank audit --to ledger --queue-bytes 64MiB
  coracle fsm link shop billing --url https://pay.example/charge --secret-file billing.secret
  coracle fsm link shop billing --retry")]
pub(super) struct Link {
    /// The sending fsm
    name: String,
    /// The name of the link, as used in the sender's code
    link: String,
    /// The receiving fsm, which must belong to the same tenant [default: the fsm with the link's name]
    #[arg(long, value_name = "FSM", conflicts_with_all = ["url", "secret_file", "ordered", "retry_not_found"])]
    to: Option<String>,
    /// Create a webhook, which posts each message to this URL
    #[arg(long)]
    url: Option<String>,
    /// The file that contains the webhook's signing secret; `-` for stdin
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Send webhook requests one at a time, in order
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    ordered: Option<bool>,
    /// How long a webhook retries after 404, 405, 407 and 421 before the message counts as refused, from 0s to 3d
    /// [default: 15m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    retry_not_found: Option<Duration>,
    /// The size of the link's queue, from 1KiB to 256MiB [default: 16MiB]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    queue_bytes: Option<u64>,
    /// Send the queued messages of a held link, even if some may be applied twice
    #[arg(long, conflicts_with = "give_up")]
    resend: bool,
    /// Stop delivering the queued messages and resume the link; each gets the outcome `unknown`
    #[arg(long)]
    give_up: bool,
    /// Retry queued messages, refused and failed messages, and dormant answers (whose callback failed) now, without
    /// changing the link
    #[arg(long, conflicts_with_all = CHANGES)]
    retry: bool,
    /// Discard dormant answers (whose callback failed), so that their callbacks never run; the link does not change
    #[arg(long, conflicts_with_all = CHANGES, conflicts_with = "retry")]
    drop_answers: bool,
}

/// The flags that change a link.
const CHANGES: [&str; 8] = [
    "to",
    "url",
    "secret_file",
    "ordered",
    "retry_not_found",
    "queue_bytes",
    "resend",
    "give_up",
];

impl Link {
    pub(super) async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let Self { name, link, .. } = self;
        let (mut links, done) = if self.retry {
            let links = client.retry_link(name, link).await?;
            let done = match links.link(link).map(|link| link.state) {
                Some(LinkState::Held) => "stays held: only its dormant answers are being retried",
                _ => "is being retried",
            };
            (links, done)
        } else if self.drop_answers {
            (
                client.drop_answers(name, link).await?,
                "has dropped its dormant answers",
            )
        } else {
            let (label, wanted) = (format!("linking {name}"), self.wanted()?);
            let before = client.links(name).await?;
            let was_held = before.link(link).map(|link| link.state) == Some(LinkState::Held);
            let linked = progress::during(&label, client.link(name, link, &wanted));
            (linked.await?, self.result(was_held))
        };
        if global.json() {
            return console::json(&links);
        }
        console::message(&format!("link {link} of {name} {done}"));
        links.outgoing.retain(|outgoing| outgoing.name == *link);
        links.incoming.clear();
        listing::of_fsm(&links).map_or(Ok(()), |text| console::data(&text))
    }

    fn result(&self, was_held: bool) -> &'static str {
        match was_held {
            _ if self.give_up => {
                "is open; its queued messages were discarded and answered `unknown`"
            }
            true if self.resend => "has resumed, and is sending its backlog",
            true => "has resumed, with no message lost or duplicated",
            false => "is open",
        }
    }

    fn wanted(&self) -> Result<SetLink, Failure> {
        let mut wanted = SetLink::default();
        (wanted.to, wanted.url) = (self.to.clone(), self.url.clone());
        wanted.secret = self.secret_file.as_deref().map(secret::read).transpose()?;
        (wanted.ordered, wanted.queue_bytes) = (self.ordered, self.queue_bytes);
        (wanted.resend, wanted.give_up) = (self.resend, self.give_up);
        wanted.retry_not_found_ms = self.retry_not_found.map(|period| period.as_millis() as u64);
        Ok(wanted)
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
Afterwards, a command that sends on the link fails. A link with queued messages is removed only with
--give-up. You can remove a link from either end if you have the role `deploy` on that end.

Examples:
  coracle fsm unlink bank savings
  coracle fsm unlink ledger audit --from bank")]
pub(super) struct Unlink {
    /// The sending fsm; with --from, the receiving fsm
    name: String,
    /// The name of the link at its sender
    link: String,
    /// Remove an incoming link from this sender
    #[arg(long, value_name = "FSM")]
    from: Option<String>,
    /// Discard the queued messages; the sender receives the outcome `unknown` for each
    #[arg(long)]
    give_up: bool,
}

impl Unlink {
    pub(super) async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let Self {
            name,
            link,
            from,
            give_up,
        } = self;
        let removal = async {
            match from {
                Some(sender) => client.unlink_sender(name, sender, link, *give_up).await,
                None => client.unlink(name, link, *give_up).await,
            }
        };
        let links = progress::during(&format!("unlinking {name}"), removal).await?;
        if global.json() {
            return console::json(&links);
        }
        console::message(&match from {
            Some(sender) => format!("link {link} from {sender} to {name} is removed"),
            None => format!("link {link} of {name} is removed"),
        });
        Ok(())
    }
}

pub(super) async fn list(client: &Client, name: &str, global: &Global) -> Result<(), Failure> {
    let links = client.links(name).await?;
    if global.json() {
        return console::json(&links);
    }
    let Some(text) = listing::of_fsm(&links) else {
        console::message(&format!(
            "{name} has no links; create one with `coracle fsm link`"
        ));
        return Ok(());
    };
    console::data(&text)
}

/// Parses a number of bytes, which may have a binary unit.
fn size(text: &str) -> Result<u64, &'static str> {
    const WANTED: &str = "expected a whole number of bytes, KiB or MiB, such as 16MiB";
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit = match text[number.len()..].to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "kib" => 1 << 10,
        "m" | "mib" => 1 << 20,
        _ => return Err(WANTED),
    };
    let number: u64 = number.trim().parse().map_err(|_| WANTED)?;
    number.checked_mul(unit).ok_or(WANTED)
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};
    use serde_json::{Value, json};

    use super::*;

    fn request(flags: &str) -> Option<Value> {
        let line = format!("link {flags} bank savings");
        let parser = Link::augment_args(Command::new("link"));
        let matches = parser.try_get_matches_from(line.split_whitespace()).ok()?;
        let link = Link::from_arg_matches(&matches).unwrap();
        Some(json!(link.wanted().unwrap()))
    }

    #[test]
    fn only_the_flags_that_are_given_are_sent() {
        for (flags, sent) in [
            ("", json!({})),
            ("--ordered", json!({"ordered": true})),
            (
                "--retry-not-found 2m",
                json!({"retry_not_found_ms": 120_000}),
            ),
            ("--ordered=false", json!({"ordered": false})),
            ("--queue-bytes 2KiB", json!({"queue_bytes": 2048})),
            ("--to b --give-up", json!({"to": "b", "give_up": true})),
        ] {
            assert_eq!(request(flags), Some(sent), "{flags}");
        }
    }

    #[test]
    fn flags_that_are_unclear_are_refused() {
        for flags in [
            "--resend --give-up",
            "--retry --give-up",
            "--retry --drop-answers",
            "--drop-answers --to b",
            "--to b --ordered",
            "--queue-bytes 16MB",
            "--queue-bytes 99999999999999999MiB",
        ] {
            assert_eq!(request(flags), None, "{flags}");
        }
    }
}
