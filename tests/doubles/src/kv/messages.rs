//! The steps with which a machine with the setting `messages` sends. A `;` within brackets ends no step there.
//!
//! | step | what it does |
//! |---|---|
//! | `send LINK (STEPS)` | a message without a callback |
//! | `ask LINK (STEPS)(STEPS)` | one for whose answer the second steps run, with its outcome for each `$` |
//! | `try LINK (STEPS)(STEPS)` | the same, unless the answer is `ok` |

use coracle_contract::{Callback, Digest, Effect, Message};

/// This plugin lacks the timer method that takes answers.
pub const DEAF_PLUGIN: Digest = Digest([0xde; 32]);

/// The name of that method.
pub(super) const ANSWER: &str = "answer";

/// The steps of a command, or of the callback that an answer brings.
pub(super) fn steps(command: &str) -> Vec<String> {
    let member = |name: &str| {
        let (_, rest) = command.split_once(&format!(r#""{name}":""#))?;
        rest.split('"').next()
    };
    let fill = |step: &str| match member("outcome") {
        Some(outcome) if !step.contains('(') => step.replace('$', outcome),
        _ => step.to_owned(),
    };
    split(member("then").unwrap_or(command), ';')
        .map(fill)
        .collect()
}

/// The effect of one of the three steps.
pub(super) fn send(name: &str, rest: &str) -> Effect {
    let (link, rest) = rest.split_once(' ').unwrap_or((rest, ""));
    let mut parts = split(rest, ')').filter_map(|it| it.strip_prefix('('));
    Effect::Send(Message {
        link: link.to_owned().into(),
        command: parts.next().unwrap_or_default().to_owned().into(),
        callback: parts.next().map(|steps| Callback {
            command: format!(r#"{ANSWER} {{"then":"{steps}"}}"#).into(),
            takes_success: name == "ask",
        }),
    })
}

/// Splits at each separator behind which no bracket is open.
fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    text.split(move |letter| {
        depth += i32::from(letter == '(') - i32::from(letter == ')');
        depth == 0 && letter == separator
    })
}
