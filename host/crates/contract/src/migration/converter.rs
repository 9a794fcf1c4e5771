//! A temporary instance of the new plugin, which converts one row in each call.
//!
//! A value that is *part of the semantics* affects replicated results, so it must be the same on all nodes and in all
//! releases. *Fuel* is a deterministic measure of the instructions that a plugin executes.

use std::collections::BTreeSet;

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use super::inputs::{self, StateChecksums};
use super::start::{Conversion, SavedState};
use super::{MigrationError, Target};
use crate::catalog::Job;
use crate::frame::Reader;
use crate::rows::{MAX_VALUE_BYTES, ReadLog, Row, Rows};
use crate::{
    Ending, Environment, Fault, FrameError, Machine, MachineSpec, Origin, Sink, Source,
    write_commands,
};

/// The command that makes a plugin convert a row.
pub const CONVERT: &str = "coracle_convert";

const DROPS_UNKNOWN_FIELDS: u8 = 1;
const HAS_FORMER_KEY: u8 = 2;

/// A conversion decodes and encodes a row several times, so it gets this multiple of `command_fuel`. Like the next
/// constants, it is part of the semantics.
const ROW_FUEL_FACTOR: u64 = 8;

/// The fuel charged for the host's work per row and per byte.
pub(super) const HOST_ROW_FUEL: u64 = 100_000;
const HOST_BYTE_FUEL: u64 = 64;

/// Enough for the largest row with the most index entries.
const REPLY_BYTES: u64 = 2 * MAX_VALUE_BYTES as u64;

/// Starts an instance of the new plugin by `restore`.
pub type Restore<'a> = &'a dyn Fn(&MachineSpec, &mut dyn Source) -> Result<Box<dyn Machine>, Fault>;

#[derive(Debug)]
pub(super) struct Converter<'a> {
    target: &'a Target<'a>,
    machine: Box<dyn Machine>,
    /// The calls so far in this log entry. Each call has its own stream of random numbers.
    pub(super) calls: u32,
    host_fuel: u64,
    /// The hashes of the state and of the rows before the first migration ran.
    before_migrations: Option<(u64, u64)>,
    read_log: ReadLog,
    /// The table whose conversions have read other data, and the names of that data.
    pub(super) inputs: Option<(String, BTreeSet<String>)>,
    state_checksums: Option<StateChecksums>,
}

/// A row in the new schema.
#[derive(Debug)]
pub(super) struct Converted {
    pub(super) key: Bytes,
    pub(super) value: Bytes,
    /// The row's entry in each declared index.
    pub(super) entries: Vec<Bytes>,
}

impl<'a> Converter<'a> {
    pub(super) fn start(
        target: &'a Target<'a>,
        state: &[u8],
        mut view: Rows,
        calls: u32,
        restore: Restore<'_>,
    ) -> Result<Self, MigrationError> {
        let mut spec = target.spec.clone();
        let limits = &mut spec.limits;
        limits.command_fuel = limits.command_fuel.saturating_mul(ROW_FUEL_FACTOR);
        limits.reply_bytes = limits.reply_bytes.max(REPLY_BYTES);
        limits.group_reply_bytes = limits.group_reply_bytes.max(REPLY_BYTES);
        let read_log = match inputs::is_tracking(&view) {
            true => view.log_reads(),
            false => ReadLog::default(),
        };
        let machine = restore(&spec, &mut SavedState::new(state, &view, Conversion::Skip));
        Ok(Self {
            target,
            machine: machine?,
            calls,
            host_fuel: HOST_BYTE_FUEL * state.len() as u64,
            before_migrations: None,
            read_log,
            inputs: None,
            state_checksums: None,
        })
    }

    /// An instance may cache what it has read, so the inputs of a second table would be incomplete.
    pub(super) fn can_convert(&self, job: &Job) -> bool {
        self.inputs
            .as_ref()
            .is_none_or(|(table, _)| *table == job.table.name)
    }

    pub(super) fn rows(&self) -> Option<&Rows> {
        self.machine.rows()
    }

    pub(super) fn state_checksums(&mut self) -> Result<&StateChecksums, Fault> {
        let checksums = if let Some(known) = self.state_checksums.take() {
            known
        } else {
            let mut state = BufferSink(Vec::new());
            self.machine.snapshot(self.target.environment, &mut state)?;
            self.host_fuel += HOST_BYTE_FUEL * state.0.len() as u64;
            StateChecksums::of(&state.0)
        };
        Ok(self.state_checksums.insert(checksums))
    }

    pub(super) fn fuel_used(&self) -> u64 {
        self.machine.fuel_used().saturating_add(self.host_fuel)
    }

    pub(super) fn convert(
        &mut self,
        job: &Job,
        key: &[u8],
        row: &Row,
    ) -> Result<Converted, MigrationError> {
        let version = job.versions.get(&row.version());
        let version =
            *version.ok_or_else(|| MigrationError::refusal("its layout is not in the catalog"))?;
        if version < job.table.version && self.before_migrations.is_none() {
            self.before_migrations = Some(self.hashes()?);
        }
        let flags = (u8::from(self.target.is_rollback) * DROPS_UNKNOWN_FIELDS)
            | (u8::from(job.changes_keys) * HAS_FORMER_KEY);
        let mut command = [CONVERT.as_bytes(), &[b' ', flags], &version.to_le_bytes()].concat();
        for part in [job.table.name.as_bytes(), key, row.value()] {
            append(&mut command, part);
        }
        // Reads by `restore` and `snapshot` are not inputs.
        self.read_log.set(self.inputs.take().unwrap_or_default().1);
        let reply = call_as_timer(
            &mut *self.machine,
            self.target.environment,
            self.calls,
            &command,
        )?;
        let names = self.read_log.take();
        self.inputs = (!names.is_empty()).then(|| (job.table.name.clone(), names));
        self.calls = self.calls.wrapping_add(1);
        self.host_fuel += HOST_ROW_FUEL + HOST_BYTE_FUEL * (command.len() + reply.len()) as u64;
        let converted = Converted::decode(&reply, job.table.indexes.len())
            .ok()
            .filter(|converted| {
                (job.changes_keys || converted.key == key)
                    && converted
                        .entries
                        .iter()
                        .all(|entry| entry.ends_with(&converted.key))
            });
        converted.ok_or_else(|| {
            MigrationError::refusal(format!(
                "the result of `{CONVERT}` is malformed: update the plugin's SDK"
            ))
        })
    }

    /// Returns the fuel used. Fails if a migration has changed something that is lost with this instance.
    pub(super) fn end(mut self) -> Result<u64, MigrationError> {
        match self.before_migrations.take() {
            Some(before) if before != self.hashes()? => Err(MigrationError::refusal(
                "a table's migration changes the machine's state or other rows, and these changes would be lost: only \
                 return the new row, and make other changes in a command",
            )),
            _ => Ok(self.fuel_used()),
        }
    }

    fn hashes(&mut self) -> Result<(u64, u64), Fault> {
        let mut state = HashingSink(Xxh3::new());
        self.machine.snapshot(self.target.environment, &mut state)?;
        Ok((state.0.digest(), self.machine.rows().map_or(0, Rows::sum)))
    }
}

impl Converted {
    fn decode(reply: &Bytes, indexes: usize) -> Result<Self, FrameError> {
        let mut reader = Reader::new(reply);
        let mut next = || reader.bytes().map(|bytes| reply.slice_ref(bytes));
        let (key, value) = (next()?, next()?);
        let entries = (0..indexes).map(|_| next()).collect::<Result<_, _>>()?;
        reader.end().map(|()| Self {
            key,
            value,
            entries,
        })
    }
}

/// The fsm's `snapshot_bytes` limits the size of this buffer.
struct BufferSink(Vec<u8>);

impl Sink for BufferSink {
    fn write(&mut self, chunk: &[u8]) -> Result<(), String> {
        self.0
            .try_reserve(chunk.len())
            .map_err(|error| error.to_string())?;
        self.0.extend(chunk);
        Ok(())
    }
}

struct HashingSink(Xxh3);

impl Sink for HashingSink {
    fn write(&mut self, chunk: &[u8]) -> Result<(), String> {
        self.0.update(chunk);
        Ok(())
    }
}

/// Calls a timer method, which clients cannot call, and returns its result. Discards the call's effects.
pub(super) fn call_as_timer(
    machine: &mut dyn Machine,
    environment: &Environment,
    stream: u32,
    command: &[u8],
) -> Result<Bytes, MigrationError> {
    let mut frame = Vec::new();
    write_commands(&mut frame, std::iter::once(command));
    let mut returned = machine.call(
        environment,
        &frame,
        Origin::of_timer(stream, environment.time.max(1)),
    )?;
    match returned.pop().map(|returned| returned.ending) {
        Some(Ending::Ok(reply)) => Ok(reply),
        Some(Ending::Refused(reason) | Ending::BadCall(reason)) => {
            Err(MigrationError::refusal(String::from_utf8_lossy(&reason)))
        }
        Some(Ending::NotYet(_)) | None => Err(MigrationError::refusal(
            "a migration cannot wait for an event",
        )),
    }
}

/// Appends a length-prefixed byte string.
pub(super) fn append(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend((bytes.len() as u32).to_le_bytes());
    out.extend(bytes);
}
