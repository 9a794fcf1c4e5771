//! What a guest controls in a schema change: its declaration, the stored catalog, and the result of a conversion.

use coracle_contract::catalog::CATALOG;
use coracle_contract::migration::{MigrationError, Target};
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

/// A plugin that gives the same result for every row.
#[derive(Debug)]
struct Constant(Vec<u8>);

impl Machine for Constant {
    fn call(&mut self, _: &Environment, _: &[u8], _: Origin) -> Result<Vec<Returned>, Fault> {
        Ok(vec![Returned {
            ending: Ending::Ok(self.0.clone().into()),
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

    fn snapshot(&mut self, _: &Environment, _: &mut dyn Sink) -> Result<(), Fault> {
        Ok(())
    }

    fn fuel_used(&self) -> u64 {
        0
    }
}

/// Returns whether the upgrade has succeeded.
fn upgrade([schema, entry, result]: &[Vec<u8>; 3]) -> bool {
    let Ok(schema) = Schema::decode(schema) else {
        return false;
    };
    let mut rows = Rows::default();
    rows.put(CATALOG, b"t", Row::new(0, entry), u64::MAX)
        .expect("the entry fits");
    rows.put("t", &[2], Row::new(1, b"7"), u64::MAX)
        .expect("the row fits");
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
    let restore = |_: &MachineSpec, _: &mut dyn Source| {
        Ok(Box::new(Constant(result.clone())) as Box<dyn Machine>)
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
    let seeds = [SCHEMA.as_bytes(), ENTRY.as_bytes(), RESULT].map(<[u8]>::to_vec);
    assert!(upgrade(&seeds));
    fuzz!(10_000, 200, |tape: &[u8]| {
        let mut tape = Tape::new(tape);
        upgrade(&seeds.clone().map(|seed| match tape.flag() {
            true => input(&mut tape, &[seed]),
            false => seed,
        }));
    });
}
