//! The machine of the model-based test. `../README.md` explains the markers.

use coracle_guest::{Table, methods};
use serde::{Deserialize, Serialize};

const SCHEMA: i64 = 1;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct User {
    id: i64,
    // in 2: #[serde(alias = "mail")]
    // in 23: email: String,
    // in 23: score: i64,
    // in 23: #[serde(default = "random_token")] token: i64,
    // in 23: #[serde(default = "default_currency")] currency: String,
    // in 3: note: Option<String>,
    mail: String,       // only 1
    score: Option<i64>, // only 1
}

// in 23: fn random_token() -> i64 {
// in 23:     let mut bytes = [0; 4];
// in 23:     getrandom::getrandom(&mut bytes).unwrap();
// in 23:     u32::from_le_bytes(bytes).into()
// in 23: }
// in 2: fn default_currency() -> String { "EUR".into() }
// in 3: fn default_currency() -> String { "USD".into() }
// in 2: fn migrate(_: u32, row: coracle_guest::table::OldRow) -> Result<User, coracle_guest::Error> {
// in 2:     Ok(row.read()?)
// in 2: }

const INDEX: &str = "mail"; // only 1
// in 23: const INDEX: &str = "email";

methods! {
    pub struct Club {
        #[index(mail)] // only 1
        // in 23: #[unique(email)]
        // in 2: #[version(2, migrate)]
        // in 3: #[version(2)]
        users: Table<i64, User>,
        rung: Vec<i64>,
        received: Vec<i64>,
    }

    impl Club {
        #[command]
        fn write(&mut self, ids: Vec<i64>, mails: Vec<String>, score: i64) -> i64 {
            for (id, mail) in ids.into_iter().zip(mails) {
                if mail.is_empty() {
                    self.users.remove(&id);
                    continue;
                }
                let user = self.users.get_or_insert_with(id, || User { id, ..User::default() });
                (user.mail, user.score) = (mail, (score >= 0).then_some(score)); // only 1
                // in 23: (user.email, user.score) = (mail, score);
                // in 3: user.note = Some("edited".into());
            }
            SCHEMA
        }

        #[command]
        fn ping(&mut self, number: i64, context: &Context) {
            context.after(0.05, "ring", [number]);
            context.send("peer", "echo", coracle_guest::messages::json!({"number": number}));
        }

        #[command]
        fn echo(&mut self, number: i64, context: &Context) {
            context.send("peer", "receive", coracle_guest::messages::json!({"number": number}));
        }

        #[timer]
        fn ring(&mut self, number: i64) {
            self.rung.extend(self.users.by(INDEX, "anchor").map(|_| number));
        }

        #[command]
        fn receive(&mut self, number: i64) {
            self.received.extend(self.users.by(INDEX, "anchor").map(|_| number));
        }

        #[query]
        fn rows(&self, indexed: bool) -> Vec<User> {
            if indexed { self.users.iter().index(INDEX).to_vec() } else { self.users.iter().to_vec() }
        }

        #[query]
        fn arrivals(&self) -> Vec<Vec<i64>> {
            vec![self.rung.clone(), self.received.clone()]
        }
    }
}
