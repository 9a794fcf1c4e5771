//! Does what the cases ask of it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle_guest::messages::{Answer, json};
use coracle_guest::{Refusal, Table, Value, Wait, methods};
use serde::{Deserialize, Serialize};

const MILLISECOND: u64 = 1_000_000;

fn finish(end: &str, text: &str) -> Result<(), Refusal> {
    match end {
        "refuse" => Err(format!("no {text}").into()),
        "wait" => Err(Wait("later").into()),
        "trap" => panic!("{text}"),
        _ => Ok(()),
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Item {
    owner: String,
    rank: i64,
    code: Option<String>,
    text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Level {
    Low,
    High,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Visit {
    name: String,
    level: Level,
    day: String,
    at: SystemTime,
    id: String,
}

impl Visit {
    fn key(&self) -> (Level, String, SystemTime, String) {
        (self.level, self.day.clone(), self.at, self.id.clone())
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Change {
    op: String,
    key: String,
    owner: String,
    rank: i64,
    code: Option<String>,
    size: usize,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Price {
    // if version 1
    #[serde(rename = "euros")]
    // else
    // #[serde(rename = "cents")]
    // end
    amount: i64,
}

// if version 1
// else
// fn to_cents(_version: u32, row: coracle_guest::table::OldRow) -> Result<Price, coracle_guest::Error> {
//     let euros = row.read::<std::collections::BTreeMap<String, i64>>()?["euros"];
//     assert!(euros >= 0, "negative price");
//     Ok(Price { amount: 100 * euros })
// }
// end

methods! {
    pub struct Bell {
        noted: Vec<String>,
        planned: u64,
        members: usize,
        mode: String,
        #[index(level)]
        #[index(day)]
        #[index(at)]
        #[index(id)]
        visits: Table<(Level, String, SystemTime, String), Visit>,
        seats: Table<(String, i64), i64>,
        #[index(owner, rank)]
        #[unique(code)]
        // if version 1
        items: Table<String, Item>,
        prices: Table<i64, Price>,
        rekeyed: Table<u64, i64>,
        retyped: Table<u64, i64>,
        moved: std::collections::BTreeMap<u64, i64>,
        dropped: Table<u64, i64>,
        forgotten: Table<u64, i64>,
        // else
        // #[index(rank)]
        // items: Table<String, Item>,
        // #[version(2, to_cents)]
        // prices: Table<i64, Price>,
        // rekeyed: Table<String, i64>,
        // retyped: Table<u64, String>,
        // moved: Table<u64, i64>,
        // dropped: coracle_guest::table::DroppedTable,
        // end
    }

    impl Bell {
        fn finish_unless_repaired(&self, end: &str) -> Result<(), Refusal> {
            finish(if self.mode == "repaired" { "" } else { end }, end)
        }

        #[timer]
        fn on_members(&mut self, voters: Vec<u64>, context: &Context) {
            self.members = voters.len();
            context.emit("members", self.members);
        }

        #[command]
        fn note(&mut self, text: String, end: String = String::new(), context: &Context) -> Result<usize, Refusal> {
            self.noted.push(text.clone());
            context.emit(format!("note/{text}"), context.caller());
            context.after(3600, "ring", [&text]);
            finish(&end, &text).map(|()| self.noted.len())
        }

        #[command]
        fn plan(&mut self, names: Vec<String>, millis: Vec<i32>, context: &Context) {
            self.planned = context.time();
            for (name, delay) in names.iter().zip(millis) {
                match delay {
                    ..0 => context.cancel("ring", [name]),
                    _ => context.after(f64::from(delay) / 1000.0, "ring", [name]),
                }
            }
        }

        #[timer]
        fn ring(&mut self, name: String, context: &Context) -> Result<(), Refusal> {
            let due = context.due().expect("a timer calls");
            self.noted.push(format!("{name}{}", context.caller().unwrap_or_default()));
            context.emit(format!("rung/{name}"), (due - self.planned) / MILLISECOND);
            if name == "again" {
                context.at(due + 50 * MILLISECOND, "ring", ["echo"]);
            }
            self.finish_unless_repaired(&name)
        }

        #[query]
        fn notes(&self) -> Vec<String> {
            self.noted.clone()
        }

        #[query]
        fn voters(&self) -> usize {
            self.members
        }

        #[query]
        fn about(&self, key: String, context: &Context) -> Result<Vec<String>, Refusal> {
            if key == "emit" {
                context.emit("asked", ());
            }
            finish(&key, "key")?;
            Ok([context.config(&key), context.caller()].map(Option::unwrap_or_default).into())
        }

        #[command]
        fn write(&mut self, changes: Vec<Change>, end: String = String::new()) -> Result<u64, Refusal> {
            self.noted.push("write".into());
            for Change { op, key, owner, rank, code, size } in changes {
                let item = Item { owner, rank, code, text: "x".repeat(size) };
                match &*op {
                    "put" => _ = self.items.insert(key, item),
                    "fill" => {
                        for rank in 0..rank {
                            self.items.insert(format!("{rank:03}"), Item { rank, ..item.clone() });
                        }
                    }
                    "edit" => {
                        let row = self.items.get_mut(&key).expect("the row exists");
                        (row.rank, row.code) = (rank, item.code);
                    }
                    "promote" => {
                        let mut rows = self.items.iter_mut().by("owner,rank", item.owner);
                        while let Some((_, row)) = rows.next_mut() {
                            row.rank += rank;
                        }
                    }
                    "delete" => _ = self.items.remove(&key),
                    _ => self.items.clear(),
                }
            }
            finish(&end, "write").map(|()| self.items.len())
        }

        #[query]
        fn rank(&self, key: String) -> Option<i64> {
            self.items.get(&key).map(|row| row.rank)
        }

        #[query]
        fn keys(
            &self,
            prefix: Option<String>,
            start: Option<String>,
            end: Option<String>,
            after: Option<String>,
            limit: usize = 1000,
            reverse: bool = false
        ) -> Vec<String> {
            let mut rows = self.items.iter();
            if let Some(prefix) = prefix {
                rows = rows.prefix(prefix);
            }
            if let Some(start) = start {
                rows = rows.start(start);
            }
            if let Some(end) = end {
                rows = rows.end(end);
            }
            if reverse {
                rows = rows.reverse();
            }
            rows.after(after).limit(limit).map(|(key, _)| key).collect()
        }

        #[query]
        fn owned(&self, owner: String, start: i64 = -1000, end: i64 = 1000) -> Vec<String> {
            self.items.by("owner,rank", owner).start(start).end(end).map(|(key, _)| key).collect()
        }

        #[query]
        fn coded(&self, code: String) -> Vec<String> {
            self.items.by("code", code).map(|(key, _)| key).collect()
        }

        #[command]
        fn book(&mut self, hall: String, numbers: Vec<i64>) -> Vec<i64> {
            for number in numbers {
                self.seats.insert((hall.clone(), number), number);
            }
            self.seats.iter().prefix(hall).map(|(key, _)| key.1).collect()
        }

        #[command]
        fn visit(&mut self, name: String, level: Level, day: String, millis: u64, _zone: i8, id: String) -> u64 {
            let visit = Visit { name, level, day, at: UNIX_EPOCH + Duration::from_millis(millis), id };
            self.visits.insert(visit.key(), visit);
            self.visits.len()
        }

        #[query]
        fn visited(&self, index: String) -> Vec<String> {
            let rows = if index.is_empty() { self.visits.iter() } else { self.visits.iter().index(&index) };
            rows.filter(|(key, visit)| *key == visit.key()).map(|(_, visit)| visit.name.clone()).collect()
        }

        #[query]
        fn visited_since(&self, millis: u64) -> Vec<String> {
            let rows = self.visits.iter().index("at").start(UNIX_EPOCH + Duration::from_millis(millis));
            rows.map(|(_, visit)| visit.name.clone()).collect()
        }

        #[command]
        fn post(
            &mut self,
            link: String,
            method: String,
            args: Value,
            tag: String,
            callback: String = "then".into(),
            end: String = String::new(),
            context: &Context
        ) -> Result<(), Refusal> {
            let sent = context.send(&link, &method, args);
            match &*callback {
                "then" => sent.then("answered", [&tag]),
                "bounced" => sent.bounced("answered", [&tag]),
                _ => {}
            }
            finish(&end, &tag)
        }

        #[timer]
        fn answered(&mut self, tag: String, answer: Answer, context: &Context) -> Result<(), Refusal> {
            self.noted.push(format!("{tag}{}", context.caller().unwrap_or_default()));
            let result = (tag != "deep").then(|| answer.parse_result::<Value>().expect("JSON"));
            let Answer { link, outcome, reason, status, body, truncated, .. } = answer;
            context.emit(format!("answer/{tag}"), (link, outcome, result, reason, status, body, truncated));
            if tag == "again" {
                context.send("peer", "echo", json!({"text": "second"})).then("answered", ["echo"]);
            }
            self.finish_unless_repaired(&tag)
        }

        #[command]
        fn echo(&mut self, text: String, end: String = String::new()) -> Result<String, Refusal> {
            finish(&end, &text).map(|()| text)
        }

        #[command]
        fn nest(&mut self, depth: u32) -> Value {
            (0..depth).fold(Value::Null, |value, _| Value::List(vec![value]))
        }

        #[command]
        fn set_mode(&mut self, mode: String) {
            self.mode = mode;
        }

        #[command]
        fn set_price(&mut self, key: i64, amount: i64) {
            self.prices.insert(key, Price { amount });
        }

        #[query]
        fn all_prices(&self) -> Vec<Price> {
            self.prices.iter().to_vec()
        }

        // if version 1
        #[timer]
        fn on_start(&mut self, context: &Context) -> Result<(), Refusal> {
            context.emit("began", context.config("colour").unwrap_or_default());
            match &*self.mode {
                "repair" => self.mode = "repaired".into(),
                "repeat" => context.after(3600, "on_start", ()),
                _ => {}
            }
            finish(&self.mode, "start")
        }

        #[command]
        fn prepare(&mut self, what: String, context: &Context) -> u64 {
            let append = |rows: &mut Table<u64, i64>| {
                rows.insert(rows.len(), 7);
                rows.len()
            };
            match &*what {
                "timer" => context.after(0, "retired", ()),
                "callback" => context.send("hook", "charge", ()).then("abandoned", ["refuse"]),
                "moved" => {
                    self.moved.insert(0, 7);
                    return 1;
                }
                "rekeyed" => return append(&mut self.rekeyed),
                "retyped" => return append(&mut self.retyped),
                "dropped" => return append(&mut self.dropped),
                _ => return append(&mut self.forgotten),
            }
            0
        }

        #[timer]
        fn retired(&mut self, context: &Context) -> Result<(), Refusal> {
            context.emit("retired", ());
            self.finish_unless_repaired("trap")
        }

        #[timer]
        fn abandoned(&mut self, tag: String, answer: Answer, context: &Context) -> Result<(), Refusal> {
            self.answered(tag, answer, context)
        }
        // else
        // #[query]
        // fn ranked(&self, rank: i64) -> Vec<String> {
        //     self.items.by("rank", rank).map(|(key, _)| key).collect()
        // }
        //
        // #[query]
        // fn moved_rows(&self) -> Vec<i64> {
        //     self.moved.iter().to_vec()
        // }
        // end
    }
}
