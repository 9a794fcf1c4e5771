//! Tasks, in the order in which they came.

use coracle_guest::machine;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Todo {
    items: Vec<String>,
}

machine! {
    impl Todo {
        fn apply(&mut self, command: String) -> Result<usize, String> {
            match command.split_once(' ') {
                Some(("add", item)) => self.items.push(item.into()),
                Some(("done", item)) => {
                    let at = self.items.iter().position(|known| known == item).ok_or("no such task")?;
                    self.items.remove(at);
                }
                _ => return Err("want: add TASK, or done TASK".into()),
            }
            Ok(self.items.len())
        }

        fn query(&self, _: String) -> Result<Vec<String>, String> {
            Ok(self.items.clone())
        }
    }
}
