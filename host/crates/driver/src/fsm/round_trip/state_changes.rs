//! Reports how another plugin changes a state, field by field, for upgrade plans and rollback options.
//!
//! SDKs refuse a state with an unknown field, and report its path on request. Plugins up to release 0.2.0 only mention
//! the field in free text, so each key that occurs in the refusal is tested. A key is an unknown field if the refusal
//! is the same for every value, and disappears with the key.

use std::collections::BTreeSet;

use coracle_contract::Digest;
use coracle_contract::catalog::Catalog;
use coracle_contract::migration::{Conversion, MigrationStatus, projected_bytes};
use coracle_contract::rows::Rows;
use coracle_proto::GroupId;

use super::super::difference_summary::DifferenceSummary;
use super::super::options::WorkerContext;
use super::super::shared::Published;
use super::super::stop::StopReason;
use super::fields;
use super::finding::{RoundTripError, Unverified};
use super::json::Json;
use super::mismatches::{self, Kind};
use super::trip::{RestoreContext, RoundTrip, fork};
use super::unknown::{self, Report};
use super::variants::{self, TooManyTypes};
use crate::rollback::Field;

/// The maximum number of fields that are listed or dropped.
const MAX_FIELDS: usize = 64;

/// One value of each JSON type, so that at least one fits any field that the plugin knows.
const PROBE_VALUES: [&[u8]; 5] = [b"0", b"\"\"", b"true", b"[]", b"{}"];

/// The changes that another plugin makes to a state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StateChanges {
    /// The fields that had to be dropped for the plugin to accept the state.
    pub dropped: Vec<Field>,
    /// The paths of other fields that the plugin does not write back.
    pub removed: Vec<String>,
    /// The paths of the fields that the plugin adds.
    pub added: Vec<String>,
    /// The values that the plugin changes, by path.
    pub changed: DifferenceSummary<String, String>,
    /// The size of the state. Each of the three sizes is `[before, after]`.
    pub state_bytes: [u64; 2],
    pub memory_bytes: [u64; 2],
    pub store_bytes: [u64; 2],
    /// The rows that the dry run had no fuel to convert. Unless this is 0, `store_bytes` is an estimate.
    pub unconverted_rows: u64,
    /// The catalog after the plugin has started.
    pub catalog: Catalog,
}

impl StateChanges {
    /// Records the differences. A field of a collection's items is listed once, under the first item. Fields beyond
    /// `MAX_FIELDS` count as changed values.
    fn compare(&mut self, given: &Json<'_>, written: &Json<'_>) {
        let mut seen = BTreeSet::new();
        mismatches::walk(given, written, &mut |gap| match gap.kind {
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
            // Ignore a change of order, because a hash set is written as a list in any order.
            Kind::Order => {}
        });
    }
}

/// Passes a copy of an fsm's state from one plugin to the next.
#[derive(Debug)]
pub struct StateRelay<'a> {
    trip: RoundTrip<'a>,
    setting: RestoreContext,
    state: Vec<u8>,
    memory_bytes: u64,
}

impl<'a> StateRelay<'a> {
    /// Starts from an fsm's current state. See [`RoundTrip::of_running`] for the arguments.
    ///
    /// # Errors
    /// Fails if the state cannot be saved.
    pub fn begin(
        mut trip: RoundTrip<'a>,
        context: &WorkerContext,
        (group, published): (GroupId, &Published),
        now: u64,
    ) -> Result<Self, RoundTripError> {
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

    /// Replaces the rows. Until a converted table is written, a rollback finds the rows from before the upgrade.
    pub fn set_rows(&mut self, rows: Option<Rows>) {
        self.trip.rows = rows;
    }

    /// Passes the state to a plugin, as an upgrade does.
    ///
    /// # Errors
    /// Fails if the plugin cannot restore the state or save it again.
    pub fn forward(&mut self, plugin: Digest) -> Result<StateChanges, RoundTripError> {
        self.setting.spec.plugin = plugin;
        let restored = self.trip.restore(vec![&self.state], &self.setting)?;
        let memory_bytes = [self.memory_bytes, restored.memory_bytes()];
        let rows = restored.rows().cloned();
        let written = self.trip.write(restored, &self.setting.environment)?;
        let store_bytes = [
            self.trip.rows.as_ref().map_or(0, Rows::bytes),
            rows.as_ref().map_or(0, projected_bytes),
        ];
        let catalog =
            Catalog::read(&mut rows.clone().unwrap_or_default()).map_err(StopReason::from)?;
        let status = rows.as_ref().and_then(MigrationStatus::of);
        self.trip.rows = rows;
        let mut handover = StateChanges {
            state_bytes: [self.state.len() as u64, written.len() as u64],
            memory_bytes,
            store_bytes,
            unconverted_rows: status.map_or(0, |status| status.remaining()),
            catalog,
            ..StateChanges::default()
        };
        if let Some((given, written)) = Json::read(&self.state).zip(Json::read(&written)) {
            handover.compare(&given, &written);
        }
        self.trip.held = written.capacity() as u64;
        (self.state, self.memory_bytes) = (written, memory_bytes[1]);
        Ok(handover)
    }

    /// Passes the state to an earlier plugin, dropping the fields that it does not know.
    ///
    /// # Errors
    /// Fails like `forward` if dropping fields does not resolve the error.
    pub fn back(mut self, plugin: Digest) -> Result<StateChanges, RoundTripError> {
        self.drop_unknown_fields(plugin)
    }

    /// Like [`back`](Self::back), but also lists a dropped field under `added` if the plugin knows that field in some
    /// items of a collection. Those items get the field's default, which `back` misses if the plugin omits defaults.
    /// A field whose items have too many types to test is listed too.
    ///
    /// # Errors
    /// Fails like `back`.
    pub fn back_checking_variants(
        mut self,
        plugin: Digest,
    ) -> Result<StateChanges, RoundTripError> {
        self.trip.held += self.state.len() as u64;
        let (state, rows) = (self.state.clone(), self.trip.rows.clone());
        let mut changes = self.drop_unknown_fields(plugin)?;
        if !changes.added.is_empty() {
            return Ok(changes);
        }
        // Account for the original state and its edited copy.
        self.trip.held += 2 * state.len() as u64;
        self.trip.rows = rows;
        let occurrences = match variants::representatives(&state, &changes.dropped) {
            Ok(occurrences) => occurrences,
            Err(TooManyTypes { field }) => {
                let field = &changes.dropped[field];
                changes.added.push(format!(
                    "possibly {field}, whose items are too varied to check"
                ));
                return Ok(changes);
            }
        };
        for occurrence in occurrences {
            let probe = fields::without_all_but(&state, &changes.dropped, occurrence.offset);
            match self.trip.restore(vec![&probe], &self.setting) {
                Ok(_) => {
                    changes
                        .added
                        .push(changes.dropped[occurrence.field].to_string());
                    break;
                }
                Err(RoundTripError::Failed(_)) => {}
                Err(other) => return Err(other),
            }
        }
        Ok(changes)
    }

    fn drop_unknown_fields(&mut self, plugin: Digest) -> Result<StateChanges, RoundTripError> {
        if let Conversion::Sample { is_rollback, .. } = &mut self.trip.conversion {
            *is_rollback = true;
        }
        // Account for the edited copy.
        self.trip.held += self.state.len() as u64;
        let (mut dropped, mut merged) = (Vec::new(), Vec::new());
        loop {
            let has_room =
                merged.len() < MAX_FIELDS && dropped.len() < MAX_FIELDS * unknown::MIN_MAP_KEYS;
            let call = match self.forward(plugin) {
                Err(RoundTripError::Failed(call)) if has_room => call,
                other => {
                    return other.map(|changes| StateChanges {
                        dropped: merged,
                        ..changes
                    });
                }
            };
            let field = self.unknown_field(&call.message)?;
            unknown::add(
                &mut dropped,
                field.ok_or(RoundTripError::Failed(call))?,
                &self.state,
            );
            self.state = fields::without(&self.state, &dropped);
            merged = unknown::merged(&dropped, &self.state);
        }
    }

    fn unknown_field(&mut self, refusal: &[u8]) -> Result<Option<Field>, RoundTripError> {
        let response = self.request_report()?;
        let Some(report) = Report::read(&response) else {
            return self.try_fields(refusal, &|name| count_mentions(refusal, name) > 0);
        };
        match (report.field(&self.state), report.name) {
            // The author's migration code moved the field before the SDK saw it.
            (None, Some(reported)) => self.try_fields(refusal, &|name| name == reported),
            (field, _) => Ok(field),
        }
    }

    /// Asks the plugin for a structured refusal. Log entries never use this setting, so outcomes keep their text.
    fn request_report(&mut self) -> Result<Vec<u8>, RoundTripError> {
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
    ) -> Result<Option<Field>, RoundTripError> {
        'fields: for field in fields::find_by_name(&self.state, wanted) {
            let name = field
                .0
                .last()
                .and_then(Option::as_deref)
                .unwrap_or_default();
            // The next refusal may concern the same name elsewhere. More mentions of the name mean that the field is
            // required.
            let without = self.refusal_with(&field, None)?;
            if without == refusal || count_mentions(&without, name) > count_mentions(refusal, name)
            {
                continue;
            }
            for value in PROBE_VALUES {
                if self.refusal_with(&field, Some(value))? != refusal {
                    continue 'fields;
                }
            }
            return Ok(Some(field));
        }
        Ok(None)
    }

    /// Returns the plugin's refusal when the field is set to `value` or removed. It is empty if the plugin accepts.
    fn refusal_with(
        &mut self,
        field: &Field,
        value: Option<&[u8]>,
    ) -> Result<Vec<u8>, RoundTripError> {
        let state = fields::replace_fields(&self.state, std::slice::from_ref(field), value);
        refusal_of(self.trip.restore(vec![&state], &self.setting).map(drop))
    }
}

fn refusal_of(restored: Result<(), RoundTripError>) -> Result<Vec<u8>, RoundTripError> {
    match restored {
        Err(RoundTripError::Failed(call)) => Ok(call.message),
        other => other.map(|()| Vec::new()),
    }
}

/// Counts the whole-word occurrences of `name` in `text`.
fn count_mentions(text: &[u8], name: &[u8]) -> usize {
    let is_letter = |at: usize| {
        text.get(at)
            .is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
    };
    let places = text.windows(name.len().max(1)).enumerate();
    places
        .filter(|(at, window)| {
            *window == name && !is_letter(at.wrapping_sub(1)) && !is_letter(at + name.len())
        })
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_that_no_list_has_room_for_count_as_values() {
        let members = (0..MAX_FIELDS + 3).map(|number| format!(r#""f{number}":1"#));
        let given = format!("{{{}}}", Vec::from_iter(members).join(","));
        let [given, written] =
            [given.as_str(), "{}"].map(|text| Json::read(text.as_bytes()).unwrap());
        let mut handover = StateChanges::default();
        handover.compare(&given, &written);
        assert_eq!(handover.removed.len(), MAX_FIELDS);
        assert_eq!(handover.changed.count, 3);
        assert_eq!(handover.changed.examples[0].at, format!("/f{MAX_FIELDS}"));
    }
}
