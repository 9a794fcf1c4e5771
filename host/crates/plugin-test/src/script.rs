//! A script: commands and queries with the answers that are expected.

use std::fmt;

use crate::escape::{Known, read, unescape};

/// Most lines that a script may have.
const MAX_LINES: usize = 100_000;

/// Most commands that a `fill` may make.
const MAX_FILL: u64 = 1_000_000;

/// What a `fill` replaces by a number.
const NUMBER: &str = "%n";

/// The steps of a test, from top to bottom.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Script {
    pub(crate) steps: Vec<Step>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Step {
    /// Its line, from 1.
    pub(crate) line: usize,
    pub(crate) action: Action,
    pub(crate) expected: Option<Expected>,
    /// All of its events, if the script names them.
    pub(crate) events: Option<Vec<Expected>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    Apply(Vec<u8>),
    Query(Vec<u8>),
    /// Saves the state; its bytes are the answer.
    Snapshot,
    /// Goes on in a new instance from the last snapshot.
    Restore,
    /// Lets so many seconds pass, in which timers fire.
    Wait(u64),
    /// Many commands of one kind, so that the state grows.
    Fill(Fill),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fill {
    pub(crate) count: u64,
    template: String,
}

impl Fill {
    /// The command with the place of the number in it, for people.
    pub(crate) fn text(&self) -> Vec<u8> {
        read(&self.template, Known::All)
    }

    pub(crate) fn command(&self, number: u64) -> Vec<u8> {
        read(
            &self.template.replace(NUMBER, &number.to_string()),
            Known::All,
        )
    }
}

/// What should come of a command or query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Expected {
    /// `=` an answer, `!` a refusal, `?` not yet, `~` an event.
    pub(crate) mark: char,
    pub(crate) text: Vec<u8>,
    /// Only the beginning of the text is known.
    pub(crate) open: bool,
    /// The text if escapes count in its JSON too, as in scripts for earlier releases, which double the backslashes there.
    former: Option<Vec<u8>>,
}

impl Expected {
    pub(crate) fn fits(&self, mark: char, text: &[u8]) -> bool {
        let same = |wanted: &Vec<u8>| match self.open {
            true => text.starts_with(wanted),
            false => text == wanted,
        };
        mark == self.mark && (same(&self.text) || self.former.as_ref().is_some_and(same))
    }

    /// The same for a result or an event of a method. That is JSON, where blanks and the order of fields mean nothing.
    pub(crate) fn fits_as_json(&self, mark: char, text: &[u8]) -> bool {
        let read = |text: &[u8]| {
            let topic = match mark {
                '=' => 0,
                '~' => text.iter().position(|byte| *byte == b' ')?,
                _ => return None,
            };
            let data: serde_json::Value = serde_json::from_slice(&text[topic..]).ok()?;
            Some((text[..topic].to_vec(), data))
        };
        let is_equal = || read(text).is_some_and(|it| read(&self.text) == Some(it));
        self.fits(mark, text) || mark == self.mark && is_equal()
    }
}

/// A line of a script that cannot be understood.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {what}")]
pub struct ScriptError {
    /// Its number, from 1.
    pub line: usize,
    /// What is wrong with it.
    pub what: Mistake,
}

/// What can be wrong with a line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Mistake {
    /// It begins with no known word.
    #[error(
        "\"{0}\" is no step: there are apply, query, snapshot, restore, wait SECONDS and fill NUMBER COMMAND"
    )]
    Unknown(String),
    /// An indented line that is none of `= ANSWER`, `! REFUSAL`, `? TOPIC` and `~ TOPIC DATA`.
    #[error(
        "an expected answer begins with \"= \", an expected refusal with \"! \", the topic of a \"not yet\" with \"? \", an event with \"~ \""
    )]
    Expected,
    /// An answer without anything that it answers.
    #[error("this is an answer to nothing: it must follow an apply, a query or a snapshot")]
    Orphan,
    /// An event behind a step that has none.
    #[error("this is an event of nothing: it must follow an apply, a wait or a restore")]
    OrphanEvent,
    /// A number that is missing, or too large.
    #[error("want a number of at most {0} here")]
    Number(u64),
    /// Too many lines.
    #[error("a script has at most {MAX_LINES} lines")]
    Long,
    /// Nothing but comments and blank lines.
    #[error(
        "the script ends without a step, so it would prove nothing: write one, like `apply COMMAND`"
    )]
    Empty,
}

impl Script {
    /// Reads a script.
    ///
    /// # Errors
    /// [`ScriptError`] names the first line that cannot be understood.
    pub fn parse(text: &str) -> Result<Self, ScriptError> {
        let mut steps: Vec<Step> = Vec::new();
        let mut may_be_former = true;
        for (number, text) in text.lines().enumerate() {
            let line = number + 1;
            let failed = |what| ScriptError { line, what };
            if line > MAX_LINES {
                return Err(failed(Mistake::Long));
            }
            if text.trim().is_empty() || text.starts_with('#') {
                continue;
            }
            if text.starts_with([' ', '\t']) {
                let expected = expected(text.trim_start()).ok_or(failed(Mistake::Expected))?;
                if expected.mark == '~' {
                    let step = steps.last_mut().filter(|step| step.has_events());
                    let step = step.ok_or(failed(Mistake::OrphanEvent))?;
                    // The sign alone says that there is none.
                    let event = Some(expected).filter(|it| it.open || !it.text.is_empty());
                    step.events.get_or_insert_default().extend(event);
                    continue;
                }
                let step = steps.last_mut().filter(|step| step.is_answered());
                step.ok_or(failed(Mistake::Orphan))?.expected = Some(expected);
            } else {
                let action = action(text).map_err(failed)?;
                may_be_former &= action.is_as_formerly(text);
                steps.push(Step {
                    line,
                    action,
                    expected: None,
                    events: None,
                });
            }
        }
        if steps.is_empty() {
            let (line, what) = (text.lines().count().max(1), Mistake::Empty);
            return Err(ScriptError { line, what });
        }
        // What sends JSON with its own escapes expects it so, too.
        for expected in steps.iter_mut().filter_map(|step| step.expected.as_mut()) {
            expected.former.take_if(|_| !may_be_former);
        }
        Ok(Self { steps })
    }
}

impl Action {
    /// Whether its line would mean the same if escapes counted in JSON too.
    fn is_as_formerly(&self, line: &str) -> bool {
        match self {
            Self::Apply(bytes) | Self::Query(bytes) => unescape(line.as_bytes()).ends_with(bytes),
            _ => true,
        }
    }
}

impl Step {
    fn has_events(&self) -> bool {
        matches!(
            self.action,
            Action::Apply(_) | Action::Wait(_) | Action::Restore
        )
    }

    /// Whether it has an answer, and none is expected yet.
    fn is_answered(&self) -> bool {
        let answered = matches!(
            self.action,
            Action::Apply(_) | Action::Query(_) | Action::Snapshot
        );
        answered && self.expected.is_none()
    }
}

fn action(text: &str) -> Result<Action, Mistake> {
    let (word, rest) = text.split_once(' ').unwrap_or((text.trim_end(), ""));
    let number = |text: &str, most| {
        let number = text.trim().parse().ok().filter(|number| *number <= most);
        number.ok_or(Mistake::Number(most))
    };
    Ok(match word {
        "apply" => Action::Apply(read(rest, Known::All)),
        "query" => Action::Query(read(rest, Known::All)),
        "snapshot" => Action::Snapshot,
        "restore" => Action::Restore,
        "wait" => Action::Wait(number(rest, u64::from(u32::MAX))?),
        "fill" => {
            let (count, template) = rest.split_once(' ').unwrap_or((rest, ""));
            Action::Fill(Fill {
                count: number(count, MAX_FILL)?,
                template: template.to_owned(),
            })
        }
        _ => return Err(Mistake::Unknown(word.to_owned())),
    })
}

fn expected(text: &str) -> Option<Expected> {
    let mark = text.chars().next().filter(|mark| "=!?~".contains(*mark))?;
    let text = match &text[1..] {
        "" => "",
        text => text.strip_prefix(' ')?,
    };
    let (text, known) = match text.strip_suffix("...") {
        Some(beginning) => (beginning, Known::Beginning),
        None => (text, Known::All),
    };
    let bytes = match text.split_once(' ').filter(|_| mark == '~') {
        // The data may be JSON as a whole.
        Some((topic, data)) => [unescape(topic.as_bytes()), read(data, known)].join(&b' '),
        None => read(text, known),
    };
    Some(Expected {
        mark,
        text: bytes,
        open: known == Known::Beginning,
        former: matches!(mark, '=' | '!').then(|| unescape(text.as_bytes())),
    })
}

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = self.mark;
        let rest = if self.open { "..." } else { "" };
        write!(f, "{mark} {}{rest}", crate::escape::escape(&self.text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_has_steps_and_what_is_expected_of_them() {
        let text = "# words\napply put a\\n 1\n  = ok\n\nquery\n  ! no...\nsnapshot\nwait 5\nfill 3 put %n %n\n";
        let script = Script::parse(text).expect("a script");
        assert_eq!(script.steps.len(), 5);
        assert_eq!(script.steps[0].action, Action::Apply(b"put a\n 1".to_vec()));
        let expected = script.steps[0].expected.as_ref().expect("an answer");
        assert!(expected.fits('=', b"ok") && !expected.fits('=', b"okay"));
        let refusal = script.steps[1].expected.as_ref().expect("a refusal");
        assert!(refusal.fits('!', b"no such key") && !refusal.fits('=', b"no such key"));
        assert_eq!(script.steps[1].action, Action::Query(Vec::new()));
        let Action::Fill(fill) = &script.steps[4].action else {
            panic!("{:?}", script.steps[4]);
        };
        assert_eq!((fill.count, fill.command(2)), (3, b"put 2 2".to_vec()));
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
    fn json_is_sent_and_expected_as_it_stands() {
        let lines = [r#"apply "a\nb""#, r#"  = "a\\nb""#, r#"fill 2 [%n,"\t"]"#];
        let steps = Script::parse(&lines.join("\n")).expect("a script").steps;
        assert_eq!(steps[0].action, Action::Apply(br#""a\nb""#.to_vec()));
        let expected = steps[0].expected.as_ref().expect("an answer");
        assert!(expected.fits('=', br#""a\\nb""#) && !expected.fits('=', br#""a\nb""#));
        assert!(matches!(&steps[1].action, Action::Fill(it) if it.command(1) == br#"[1,"\t"]"#));
    }

    #[test]
    fn a_script_that_doubles_the_backslashes_of_an_answer_still_passes() {
        let lines = [r"apply put a \\", "snapshot", r#"  = {"a":"\\\\"}"#];
        let steps = Script::parse(&lines.join("\n")).expect("a script").steps;
        let expected = steps[1].expected.as_ref().expect("an answer");
        assert!(expected.fits('=', br#"{"a":"\\"}"#));
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (text, message) in [
            ("\nput a 1", "line 2: \"put\" is no step"),
            ("apply a\n  ok", "line 2: an expected answer begins"),
            (
                "apply a\n  = a\n  = b",
                "line 3: this is an answer to nothing",
            ),
            ("", "line 1: the script ends without a step"),
            ("# to do\n\n", "line 2: the script ends without a step"),
            ("query a\n  ~ a 1", "line 2: this is an event of nothing"),
            ("wait 1\n  ? a", "line 2: this is an answer to nothing"),
            ("wait long", "line 1: want a number"),
            ("fill 9999999 x", "line 1: want a number of at most 1000000"),
        ] {
            let error = Script::parse(text).expect_err(text).to_string();
            assert!(error.starts_with(message), "{error}");
        }
    }
}
