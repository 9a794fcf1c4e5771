//! What becomes of a state in another plugin, field by field: for the plan of an upgrade, and for the way back.
//!
//! SDKs refuse a state with a field that their build lacks, and report its path if they are asked. Plugins of release 0.2.0
//! and before only name it in words of their own. For those, each key that occurs in the refusal is tried. It is an unknown
//! field if the refusal is the same whatever its value is, and goes with it.

use std::collections::BTreeSet;

use coracle_contract::Digest;
use coracle_contract::catalog::Catalog;
use coracle_contract::migration::{Conversion, MigrationStatus, projected_bytes};
use coracle_contract::rows::Rows;
use coracle_proto::GroupId;

use super::super::options::WorkerContext;
use super::super::shared::Published;
use super::super::stop::Stop;
use super::super::tally::Tally;
use super::fields;
use super::finding::{Objection, Unverified};
use super::gaps::{self, Kind};
use super::json::Json;
use super::trip::{RoundTrip, Setting, fork};
use super::unknown::{self, Report};
use crate::rollback::Field;

/// Fields that are named in one list, or dropped.
const MAX_FIELDS: usize = 64;

/// One of each type, so that one of them fits a field that the plugin does have.
const VALUES: [&[u8]; 5] = [b"0", b"\"\"", b"true", b"[]", b"{}"];

/// What another plugin has made of a state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Handover {
    /// Fields without which alone it takes the state.
    pub dropped: Vec<Field>,
    /// The paths of further fields that it does not write again.
    pub removed: Vec<String>,
    /// The paths of those that it writes and was not given.
    pub added: Vec<String>,
    /// The values that it writes otherwise, by their paths.
    pub changed: Tally<String, String>,
    /// Before and after, like the next two.
    pub state_bytes: [u64; 2],
    pub memory_bytes: [u64; 2],
    pub store_bytes: [u64; 2],
    /// The rows that the rehearsal had no fuel to convert. Unless this is 0, `store_bytes` is an estimate.
    pub unconverted_rows: u64,
    /// The catalog after the plugin has started.
    pub catalog: Catalog,
}

impl Handover {
    /// A field of the items of a collection is named once, by the first item. One that its list has no room for counts as a value.
    fn compare(&mut self, given: &Json<'_>, written: &Json<'_>) {
        let mut seen = BTreeSet::new();
        gaps::walk(given, written, &mut |gap| match gap.kind {
            Kind::Member(field) => {
                let is_new = gap.values[0].is_none();
                if seen.contains(&(is_new, field)) {
                    return;
                }
                let paths = if is_new {
                    &mut self.added
                } else {
                    &mut self.removed
                };
                if paths.len() < MAX_FIELDS {
                    seen.insert((is_new, field));
                    paths.push(gap.path.to_owned());
                } else {
                    gap.count_in(&mut self.changed);
                }
            }
            Kind::Value | Kind::Uncompared => gap.count_in(&mut self.changed),
            // A hash set is written as a list, in any order.
            Kind::Order => {}
        });
    }
}

/// The state of an fsm on its way from one plugin to the next.
#[derive(Debug)]
pub struct Relay<'a> {
    trip: RoundTrip<'a>,
    setting: Setting,
    state: Vec<u8>,
    memory_bytes: u64,
}

impl<'a> Relay<'a> {
    /// Begins with the state that an fsm has now. The arguments are those of [`RoundTrip::of_running`].
    ///
    /// # Errors
    /// If the state cannot be written.
    pub fn begin(
        mut trip: RoundTrip<'a>,
        context: &WorkerContext,
        (group, published): (GroupId, &Published),
        now: u64,
    ) -> Result<Self, Objection> {
        let mut target = published.target_for_fork();
        let base = target.base.clone().ok_or(Unverified::NotRunning)?;
        let forked = fork(context, group, &base, &mut target);
        let fork = forked.map_err(|error| error.unexpected(target.applied))?;
        trip.rows = fork.rows().cloned();
        let mut environment = fork.environment(now);
        environment.index += 1;
        Ok(Self {
            memory_bytes: fork.memory_bytes(),
            state: trip.write(fork, &environment)?,
            setting: trip.setting(&base.spec, environment),
            trip,
        })
    }

    /// The rows that the next plugin would get.
    pub fn rows(&self) -> Option<&Rows> {
        self.trip.rows.as_ref()
    }

    /// Takes these rows instead. Until a converted table is written, a rollback finds the rows from before the upgrade.
    pub fn set_rows(&mut self, rows: Option<Rows>) {
        self.trip.rows = rows;
    }

    /// Hands the state to a plugin, as an upgrade does.
    ///
    /// # Errors
    /// If that cannot read it, or not write it again.
    pub fn forward(&mut self, plugin: Digest) -> Result<Handover, Objection> {
        self.setting.spec.plugin = plugin;
        let restored = self.trip.restore(vec![&self.state], &self.setting)?;
        let memory_bytes = [self.memory_bytes, restored.memory_bytes()];
        let rows = restored.rows().cloned();
        let written = self.trip.write(restored, &self.setting.environment)?;
        let store_bytes = [
            self.trip.rows.as_ref().map_or(0, Rows::bytes),
            rows.as_ref().map_or(0, projected_bytes),
        ];
        let catalog = Catalog::read(&mut rows.clone().unwrap_or_default()).map_err(Stop::from)?;
        let status = rows.as_ref().and_then(MigrationStatus::of);
        self.trip.rows = rows;
        let mut handover = Handover {
            state_bytes: [self.state.len() as u64, written.len() as u64],
            memory_bytes,
            store_bytes,
            unconverted_rows: status.map_or(0, |status| status.remaining()),
            catalog,
            ..Handover::default()
        };
        if let Some((given, written)) = Json::read(&self.state).zip(Json::read(&written)) {
            handover.compare(&given, &written);
        }
        self.trip.held = written.capacity() as u64;
        (self.state, self.memory_bytes) = (written, memory_bytes[1]);
        Ok(handover)
    }

    /// Hands the state to an earlier plugin, without the fields that this does not know.
    ///
    /// # Errors
    /// Also if it refuses the state for another reason.
    pub fn back(mut self, plugin: Digest) -> Result<Handover, Objection> {
        if let Conversion::Sample { is_rollback, .. } = &mut self.trip.conversion {
            *is_rollback = true;
        }
        // For the copy that is edited.
        self.trip.held += self.state.len() as u64;
        let (mut dropped, mut merged) = (Vec::new(), Vec::new());
        loop {
            let has_room =
                merged.len() < MAX_FIELDS && dropped.len() < MAX_FIELDS * unknown::KEYS_OF_A_MAP;
            let call = match self.forward(plugin) {
                Err(Objection::Failed(call)) if has_room => call,
                other => {
                    return other.map(|it| Handover {
                        dropped: merged,
                        ..it
                    });
                }
            };
            let field = self.unknown_field(&call.message)?;
            unknown::add(
                &mut dropped,
                field.ok_or(Objection::Failed(call))?,
                &self.state,
            );
            self.state = fields::without(&self.state, &dropped);
            merged = unknown::merged(&dropped, &self.state);
        }
    }

    fn unknown_field(&mut self, refusal: &[u8]) -> Result<Option<Field>, Objection> {
        let asked = self.ask()?;
        let Some(report) = Report::read(&asked) else {
            return self.try_fields(refusal, &|name| mentions(refusal, name) > 0);
        };
        match (report.field(&self.state), report.name) {
            // A migration of the author's has moved it before the SDK saw it.
            (None, Some(reported)) => self.try_fields(refusal, &|name| name == reported),
            (field, _) => Ok(field),
        }
    }

    /// The plugin's refusal if it is asked for a report. No entry has that setting, so outcomes keep their words.
    fn ask(&mut self) -> Result<Vec<u8>, Objection> {
        let mut spec = self.setting.spec.clone();
        spec.config.push((unknown::SETTING.into(), "1".into()));
        spec.config.sort();
        let setting = self.trip.setting(&spec, self.setting.environment);
        refusal_of(self.trip.restore(vec![&self.state], &setting).map(drop))
    }

    /// The first field with a name that is `wanted`, and whose value makes no difference to the refusal.
    fn try_fields(
        &mut self,
        refusal: &[u8],
        wanted: &dyn Fn(&[u8]) -> bool,
    ) -> Result<Option<Field>, Objection> {
        'fields: for field in fields::named(&self.state, wanted) {
            let name = field
                .0
                .last()
                .and_then(Option::as_deref)
                .unwrap_or_default();
            // The next refusal may be of the same name in another place. If the name is said more often, it is missed.
            let without = self.refusal_with(&field, None)?;
            if without == refusal || mentions(&without, name) > mentions(refusal, name) {
                continue;
            }
            for value in VALUES {
                if self.refusal_with(&field, Some(value))? != refusal {
                    continue 'fields;
                }
            }
            return Ok(Some(field));
        }
        Ok(None)
    }

    /// The plugin's words if the field has this value, or is missing. Empty if it has none.
    fn refusal_with(&mut self, field: &Field, value: Option<&[u8]>) -> Result<Vec<u8>, Objection> {
        let state = fields::edited(&self.state, std::slice::from_ref(field), value);
        refusal_of(self.trip.restore(vec![&state], &self.setting).map(drop))
    }
}

fn refusal_of(restored: Result<(), Objection>) -> Result<Vec<u8>, Objection> {
    match restored {
        Err(Objection::Failed(call)) => Ok(call.message),
        other => other.map(|()| Vec::new()),
    }
}

/// How often a name stands in a text, other than as a part of a word.
fn mentions(text: &[u8], name: &[u8]) -> usize {
    let is_letter = |at: usize| {
        text.get(at)
            .is_some_and(|it| it.is_ascii_alphanumeric() || *it == b'_')
    };
    let places = text.windows(name.len().max(1)).enumerate();
    places
        .filter(|(at, it)| {
            *it == name && !is_letter(at.wrapping_sub(1)) && !is_letter(at + name.len())
        })
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_that_no_list_has_room_for_count_as_values() {
        let members = (0..MAX_FIELDS + 3).map(|it| format!(r#""f{it}":1"#));
        let given = format!("{{{}}}", Vec::from_iter(members).join(","));
        let [given, written] = [given.as_str(), "{}"].map(|it| Json::read(it.as_bytes()).unwrap());
        let mut handover = Handover::default();
        handover.compare(&given, &written);
        assert_eq!(handover.removed.len(), MAX_FIELDS);
        assert_eq!(handover.changed.count, 3);
        assert_eq!(handover.changed.examples[0].at, format!("/f{MAX_FIELDS}"));
    }
}
