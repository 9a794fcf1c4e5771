//! Lays out the help: groups the commands and wraps paragraphs to the terminal's width.

use clap::{Command, CommandFactory as _};

use super::Cli;

/// The maximum width of a help page, because longer lines are hard to read.
const MAX_WIDTH: usize = 100;

/// The commands grouped by audience, the most common first.
const GROUPS: &[(&str, &[&str])] = &[
    (
        "For plugin authors",
        &["demo", "new", "dev", "build", "test", "sdk", "doctor"],
    ),
    (
        "For using an fsm",
        &["call", "apply", "query", "watch", "client", "context"],
    ),
    (
        "For deploying fsms",
        &[
            "fsm", "upgrade", "plugin", "snapshot", "table", "timers", "failed", "log", "replay",
        ],
    ),
    (
        "For running a cluster",
        &[
            "init",
            "start",
            "node",
            "members",
            "ticket",
            "placement",
            "config",
            "backup",
            "restore",
        ],
    ),
    (
        "For monitoring a cluster",
        &["health", "status", "ui", "events", "slow"],
    ),
    (
        "For access control",
        &["token", "tenant", "audit", "authority"],
    ),
    (
        "For advanced use and repairs",
        &[
            "leader",
            "barrier",
            "cluster-version",
            "feature",
            "time",
            "recover",
            "bench",
        ],
    ),
    ("For your shell", &["completions", "man", "help"]),
];

/// Builds the command-line parser with its help layout.
pub(super) fn parser() -> Command {
    let parser = reflow(Cli::command()).max_term_width(MAX_WIDTH);
    let (commands, header) = (command_list(&parser), *parser.get_styles().get_header());
    parser.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n{commands}\n\
         {header}Options of all commands:{header:#}\n{{options}}{{after-help}}"
    ))
}

/// Renders the command list with group headings. clap has no headings for subcommands, so it only aligns and wraps the
/// list.
fn command_list(parser: &Command) -> String {
    let names = GROUPS.iter().flat_map(|(_, names)| *names);
    let entries = names.filter_map(|name| {
        let about = parser.find_subcommand(name)?.get_about()?;
        Some(Command::new(*name).about(about.clone()))
    });
    let list = Command::new("coracle").subcommands(entries);
    let mut list = list
        .max_term_width(MAX_WIDTH)
        .help_template("Commands:\n{subcommands}");
    let styles = parser.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let styled = |line: &str| {
        let entry = line.strip_prefix("  ").unwrap_or(line);
        let name = entry.split(' ').next().unwrap_or_default();
        let begun = GROUPS.iter().find(|(_, names)| names[0] == name);
        let heading = begun.map(|(title, _)| format!("\n{header}{title}:{header:#}\n"));
        let (heading, about) = (heading.unwrap_or_default(), &entry[name.len()..]);
        format!("{heading}  {literal}{name}{literal:#}{about}\n")
    };
    let list = list.render_help().to_string();
    list.lines().skip(1).map(styled).collect()
}

/// Unwraps the text after the options, recursively. clap keeps the source's line breaks when it wraps, which would
/// leave short lines.
fn reflow(command: Command) -> Command {
    let text = command
        .get_after_help()
        .map(|text| unwrap_paragraphs(&text.to_string()));
    let command = command.mut_subcommands(reflow);
    match text {
        Some(text) => command.after_help(text),
        None => command,
    }
}

/// Joins the lines of each paragraph. Indented lines are examples or tables, and are left unchanged.
fn unwrap_paragraphs(text: &str) -> String {
    let is_prose = |line: &str| !line.is_empty() && !line.starts_with(' ');
    let mut lines: Vec<String> = Vec::new();
    for line in text.lines() {
        match lines.last_mut() {
            Some(last) if is_prose(last) && is_prose(line) => last.extend([" ", line]),
            _ => lines.push(line.to_owned()),
        }
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_one_group() {
        let mut parser = parser();
        parser.build();
        let shown = parser
            .get_subcommands()
            .filter(|command| !command.is_hide_set());
        let mut shown: Vec<_> = shown.map(Command::get_name).collect();
        let command_list = GROUPS.iter().flat_map(|(_, names)| names.iter().copied());
        let mut command_list: Vec<_> = command_list.collect();
        shown.sort_unstable();
        command_list.sort_unstable();
        assert_eq!(command_list, shown);
    }

    #[test]
    fn the_first_page_has_each_command_below_its_heading() {
        let page = parser().render_help().to_string();
        for (title, names) in GROUPS {
            let (_, below) = page.split_once(&format!("\n\n{title}:\n")).expect(title);
            let lines = below.lines().take_while(|line| !line.is_empty());
            let first_words = lines.filter_map(|line| line[2..].split(' ').next());
            let listed: Vec<_> = first_words.filter(|word| !word.is_empty()).collect();
            assert_eq!(listed, *names, "{page}");
        }
        assert!(page.contains("--endpoint") && page.contains("Exit codes:"));
    }

    #[test]
    fn no_line_of_a_paragraph_ends_while_the_next_word_fits() {
        const WIDTH: usize = 80;
        let mut waiting = vec![parser()];
        while let Some(command) = waiting.pop() {
            waiting.extend(command.get_subcommands().cloned());
            let mut below = command.term_width(WIDTH).help_template("{after-help}");
            let page = below.render_help().to_string();
            for (line, next) in page.lines().zip(page.lines().skip(1)) {
                let word = next.split(' ').next().unwrap();
                let goes_on = !line.is_empty() && !line.starts_with(' ') && !word.is_empty();
                assert!(!goes_on || line.len() + word.len() >= WIDTH, "{page}");
            }
        }
    }
}
