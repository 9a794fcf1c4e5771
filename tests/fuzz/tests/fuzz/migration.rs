//! What a guest controls in a schema change: its declaration, the stored catalog, its state, and a converted row.

use coracle_contract::catalog::CATALOG;
use coracle_contract::migration::{MigrationError, Operation, Target, begin, track_inputs};
use coracle_contract::rows::{Row, Rows};
use coracle_contract::{
    Digest, Ending, Environment, Fault, Limits, Machine, MachineSpec, Origin, Reply, Returned,
    Schema, Sink, Source,
};
use coracle_fuzz::{Tape, input};

const SCHEMA: &str = r#"{"methods":[{"name":"coracle_convert","kind":"table_conversion"}],
    "tables":{"sdk":"go","declared":[{"name":"t","key":["boolean"],"version":1,"type":{"type":"integer"},
    "indexes":[{"name":"a","unique":true,"encoding":"go"}]}]}}"#;
const ENTRY: &str = r#"{"key":["boolean"],"layouts":{"1":{"version":1,"type":{"type":"integer"}}},
    "indexes":{"b":{"unique":false,"version":1,"state":"filling"}}}"#;
const RESULT: &[u8] = b"\x01\0\0\0\x02\x01\0\0\0\x37\x02\0\0\0\x03\x02";
const STATE: &[u8] = br#"{"~#state":1,"shared":[[]]} {"fee":{"~#ref":0}}"#;

/// A plugin that reads its state, and gives the same result for every row.
#[derive(Debug)]
struct Constant {
    result: Vec<u8>,
    state: Vec<u8>,
    rows: Rows,
}

impl Machine for Constant {
    fn call(&mut self, _: &Environment, _: &[u8], _: Origin) -> Result<Vec<Returned>, Fault> {
        self.rows.note_read(".state.fee");
        Ok(vec![Returned {
            ending: Ending::Ok(self.result.clone().into()),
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

    fn fuel_used(&self) -> u64 {
        0
    }
}

/// Returns whether the upgrade has succeeded.
fn upgrade([schema, entry, result, state]: &[Vec<u8>; 4]) -> bool {
    let Ok(schema) = Schema::decode(schema) else {
        return false;
    };
    let mut rows = Rows::default();
    rows.put(CATALOG, b"t", Row::new(0, entry), u64::MAX)
        .expect("the entry fits");
    rows.put("t", &[2], Row::new(1, b"7"), u64::MAX)
        .expect("the row fits");
    let operation = Operation {
        id: 1,
        began: 0,
        plugin: Digest([1; 32]),
        is_rollback: false,
        dropped_fields: Vec::new(),
        request: Vec::new(),
    };
    begin(&mut rows, operation);
    track_inputs(&mut rows).expect("the rows are in memory");
    let target = Target {
        spec: &MachineSpec {
            plugin: Digest([1; 32]),
            config: Vec::new(),
            limits: Limits::default(),
            contract: String::new(),
            epoch: 1,
        },
        schema: Some(&schema),
        environment: &Environment {
            index: 1,
            time: 1,
            seed: [0; 32],
        },
        is_rollback: false,
    };
    let restore = |_: &MachineSpec, source: &mut dyn Source| {
        Ok(Box::new(Constant {
            result: result.clone(),
            state: state.clone(),
            rows: source.rows().cloned().unwrap_or_default(),
        }) as Box<dyn Machine>)
    };
    let finished = target.finish(&mut rows, &[], &restore, None);
    assert!(
        !matches!(finished, Err(MigrationError::Host(_))),
        "a guest halts the replica"
    );
    assert_eq!(rows.count("t"), 1);
    finished.is_ok()
}

#[test]
fn conversions() {
    let seeds = [SCHEMA.as_bytes(), ENTRY.as_bytes(), RESULT, STATE].map(<[u8]>::to_vec);
    assert!(upgrade(&seeds));
    fuzz!(10_000, 200, |tape: &[u8]| {
        let mut tape = Tape::new(tape);
        upgrade(&seeds.clone().map(|seed| match tape.flag() {
            true => input(&mut tape, &[seed]),
            false => seed,
        }));
    });
}
