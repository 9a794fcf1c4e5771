//! `coracle test`: checks whether a plugin can be replicated safely.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use bytes::Bytes;
use clap::Args;
use coracle_contract::{Limits, MachineSpec, printable};
use coracle_plugin_build::Project;
use coracle_plugin_test::{Check, Finding, Flaw, Lab, Script, examine_joined};
use coracle_runtime::{CONTRACTS, STACK_BYTES};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::{Failure, Global, build, console, fsm, legacy, plugin, progress};

/// The file name of the default script, next to the plugin.
const SCRIPT: &str = "script.txt";

/// The fallback script, with commands that many plugins accept.
const DEFAULT_SCRIPT: &str = include_str!("test/guesses.txt");

#[derive(Debug, Args)]
#[command(after_help = "\
Runs the plugin without a cluster. The test first runs a script such as this:

  call push job='wash the sails'
    = 1
    ~ ready \"wash the sails\"
  job = call take seconds=30
  call take
    ? ready
  wait 30
  call done ticket=$job.ticket
    ! too late: ...
  fill 1000 call push job=number-%n

`call` takes the same arguments as `coracle call`. `NAME =` saves the result, which later lines can use as
`$NAME` or `$NAME.field`. An indented line states an expectation: `=` for a result, `!` for a refusal, and `?`
for \"not yet\" with its topic. A trailing `...` matches any remaining text. A step without an expectation
accepts any result. The `~` lines of a step list all of its events; a lone `~` expects no events.

`fill` repeats a step to grow the state. `wait 30` or `wait 15m` advances time and fires timers. `snapshot`
shows the state, and `restore` continues from it. For a machine without methods, write raw commands and
queries:

  apply put boat coracle
    = null
  query get ship
    ! no such key: ship

In raw commands and in expectations, JSON is taken literally. Outside JSON, \\n, \\r, \\t, \\\\ and \\xNN are
byte escapes. Write a trailing space as \\x20.

The `>` lines of a step list all messages that it sends. `answer` responds to the oldest message on a link
with ok [JSON], refused REASON, failed, unknown, or a webhook's STATUS [BODY]. Alternatively, `join LINK
[FILE.wasm]` starts a machine that receives the messages at each `deliver`:

  call checkout id=3
    > billing charge {\"order\":3}
  answer billing 402 card declined
  join savings
  on savings call open id=bob
  deliver

The test then repeats the commands under conditions that occur in a cluster: with a restore at every point, in
batches, and with ten times as much state.

Examples:
  coracle test                              build the project in this folder, and test it
  coracle test kv.wasm --script kv.txt
  coracle test kv.wasm --from kv-1.0.wasm   also test an upgrade from an older build
  coracle test --junit reports/coracle.xml")]
pub(super) struct Test {
    /// The plugin file, or a project directory, which is built first [default: the current directory]
    plugin: Option<PathBuf>,
    /// The script of commands and expected results [default: script.txt next to the plugin]
    #[arg(long, value_name = "FILE")]
    script: Option<PathBuf>,
    /// Also test an upgrade from this older build
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// A configuration value for the plugin; may be repeated
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = fsm::parse_setting)]
    settings: Vec<(String, String)>,
    /// Override a sandbox limit; may be repeated
    #[arg(long = "limit", value_name = "KEY=NUMBER", value_parser = fsm::parse_limit)]
    limits: Vec<(String, u64)>,
    /// Also write the results to this file as JUnit XML
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
}

/// The plugin under test and all inputs of the test.
struct TestInputs {
    file: PathBuf,
    bytes: Bytes,
    older: Option<Bytes>,
    /// The plugins that the script starts with `join`, keyed by their paths in the script.
    joined: BTreeMap<String, Bytes>,
    script: Script,
    settings: Vec<(String, String)>,
    limits: Limits,
}

impl Test {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let subject = self.subject()?;
        let file = subject.file.clone();
        let (sender, mut checks) = mpsc::unbounded_channel();
        let worker = thread::Builder::new().stack_size(STACK_BYTES);
        let worker = worker.spawn(move || subject.examine(&sender));
        let worker = worker.map_err(|e| Failure::other(format!("cannot start a thread: {e}")))?;
        let mut done = Vec::new();
        while let Some(check) = progress::during("testing", checks.recv()).await {
            show(&check, global.json())?;
            done.push(check);
        }
        worker
            .join()
            .map_err(|_| Failure::other("the test panicked: this is a bug in Coracle"))??;
        if let Some(path) = &self.junit {
            fs::write(path, junit(&file, &done)).map_err(build::write_error(path))?;
        }
        verdict(&done)
    }

    /// Reads and validates all inputs, and then builds the plugin. The build comes last, because it may take minutes
    /// and may overwrite the older build.
    fn subject(&self) -> Result<TestInputs, Failure> {
        let given = self.plugin.as_deref().unwrap_or(Path::new("."));
        let (file, built) = match given.is_dir() {
            true => (Project::find(given)?.component(), None),
            false => (given.to_owned(), Some(component(given)?)),
        };
        let script = self.script(&file)?;
        let beside = self.script.as_ref().unwrap_or(&file);
        let joined = script
            .files()
            .map(|path| Ok((path.to_owned(), component(&beside.with_file_name(path))?)));
        let joined = joined.collect::<Result<_, Failure>>();
        let joined = joined.map_err(|failure| {
            failure.hint(
                "`join` expects the path of a built plugin, relative to the script's directory",
            )
        })?;
        let limits =
            coracle_node::config::new_fsm_limits().with(&fsm::to_stored_limits(&self.limits)?);
        let limits = limits.map_err(|error| Failure::usage(error.to_string()))?;
        let older = self.from.as_deref().map(component).transpose()?;
        self.junit.as_deref().map(check_writable).transpose()?;
        let bytes = match built {
            Some(bytes) => bytes,
            None => plugin::read(&build::build(given, build::BuildPurpose::Test)?)?,
        };
        Ok(TestInputs {
            file,
            bytes,
            older,
            joined,
            script,
            settings: self.settings.clone(),
            limits,
        })
    }

    fn script(&self, plugin: &Path) -> Result<Script, Failure> {
        let beside = plugin.with_file_name(SCRIPT);
        let path = match &self.script {
            Some(path) => path,
            None if beside.is_file() => &beside,
            None => {
                let text = format!(
                    "there is no {SCRIPT} next to the plugin, so a generic script is used; see `coracle test --help`"
                );
                console::message(&text);
                return parse("the built-in script", DEFAULT_SCRIPT);
            }
        };
        let text = coracle_node::text::read(path);
        let text =
            text.map_err(|e| Failure::usage(format!("cannot read {}: {e}", path.display())))?;
        parse(&path.display().to_string(), &text)
    }
}

/// Reads a file and checks that it starts with the WebAssembly magic number.
fn component(file: &Path) -> Result<Bytes, Failure> {
    let bytes = plugin::read(file)?;
    if bytes.starts_with(b"\0asm") {
        return Ok(bytes);
    }
    let failure = Failure::other(format!("{} is not a WebAssembly file", file.display()));
    Err(failure.hint("build a plugin with `coracle build`, or pass a script with --script"))
}

/// Creates the report's directory and checks that the report can be written.
fn check_writable(report: &Path) -> Result<(), Failure> {
    let folder = report.parent().map_or(Ok(()), fs::create_dir_all);
    let opened = folder.and_then(|()| match report.exists() {
        true => fs::File::options().append(true).open(report).map(drop),
        // Remove the file again, because an empty file could be mistaken for a report if the build fails.
        false => fs::write(report, "").and_then(|()| fs::remove_file(report)),
    });
    opened.map_err(build::write_error(report))
}

fn parse(name: &str, text: &str) -> Result<Script, Failure> {
    Script::parse(text).map_err(|error| Failure::usage(format!("{name}, {error}")))
}

impl TestInputs {
    fn examine(self, checks: &mpsc::UnboundedSender<Check>) -> Result<(), Failure> {
        let engine = build::engine();
        let engine = engine.map_err(|error| Failure::other(error.to_string()))?;
        let lab = |bytes: &[u8]| {
            let plugin = engine.stage(bytes);
            let plugin = plugin
                .map_err(|error| Failure::other(format!("the plugin cannot be used: {error}")))?;
            let spec = MachineSpec {
                plugin: plugin::digest(bytes),
                config: self.settings.clone(),
                limits: self.limits,
                contract: CONTRACTS.last().copied().unwrap_or_default().to_owned(),
                epoch: engine.newest(),
            };
            Ok::<_, Failure>(Lab::new(plugin, spec))
        };
        let newer = lab(&self.bytes)?;
        let older = self.older.as_deref().map(lab).transpose()?;
        let mut joined = BTreeMap::new();
        for (file, bytes) in &self.joined {
            joined.insert(
                file.clone(),
                lab(bytes).map_err(|failure| failure.at(file))?,
            );
        }
        let send_check = |check| {
            // The receiver is dropped if printing a result failed.
            let _ = checks.send(check);
        };
        let examined = examine_joined(&newer, older.as_ref(), &joined, &self.script, send_check);
        examined.map_err(|fault| Failure::other(format!("the plugin does not start: {fault}")))
    }
}

fn show(check: &Check, json: bool) -> Result<(), Failure> {
    if json {
        return console::json(&document(check));
    }
    let name = legacy::title(check.name);
    match &check.finding {
        Finding::Good(what) => console::data(&format!("ok       {name}: {}", printable(what))),
        Finding::Skipped(why) => console::data(&format!("skipped  {name}: {why}")),
        Finding::Flawed(flaws) => flaws.iter().try_for_each(|flaw| {
            let text = console::printable_lines(&flaw.to_string(), "         ");
            console::data(&format!("FAILED   {name}: {text}"))
        }),
    }
}

fn document(check: &Check) -> Value {
    let (result, detail) = match &check.finding {
        Finding::Good(what) => ("ok", json!(what)),
        Finding::Skipped(why) => ("skipped", json!(why)),
        Finding::Flawed(flaws) => ("failed", flaws.iter().map(flaw_json).collect()),
    };
    json!({ "check": check.name, "result": result, "detail": detail })
}

fn flaw_json(flaw: &Flaw) -> Value {
    json!({ "rule": flaw.rule.code(), "message": flaw.to_string() })
}

fn verdict(checks: &[Check]) -> Result<(), Failure> {
    let flawed = |check: &&Check| matches!(check.finding, Finding::Flawed(_));
    match checks.iter().filter(flawed).count() {
        0 => Ok(()),
        failed => Err(Failure::other(format!(
            "{failed} of {} checks failed",
            checks.len()
        ))),
    }
}

/// Formats the results as JUnit XML.
fn junit(plugin: &Path, checks: &[Check]) -> String {
    let suite = escaped(&plugin.display().to_string());
    let mut failures = 0;
    let mut cases = String::new();
    for check in checks {
        let body = match &check.finding {
            Finding::Good(_) => String::new(),
            Finding::Skipped(why) => format!("<skipped message=\"{}\"/>", escaped(why)),
            Finding::Flawed(flaws) => {
                failures += 1;
                let failure = |flaw: &Flaw| {
                    let (code, text) = (flaw.rule.code(), escaped(&flaw.to_string()));
                    format!("<failure type=\"{code}\">{text}</failure>")
                };
                flaws.iter().map(failure).collect()
            }
        };
        let name = escaped(check.name);
        cases += &format!("<testcase classname=\"{suite}\" name=\"{name}\">{body}</testcase>\n");
    }
    let tests = checks.len();
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
         <testsuite name=\"{suite}\" tests=\"{tests}\" failures=\"{failures}\">\n{cases}</testsuite>\n"
    )
}

/// Escapes text for XML, which does not allow most control characters.
fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\n' | '\t' => escaped.push(letter),
            '\u{fffe}' | '\u{ffff}' => escaped.push('\u{fffd}'),
            _ if letter.is_control() => escaped.extend(letter.escape_default()),
            _ => escaped.push(letter),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_plugin_says_cannot_break_the_xml() {
        let name = "a\"b<c>&\u{1b}";
        let text = junit(Path::new(name), &[]);
        assert!(text.contains(r"a&quot;b&lt;c&gt;&amp;\u{1b}"), "{text}");
    }

    #[test]
    fn the_built_in_script_is_one() {
        assert!(parse("guesses", DEFAULT_SCRIPT).is_ok());
    }
}
