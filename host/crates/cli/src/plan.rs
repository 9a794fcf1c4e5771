//! `coracle upgrade --plan`: shows what an upgrade would change.

use coracle_client::{
    Client, Differences, DigestHex, MethodChange, PluginName, Replayed, UpgradePlan, WayBack,
};
use coracle_contract::printable;

use super::failure::Exit;
use super::{Failure, Global, console, progress, verification};

pub(super) const SAMPLED: &str = "only some rows were checked: \
    another row, a duplicate or a lack of space can still abort the change";

pub(super) async fn show(
    client: &Client,
    fsm: &str,
    plugin: DigestHex,
    global: &Global,
) -> Result<(), Failure> {
    let label = format!("planning the upgrade of {fsm}");
    let plan = progress::during(&label, client.plan_upgrade(fsm, plugin)).await?;
    match global.json() {
        true => console::json(&plan)?,
        false => console::data(&text(&plan))?,
    }
    match plan.refusal {
        Some(_) => Err(Failure::new(Exit::Refused, "the upgrade would be refused")),
        None => Ok(()),
    }
}

fn text(plan: &UpgradePlan) -> String {
    let limits = plan.limits.iter();
    let limits = limits.map(|usage| {
        let note = match usage.name.as_str() {
            "store_bytes" if plan.sampled && usage.after > usage.limit => {
                " (estimated): raise the limit with `coracle fsm limits` before you upgrade"
            }
            "store_bytes" if plan.sampled && !plan.tables.is_empty() => " (estimated)",
            // A plugin of release 0.3.0 builds its indexes itself, so the node has no sample.
            "store_bytes" if plan.sampled => ", without indexes and rows that were not checked",
            _ => "",
        };
        format!(
            "{}: needs {} -> {} of {}{note}",
            usage.name, usage.before, usage.after, usage.limit
        )
    });
    let rehearsal = match &plan.refusal {
        Some(why) => format!("refused: {why}"),
        None => verification::describe(plan.rehearsal.as_ref()),
    };
    let replay = plan
        .replay
        .iter()
        .flat_map(replay_lines)
        .chain(plan.no_replay.clone());
    let or = |lines: Vec<String>, word: &str| {
        if lines.is_empty() {
            vec![word.into()]
        } else {
            lines
        }
    };
    let fields = if plan.limits.is_empty() {
        "unknown"
    } else {
        "no change found"
    };
    let tables = plan.tables.iter().map(|work| {
        format!(
            "{} ({} rows): {}",
            work.table,
            work.rows,
            work.actions.join(", ")
        )
    });
    let tables = tables.chain(plan.sampled.then(|| SAMPLED.to_owned()));
    let ways = std::iter::once(&plan.way_back).chain(&plan.way_back_by_replay);
    sections(&[
        (
            "plugin",
            vec![format!("{} -> {}", plugin(&plan.from), plugin(&plan.to))],
        ),
        ("methods", or(declaration_diff(&plan.methods), "no change")),
        ("events", declaration_diff(&plan.events)),
        ("types", declaration_diff(&plan.types)),
        (
            "fields",
            or(diff_lines(&plan.removed_fields, &plan.added_fields), fields),
        ),
        ("values", changed_values(plan.changed_values.as_ref())),
        ("tables", tables.collect()),
        ("limits", or(limits.collect(), "unknown")),
        ("dry run", vec![rehearsal]),
        ("replay", replay.collect()),
        ("rollback", ways.flat_map(way).collect()),
    ])
}

/// Formats changed declarations as a diff. `~` marks an unchanged declaration that refers to a changed type.
fn declaration_diff(changes: &[MethodChange]) -> Vec<String> {
    let lines = changes.iter().flat_map(|change| match &change.before {
        Some(same) if change.before == change.after => vec![format!("~ {same}")],
        _ => diff_lines(change.before.as_slice(), change.after.as_slice()),
    });
    lines.collect()
}

fn diff_lines(gone: &[String], new: &[String]) -> Vec<String> {
    let gone = gone.iter().map(|line| format!("- {line}"));
    gone.chain(new.iter().map(|line| format!("+ {line}")))
        .collect()
}

/// Formats groups of lines next to their headings. The lines are escaped, because they may contain text from a plugin.
pub(super) fn sections(all: &[(&str, Vec<String>)]) -> String {
    let lines = all.iter().flat_map(|(heading, lines)| {
        let headings = std::iter::once(*heading).chain(std::iter::repeat(""));
        headings
            .zip(lines)
            .map(|(heading, line)| format!("{heading:<10} {}", printable(line)))
    });
    lines.collect::<Vec<_>>().join("\n")
}

pub(super) fn plugin(plugin: &PluginName) -> String {
    let words = format!("{} {} {:.12}", plugin.name, plugin.version, plugin.digest);
    printable(words.trim_start()).into_owned()
}

pub(super) fn way(way: &WayBack) -> Vec<String> {
    let state = match &way.reason {
        Some(why) if way.untried => format!("{} was not tried: {why}", way.way),
        Some(why) => format!("{} is unavailable: {why}", way.way),
        None if way.closes_when.is_empty() => format!("{} is available", way.way),
        None => format!("{} is available for now, but", way.way),
    };
    let events = way
        .closes_when
        .iter()
        .map(|event| format!("  becomes unavailable when {event}"));
    let losses = way.losses.iter().map(|loss| format!("  loss: {loss}"));
    std::iter::once(state).chain(events).chain(losses).collect()
}

pub(super) fn replay_lines(replay: &Replayed) -> Vec<String> {
    let Replayed {
        from,
        through,
        log_end,
        commands,
        differences,
        left_out,
        ..
    } = replay;
    let mut lines = vec![match commands {
        0 if log_end.is_none() => "there are no commands to compare".to_owned(),
        _ => format!(
            "entries {from} to {through}, commands: {commands}, answers that differ: {differences}"
        ),
    }];
    for example in &replay.examples {
        lines.push(format!(
            "  at {}: `{}` was `{}`, would be `{}`",
            example.index, example.command, example.was, example.would_be
        ));
    }
    lines.extend(log_end.map(|end| {
        format!("stopped early, at its time limit: the log continues to entry {end}, and the rest is not compared")
    }));
    if *left_out > 0 {
        lines.push(format!(
            "commands skipped because they originally failed or waited: {left_out}"
        ));
    }
    for (what, found) in [
        ("outcomes of timers", &replay.fired_timers),
        ("pending timers", &replay.pending_timers),
        ("events", &replay.events),
        ("messages sent", &replay.sends),
    ] {
        lines.extend(
            found
                .iter()
                .flat_map(|differences| difference_lines(what, differences)),
        );
    }
    match &replay.state {
        Some(found) if found.count == 0 && log_end.is_some() => {
            lines.push(format!("at entry {through} the state would be the same"));
        }
        Some(found) if found.count == 0 => lines.push("the state would be the same".into()),
        Some(found) => lines.extend(difference_lines("values of the state", found)),
        None => {}
    }
    let unknown = replay.no_state.iter();
    lines.extend(unknown.map(|why| format!("the state cannot be compared: {why}")));
    lines
}

/// Formats the values that a plugin changes when it restores a state.
pub(super) fn changed_values(found: Option<&Differences>) -> Vec<String> {
    found.map_or_else(Vec::new, |differences| {
        difference_lines("values of the state", differences)
    })
}

/// Formats a count of differences with examples. Returns no lines if nothing differs.
fn difference_lines(what: &str, found: &Differences) -> Vec<String> {
    let value = |value: &Option<String>| {
        value
            .as_ref()
            .map_or("none".into(), |text| format!("`{text}`"))
    };
    let examples = found.examples.iter().map(|example| {
        let at = example
            .index
            .map(|index| format!("at {index}: "))
            .unwrap_or_default();
        let (was, would_be) = (value(&example.was), value(&example.would_be));
        format!("  {at}`{}` was {was}, would be {would_be}", example.name)
    });
    let head = (found.count > 0).then(|| format!("{what} that differ: {}", found.count));
    head.into_iter().chain(examples).collect()
}

#[cfg(test)]
mod tests {
    use coracle_client::LimitUse;

    use super::*;

    #[test]
    fn a_replay_that_has_stopped_early_says_how_far_the_log_goes() {
        let mut replay = Replayed::default();
        (replay.from, replay.through) = (1, 82);
        replay.state = Some(Differences::default());
        assert_eq!(
            replay_lines(&replay),
            [
                "there are no commands to compare",
                "the state would be the same"
            ]
        );
        replay.log_end = Some(184);
        assert_eq!(
            replay_lines(&replay),
            [
                "entries 1 to 82, commands: 0, answers that differ: 0",
                "stopped early, at its time limit: the log continues to entry 184, and the rest is not compared",
                "at entry 82 the state would be the same"
            ]
        );
    }

    #[test]
    fn the_need_of_the_tables_says_what_it_leaves_out() {
        for (name, expected) in [("store_bytes", true), ("memory_bytes", false)] {
            let (mut plan, mut used) = (UpgradePlan::default(), LimitUse::default());
            (used.name, plan.sampled) = (name.into(), true);
            plan.limits.push(used);
            assert_eq!(text(&plan).contains("without indexes"), expected);
        }
    }
}
