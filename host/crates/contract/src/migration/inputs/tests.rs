//! Upgrades in which the migration of `orders` copies other data.

use serde_json::json;

use super::*;
use crate::frame::Reader;
use crate::migration::converter::append;
use crate::migration::{self, CONVERT, MigrationStatus, Operation, Target, switch};
use crate::{
    Digest, Ending, Environment, Limits, Machine, MachineSpec, Origin, Reply, Returned, Schema,
    Sink, Source,
};

const ROWS: u8 = 10;

/// Reads `input` for each order. A converted row holds the time and the random stream of its conversion.
#[derive(Debug)]
struct Plugin {
    input: &'static str,
    rows: Rows,
    state: Vec<u8>,
}

impl Machine for Plugin {
    fn call(
        &mut self,
        environment: &Environment,
        frame: &[u8],
        origin: Origin,
    ) -> Result<Vec<Returned>, Fault> {
        // Skip the frame's count and length, the method, and the space, flags and version.
        let mut request = Reader::new(&frame[8 + CONVERT.len() + 6..]);
        if request.bytes().unwrap() == b"orders" {
            self.rows.note_read(self.input);
        }
        let mut reply = Vec::new();
        append(&mut reply, request.bytes().unwrap());
        append(&mut reply, &[environment.time as u8, origin.stream as u8]);
        Ok(vec![Returned {
            ending: Ending::Ok(reply.into()),
            needs_undo: false,
            effects: Vec::new(),
        }])
    }

    fn apply(&mut self, _: &Environment, _: &[u8]) -> Result<Vec<Reply>, Fault> {
        unreachable!("the plugin has methods")
    }

    fn query(&mut self, _: &Environment, _: &[u8]) -> Result<Reply, Fault> {
        unreachable!("a conversion makes no query")
    }

    fn snapshot(&mut self, _: &Environment, sink: &mut dyn Sink) -> Result<(), Fault> {
        sink.write(&self.state).map_err(Fault::Host)
    }

    fn rows(&self) -> Option<&Rows> {
        Some(&self.rows)
    }

    fn fuel_used(&self) -> u64 {
        0
    }
}

fn schema(version: u32) -> Schema {
    let declared = [("users", version), ("orders", version), ("notes", version), ("rates", 1)]
        .map(|(name, version)| json!({"name": name, "key": ["bytes"], "version": version, "migrates": true}));
    let marker = json!({"name": CONVERT, "kind": "table_conversion"});
    let schema = json!({"methods": [marker], "tables": {"sdk": "go", "declared": declared}});
    Schema::decode(schema.to_string().as_bytes()).unwrap()
}

/// Runs steps at the times 1 to 8 and the switch at time 9. The table `rates` and the field `fee` change just before
/// the times in `changes`. Returns the time of the earliest stored conversion of `users`, `orders` and `notes`.
fn upgrade(input: &'static str, changes: &[u64], tracks_from: u64) -> [u8; 3] {
    let (plugin, limits, mut rows) = (Digest([1; 32]), Limits::default(), Rows::default());
    let first = migration::plan(&rows, plugin, Some(&schema(1)), false).unwrap();
    switch::adopt(&mut rows, &first, &limits).unwrap();
    let tables = ["users", "orders", "notes"];
    for table in tables {
        (0..ROWS).for_each(|key| rows.put(table, &[key], Row::new(1, &[]), u64::MAX).unwrap());
    }
    let operation = Operation {
        id: 1,
        began: 0,
        plugin,
        is_rollback: false,
        dropped_fields: Vec::new(),
        request: Vec::new(),
    };
    assert!(migration::begin(&mut rows, operation));
    let spec = &MachineSpec {
        plugin,
        config: Vec::new(),
        limits,
        contract: String::new(),
        epoch: 1,
    };
    let restore = |_: &MachineSpec, source: &mut dyn Source| {
        let (rows, state) = (
            source.rows().unwrap().clone(),
            source.read(usize::MAX).unwrap(),
        );
        Ok(Box::new(Plugin { input, rows, state }) as Box<dyn Machine>)
    };
    let (schema, mut fee) = (schema(2), 0);
    for time in 1..=9 {
        if time >= tracks_from {
            track_inputs(&mut rows).unwrap();
        }
        if changes.contains(&time) {
            fee += 1;
            rows.put("rates", b"", Row::new(1, &[fee]), u64::MAX)
                .unwrap();
        }
        let state = json!({"fee": fee, "calls": time}).to_string();
        let environment = &Environment {
            index: time,
            time,
            seed: [0; 32],
        };
        let target = Target {
            spec,
            schema: Some(&schema),
            environment,
            is_rollback: false,
        };
        match time {
            9 => target
                .finish(&mut rows, state.as_bytes(), &restore, None)
                .unwrap(),
            _ => target
                .step(&mut rows, state.as_bytes(), &restore, 25)
                .unwrap(),
        };
    }
    assert_eq!((MigrationStatus::of(&rows), rows.internal_sum()), (None, 0));
    let mut streams = BTreeSet::new();
    tables.map(|table| {
        let times = (0..ROWS).map(|key| {
            let row = rows.get(table, &[key]).unwrap().unwrap();
            assert!(
                streams.insert(row.value().to_vec()),
                "two rows have the same random numbers"
            );
            row.value()[0]
        });
        times.min().unwrap()
    })
}

#[test]
fn only_a_table_whose_input_changes_is_converted_again() {
    for input in ["rates", ".state.fee"] {
        for (changes, time) in [
            (&[][..], 1),
            (&[4], 4),
            (&[2, 6], 6),
            (&[9], 9),
            (&[2, 3, 4], 9),
        ] {
            assert_eq!(
                upgrade(input, changes, 1),
                [1, time, 1],
                "{input}, {changes:?}"
            );
        }
    }
    for input in [".state", ".state.unsaved"] {
        assert_eq!(upgrade(input, &[], 1), [1, 9, 1], "{input}");
    }
}

#[test]
fn a_rewritten_table_and_its_reader_are_converted_at_the_same_time() {
    assert_eq!(upgrade("users", &[], 1), [9, 9, 1]);
    assert_eq!(upgrade("notes", &[], 1), [1, 9, 9]);
    assert_eq!(upgrade("orders", &[], 1), [1, 9, 1]);
    assert_eq!(upgrade("users", &[], 9), [9, 9, 9]);
}

#[test]
fn an_operation_keeps_the_earlier_rules_until_it_tracks_inputs() {
    assert_eq!(upgrade("rates", &[4], u64::MAX), [1, 1, 1]);
    assert_eq!(upgrade("rates", &[4], 6), [6, 6, 6]);
}

#[test]
fn the_checksum_of_a_field_covers_its_shared_objects() {
    let fields = r#"{"plain":1,"linked":{"~#ref":0}}"#;
    let mark = |value| json!({"~#state": 1, "shared": [[value]]});
    let before = StateChecksums::of(format!("{}\n{fields}", mark(1)).as_bytes()).fields;
    let after = StateChecksums::of(format!("{fields}\n{}", mark(2)).as_bytes()).fields;
    assert_eq!(before["plain"], after["plain"]);
    assert_ne!(before["linked"], after["linked"]);
    assert!(
        StateChecksums::of(fields.repeat(2).as_bytes())
            .fields
            .is_empty()
    );
}
