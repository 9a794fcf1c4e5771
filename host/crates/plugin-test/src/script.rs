//! Parses test scripts, which list commands and queries with their expected outcomes.

mod expected;
mod messages;

pub(crate) use self::expected::Expected;
use self::expected::MARKS;
pub(crate) use self::messages::{Join, receipt, response};
use crate::escape::{Extent, read, unescape};
use crate::history::{Call, Kind};
use crate::invocation::{CallError, Invocation};
use crate::kept::Kept;
use crate::request::{NUMBER, Request, Verb};

/// The maximum number of lines in a script.
const MAX_LINES: usize = 100_000;

/// The maximum number of commands in a `fill`.
const MAX_FILL: u64 = 1_000_000;

/// The maximum number of machines that a script may join.
const MAX_JOINED: usize = 16;

/// The index of the machine under test. Joined machines follow in order.
pub(crate) const TESTED: usize = 0;

/// The maximum duration of a `wait`, in seconds.
const MAX_WAIT: u64 = u32::MAX as u64;

/// The unit suffixes of a `wait`, with their lengths in seconds.
const UNITS: [(char, u64); 4] = [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400)];

/// A parsed test script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Script {
    pub(crate) steps: Vec<Step>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Step {
    /// The 1-based line number.
    pub(crate) line: usize,
    pub(crate) action: Action,
    /// The index of the machine that runs the step.
    pub(crate) on: usize,
    /// The variable in which the result is saved.
    pub(crate) variable: Option<String>,
    pub(crate) expected: Option<Expected>,
    /// The complete list of expected events, or `None` if events are not checked.
    pub(crate) events: Option<Vec<Expected>>,
    /// The complete list of expected messages, or `None` if messages are not checked.
    pub(crate) sends: Option<Vec<Expected>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    Ask(Request),
    /// Saves the state. The snapshot is the step's result.
    Snapshot,
    /// Saves the state and continues in a new instance restored from it.
    Restore,
    /// Advances the clock by this many seconds and fires due timers.
    Wait(u64),
    /// Applies a command template this many times.
    Fill(u64, String),
    /// Answers a message. Holds the rest of the line, which may contain variables.
    Answer(String),
    Join(Join),
    /// Delivers the messages between joined machines.
    Deliver,
}

/// A parse error and its location in the script.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {what}")]
pub struct ScriptError {
    /// The 1-based line number.
    pub line: usize,
    /// The kind of error.
    pub what: Mistake,
}

/// The kind of a script parse error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Mistake {
    /// The line starts with an unknown keyword.
    #[error(
        "unknown step {0:?}: expected call METHOD NAME=VALUE, apply, query, snapshot, restore, wait SECONDS, fill \
         NUMBER COMMAND, answer, join, on or deliver"
    )]
    Unknown(String),
    /// An indented line that is none of `= ANSWER`, `! REFUSAL`, `? TOPIC`, `~ TOPIC DATA` and `> LINK COMMAND`.
    #[error(
        "invalid expectation: start the line with \"= \" for an answer, \"! \" for a refusal, \"? \" for the \
         topic of a \"not yet\", \"~ \" for an event, or \"> \" for a message"
    )]
    Expected,
    /// An expected result does not follow a step that has a result.
    #[error(
        "an expected answer must follow a `call`, `apply`, `query` or `snapshot` step that has no expected \
         answer yet"
    )]
    Orphan,
    /// An expected event does not follow a step that can emit events.
    #[error(
        "an expected event must follow a `call`, `apply`, `wait`, `restore`, `answer` or `deliver` step"
    )]
    OrphanEvent,
    /// An expected message does not follow a step that can send messages.
    #[error(
        "an expected message must follow a `call`, `apply`, `wait`, `restore`, `answer` or `deliver` step"
    )]
    OrphanSend,
    /// An `answer` without a link or an outcome.
    #[error(
        "expected `answer LINK` and one of: ok [JSON], refused REASON, failed, unknown, or a webhook's STATUS \
         [BODY]"
    )]
    Answer,
    /// The result in an `answer` is not valid JSON.
    #[error("the result is not valid JSON (strings need quotes): {0}")]
    NoJson(String),
    /// A `join` has a missing or invalid link name.
    #[error(
        "expected `join LINK [FILE.wasm] [as NAME]`, where names contain only letters, digits, `_`, `-` and `.`"
    )]
    Join,
    /// A `join` repeats a name or exceeds the limit on joined machines.
    #[error(
        "cannot join {0} to the test: either another state machine has that name, or the script exceeds the limit of \
         {MAX_JOINED} `join` steps"
    )]
    Joined(String),
    /// A step needs a machine that has not been joined.
    #[error("this step needs a joined machine: add `join {0}` on an earlier line")]
    NotJoined(String),
    /// A number is missing or too large.
    #[error("expected a number of at most {0}")]
    Number(u64),
    /// The script has too many lines.
    #[error("the script exceeds the limit of {MAX_LINES} lines")]
    Long,
    /// The script has only comments and blank lines.
    #[error("the script has no steps: add a step such as `call METHOD` or `apply COMMAND`")]
    Empty,
    /// A `call` has invalid syntax or uses an undefined variable.
    #[error(transparent)]
    Call(#[from] CallError),
    /// A `wait` has an invalid duration.
    #[error(
        "invalid duration {0:?}: expected whole seconds or a duration such as 90s, 15m, 2h or 7d, up to \
         {MAX_WAIT} seconds"
    )]
    Time(String),
    /// A variable is assigned from a step that has no result.
    #[error("cannot assign to `{0}`: only a successful `call`, `apply` or `query` has a result")]
    NothingToKeep(String),
}

impl Script {
    /// Parses a script, and validates everything that does not depend on the machine.
    ///
    /// # Errors
    /// Returns a [`ScriptError`] for the first invalid line.
    pub fn parse(text: &str) -> Result<Self, ScriptError> {
        let (mut reader, mut lines) = (Reader::default(), text.lines().zip(1..));
        while let Some((text, line)) = lines.next() {
            let failed = |what| ScriptError { line, what };
            if line > MAX_LINES {
                return Err(failed(Mistake::Long));
            }
            let mut text = normalize_spaces(text);
            let mut continues = is_call(&text) && is_continued(&text);
            while continues && let Some((next, _)) = lines.next() {
                text.pop();
                text.push_str(next);
                continues = is_continued(next);
            }
            reader.take(line, &text).map_err(failed)?;
        }
        let mut steps = reader.steps;
        if steps.is_empty() {
            let (line, what) = (text.lines().count().max(1), Mistake::Empty);
            return Err(ScriptError { line, what });
        }
        // Accept legacy escaping in expectations only if no request relies on the current escaping rules.
        let may_be_former = steps
            .iter()
            .all(|step| step.action.matches_legacy_escaping());
        for expected in steps.iter_mut().filter_map(|step| step.expected.as_mut()) {
            expected.former.take_if(|_| !may_be_former);
        }
        Ok(Self { steps })
    }

    /// Returns the paths of the joined plugins, as written in the script.
    pub fn files(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(|step| match &step.action {
            Action::Join(join) => join.file.as_deref(),
            _ => None,
        })
    }
}

/// If a line's first whitespace character is not ASCII, replaces all its occurrences with spaces. Text copied from a
/// web page often has no-break spaces.
fn normalize_spaces(line: &str) -> String {
    let first = line.chars().find(|character| character.is_whitespace());
    match first.filter(|character| !character.is_ascii()) {
        Some(blank) => line.replace(blank, " "),
        None => line.to_owned(),
    }
}

fn is_call(line: &str) -> bool {
    match first_word(split_on(Kept::split(line.trim_start()).1).1) {
        ("fill", rest) => Invocation::behind_call(first_word(rest.trim_start()).1).is_some(),
        (word, _) => word == "call",
    }
}

/// Splits a step into the machine of an optional `on NAME` prefix and the rest.
fn split_on(text: &str) -> (Option<&str>, &str) {
    let ("on", rest) = first_word(text) else {
        return (None, text);
    };
    let (name, step) = first_word(rest.trim_start());
    (Some(name), step.trim_start())
}

/// Whether a line ends in a backslash that is not escaped.
fn is_continued(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Splits at the first whitespace character. Any further whitespace is preserved as part of the command.
fn first_word(text: &str) -> (&str, &str) {
    text.split_once(char::is_whitespace).unwrap_or((text, ""))
}

/// The state of the script parser.
#[derive(Default)]
struct Reader {
    steps: Vec<Step>,
    names: Kept,
    joined: Vec<String>,
    /// Whether an earlier line used `call`, which implies that the machine has methods.
    has_methods: bool,
}

impl Reader {
    fn take(&mut self, line: usize, text: &str) -> Result<(), Mistake> {
        let (is_indented, text) = (text.starts_with(char::is_whitespace), text.trim_start());
        if text.is_empty() || text.starts_with('#') {
            return Ok(());
        }
        if text.starts_with(MARKS) {
            return self.expect(Expected::parse(text).ok_or(Mistake::Expected)?);
        }
        let (name, text) = Kept::split(text);
        let (machine, text) = split_on(text);
        let on = machine.map_or(Ok(TESTED), |name| self.number_of(name))?;
        let action = self.action(text).map_err(|mistake| match mistake {
            Mistake::Unknown(_) if is_indented && name.is_none() => Mistake::Expected,
            other => other,
        })?;
        if let Some(name) = name {
            if !matches!(action, Action::Ask(_)) {
                return Err(Mistake::NothingToKeep(name.to_owned()));
            }
            self.names.declare(name);
        }
        self.steps.push(Step {
            line,
            action,
            on,
            variable: name.map(str::to_owned),
            expected: None,
            events: None,
            sends: None,
        });
        Ok(())
    }

    fn number_of(&self, machine: &str) -> Result<usize, Mistake> {
        let place = self.joined.iter().position(|name| name == machine);
        Ok(1 + place.ok_or_else(|| Mistake::NotJoined(machine.to_owned()))?)
    }

    fn join(&mut self, text: &str) -> Result<Action, Mistake> {
        let join = Join::parse(text)?;
        if self.joined.contains(&join.name) || self.joined.len() == MAX_JOINED {
            return Err(Mistake::Joined(join.name));
        }
        self.joined.push(join.name.clone());
        Ok(Action::Join(join))
    }

    fn expect(&mut self, expected: Expected) -> Result<(), Mistake> {
        expected.with(&self.names, self.has_methods)?;
        if matches!(expected.mark, '~' | '>') {
            let step = self.steps.last_mut().filter(|step| step.has_events());
            let all = match expected.mark {
                '~' => &mut step.ok_or(Mistake::OrphanEvent)?.events,
                _ => &mut step.ok_or(Mistake::OrphanSend)?.sends,
            };
            // A marker with no text expects no events or messages.
            let event = Some(expected).filter(|event| event.open || !event.text.is_empty());
            all.get_or_insert_default().extend(event);
            return Ok(());
        }
        let step = self
            .steps
            .last_mut()
            .filter(|step| step.is_answered(expected.mark));
        let step = step.ok_or(Mistake::Orphan)?;
        if let Some(name) = step.variable.as_ref().filter(|_| expected.mark != '=') {
            return Err(Mistake::NothingToKeep(name.clone()));
        }
        step.expected = Some(expected);
        Ok(())
    }

    fn action(&mut self, text: &str) -> Result<Action, Mistake> {
        let (word, rest) = first_word(text);
        let ask = |verb| {
            let text = rest.to_owned();
            Action::Ask(Request { verb, text })
        };
        Ok(match word {
            "call" => {
                Invocation::parse(rest, &self.names)?;
                self.has_methods = true;
                ask(Verb::Call)
            }
            "apply" => ask(Verb::Apply),
            "query" => ask(Verb::Query),
            "snapshot" => Action::Snapshot,
            "restore" => Action::Restore,
            // Accept `sleep` as an alias, as in shells.
            "wait" | "sleep" => Action::Wait(seconds(rest)?),
            "fill" => self.fill(rest)?,
            "answer" => receipt(rest, &self.names).map(|_| Action::Answer(rest.to_owned()))?,
            "join" => self.join(rest)?,
            "deliver" if self.joined.is_empty() => return Err(Mistake::NotJoined("LINK".into())),
            "deliver" if rest.trim_start().starts_with(|character| character != '#') => {
                return Err(Mistake::Unknown(text.to_owned()));
            }
            "deliver" => Action::Deliver,
            _ => return Err(Mistake::Unknown(word.to_owned())),
        })
    }

    fn fill(&self, text: &str) -> Result<Action, Mistake> {
        let (count, template) = first_word(text.trim_start());
        let count = count.parse().ok().filter(|count| *count <= MAX_FILL);
        let count = count.ok_or(Mistake::Number(MAX_FILL))?;
        // For a machine without methods, `call` is part of the command instead of a keyword.
        if let Some(call) = Invocation::behind_call(template).filter(|_| self.has_methods) {
            Invocation::parse(&call.replace(NUMBER, "1"), &self.names)?;
        }
        Ok(Action::Fill(count, template.to_owned()))
    }
}

/// Parses the duration of a `wait` as seconds, ignoring a trailing comment.
fn seconds(text: &str) -> Result<u64, Mistake> {
    let time = text.split_once('#').map_or(text, |(time, _)| time).trim();
    let with_unit = |(unit, seconds): &(char, u64)| Some((time.strip_suffix(*unit)?, *seconds));
    let (number, unit) = UNITS.iter().find_map(with_unit).unwrap_or((time, 1));
    let number = number.trim_end().parse::<u64>().ok();
    let seconds = number.and_then(|number| number.checked_mul(unit));
    let seconds = seconds.filter(|seconds| *seconds <= MAX_WAIT);
    seconds.ok_or_else(|| Mistake::Time(time.to_owned()))
}

impl Action {
    /// Returns whether the line means the same under the legacy rules, which also decoded script escapes inside JSON.
    fn matches_legacy_escaping(&self) -> bool {
        match self {
            Self::Ask(Request { verb, text }) => {
                *verb != Verb::Call && unescape(text.as_bytes()) == read(text, Extent::All)
            }
            _ => true,
        }
    }
}

impl Step {
    /// Creates a call with this step's line number.
    pub(crate) fn call(&self, kind: Kind, text: impl Into<Vec<u8>>) -> Call {
        Call {
            line: Some(self.line),
            ..Call::generated(kind, text)
        }
    }

    fn has_events(&self) -> bool {
        match &self.action {
            Action::Ask(request) => request.verb != Verb::Query,
            Action::Wait(_) | Action::Restore | Action::Answer(_) | Action::Deliver => true,
            Action::Snapshot | Action::Fill(..) | Action::Join(_) => false,
        }
    }

    /// Returns whether an expected outcome with this marker may be added to the step.
    fn is_answered(&self, mark: char) -> bool {
        let has_one = match self.action {
            Action::Ask(_) | Action::Snapshot => true,
            Action::Answer(_) | Action::Deliver => mark != '=',
            _ => false,
        };
        has_one && self.expected.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the bytes that a step sends to a machine without methods.
    fn sent(step: &Step) -> Vec<u8> {
        let Action::Ask(request) = &step.action else {
            panic!("{step:?}");
        };
        request.resolve(&Kept::default(), None).expect("bytes").1
    }

    #[test]
    fn a_script_has_steps_and_what_is_expected_of_them() {
        let text = "# words\napply put a\\n 1\n  = ok\n\nquery\n  ! no...\nsnapshot\nwait 5\nfill 3 put %n %n\n";
        let script = Script::parse(text).expect("a script");
        assert_eq!(script.steps.len(), 5);
        assert_eq!(sent(&script.steps[0]), b"put a\n 1");
        let expected = script.steps[0].expected.as_ref().expect("an answer");
        assert!(expected.fits('=', b"ok") && !expected.fits('=', b"okay"));
        let refusal = script.steps[1].expected.as_ref().expect("a refusal");
        assert!(refusal.fits('!', b"no such key") && !refusal.fits('=', b"no such key"));
        assert_eq!(sent(&script.steps[1]), b"");
        assert_eq!(script.steps[4].action, Action::Fill(3, "put %n %n".into()));
    }

    #[test]
    fn a_step_may_expect_a_wait_and_events() {
        let lines = [
            "apply take",
            "  ? ready",
            "  ~",
            "wait 5",
            r#"  ~ ready "a\nb""#,
            "  ~ dead ...",
            "restore",
        ];
        let steps = Script::parse(&lines.join("\n")).expect("a script").steps;
        let wait = steps[0].expected.as_ref().expect("a topic");
        assert!(wait.fits('?', b"ready") && !wait.fits('!', b"ready"));
        assert_eq!((&steps[0].events, &steps[2].events), (&Some(vec![]), &None));
        let [ready, dead] = steps[1].events.as_deref().expect("events") else {
            panic!("{:?}", steps[1]);
        };
        assert!(ready.fits('~', br#"ready "a\nb""#) && !ready.fits('~', b"ready \"a\nb\""));
        assert!(dead.fits('~', b"dead 7") && !dead.fits('~', b"deadly 7"));
    }

    #[test]
    fn the_words_for_messages_can_still_name_an_answer() {
        for name in ["answer", "join", "on", "deliver"] {
            let text = format!("join b\n{name} = on b call \\\n take\n  >\nanswer l ok ${name}");
            let step = &Script::parse(&text).expect(name).steps[1];
            assert_eq!((step.variable.as_deref(), step.on), (Some(name), 1));
            assert_eq!((&step.sends, &step.events), (&Some(vec![]), &None));
        }
    }

    #[test]
    fn json_is_sent_and_expected_as_it_stands() {
        let lines = [r#"apply "a\nb""#, r#"  = "a\\nb""#];
        let steps = Script::parse(&lines.join("\n")).expect("a script").steps;
        assert_eq!(sent(&steps[0]), br#""a\nb""#);
        let expected = steps[0].expected.as_ref().expect("an answer");
        assert!(expected.fits('=', br#""a\\nb""#) && !expected.fits('=', br#""a\nb""#));
    }

    #[test]
    fn a_script_that_doubles_the_backslashes_of_an_answer_still_passes() {
        let lines = [r"apply put a \\", "snapshot", r#"  = {"a":"\\\\"}"#];
        let steps = Script::parse(&lines.join("\n")).expect("a script").steps;
        let expected = steps[1].expected.as_ref().expect("an answer");
        assert!(expected.fits('=', br#"{"a":"\\"}"#));
    }

    #[test]
    fn a_script_means_the_same_however_it_was_typed_or_copied() {
        let steps = |text: &str| {
            let steps = Script::parse(text).expect(text).steps.into_iter();
            Vec::from_iter(steps.map(|step| Step { line: 0, ..step }))
        };
        let clean = "job = call take a=1\n  = 5\nwait 120\napply put a b\n  ! no key\n";
        for typed in [
            clean.replace(' ', "\u{a0}"),
            clean.replace("\n  ", "\n"),
            clean.replace("\n  ", "\n\t# why\n\t"),
            clean.replace("job = call ", "job=call\t"),
            clean.replace("take ", "take \\\n"),
            clean.replace("wait 120", "wait 2m  # until it expires"),
            clean.replace("wait 120", "sleep 120s"),
            format!("  {}", clean.replace('\n', "\n  ")),
        ] {
            assert_eq!(steps(&typed), steps(clean), "{typed}");
        }
    }

    #[test]
    fn a_command_may_look_like_a_name_or_a_reference() {
        let text = "apply = $a\u{a0}b \\\n  = $a\nquery  x";
        let steps = Script::parse(text).expect("a script").steps;
        assert_eq!(sent(&steps[0]), "= $a\u{a0}b \\".as_bytes());
        assert_eq!(sent(&steps[1]), b" x");
    }

    #[test]
    fn what_is_expected_may_name_an_answer() {
        let mut kept = Kept::default();
        kept.keep("id", br#""a""#);
        for (line, has_methods, wanted) in [
            ("= $id", true, r#""a""#),
            ("= $id", false, "a"),
            ("! $id is taken", true, "a is taken"),
            ("~ sold/$id {\"id\":$id}", true, r#"sold/a {"id":"a"}"#),
        ] {
            let expected = Expected::parse(line).expect(line).with(&kept, has_methods);
            assert_eq!(expected.expect(line).text, wanted.as_bytes());
        }
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (text, message) in [
            ("\nput a 1", "line 2: unknown step \"put\""),
            ("apply a\n  ok", "line 2: invalid expectation"),
            (
                "apply a\n  = a\n  = b",
                "line 3: an expected answer must follow",
            ),
            ("", "line 1: the script has no steps"),
            ("# to do\n\n", "line 2: the script has no steps"),
            ("query a\n  ~ a 1", "line 2: an expected event must follow"),
            ("wait 1\n  ? a", "line 2: an expected answer must follow"),
            ("wait long", "line 1: invalid duration \"long\""),
            ("wait 500ms", "line 1: invalid duration \"500ms\""),
            (
                "wait 99999999999d",
                "line 1: invalid duration \"99999999999d\"",
            ),
            ("call a\ncall b c='d", "line 2: the quote ' is not closed"),
            (
                "call a\nfill 2 call b c",
                "line 2: \"c\": expected NAME=VALUE",
            ),
            ("call a b=$c\nc = call d", "line 1: undefined variable"),
            ("c = call a b=$c", "line 1: undefined variable"),
            ("call a\n  = [$b]", "line 2: undefined variable"),
            ("a = wait 5", "line 1: cannot assign to `a`"),
            ("a = call b\n  ! no", "line 2: cannot assign to"),
            (
                "query a\n  > b c {}",
                "line 2: an expected message must follow",
            ),
            ("answer ok", "line 1: expected `answer LINK`"),
            ("answer a 99", "line 1: expected `answer LINK`"),
            ("answer a ok fine", "line 1: the result is not valid JSON"),
            (
                "answer a ok\n  = 1",
                "line 2: an expected answer must follow",
            ),
            ("join b.wasm", "line 1: expected `join LINK"),
            ("join a\njoin a", "line 2: cannot join a"),
            (
                "join a\non b call c",
                "line 2: this step needs a joined machine",
            ),
            ("deliver", "line 1: this step needs a joined machine"),
            ("a = take", "line 1: unknown step \"take\""),
            (
                "fill 9999999 x",
                "line 1: expected a number of at most 1000000",
            ),
        ] {
            let error = Script::parse(text).expect_err(text).to_string();
            assert!(error.starts_with(message), "{error}");
        }
    }
}
