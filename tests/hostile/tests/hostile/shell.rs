//! Runs the steps of a case through the CLI.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use coracle_hostile::{Case, Expected, component};
use coracle_it::Cluster;

use crate::runner::{ATTACKER, NEIGHBOUR};

/// The maximum number of failures reported per case.
const MOST_TOLD: usize = 6;

/// Runs a case's steps and returns the unexpected results.
///
/// `token` belongs to the attacker. Steps on the neighbour's fsm run as the operator.
pub(crate) fn play(cluster: &mut Cluster, token: &str, case: &Case) -> Vec<String> {
    let folder = cluster.folder().to_owned();
    let texts = [("plugin", Some(&case.text)), ("next", case.next.as_ref())];
    for (name, text) in texts {
        if let Some(text) = text {
            fs::write(folder.join(name), component(text)).expect("a file");
        }
    }
    let (mut wrong, mut beside) = (Vec::new(), Vec::new());
    for (line, expected) in &case.steps {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["kill", node] => cluster.kill(id(node)),
            ["start", node] => cluster.start_node(id(node)),
            ["stop", node] => {
                let status = cluster.stop(id(node));
                assert!(status.success(), "the node ended with {status}");
            }
            [ref words @ .., "&"] => {
                beside.extend(spawn((cluster, token), &folder, words, expected));
            }
            ref words => {
                let running = spawn((cluster, token), &folder, words, expected);
                wrong.extend(running.into_iter().filter_map(Running::wrong));
            }
        }
    }
    wrong.extend(beside.into_iter().filter_map(Running::wrong));
    // Identical clients report identical failures.
    wrong.dedup();
    wrong.truncate(MOST_TOLD);
    wrong
}

fn id(node: &str) -> u64 {
    node.parse().expect("the number of a node")
}

/// A command line that runs.
struct Running {
    line: String,
    process: Child,
    expected: Expected,
}

fn spawn(
    (cluster, token): (&Cluster, &str),
    folder: &Path,
    words: &[&str],
    expected: &Expected,
) -> Vec<Running> {
    let (times, words) = match words {
        [times, "times", words @ ..] => (times.parse().expect("a number"), words),
        words => (1, words),
    };
    let mut arguments = vec!["-o".to_owned(), "json".to_owned()];
    arguments.extend(words.iter().map(|word| meant(folder, word)));
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let start = |_| {
        let mut command = cluster.command(&arguments);
        if !arguments.contains(&NEIGHBOUR) {
            command.env("CORACLE_TOKEN", token);
        }
        let mut command = elsewhere(&command);
        let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
        Running {
            line: words.join(" "),
            process: command.spawn().expect("coracle runs"),
            expected: *expected,
        }
    };
    (0..times).map(start).collect()
}

/// Lowers a command's priority, as if it ran on another machine. Otherwise sixty clients that write a megabyte each
/// would starve the nodes' heartbeats.
fn elsewhere(command: &Command) -> Command {
    let mut polite = Command::new("nice");
    polite.args(["-n", "19"]).arg(command.get_program());
    polite.args(command.get_args()).stdin(Stdio::null());
    for (name, value) in command.get_envs() {
        polite.env(name, value.unwrap_or_default());
    }
    polite
}

/// `h` is an fsm of the attacker, `$plugin` is the file of that name, `a=5*b` is `a=bbbbb`, and `5*b` is a file with so
/// many lines.
fn meant(folder: &Path, word: &str) -> String {
    if let Some(name) = word.strip_prefix('$') {
        return folder.join(name).display().to_string();
    }
    let is_fsm = |rest: &str| !rest.starts_with(|next: char| next.is_ascii_lowercase());
    if word.strip_prefix('h').is_some_and(is_fsm) {
        return format!("{ATTACKER}/{word}");
    }
    if word == "kv" {
        return NEIGHBOUR.to_owned();
    }
    let Some((times, text)) = word.split_once('*') else {
        return word.to_owned();
    };
    if let Some((key, times)) = times.split_once('=') {
        return format!("{key}={}", text.repeat(times.parse().expect("a number")));
    }
    let file = folder.join("lines");
    let lines = format!("{text}\n").repeat(times.parse().expect("a number"));
    fs::write(&file, lines).expect("a file");
    file.display().to_string()
}

impl Running {
    /// Describes the result if it differs from the expected one.
    fn wrong(self) -> Option<String> {
        let output = self.process.wait_with_output().expect("it ends");
        let (code, message) = told(&output);
        check_text(&message);
        let is_expected = match (self.expected, code.as_deref()) {
            (Expected::Works | Expected::Answered, None) => true,
            (Expected::Answered, Some(code)) => {
                !["internal", "timeout", "outcome-unknown"].contains(&code)
            }
            (Expected::Fails(expected, words), Some(code)) => {
                code == expected && message.contains(words)
            }
            (Expected::Works, Some(_)) | (Expected::Fails(..), None) => false,
        };
        let Self { line, expected, .. } = self;
        let ended = code.map_or_else(
            || "worked".to_owned(),
            |code| format!("failed: {code}: {message}"),
        );
        (!is_expected).then(|| format!("`{line}` {ended}; expected: {expected:?}"))
    }
}

/// The code and the message of a failure; no code if there was none.
fn told(output: &Output) -> (Option<String>, String) {
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() {
        return (None, said);
    }
    let last = said.lines().last().unwrap_or_default();
    let error = serde_json::from_str::<serde_json::Value>(last).unwrap_or_default();
    let error = &error["error"];
    let code = match (error["problem"]["code"].as_str(), error["exit"].as_u64()) {
        (Some(code), _) => code.to_owned(),
        (None, Some(2)) => "usage".to_owned(),
        (None, exit) => format!("exit {exit:?}"),
    };
    let message = error["message"].as_str().unwrap_or(&said);
    let hint = error["hint"].as_str().unwrap_or_default();
    (Some(code), format!("{message}\n{hint}"))
}

/// Asserts that `text` contains no terminal control characters.
pub(crate) fn check_text(text: &str) {
    let order = |letter: char| letter.is_control() && !matches!(letter, '\n' | '\t');
    let line = text.lines().find(|line| line.contains(order));
    assert!(line.is_none(), "this gives a terminal orders: {line:?}");
}
