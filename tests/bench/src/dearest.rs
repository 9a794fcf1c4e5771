//! Finds the instructions with the highest time per unit of fuel. Each sequence loops until a command runs out of fuel,
//! and is compared with the commands of the `kv` plugin.

use std::fmt::Write as _;
use std::hint::black_box;

use anyhow::{Context as _, anyhow};
use coracle_contract::{Machine as _, write_commands};
use coracle_hostile::{SEQUENCES, spinning};
use coracle_runtime::{Engine, Plugin};

use crate::measure::per_unit;
use crate::subject::{Frames, Sandboxed, environment, spec};

/// Fuel of one measurement.
const FUEL: u64 = 20_000_000;

/// Reports each sequence's time per unit of fuel relative to `kv`, slowest first.
pub(crate) fn search(engine: &Engine, kv: &Plugin, bytes: usize) -> anyhow::Result<String> {
    let own = of_kv(kv, bytes)?;
    let mut found = Vec::new();
    for (name, sequence) in SEQUENCES {
        let nanoseconds = of(engine, sequence).with_context(|| format!("to {name}"))?;
        found.push((nanoseconds / own, *name));
    }
    found.sort_by(|one, other| other.0.total_cmp(&one.0));
    let mut table =
        format!("kv takes {own:.3} ns for a unit of fuel; others take so many times as long:\n");
    for (times, name) in found {
        writeln!(table, "{times:7.1}  {name}")?;
    }
    Ok(table)
}

fn of_kv(kv: &Plugin, bytes: usize) -> anyhow::Result<f64> {
    const COMMANDS: usize = 4096;
    let frames = Frames::new(COMMANDS, 256, bytes);
    let mut machine = Sandboxed::new(kv)?;
    let mut index = 0;
    let nanoseconds = per_unit(11, COMMANDS, || machine.apply(&frames, &mut index))?;
    let fuel = machine.0.fuel_used() as f64 / (index as f64 * 256.0);
    Ok(nanoseconds / fuel)
}

fn of(engine: &Engine, sequence: &str) -> anyhow::Result<f64> {
    let text = spinning(sequence);
    let plugin = engine.stage(&wat::parse_str(&text)?)?;
    let mut spec = spec();
    spec.limits.command_fuel = FUEL;
    let mut frame = Vec::new();
    write_commands(&mut frame, [&b"r"[..]].into_iter());
    per_unit(5, FUEL as usize, || {
        let mut machine = plugin.start(&spec, &environment(0), None, false)?;
        match machine.apply(&environment(1), &frame) {
            Ok(_) => Err(anyhow!("it ended")),
            Err(fault) => {
                black_box(fault);
                Ok(())
            }
        }
    })
}
