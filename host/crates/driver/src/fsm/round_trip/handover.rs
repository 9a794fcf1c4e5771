//! What becomes of a state in another plugin, field by field: for the plan of an upgrade, and for the way back.
//!
//! SDKs refuse a state with a field that their build lacks, and name it in words of their own. So each key that occurs in
//! such a refusal is tried. It is an unknown field if the refusal is the same whatever its value is, and goes with it.

use std::collections::BTreeSet;

use coracle_contract::Digest;
use coracle_proto::GroupId;

use super::super::options::WorkerContext;
use super::super::shared::Published;
use super::difference;
use super::fields;
use super::finding::{Objection, Unverified};
use super::json::Json;
use super::trip::{RoundTrip, Setting, fork};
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
    /// Before and after, like the next.
    pub state_bytes: [u64; 2],
    pub memory_bytes: [u64; 2],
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
        let mut target = published.without_twin();
        let base = target.base.clone().ok_or(Unverified::NotRunning)?;
        let forked = fork(context, group, &base, &mut target);
        let fork = forked.map_err(|trouble| trouble.unexpected(target.applied))?;
        let mut environment = fork.environment(now);
        environment.index += 1;
        Ok(Self {
            memory_bytes: fork.memory_bytes(),
            state: trip.write(fork, &environment)?,
            setting: trip.setting(&base.spec, environment),
            trip,
        })
    }

    /// Hands the state to a plugin, as an upgrade does.
    ///
    /// # Errors
    /// If that cannot read it, or not write it again.
    pub fn forward(&mut self, plugin: Digest) -> Result<Handover, Objection> {
        self.setting.spec.plugin = plugin;
        let restored = self.trip.restore(vec![&self.state], &self.setting)?;
        let memory_bytes = [self.memory_bytes, restored.memory_bytes()];
        let written = self.trip.write(restored, &self.setting.environment)?;
        let mut handover = Handover {
            state_bytes: [self.state.len() as u64, written.len() as u64],
            memory_bytes,
            ..Handover::default()
        };
        if let Some((given, written)) = Json::read(&self.state).zip(Json::read(&written)) {
            (handover.removed, handover.added) =
                (lacking(&given, &written), lacking(&written, &given));
        }
        self.trip.held = written.capacity() as u64;
        (self.state, self.memory_bytes) = (written, memory_bytes[1]);
        Ok(handover)
    }

    /// The same, without the fields that the plugin does not know.
    ///
    /// # Errors
    /// Also if it refuses the state for another reason.
    pub fn back(mut self, plugin: Digest) -> Result<Handover, Objection> {
        // For the copy that is edited.
        self.trip.held += self.state.len() as u64;
        let mut dropped = Vec::new();
        loop {
            let call = match self.forward(plugin) {
                Err(Objection::Failed(call)) if dropped.len() < MAX_FIELDS => call,
                other => return other.map(|it| Handover { dropped, ..it }),
            };
            let field = self.unknown_field(&call.message)?;
            let field = [field.ok_or(Objection::Failed(call))?];
            self.state = fields::without(&self.state, &field);
            dropped.extend(field);
        }
    }

    fn unknown_field(&mut self, refusal: &[u8]) -> Result<Option<Field>, Objection> {
        'fields: for field in fields::named(&self.state, &|name| mentions(refusal, name) > 0) {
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
        match self.trip.restore(vec![&state], &self.setting) {
            Err(Objection::Failed(call)) => Ok(call.message),
            other => other.map(|_| Vec::new()),
        }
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

/// The paths of the first members that the second state lacks, one for each name and depth.
fn lacking(first: &Json<'_>, second: &Json<'_>) -> Vec<String> {
    let (mut paths, mut seen) = (Vec::new(), BTreeSet::new());
    difference::find(first, second, |it| {
        if seen.insert((it.steps, &first.bytes[it.lost?])) {
            paths.push(it.path);
        }
        (paths.len() == MAX_FIELDS).then_some(())
    });
    paths
}
