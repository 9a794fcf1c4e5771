//! Builds the records of a correct bank with one teller and one watcher, as input for the checker's tests.

use crate::bank::check::timers::{PERIOD, TERM};
use crate::bank::notes::{
    Answer, Asked, Change, Command, Entry, Freshness, Heard, Note, Order, Page, Query, Statement,
    Watched,
};

const TELLER: &str = "teller";

#[derive(Debug, Default)]
pub(super) struct Story {
    pub(super) notes: Vec<Note>,
    pub(super) journal: Vec<Entry>,
    pub(super) index: u64,
    /// The log's clock.
    pub(super) time: u64,
    /// The clients' clock.
    pub(super) now: u64,
    upgraded: bool,
}

impl Story {
    /// Returns a run with every kind of record and no violation.
    pub(super) fn good() -> Self {
        let mut story = Self::default();
        story.watch();
        story.transfer("first");
        let begin = story.subscribe("subscription");
        story.index += 1;
        let index = Some(story.index);
        story.tell("transfer", "refused", Answer::Refused { index });
        story.command("refused").order.amount = Some(1_000);
        let code = "trap".to_owned();
        story.tell("crash", "trapped", Answer::NotApplied { code });
        story.charges("subscription", begin, &[1, 2, 3, 4, 5]);
        story.end_subscription("subscription", begin);
        let (saved, journal) = (story.index, story.journal.clone());
        story.read_books();
        story.transfer("taken-away");
        story.journal = journal;
        story.change("restore", Some(saved));
        let code = "reset".to_owned();
        story.hear(Heard::Ended { code });
        story.watch();
        story.upgraded = true;
        story.change("upgrade", None);
        story.send("cheque", "waiter");
        story.acknowledge("collect", "waiter");
        story.query(Freshness::Linearizable);
        story.close();
        story
    }

    /// Appends a journal entry that only the watcher receives.
    pub(super) fn book(&mut self, method: &str, id: &str, due: Option<u64>) -> Entry {
        self.index += 1;
        let before = self.journal.last().map(|entry| entry.balances);
        let mut balances = before.unwrap_or_default();
        balances[1] -= 1;
        balances[2] += 1;
        let entry = Entry {
            number: self.journal.len() + 1,
            index: self.index,
            time: self.time,
            due,
            caller: due.is_none().then(|| TELLER.to_owned()),
            method: method.to_owned(),
            id: id.to_owned(),
            from: 1,
            to: 2,
            amount: 1,
            balances,
            scribbled: false,
        };
        self.journal.push(entry.clone());
        self.hear(Heard::Event {
            index: self.index,
            entry: entry.clone(),
        });
        entry
    }

    /// Records a call that began before the latest record.
    pub(super) fn tell(&mut self, method: &str, id: &str, answer: Answer<Entry>) {
        let (begin, end) = (self.now - 1, self.tick());
        self.notes.push(Note::Command(Command {
            client: TELLER.to_owned(),
            begin,
            end,
            method: method.to_owned(),
            order: Order {
                id: id.to_owned(),
                from: Some(1),
                ..Order::default()
            },
            again: false,
            answer,
        }));
    }

    fn acknowledge(&mut self, method: &str, id: &str) -> Entry {
        let entry = self.book(method, id, None);
        let (index, value) = (entry.index, entry.clone());
        self.tell(method, id, Answer::Done { index, value });
        entry
    }

    pub(super) fn transfer(&mut self, id: &str) {
        self.acknowledge("transfer", id);
    }

    pub(super) fn send(&mut self, id: &str, cheque: &str) {
        self.acknowledge("send", id);
        self.command(id).order.cheque = Some(cheque.to_owned());
    }

    /// Begins a subscription, and returns its time.
    pub(super) fn subscribe(&mut self, id: &str) -> u64 {
        self.acknowledge("subscribe", id).time
    }

    /// Fires the charges of these periods, after an outage.
    pub(super) fn charges(&mut self, id: &str, begin: u64, periods: &[u64]) {
        self.time = begin + 2 * TERM;
        for period in periods {
            self.book("charge", id, Some(begin + period * PERIOD));
        }
    }

    pub(super) fn end_subscription(&mut self, id: &str, begin: u64) {
        self.book("close", id, Some(begin + TERM));
    }

    pub(super) fn query(&mut self, freshness: Freshness) {
        let value = Statement {
            entries: self.journal.len(),
            balances: self.journal.last().unwrap().balances,
            caller: Some(TELLER.to_owned()),
            plugin: self.plugin(),
            ..Statement::default()
        };
        let (begin, end, index) = (self.tick(), self.tick(), self.index);
        self.notes.push(Note::Query(Query {
            client: TELLER.to_owned(),
            begin,
            end,
            freshness,
            answer: Answer::Done { index, value },
        }));
    }

    /// Records a change, using `kind` as the operator's name.
    pub(super) fn change(&mut self, kind: &str, saved: Option<u64>) {
        self.index += 1;
        let (begin, end, index) = (self.tick(), self.tick(), self.index);
        self.notes.push(Note::Asked(Asked {
            by: kind.to_owned(),
            begin,
            end,
            saved,
            answer: Answer::Done { index, value: () },
        }));
        self.notes.push(Note::Change(Change {
            index,
            by: kind.to_owned(),
            kind: kind.to_owned(),
            plugin: self.plugin(),
        }));
        self.read_books();
    }

    pub(super) fn read_books(&mut self) {
        self.notes.push(Note::Page(Page {
            index: self.index,
            length: self.journal.len(),
            after: 0,
            entries: self.journal.clone(),
        }));
    }

    pub(super) fn close(&mut self) {
        let last = self.acknowledge("send", &format!("last-{}", self.index));
        self.read_books();
        self.notes.push(Note::Closed(last));
    }

    fn watch(&mut self) {
        let (index, entries) = (self.index, self.journal.len());
        self.hear(Heard::From { index, entries });
    }

    pub(super) fn hear(&mut self, heard: Heard) {
        let (client, at) = ("watcher".to_owned(), self.tick());
        self.notes
            .push(Note::Watched(Watched { client, at, heard }));
    }

    fn plugin(&self) -> String {
        if self.upgraded { "bank-v2" } else { "bank" }.to_owned()
    }

    fn tick(&mut self) -> u64 {
        self.now += 2;
        self.now
    }

    /// Modifies the entries with this id in every record that contains them.
    pub(super) fn alter(&mut self, id: &str, change: impl Fn(&mut Entry)) {
        let entries = self.notes.iter_mut().flat_map(|note| match note {
            Note::Page(page) => page.entries.as_mut_slice(),
            Note::Command(Command {
                answer: Answer::Done { value: entry, .. },
                ..
            })
            | Note::Watched(Watched {
                heard: Heard::Event { entry, .. },
                ..
            }) => std::slice::from_mut(entry),
            _ => &mut [],
        });
        entries.filter(|entry| entry.id == id).for_each(change);
    }

    pub(super) fn command(&mut self, id: &str) -> &mut Command {
        let found = self.notes.iter_mut().find_map(|note| match note {
            Note::Command(command) if command.order.id == id => Some(command),
            _ => None,
        });
        found.unwrap()
    }

    pub(super) fn asked(&mut self, by: &str) -> &mut Asked {
        let found = self.notes.iter_mut().find_map(|note| match note {
            Note::Asked(asked) if asked.by == by => Some(asked),
            _ => None,
        });
        found.unwrap()
    }

    /// Returns the first recorded statement.
    pub(super) fn statement(&mut self) -> &mut Statement {
        let found = self.notes.iter_mut().find_map(|note| match note {
            Note::Query(Query {
                answer: Answer::Done { value, .. },
                ..
            }) => Some(value),
            _ => None,
        });
        found.unwrap()
    }

    /// Returns the position of the last record in which the watcher received entry `number`.
    pub(super) fn event(&self, number: usize) -> usize {
        let is =
            |heard: &Heard| matches!(heard, Heard::Event { entry, .. } if entry.number == number);
        let mut notes = self.notes.iter();
        let found = notes.rposition(|note| matches!(note, Note::Watched(it) if is(&it.heard)));
        found.unwrap()
    }
}
