//! Checks that commands have the same outcomes whether they are applied individually or in batches.

use coracle_contract::Fault;

use super::Finding;
use super::play::plugin_error;
use crate::answer::Answer;
use crate::flaw::{Flaw, Rule, Values};
use crate::history::{Event, History};
use crate::kept::Kept;
use crate::subject::Lab;

/// The batch sizes to test.
const SIZES: [usize; 4] = [2, 3, 7, 256];

pub(super) fn check(lab: &Lab, history: &History) -> Result<Finding, Fault> {
    if lab.begin()?.is_called_singly() {
        return Ok(Finding::Skipped(
            "a plugin that reads its caller does not receive commands in batches",
        ));
    }
    let commands = history.events.iter();
    let commands = commands
        .filter(|event| event.is_command() || event.variable.is_some() || event.receipt.is_some());
    let commands: Vec<&Event> = commands.collect();
    for size in SIZES {
        let groups = groups(&commands, size);
        let unbatched = run(lab, &groups, true, 0)?;
        // Batching changes the random numbers, so use a second seed to identify the outcomes that may differ.
        let reseeded = run(lab, &groups, true, 1)?;
        let batched = match run(lab, &groups, false, 0) {
            Ok(batched) => batched,
            Err(fault) => {
                let detail = plugin_error(fault)?;
                return Ok(Finding::Flawed(vec![Flaw {
                    rule: Rule::Group,
                    call: None,
                    values: None,
                    detail: Some(format!("A batch of up to {size} commands failed: {detail}")),
                }]));
            }
        };
        for (position, event) in commands.iter().enumerate() {
            if unbatched[position] == batched[position] || unbatched[position] != reseeded[position]
            {
                continue;
            }
            let (first, second) = unbatched[position].format_difference(&batched[position]);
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
        commands.iter().filter(|event| event.is_command()).count()
    )))
}

/// Splits calls into batches of at most `size` commands with the same time and sender. A command whose result is saved
/// in a variable ends its batch, because a client would wait for it. Queries and message answers are never batched.
fn groups<'a>(calls: &'a [&'a Event], size: usize) -> Vec<&'a [&'a Event]> {
    let moments = calls.chunk_by(|one, next| {
        (one.seconds, &one.sender) == (next.seconds, &next.sender)
            && one.variable.is_none()
            && one.is_command()
            && next.is_command()
    });
    moments.flat_map(|moment| moment.chunks(size)).collect()
}

fn run(
    lab: &Lab,
    groups: &[&[&Event]],
    unbatched: bool,
    variant: u8,
) -> Result<Vec<Answer>, Fault> {
    let mut subject = lab.begin()?;
    // Ids and tickets depend on the log entry, so the variables of the first run cannot be reused.
    let (mut replies, mut kept) = (Vec::new(), Kept::default());
    for group in groups {
        let mut at = group[0].at(0);
        at.seed[31] ^= variant;
        // Timers fire between the entries.
        subject.wait(&at)?;
        let texts = Vec::from_iter(group.iter().map(|event| event.text_with(lab, &kept)));
        let commands = Vec::from_iter(texts.iter().map(Vec::as_slice));
        let caller = group[0].caller();
        if let Some(receipt) = &group[0].receipt {
            replies.push(subject.settle(&at, receipt)?);
        } else if !group[0].is_command() {
            replies.push(subject.query(&at, commands[0])?);
        } else if unbatched {
            for command in commands {
                replies.extend(subject.apply_group(&at, &caller, &[command])?);
            }
        } else {
            replies.extend(subject.apply_group(&at, &caller, &commands)?);
        }
        if let Some(name) = group.last().and_then(|event| event.variable.as_ref())
            && let Some(answer) = replies.last().filter(|reply| reply.is_ok())
        {
            kept.keep(name, answer.reply().1);
        }
    }
    Ok(replies)
}
