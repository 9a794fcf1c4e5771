//! Checks a table and its indexes against a plain map, using random commands.

use std::collections::{BTreeMap, BTreeSet};

use coracle_guest::testing::{Failure, Harness};
use coracle_guest::{Environment, Table, methods, store};
use serde::{Deserialize, Serialize};

type Key = (i8, i8);

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Row {
    group: i8,
    seat: Option<i8>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
enum Step {
    Insert(Key, Row),
    Change(Key, Row),
    Remove(Key),
    /// Moves rows ahead of the scan that finds them.
    Shift(i8),
    Prune(Key),
    Count,
    Clear,
}

methods! {
    struct Hall {
        #[index(group)]
        #[index(group, seat)]
        #[unique(seat)]
        rows: Table<Key, Row>,
    }

    impl Hall {
        #[command]
        fn run(&mut self, steps: Vec<Step>, refuses: bool) -> Result<u64, &str> {
            let (rows, mut counted) = (&mut self.rows, 0);
            for step in steps {
                match step {
                    Step::Insert(key, row) => rows.insert(key, Row { seat: None, ..row }).seat = row.seat,
                    Step::Change(key, row) => rows.get_mut(&key).into_iter().for_each(|stored| *stored = row),
                    Step::Remove(key) => counted += u64::from(rows.remove(&key).is_some()),
                    Step::Shift(from) => {
                        let mut scan = rows.iter_mut().index("group").start(from);
                        while let Some((_, row)) = scan.next_mut() {
                            row.group = (row.group + 1) % 5;
                        }
                    }
                    Step::Prune((first, group)) => rows.iter_mut().prefix(first).retain(|_, row| row.group != group),
                    Step::Count => counted += rows.len() + rows.by("group", 0).count() as u64,
                    Step::Clear => rows.clear(),
                }
            }
            if refuses { Err("as asked") } else { Ok(counted) }
        }
    }
}

/// Applies the steps to the model. Returns `None` if a unique index would have a duplicate.
fn run(rows: &mut BTreeMap<Key, Row>, steps: &[Step]) -> Option<usize> {
    let mut counted = 0;
    for &step in steps {
        match step {
            Step::Insert(key, row) => drop(rows.insert(key, row)),
            Step::Change(key, row) => rows
                .get_mut(&key)
                .into_iter()
                .for_each(|stored| *stored = row),
            Step::Remove(key) => counted += usize::from(rows.remove(&key).is_some()),
            Step::Shift(from) => rows
                .values_mut()
                .filter(|row| row.group >= from)
                .for_each(|row| row.group = (row.group + 1) % 5),
            Step::Prune(which) => rows.retain(|key, row| (key.0, row.group) != which),
            Step::Count => {
                counted += rows.len() + rows.values().filter(|row| row.group == 0).count()
            }
            Step::Clear => rows.clear(),
        }
    }
    let mut seats = BTreeSet::new();
    rows.values()
        .filter_map(|row| row.seat)
        .all(|seat| seats.insert(seat))
        .then_some(counted)
}

#[test]
fn a_table_is_like_a_map() {
    let dice = Environment::test();
    let below = |end: u64| (dice.random_u64() % end) as i8;
    let key = || (below(8) - 4, below(10));
    let row = || Row {
        group: below(5),
        seat: (below(2) == 0).then(|| below(60)),
    };
    let step = |_| match below(120) {
        0 => Step::Clear,
        1..6 => Step::Shift(below(5)),
        6..12 => Step::Prune(key()),
        12..22 => Step::Count,
        22..32 => Step::Remove(key()),
        32..52 => Step::Change(key(), row()),
        _ => Step::Insert(key(), row()),
    };
    let (mut hall, mut map) = (Harness::<Hall>::new(), BTreeMap::new());
    for round in 0..400 {
        let (steps, refuses) = (Vec::from_iter((0..below(6)).map(step)), below(6) == 0);
        let (result, mut next) = (hall.call("run", (&steps, refuses)), map.clone());
        match run(&mut next, &steps).filter(|_| !refuses) {
            Some(counted) => {
                assert_eq!(result, Ok(counted.into()), "round {round}");
                map = next;
            }
            None => assert!(matches!(result, Err(Failure::Refused(_))), "round {round}"),
        }
        let (rows, all) = (&hall.state().rows, || map.clone().into_iter());
        let (start, end, after, group, limit) = (key(), key(), key(), below(5), below(30) as usize);
        let mut sorted = Vec::from_iter(all().filter(|entry| entry.1.group < group));
        sorted.sort_by_key(|entry| (entry.1.group, entry.1.seat));
        for (scan, expected) in [
            (rows.iter().index("group,seat").end(group), sorted),
            (rows.iter(), all().collect()),
            (
                rows.iter().start(start).end(end),
                all()
                    .filter(|entry| (start..end).contains(&entry.0))
                    .collect(),
            ),
            (
                rows.iter().after(Some(after)).reverse().limit(limit),
                all()
                    .rev()
                    .filter(|entry| entry.0 < after)
                    .take(limit)
                    .collect(),
            ),
            (
                rows.by("group", group).after(Some(after)),
                all()
                    .filter(|entry| entry.1.group == group && entry.0 > after)
                    .collect(),
            ),
            (
                rows.by("seat", None::<i8>),
                all().filter(|entry| entry.1.seat.is_none()).collect(),
            ),
        ] {
            assert_eq!(
                Vec::from_iter(scan.map(|entry| (entry.0, *entry.1))),
                expected,
                "round {round}"
            );
        }
        assert_eq!(rows.get(&after).as_deref(), map.get(&after));
        assert_eq!(store::count("rows.group,seat"), map.len() as u64);
    }
}
