//! Passes a value along each path of the matrix. See ../README.md.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::{Duration, SystemTime};

use coracle_guest::messages::Answer;
use coracle_guest::{Table, methods};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Colour {
    Red,
    Green,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Line {
    sku: String,
    count: i64,
}

macro_rules! sample {
    ($($field:ident: $Type:ty,)+) => {
        #[derive(Debug, Clone, Serialize, Deserialize)]
        struct Sample {
            $(#[serde(skip_serializing_if = "Option::is_none")] $field: Option<$Type>,)+
        }
    };
}

sample! {
    text: String,
    flag: bool,
    integer: i64,
    big: i128,
    real: f64,
    blob: Vec<u8>,
    time: chrono::DateTime<chrono::FixedOffset>,
    instant: SystemTime,
    duration: Duration,
    day: chrono::NaiveDate,
    amount: rust_decimal::Decimal,
    uuid: uuid::Uuid,
    colour: Colour,
    reals: Vec<f64>,
    tags: HashSet<String>,
    pair: (i64, i64),
    counts: HashMap<String, i64>,
    names: BTreeMap<i64, String>,
    line: Line,
    buffer: serde_bytes::ByteBuf,
    waits: BTreeMap<Duration, i64>,
}

methods! {
    pub struct Values { rows: Table<i64, Sample> }

    impl Values {
        #[command]
        fn echo(&mut self, value: Sample, context: &Context) -> Sample {
            context.emit("value/echo", &value);
            value
        }

        #[command]
        fn store(&mut self, value: Sample) {
            self.rows.insert(1, value);
        }

        #[command]
        fn load(&mut self) -> Sample {
            Sample::clone(&self.rows.get(&1).expect("a stored row"))
        }

        #[command]
        fn schedule(&mut self, value: Sample, seconds: f64, context: &Context) {
            context.after(seconds, "ring", [value]);
        }

        #[command]
        fn unschedule(&mut self, value: Sample, context: &Context) {
            context.cancel("ring", [value]);
        }

        #[timer]
        fn ring(&mut self, value: Sample, context: &Context) {
            context.emit("value/timer", value);
        }

        #[command]
        fn forward(&mut self, value: Sample, link: String, context: &Context) {
            context.send(&link, "echo", BTreeMap::from([("value", &value)])).then("answered", [&value]);
        }

        #[timer]
        fn answered(&mut self, value: Sample, answer: Answer, context: &Context) {
            context.emit("value/callback", value);
            match answer.parse_result::<Sample>() {
                _ if !answer.is_ok() => context.emit("refused", &answer.reason),
                Ok(result) => context.emit("value/answer", result),
                Err(error) => context.emit("refused", error.to_string()),
            }
        }
    }

    events { "value/": Sample, "refused": String }
}
