//! Passes data through each host function. tests/memory.rs describes the methods.

use coracle_guest::messages::{Answer, json};
use coracle_guest::{Level, Refusal, Table, methods};

#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct Row {
    rank: u64,
    text: String,
}

methods! {
    pub struct Pipe {
        #[index(rank)]
        rows: Table<u64, Row>,
        text: String,
    }

    impl Pipe {
        #[command]
        fn perform(&mut self, operation: String, key: u64, size: usize, context: &Context) -> Result<usize, Refusal> {
            let text = "x".repeat(size);
            match operation.as_str() {
                "put" => _ = self.rows.insert(key, Row { rank: key, text }),
                "remove" => _ = self.rows.remove(&key),
                "clear" => self.rows.clear(),
                "emit" => context.emit(format!("topic/{key}"), text),
                "set_timer" => context.after(1, "echo", [text]),
                "cancel_timer" => context.cancel("echo", [text]),
                "send" => context.send("link", "echo", json!({"text": text})).then("answered", [key]),
                "log" | "print" => context.log(Level::Info, text),
                "keep" => self.text = text,
                "leak" => _ = std::hint::black_box(Box::leak(Box::new(key))),
                _ => return self.inspect(operation, key, size, context),
            }
            Ok(size)
        }

        #[query]
        fn inspect(&self, operation: String, key: u64, size: usize, context: &Context) -> Result<usize, Refusal> {
            Ok(match operation.as_str() {
                "get" => self.rows.get(&key).ok_or("no such row")?.text.len(),
                "scan" => self.rows.iter().start(key).limit(1).map(|(_, row)| row.text.len()).sum(),
                "lookup" => self.rows.by("rank", key).map(|(_, row)| row.text.len()).sum(),
                "miss" if !self.rows.contains_key(&key) && self.rows.is_empty() => size,
                "random" => {
                    context.random(&mut vec![0; size]);
                    size
                }
                "config" => context.config("text").unwrap_or_default().len(),
                "caller" => context.caller().unwrap_or_default().len(),
                _ => return Err("x".repeat(size).into()),
            })
        }

        #[command]
        fn echo(&mut self, text: String) -> String {
            text
        }

        #[query]
        fn show(&self, text: String) -> String {
            text
        }

        #[command]
        fn reject(&mut self, text: String) -> Result<(), Refusal> {
            Err(text.into())
        }

        #[timer]
        fn answered(&mut self, key: u64, answer: Answer, context: &Context) {
            context.emit(format!("answered/{key}"), answer.body);
        }
    }
}
