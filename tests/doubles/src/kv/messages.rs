//! The steps that send messages, which the setting `messages` enables. A `;` inside brackets does not end a step.
//!
//! | step | what it does |
//! |---|---|
//! | `send LINK (STEPS)` | a message without a callback |
//! | `ask LINK (STEPS)(STEPS)` | a message whose callback runs the second steps, with `$` replaced by the outcome |
//! | `try LINK (STEPS)(STEPS)` | like `ask`, but the second steps are skipped if the outcome is `ok` |

use coracle_contract::{Callback, Digest, Effect, Message};

/// A plugin that lacks the timer method for message callbacks.
pub const DEAF_PLUGIN: Digest = Digest([0xde; 32]);

/// The name of the timer method for message callbacks.
pub(super) const ANSWER: &str = "answer";

/// Returns the steps of a command, or of the callback that an answer brings.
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

/// Returns the effect of a `send`, `ask` or `try` step.
pub(super) fn send(name: &str, rest: &str) -> Effect {
    let (link, rest) = rest.split_once(' ').unwrap_or((rest, ""));
    let mut parts = split(rest, ')').filter_map(|part| part.strip_prefix('('));
    Effect::Send(Message {
        link: link.to_owned().into(),
        command: parts.next().unwrap_or_default().to_owned().into(),
        callback: parts.next().map(|steps| Callback {
            command: format!(r#"{ANSWER} {{"then":"{steps}"}}"#).into(),
            takes_success: name == "ask",
        }),
    })
}

/// Splits `text` at each separator outside brackets.
fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    text.split(move |letter| {
        depth += i32::from(letter == '(') - i32::from(letter == ')');
        depth == 0 && letter == separator
    })
}
