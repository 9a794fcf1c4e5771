//! The options of `coracle apply --lines`, and the token that resumes an interrupted load.

use clap::Args;
use coracle_client::{Client, FsmChange, SessionId, SessionOptions};
use coracle_driver::directory::MAX_REVISIONS;

use super::super::Failure;

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct LoadOptions {
    /// Continue after lines that fail, which is also faster; the first failure determines the exit code
    #[arg(long, conflicts_with = "command")]
    pub(super) keep_going: bool,
    /// Print the reply to each line; -o json adds line numbers and failed lines
    #[arg(long, conflicts_with = "command")]
    pub(super) answers: bool,
    /// Read binary commands: give no meaning to a byte order mark, and accept input that resembles UTF-16 or an archive
    #[arg(long, conflicts_with = "command")]
    pub(super) verbatim: bool,
    /// Resume an interrupted load with the same input; a load from a pipe must be resumed on the same machine
    #[arg(long, value_name = "SESSION", value_parser = parse_resume_token, conflicts_with = "command")]
    pub(super) resume: Option<ResumeToken>,
    /// Skip the lines before this line number
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1,
        conflicts_with = "command"
    )]
    pub(super) from_line: u64,
    /// The maximum number of commands in flight
    #[arg(
        long, value_name = "N", default_value_t = SessionOptions::default().window,
        conflicts_with = "command", value_parser = clap::value_parser!(u16).range(1..)
    )]
    concurrency: u16,
}

/// The session and options of an interrupted load. The options must be reused, because a different first line would map
/// the session's sequence numbers to different commands.
#[derive(Debug, Clone, Copy)]
pub(super) struct ResumeToken {
    session: SessionId,
    from_line: u64,
    keep_going: bool,
    /// The digest of the input, unless that was a pipe.
    input: Option<u64>,
}

impl ResumeToken {
    /// Whether the load began with a pipe, and so has a [journal](super::journal).
    pub(super) fn has_journal(self) -> bool {
        self.input.is_none()
    }

    /// Refuses to resume if the lines that the session has applied may not be those of the input, or are gone.
    pub(super) async fn check(
        self,
        client: &Client,
        fsm: &str,
        input: Option<u64>,
    ) -> Result<(), Failure> {
        if self.input.is_some() && self.input != input {
            return Err(Failure::usage(
                "the input is not the file with which the interrupted load began",
            )
            .hint("resume with the unchanged file, or start a new load with --from-line"));
        }
        let changes = client.history(fsm).await?.changes;
        possible_restore(&changes, self.session.since).map_or(Ok(()), |what| {
            Err(
                Failure::usage(format!("{fsm} {what}, after the interrupted load began"))
                    .hint("check which lines the fsm has, and start a new load with --from-line"),
            )
        })
    }
}

/// Describes why an fsm with this history may have lost commands that it applied after the index `since`.
pub(super) fn possible_restore(changes: &[FsmChange], since: u64) -> Option<String> {
    let mut later = changes.iter().filter(|change| change.index > since);
    if later.clone().count() >= MAX_REVISIONS {
        return Some(format!(
            "has had at least {MAX_REVISIONS} upgrades, rollbacks or restores"
        ));
    }
    let restore = later.find(|change| change.kind == "restore")?;
    Some(format!("was restored at index {}", restore.index))
}

impl LoadOptions {
    /// Returns the value that `--resume` needs to continue this load.
    pub(super) fn resume_token(&self, session: SessionId, input: Option<u64>) -> String {
        let mode = if self.keep_going { "c" } else { "t" };
        let input = self.resume.map_or(input, |token| token.input);
        let input = input.map_or_else(String::new, |digest| format!("{digest:016x}"));
        format!("{mode}{}.{input}-{session}", self.from_line)
    }

    /// Applies the options stored in the `--resume` token, if any. Fails if they conflict with the command line.
    pub(super) fn with_resumed_options(self) -> Result<Self, Failure> {
        let Some(ResumeToken {
            from_line,
            keep_going,
            ..
        }) = self.resume
        else {
            return Ok(self);
        };
        if ![1, from_line].contains(&self.from_line) || (self.keep_going && !keep_going) {
            let hint = "omit --from-line and --keep-going to resume the load, or omit --resume to start a new load";
            return Err(
                Failure::usage("the interrupted load was started with different options")
                    .hint(hint),
            );
        }
        Ok(Self {
            keep_going,
            from_line,
            ..self
        })
    }

    pub(super) fn session_options(&self) -> SessionOptions {
        SessionOptions {
            strict: !self.keep_going,
            window: self.concurrency,
            resume: self.resume.map(|token| token.session),
        }
    }
}

/// Parses a token. Those of 0.4 begin with other letters, because that release numbered the lines differently.
fn parse_resume_token(name: &str) -> Result<ResumeToken, &'static str> {
    let parse = || {
        let (from_line, rest) = name.strip_prefix(['c', 't'])?.split_once('.')?;
        let (input, session) = rest.split_once('-')?;
        let input = match input {
            "" => None,
            digest => Some(u64::from_str_radix(digest, 16).ok()?),
        };
        Some(ResumeToken {
            session: session.parse().ok()?,
            from_line: from_line.parse().ok()?,
            keep_going: name.starts_with('c'),
            input,
        })
    };
    parse().ok_or(
        "pass the session that the load printed, to the release of `coracle` that began the load",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_that_does_not_reach_back_to_the_load_may_hide_a_restore() {
        let change = |index, kind: &str| {
            let mut change = FsmChange::default();
            (change.index, change.kind) = (index, kind.into());
            change
        };
        let mut changes = vec![change(10, "restore")];
        changes.extend((11..).take(MAX_REVISIONS).map(|at| change(at, "upgrade")));
        let (with_restore, without_restore) = (&changes[..MAX_REVISIONS], &changes[1..]);

        assert_eq!(possible_restore(with_restore, 10), None);
        assert!(possible_restore(&changes[..2], 9).is_some_and(|why| why.contains("index 10")));
        assert!(possible_restore(without_restore, 9).is_some());
        assert_eq!(possible_restore(without_restore, 11), None);
    }
}
