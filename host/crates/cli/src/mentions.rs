//! Tests that no page, help text or hint names a command or a flag that the parser does not understand.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::{Arg, Command};

/// The page that lists the former flags and commands. No other text may recommend one.
const UPGRADING: &str = "docs/operators/upgrading.md";

/// The paths whose standalone flags belong to other programs.
const PATHS_WITH_FOREIGN_FLAGS: &[&str] = &[
    "docs/internals/testing.md",
    "guest-sdk/",
    "host/crates/plugin-build/",
    "host/crates/runtime/",
    // This file prints a curl command.
    "host/crates/cli/src/init.rs",
];

/// A piece of a text that may be a command line.
struct Quote {
    text: String,
    /// Whether the text is a complete example, which must include all required arguments.
    is_whole: bool,
}

fn parser() -> Command {
    let mut parser = super::help::parser();
    parser.build();
    parser
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

/// Returns the paths and contents of the text files under `path`, excluding tests and build output.
fn texts(path: &str) -> Vec<(String, String)> {
    let Ok(entries) = fs::read_dir(root().join(path)) else {
        let text = fs::read_to_string(root().join(path));
        return text.map_or(Vec::new(), |text| vec![(path.to_owned(), text)]);
    };
    let skipped = [
        "examples",
        "mentions.rs",
        "node_modules",
        // Symbolic links to `guest-sdk`.
        "sdk",
        "target",
        "tests",
        "tests.rs",
    ];
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let names = names.filter(|name| !skipped.contains(&name.as_str()));
    names
        .flat_map(|name| texts(&format!("{path}/{name}")))
        // Generated pages repeat the help and the SDKs, which are checked directly.
        .filter(|(_, text)| !text.contains("<!-- Written by `cargo xtask reference`"))
        .collect()
}

/// Removes the comments and tests from Rust source, and joins continued string literals.
fn hints(source: &str) -> String {
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = product.lines().map(str::trim_start);
    let lines: Vec<_> = lines.filter(|line| !line.starts_with("//")).collect();
    lines.join("\n").replace("\\\n", "").replace("'`'", "")
}

/// Splits a text into possible command lines (in backticks or examples) and the remaining prose.
fn quotes(text: &str) -> (Vec<Quote>, String) {
    let (mut quotes, mut prose, mut is_fenced) = (Vec::new(), String::new(), false);
    for line in text.replace("\\\n", " ").lines() {
        let bare = line.trim_start();
        let is_example = line.starts_with("  ") && bare.contains("coracle ") && !bare.contains('`');
        match bare.strip_prefix("$ ").or(is_example.then_some(bare)) {
            _ if bare.starts_with("```") => is_fenced = !is_fenced,
            Some(typed) => {
                let typed = typed.split("   ").next().unwrap();
                let typed = typed.split(" #").next().unwrap();
                let (typed, inner) = split_substitution(typed);
                let typed = format!("{typed};{inner}");
                quotes.extend(typed.split(['|', '&', ';']).map(|text| Quote {
                    text: text.to_owned(),
                    is_whole: true,
                }));
            }
            None if is_fenced => {}
            None => prose.extend([line, "\n"]),
        }
    }
    let mut rest = String::new();
    for paragraph in prose.split("\n\n") {
        for (at, text) in paragraph.split('`').enumerate() {
            match at % 2 == 1 && !text.starts_with("--") {
                true => quotes.push(Quote {
                    text: text.to_owned(),
                    is_whole: false,
                }),
                false => rest.extend([text, " "]),
            }
        }
    }
    (quotes, rest)
}

/// Replaces the `$(...)` in a shell line with a placeholder. Returns the new line and the inner command.
fn split_substitution(line: &str) -> (String, &str) {
    let parts = line
        .split_once("$(")
        .and_then(|(before, rest)| Some((before, rest.split_once(')')?)));
    parts.map_or_else(
        || (line.to_owned(), ""),
        |(before, (inner, after))| (format!("{before}OUTPUT{after}"), inner),
    )
}

/// Returns the long flags in a text, without their dashes.
fn flags(text: &str) -> impl Iterator<Item = &str> {
    let words =
        text.split(|character: char| !character.is_ascii_alphanumeric() && character != '-');
    let flags = words.filter_map(|word| word.strip_prefix("--"));
    flags.filter(|flag| flag.starts_with(|character: char| character.is_ascii_lowercase()))
}

/// Returns the visible flags of a command and its subcommands.
fn shown_flags(command: &Command) -> BTreeSet<String> {
    let shown = command.get_arguments().filter(|arg| !arg.is_hide_set());
    let own = shown.filter_map(Arg::get_long).map(str::to_owned);
    own.chain(command.get_subcommands().flat_map(shown_flags))
        .collect()
}

impl Quote {
    /// Returns the arguments if this is a `coracle` command line. Prose may omit `coracle` before a command with a
    /// flag.
    fn arguments(&self, parser: &Command) -> Option<Vec<&str>> {
        let words = self
            .text
            .split_whitespace()
            .skip_while(|word| word.contains('='));
        let words: Vec<_> = words
            .take_while(|word| ![">", "2>", "2>>", "<", "|", "&&"].contains(word))
            .collect();
        let (first, others) = words.split_first()?;
        if *first == "coracle" || first.ends_with("/coracle") {
            return Some(others.to_vec());
        }
        let is_short = !self.is_whole && flags(&self.text).next().is_some();
        (is_short && parser.find_subcommand(first).is_some()).then_some(words)
    }

    /// Returns the reason why this command line is invalid, if it is.
    fn fault(&self, parser: &Command, may_be_hidden: bool) -> Option<String> {
        let words = self.arguments(parser)?;
        let is_placeholder = |word: &&str| {
            word.contains(|character: char| character.is_ascii_uppercase() || character == '{')
        };
        let mut command = parser;
        for word in &words {
            match command.find_subcommand(word) {
                Some(below) if below.is_hide_set() && !may_be_hidden => {
                    return Some(format!("`{word}` is a former command"));
                }
                Some(below) => command = below,
                // The placeholder can stand for any subcommand.
                None if command.is_subcommand_required_set() && is_placeholder(word) => {
                    return None;
                }
                None => {}
            }
        }
        // Check the flags separately, because the parser stops at the first invalid value, which may be a placeholder.
        for flag in flags(&words.join(" ")) {
            match command
                .get_arguments()
                .find(|arg| arg.get_long() == Some(flag))
            {
                Some(arg) if may_be_hidden || !arg.is_hide_set() || flag == "trace-events" => {}
                Some(_) => return Some(format!("--{flag} is a former flag")),
                None => return Some(format!("`{}` has no --{flag}", command.get_name())),
            }
        }
        let line = std::iter::once("coracle").chain(words.iter().copied());
        let error = parser.clone().try_get_matches_from(line).err()?;
        let is_excused = match error.kind() {
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
            ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
                let lacks_value = words.last().is_some_and(|word| word.starts_with("--"));
                words.iter().any(is_placeholder) || (lacks_value && !self.is_whole)
            }
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
            | ErrorKind::MissingRequiredArgument
            | ErrorKind::MissingSubcommand => !self.is_whole,
            _ => false,
        };
        (!is_excused).then(|| error.to_string().lines().next().unwrap().to_owned())
    }
}

/// Returns the invalid mentions in a text. A standalone flag must be in `known` or in a command line of the same text.
fn faults(parser: &Command, place: &str, text: &str, known: &BTreeSet<String>) -> Vec<String> {
    let (quotes, rest) = quotes(text);
    let may_be_hidden = place == UPGRADING || place.starts_with("tests/releases/");
    let wrong = quotes.iter().filter_map(|quote| {
        let fault = quote.fault(parser, may_be_hidden)?;
        Some(format!("{place}: `{}`: {fault}", quote.text.trim()))
    });
    let quoted: BTreeSet<_> = quotes.iter().flat_map(|quote| flags(&quote.text)).collect();
    let is_ours = !may_be_hidden
        && !PATHS_WITH_FOREIGN_FLAGS
            .iter()
            .any(|prefix| place.starts_with(prefix));
    let unknown =
        flags(&rest).filter(|flag| is_ours && !known.contains(*flag) && !quoted.contains(flag));
    wrong
        .chain(unknown.map(|flag| format!("{place}: there is no --{flag}")))
        .collect()
}

fn assert_none(faults: &[String]) {
    assert!(faults.is_empty(), "\n{}\n", faults.join("\n"));
}

#[test]
fn pages_and_hints_name_only_what_the_parser_understands() {
    let parser = parser();
    let known = shown_flags(&parser);
    let folders = [
        "README.md",
        "docs",
        "guest-sdk",
        "host/src",
        "host/crates",
        "wit",
    ];
    let texts: Vec<_> = folders.into_iter().flat_map(texts).collect();
    assert!(
        texts
            .iter()
            .any(|(path, _)| path == "docs/operators/operating.md")
    );
    let found = texts
        .iter()
        .flat_map(|(path, text)| match path.ends_with(".rs") {
            true => faults(&parser, path, &hints(text), &known),
            false => faults(&parser, path, text, &known),
        });
    assert_none(&found.collect::<Vec<_>>());
}

#[test]
fn a_help_page_names_only_flags_of_its_own_command() {
    let parser = parser();
    let (mut waiting, mut found) = (vec![parser.clone()], Vec::new());
    while let Some(mut command) = waiting.pop() {
        let below = command
            .get_subcommands()
            .filter(|command| command.get_name() != "help" && !command.is_hide_set());
        waiting.extend(below.cloned());
        let page = command.render_long_help().to_string();
        let usage = command.render_usage().to_string();
        let place = command.get_bin_name().unwrap_or("coracle");
        found.extend(faults(
            &parser,
            place,
            &page.replace(&usage, ""),
            &shown_flags(&command),
        ));
    }
    assert_none(&found);
}

#[test]
fn the_examples_in_the_help_of_the_last_release_are_still_understood() {
    let read = |path| fs::read_to_string(root().join(path)).unwrap();
    let approved = read("tests/releases/approved-breaks.txt");
    let is_approved = |example: &str| {
        let approval = format!("examples.txt | {example}");
        approved.lines().any(|line| line == approval)
    };
    let path = "tests/releases/0a26aa28/examples.txt";
    let examples = read(path);
    let kept: Vec<_> = examples.lines().filter(|line| !is_approved(line)).collect();
    assert_none(&faults(&parser(), path, &kept.join("\n"), &BTreeSet::new()));
}

#[test]
fn each_kind_of_wrong_mention_is_found() {
    let parser = parser();
    let known = shown_flags(&parser);
    for (text, fault) in [
        (
            "see `coracle fsm\ndestroy kv`",
            "unrecognized subcommand 'destroy'",
        ),
        (
            "run `coracle init DIR --address IP`",
            "`init` has no --address",
        ),
        ("run `snapshot save --yes`", "`save` has no --yes"),
        ("run `coracle init cluster 10.0.0.1`", "unexpected argument"),
        (
            "run `coracle start --config FILE`",
            "--config is a former flag",
        ),
        ("run `coracle token create join`", "a former command"),
        ("add --quickly to it", "there is no --quickly"),
        ("add `--quickly`", "there is no --quickly"),
        (
            "```console\n$ coracle snapshot save kv\n```",
            "required arguments",
        ),
        (
            "Examples:\n  coracle init d --nodes three   why",
            "invalid value",
        ),
    ] {
        let found = faults(&parser, "a page", text, &known);
        assert!(
            found.len() == 1 && found[0].contains(fault),
            "{text}: {found:?}"
        );
    }
}
