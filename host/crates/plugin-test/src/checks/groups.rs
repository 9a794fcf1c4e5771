//! Gives the commands in groups, as a busy cluster does, and one by one in the same entries of the log.

use coracle_contract::{Environment, Fault};

use super::Finding;
use super::play::of_guest;
use crate::answer::Answer;
use crate::flaw::{Flaw, Rule, Values};
use crate::history::{Event, History};
use crate::subject::Lab;

/// How many commands come together.
const SIZES: [usize; 4] = [2, 3, 7, 256];

pub(super) fn check(lab: &Lab, history: &History) -> Result<Finding, Fault> {
    if lab.begin()?.is_called_singly() {
        return Ok(Finding::Skipped(
            "a plugin that asks who calls gets its commands one by one",
        ));
    }
    let commands = history.events.iter();
    let commands = commands.filter(|event| event.is_command());
    let commands: Vec<&Event> = commands.collect();
    for size in SIZES {
        let groups = groups(&commands, size);
        let alone = run(lab, &groups, true, 0)?;
        // Each call has random numbers of its own, so an answer that depends on them may differ.
        let chance = run(lab, &groups, true, 1)?;
        let together = match run(lab, &groups, false, 0) {
            Ok(together) => together,
            Err(fault) => {
                let detail = of_guest(fault)?;
                return Ok(Finding::Flawed(vec![Flaw {
                    rule: Rule::Group,
                    call: None,
                    values: None,
                    detail: Some(format!(
                        "A call with up to {size} commands failed: {detail}"
                    )),
                }]));
            }
        };
        for (place, event) in commands.iter().enumerate() {
            if alone[place] == together[place] || alone[place] != chance[place] {
                continue;
            }
            let (first, second) = alone[place].beside(&together[place]);
            return Ok(Finding::Flawed(vec![Flaw {
                rule: Rule::Group,
                call: Some(event.call.clone()),
                values: Some(Values {
                    first: ("alone", first),
                    second: ("in a batch", second),
                }),
                detail: None,
            }]));
        }
    }
    Ok(Finding::Good(format!(
        "{} commands have the same answers in batches of 2, 3, 7 and more",
        commands.len()
    )))
}

/// The commands of one moment, at most `size` of them, with the environment of their entry.
fn groups<'a>(commands: &[&'a Event], size: usize) -> Vec<(Environment, Vec<&'a [u8]>)> {
    let moments = commands.chunk_by(|one, next| one.seconds == next.seconds);
    let groups = moments.flat_map(|moment| moment.chunks(size));
    let group = |group: &[&'a Event]| {
        let texts = group.iter().map(|event| event.call.text.as_slice());
        (group[0].at(0), texts.collect())
    };
    groups.map(group).collect()
}

fn run(
    lab: &Lab,
    groups: &[(Environment, Vec<&[u8]>)],
    alone: bool,
    variant: u8,
) -> Result<Vec<Answer>, Fault> {
    let mut subject = lab.begin()?;
    let mut replies = Vec::new();
    for (at, commands) in groups {
        let mut at = *at;
        at.seed[31] ^= variant;
        // Timers fire between the entries.
        subject.wait(&at)?;
        match alone {
            true => {
                for command in commands {
                    replies.extend(subject.apply_group(&at, &[command])?);
                }
            }
            false => replies.extend(subject.apply_group(&at, commands)?),
        }
    }
    Ok(replies)
}
