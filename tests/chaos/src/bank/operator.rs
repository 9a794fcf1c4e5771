//! Upgrades, rolls back and restores the bank through the CLI. Each attempt uses a distinct caller, so that the bank's
//! history reveals its outcome.

use std::process::{Output, Stdio};
use std::sync::atomic::Ordering;
use std::time::Duration;

use coracle_client::Role;
use serde_json::Value;

use super::BANK;
use super::notes::{Answer, Asked, Note};
use crate::failure::Failure;
use crate::run::Run;

/// Attempts at one change, and the time between them.
const MAX_ATTEMPTS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(300);

/// A file of `coracle snapshot save`.
#[derive(Debug)]
pub(crate) struct Saved {
    path: String,
    index: u64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Operation<'a> {
    /// Upgrades to the named plugin.
    Upgrade(&'a str),
    RollBackCode,
    RollBackByReplay,
    Restore(&'a Saved),
}

impl Run {
    /// Saves the bank's state.
    pub(crate) fn save_bank(&mut self) -> Result<Saved, Failure> {
        let saved = self.eventually("the bank to be saved", |run| {
            let name = format!("bank-{}.snapshot", run.timeline.now());
            let path = run.folder.join(name).to_string_lossy().into_owned();
            let save = ["-o", "json", "snapshot", "save", BANK, &path];
            let said = run
                .cluster
                .coracle(&save)
                .map_err(|error| error.to_string())?;
            let index = last_of(said.as_bytes(), "/index").and_then(|index| index.as_u64());
            index.map(|index| Saved { path, index }).ok_or(said)
        })?;
        self.timeline.note("bank saved", &saved.path);
        self.read_books()?;
        Ok(saved)
    }

    /// Requests a change, first via node `through`, and retries until it is applied. `meanwhile` runs during the first
    /// attempt.
    pub(crate) fn change_bank(
        &mut self,
        operation: Operation<'_>,
        through: u64,
        meanwhile: impl FnOnce(&mut Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut meanwhile = Some(meanwhile);
        let (mut callers, mut said) = (Vec::new(), String::new());
        for _ in 0..MAX_ATTEMPTS {
            let staff = self.staff()?;
            staff.operators += 1;
            let by = format!("operator-{}", staff.operators);
            let output = self.attempt(operation, through, &by, meanwhile.take())?;
            said = String::from_utf8_lossy(&output.stderr).into_owned();
            callers.push(by);
            let listed = self.read_changes()?.iter().any(|by| callers.contains(by));
            if listed || output.status.success() {
                return self.read_books();
            }
            self.stay(PAUSE)?;
        }
        let what = format!("{operation:?} was asked for {MAX_ATTEMPTS} times in vain: {said}");
        Err(Failure::Violation(what))
    }

    fn attempt(
        &mut self,
        operation: Operation<'_>,
        through: u64,
        by: &str,
        meanwhile: Option<impl FnOnce(&mut Self) -> Result<(), Failure>>,
    ) -> Result<Output, Failure> {
        let token = self.bank_token(by, Role::Deploy)?;
        let mut ids = self.awake();
        ids.sort_by_key(|id| *id != through);
        let mut command = self.cluster.command_line(&ids, &token);
        command.args(["-o", "json"]);
        let roll_back = |way| ["fsm", "rollback", BANK, way, "--yes"];
        let (what, saved) = match operation {
            Operation::Upgrade(plugin) => {
                command.args(["upgrade", BANK]).arg(self.plugin(plugin));
                ("bank upgrade", None)
            }
            Operation::RollBackCode => {
                command.args(roll_back("--code"));
                ("bank rollback", None)
            }
            Operation::RollBackByReplay => {
                command.args(roll_back("--replay"));
                ("bank replay", None)
            }
            Operation::Restore(saved) => {
                command.args(["snapshot", "restore", BANK, &saved.path]);
                ("bank restore", Some(saved.index))
            }
        };
        self.timeline
            .note(what, &format!("by {by} through n{through}"));
        let begin = self.timeline.now();
        command.stdin(Stdio::null());
        let child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let child = child.map_err(|error| Failure::harness("run coracle", error))?;
        // Wait on a thread, to record when the command exits instead of when the fault ends.
        let timeline = self.timeline.clone();
        let asked = std::thread::spawn(move || (child.wait_with_output(), timeline.now()));
        meanwhile.map_or(Ok(()), |meanwhile| meanwhile(self))?;
        self.eventually(what, |_| match asked.is_finished() {
            true => Ok(()),
            false => Err("it goes on".to_owned()),
        })?;
        let (output, end) = asked
            .join()
            .map_err(|_| Failure::harness("wait for coracle", "a thread has panicked"))?;
        let output = output.map_err(|error| Failure::harness("wait for coracle", error))?;
        let staff = self.staff()?;
        let restores = u64::from(saved.is_some());
        staff
            .signals
            .restores
            .fetch_add(restores, Ordering::Relaxed);
        staff.notebook.write(&Note::Asked(Asked {
            by: by.to_owned(),
            begin,
            end,
            saved,
            answer: answer(&output)?,
        }));
        Ok(output)
    }
}

fn answer(output: &Output) -> Result<Answer<()>, Failure> {
    if output.status.success() {
        let index = last_of(&output.stdout, "/index").and_then(|index| index.as_u64());
        let said = String::from_utf8_lossy(&output.stdout);
        let index = index.ok_or_else(|| Failure::harness("find the index of a change", said))?;
        return Ok(Answer::Done { index, value: () });
    }
    let word = |pointer| Some(last_of(&output.stderr, pointer)?.as_str()?.to_owned());
    let code = word("/error/problem/code").unwrap_or_else(|| output.status.to_string());
    Ok(match word("/error/outcome").as_deref() {
        Some("not_applied") => Answer::NotApplied { code },
        _ => Answer::Unknown { code },
    })
}

/// Returns the value at `pointer` in the last JSON line that has one.
fn last_of(lines: &[u8], pointer: &str) -> Option<Value> {
    lines.rsplit(|byte| *byte == b'\n').find_map(|line| {
        let document: Value = serde_json::from_slice(line).ok()?;
        document.pointer(pointer).cloned()
    })
}
