//! `coracle fsm link`, `unlink` and `links`: what an fsm may send to.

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
Returns when the link is open. It takes the role `deploy` on the fsm, and `write` on the receiver.
Run it again to change a link: what you leave out keeps its value.

After a restore or a copy, links are held. Linking again lets one go on if nothing is lost or doubled
by that. Otherwise it says what may be, and you choose --resend or --give-up.

A hook's host must be listed by `coracle tenant hooks`. Its secret is `whsec_` and 24 to 64 random
bytes in base64, and is never shown again. A new one signs beside the old one for 24 hours.

Examples:
  coracle fsm link bank savings
  coracle fsm link bank audit --to ledger --queue-bytes 64MiB
  coracle fsm link shop billing --url https://pay.example/charge --secret-file billing.secret
  coracle fsm link shop billing --retry")]
pub(super) struct Link {
    /// The fsm that sends
    name: String,
    /// The name by which its machine sends on the link
    link: String,
    /// The fsm that receives, of the same tenant [default: the one that is named like the link]
    #[arg(long, value_name = "FSM", conflicts_with_all = ["url", "secret_file", "ordered", "retry_not_found"])]
    to: Option<String>,
    /// Make it a hook, which posts each message to this address
    #[arg(long)]
    url: Option<String>,
    /// The file with the secret that signs a hook's requests; `-` for stdin
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Send a hook one request at a time, in order
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    ordered: Option<bool>,
    /// How long a hook retries 404, 405, 407 and 421 before the message is refused, from 0s to 3d [default: 15m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    retry_not_found: Option<Duration>,
    /// The size of its queue, from 1KiB to 256MiB [default: 16MiB]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    queue_bytes: Option<u64>,
    /// Send the backlog of a held link, even if some of it may be applied twice
    #[arg(long, conflicts_with = "give_up")]
    resend: bool,
    /// Answer the backlog `unknown`, and go on without it
    #[arg(long)]
    give_up: bool,
    /// Only try its messages and dormant answers again at once
    #[arg(long, conflicts_with_all = CHANGES)]
    retry: bool,
    /// Only drop its dormant answers; the machine never gets them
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
            let done = match links.link(link).map(|it| it.state) {
                Some(LinkState::Held) => "stays held: only its dormant answers are tried again",
                _ => "is tried again",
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
            let was_held = before.link(link).map(|it| it.state) == Some(LinkState::Held);
            let linked = progress::during(&label, client.link(name, link, &wanted));
            (linked.await?, self.result(was_held))
        };
        if global.json() {
            return console::json(&links);
        }
        console::say(&format!("link {link} of {name} {done}"));
        links.outgoing.retain(|it| it.name == *link);
        links.incoming.clear();
        listing::of_fsm(&links).map_or(Ok(()), |text| console::data(&text))
    }

    fn result(&self, was_held: bool) -> &'static str {
        match was_held {
            _ if self.give_up => "is open, and its backlog is answered `unknown`",
            true if self.resend => "goes on, and sends its backlog",
            true => "goes on, with nothing lost or doubled",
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
From then on, a command that sends on the link fails. A link with a backlog stays, unless you say
--give-up. Either end can remove a link, with the role `deploy` on that end.

Examples:
  coracle fsm unlink bank savings
  coracle fsm unlink ledger audit --from bank")]
pub(super) struct Unlink {
    /// The fsm that sends; with --from, the one that receives
    name: String,
    /// The name of the link at its sender
    link: String,
    /// Remove a link on which this fsm sends to the other
    #[arg(long, value_name = "FSM")]
    from: Option<String>,
    /// Answer its backlog `unknown`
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
        console::say(&match from {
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
        console::say(&format!(
            "{name} has no links; `coracle fsm link` makes one"
        ));
        return Ok(());
    };
    console::data(&text)
}

/// Parses a number of bytes, which may have a binary unit.
fn size(text: &str) -> Result<u64, &'static str> {
    const WANTED: &str = "want a whole number of bytes, KiB or MiB, such as 16MiB";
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
