//! Recognizes command names from other tools. An unambiguous command is run, and an ambiguous one gets a hint.
//!
//! Only command lines that the parser rejected reach this module, so it never changes the meaning of a valid line.

mod vocabulary;

use std::ffi::OsString;

use clap::Command;
use coracle_contract::printable;

use self::vocabulary::{COMMAND_ALIASES, HINTS, NOUNS, REPORTS, VERBS, WITHOUT_ARGUMENTS};
use super::Failure;

/// Returns the corrected command line, or a failure with a hint. Returns `None` if the parser's error should be shown.
pub(super) fn correct(
    parser: &Command,
    line: &[OsString],
) -> Option<Result<Vec<OsString>, Failure>> {
    let (program, arguments) = line.split_first()?;
    let mut line = Line::parse(parser, arguments);
    if line.words.first() == Some(&"help") {
        line.words.remove(0);
        // Insert `--help` first. After a `--`, it would be a positional argument and the command would run.
        line.rest.insert(0, "--help".into());
    }
    let words = &line.words;
    let hinted = |taken: usize, hint| {
        let typed = words[..taken].join(" ");
        let text = format!("there is no command `coracle {}`", printable(&typed));
        Some(Err(Failure::usage(text).hint(hint)))
    };
    let (path, taken) = match resolve(parser, words)? {
        (Resolution::Command(path), taken) => (path, taken),
        (Resolution::Hint(hint), taken) => return hinted(taken, hint),
    };
    let others = &words[taken..];
    if let Some(hint) = look_up(WITHOUT_ARGUMENTS, &path).filter(|_| !others.is_empty()) {
        return hinted(taken + 1, hint);
    }
    if path == words[..taken].join(" ") {
        return None;
    }
    let words = path.split(' ').chain(others.iter().copied());
    let head = std::iter::once(program.clone()).chain(line.options);
    let meant = head.chain(words.map(OsString::from)).chain(line.rest);
    Some(Ok(meant.collect()))
}

/// A command line, split into the parts that identify the command.
struct Line<'a> {
    /// The global options, which may appear between the words.
    options: Vec<OsString>,
    /// The words before the first flag that is not a global option.
    words: Vec<&'a str>,
    rest: Vec<OsString>,
}

impl<'a> Line<'a> {
    fn parse(parser: &Command, mut arguments: &'a [OsString]) -> Self {
        let (mut options, mut words) = (Vec::new(), Vec::new());
        while let Some(word) = arguments.first().and_then(|argument| argument.to_str()) {
            let length = match word.starts_with('-') {
                true => option_length(parser, word),
                false => Some(1),
            };
            let Some((taken, rest)) = length.and_then(|length| arguments.split_at_checked(length))
            else {
                break;
            };
            match word.starts_with('-') {
                true => options.extend_from_slice(taken),
                false => words.push(word),
            }
            arguments = rest;
        }
        Self {
            options,
            words,
            rest: arguments.to_vec(),
        }
    }
}

/// Returns the number of arguments that a global option and its value occupy, or `None` for any other flag.
fn option_length(parser: &Command, word: &str) -> Option<usize> {
    parser.get_arguments().find_map(|option| {
        let long = option.get_long().map(|name| format!("--{name}"));
        let short = option.get_short().map(|letter| format!("-{letter}"));
        if [&long, &short]
            .into_iter()
            .flatten()
            .any(|flag| flag == word)
        {
            return Some(2);
        }
        let with_value = [long.map(|flag| format!("{flag}=")), short];
        let mut with_value = with_value.into_iter().flatten();
        with_value
            .any(|prefix| word.starts_with(&prefix))
            .then_some(1)
    })
}

enum Resolution {
    /// The path of a command, with its words separated by spaces.
    Command(String),
    Hint(&'static str),
}

/// Resolves the leading words to a command or hint. Also returns the number of words consumed.
fn resolve(parser: &Command, words: &[&str]) -> Option<(Resolution, usize)> {
    let (first, second) = (*words.first()?, words.get(1).copied());
    let third = words.get(2).copied();
    if let Some(command) = noun(parser, first) {
        let name = command.get_name();
        return match second {
            _ if !command.has_subcommands() => Some((Resolution::Command(name.to_owned()), 1)),
            Some(verb) => Some((resolve_verb(command, verb, third)?, 2)),
            // A plural noun on its own means the list command.
            None if first != name => Some((resolve_verb(command, "get", None)?, 1)),
            None => None,
        };
    }
    // The verb comes first, as with kubectl.
    if let Some(command) = second.and_then(|word| noun(parser, word)) {
        let name = command.get_name();
        let asks = ["list", "show"].contains(&canonical_verb(first));
        let found = match command.has_subcommands() {
            true => resolve_verb(command, first, third),
            false => {
                (asks && REPORTS.contains(&name)).then(|| Resolution::Command(name.to_owned()))
            }
        };
        if let Some(found) = found {
            return Some((found, 2));
        }
    }
    let found = look_up(COMMAND_ALIASES, first).map(|path| Resolution::Command(path.to_owned()));
    let found = found.or_else(|| look_up(HINTS, canonical_verb(first)).map(Resolution::Hint))?;
    Some((found, 1))
}

/// Finds the top-level command that `word` names, in the singular or the plural.
fn noun<'a>(parser: &'a Command, word: &str) -> Option<&'a Command> {
    let singular = word.strip_suffix('s').unwrap_or(word);
    let plural = format!("{word}s");
    let name = look_up(NOUNS, singular).unwrap_or(word);
    let is_noun =
        |command: &&Command| command.has_subcommands() || REPORTS.contains(&command.get_name());
    let inflected = |name: &str| parser.find_subcommand(name).filter(is_noun);
    let exact = parser.find_subcommand(name);
    exact
        .or_else(|| inflected(singular))
        .or_else(|| inflected(&plural))
}

/// Resolves `verb` as a subcommand of `noun`. `next` is the word after the verb.
fn resolve_verb(noun: &Command, verb: &str, next: Option<&str>) -> Option<Resolution> {
    let name = noun.get_name();
    let shown = |name: &&str| {
        noun.find_subcommand(name)
            .filter(|command| !command.is_hide_set())
    };
    let like: &[&str] = match (canonical_verb(verb), next) {
        ("list", _) | ("show", None) => &["list", "show"],
        ("show", Some(_)) => &["show", "inspect", "list"],
        ("create", _) => &["create", "add", "take"],
        ("remove", _) => &["remove", "revoke", "unset"],
        ("select", _) => &["select"],
        _ => &[],
    };
    let exact = noun.find_subcommand(verb);
    let Some(command) = exact.or_else(|| like.iter().find_map(shown)) else {
        let typed = format!("{name} {}", canonical_verb(verb));
        let found =
            look_up(COMMAND_ALIASES, &typed).map(|path| Resolution::Command(path.to_owned()));
        return found.or_else(|| look_up(HINTS, &typed).map(Resolution::Hint));
    };
    let path = format!("{name} {}", command.get_name());
    // A subcommand may be omitted if it is the only choice.
    let is_chosen =
        next.is_some_and(|word| word == "help" || command.find_subcommand(word).is_some());
    let choices = command
        .get_subcommands()
        .filter(|command| !command.is_hide_set());
    Some(Resolution::Command(match choices.collect::<Vec<_>>()[..] {
        [only] if !is_chosen => format!("{path} {}", only.get_name()),
        _ => path,
    }))
}

/// Returns whether `word` is a common command verb.
pub(super) fn is_verb(word: &str) -> bool {
    let mut all = VERBS.iter();
    all.any(|(others, ours)| others.contains(&word) || *ours == word)
        || vocabulary::OTHER_VERBS.split(' ').any(|verb| verb == word)
}

/// Maps another tool's verb to Coracle's equivalent.
fn canonical_verb(verb: &str) -> &str {
    look_up(VERBS, verb).unwrap_or(verb)
}

fn look_up(table: vocabulary::Table, typed: &str) -> Option<&'static str> {
    let row = table.iter().find(|(keys, _)| keys.contains(&typed));
    row.map(|(_, meaning)| *meaning)
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;

    use super::*;
    use crate::help::parser;

    fn guess(typed: &str) -> Option<Result<String, Failure>> {
        let line = format!("coracle {typed}");
        let line: Vec<_> = line.split(' ').map(OsString::from).collect();
        assert!(parser().try_get_matches_from(&line).is_err(), "{typed}");
        let shown = |line: Vec<OsString>| line[1..].join(" ".as_ref()).into_string().unwrap();
        Some(correct(&parser(), &line)?.map(shown))
    }

    #[test]
    fn what_can_mean_only_one_thing_is_run() {
        for (typed, wanted) in [
            ("fsm upgrade kv a.wasm --plan", "upgrade kv a.wasm --plan"),
            ("rollback kv --code", "fsm rollback kv --code"),
            ("history kv", "fsm history kv"),
            ("console --ttl 1h", "ui --ttl 1h"),
            ("version", "--version"),
            ("help rollback", "fsm rollback --help"),
            ("help fsm apply kv -- add -1", "apply kv --help -- add -1"),
            (
                "token create a --role read",
                "token create access a --role read",
            ),
            (
                "token add --role read a",
                "token create access --role read a",
            ),
            ("token rm a", "token revoke a"),
            ("tokens", "token list"),
            ("nodes", "node list"),
            ("node rm n3", "members remove n3"),
            ("member list", "members list"),
            ("fsm ls", "fsm list"),
            ("fsm delete kv", "fsm remove kv"),
            ("get fsms", "fsm list"),
            ("get events", "events"),
            ("describe fsm kv", "fsm show kv"),
            ("create tenant shop", "tenant create shop"),
            ("logs kv", "log kv"),
            ("config get log.level", "config show log.level"),
            ("context use office", "context select office"),
            ("snapshot status file", "snapshot inspect file"),
            ("backup ls there", "backup list there"),
            (
                "-o json fsm --timeout=1s ls",
                "-o json --timeout=1s fsm list",
            ),
            ("--context ls ps -ojson", "--context ls -ojson fsm list"),
        ] {
            assert_eq!(guess(typed).expect(typed).expect(typed), wanted);
            let line = format!("coracle {wanted}");
            let error = parser().try_get_matches_from(line.split(' ')).err();
            assert!(error.is_none_or(|error| !error.use_stderr()), "{wanted}");
        }
    }

    #[test]
    fn what_is_open_or_missing_gets_a_hint() {
        for (typed, hint) in [
            ("rm kv", "coracle fsm remove"),
            ("get boat", "coracle query"),
            ("get demo", "coracle query"),
            ("put boat coracle", "coracle apply"),
            ("plugin delete kv", "unused"),
            ("backup create there", "coracle backup LOCATION"),
            ("node drain n3", "--endpoint"),
            ("drain n3", "--endpoint"),
            ("status kv", "coracle fsm show"),
        ] {
            let failure = guess(typed).expect(typed).expect_err(typed);
            assert!(format!("{failure:?}").contains(hint), "{failure:?}");
        }
    }

    #[test]
    fn other_mistakes_are_left_to_the_parser() {
        for typed in [
            "fsm",
            "fsm create",
            "stauts",
            "builds",
            "--endpoint",
            "token create access a",
            "token create join --role x",
            // A correction must never start a backup to a directory named after a verb.
            "backups tidy",
            "tidy backups",
        ] {
            assert!(guess(typed).is_none(), "{typed}");
        }
    }

    #[test]
    fn the_tables_lead_to_commands_that_exist() {
        let meanings = [NOUNS, COMMAND_ALIASES]
            .into_iter()
            .flatten()
            .map(|row| &row.1);
        for path in meanings.chain(WITHOUT_ARGUMENTS.iter().flat_map(|row| row.0)) {
            let line = format!("coracle {path} --help");
            let error = parser().try_get_matches_from(line.split(' ')).unwrap_err();
            let kinds = [ErrorKind::DisplayHelp, ErrorKind::DisplayVersion];
            assert!(kinds.contains(&error.kind()), "{path}");
        }
    }
}
