//! What an upgrade accepts and refuses, migrations, defaults and new indexes.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use coracle_guest::table::{DroppedTable, OldRow};
use coracle_guest::testing::{Harness, Machine, Value, json};
use coracle_guest::{Error, Table, methods, store};
use serde::{Deserialize, Serialize};

use crate::refused;

#[derive(Debug, Serialize, Deserialize)]
struct Item<P = u32> {
    price: P,
}

#[derive(Serialize, Deserialize)]
struct Noted<N> {
    price: u32,
    note: N,
}

#[derive(Serialize, Deserialize)]
struct Empty {}

#[derive(Serialize, Deserialize)]
struct Ranked<const RANK: u8> {
    price: u32,
    #[serde(default = "rank::<RANK>")]
    rank: u8,
}

fn rank<const RANK: u8>() -> u8 {
    RANK
}

thread_local! {
    /// A mock clock.
    static TODAY: Cell<u8> = const { Cell::new(0) };
}

#[derive(Serialize, Deserialize)]
struct RankedByDay {
    price: u32,
    #[serde(default = "today")]
    rank: u8,
}

fn today() -> u8 {
    TODAY.get()
}

fn to_cents(version: u32, row: OldRow<'_>) -> Result<Item, Error> {
    assert_eq!(version, 1);
    let price = row.read::<Item>()?.price.checked_mul(100);
    Ok(Item {
        price: price.ok_or(Error::new("too dear"))?,
    })
}

macro_rules! shops {
    ($($Name:ident $(#$attribute:tt)* $Row:ty;)+) => {$(
        methods! {
            struct $Name { $(#$attribute)* items: Table<u32, $Row> }

            impl $Name {
                #[command]
                fn set(&mut self, id: u32, row: Option<$Row>) {
                    match row {
                        Some(row) => _ = self.items.insert(id, row),
                        None => _ = self.items.remove(&id),
                    }
                }

                #[command]
                fn raise(&mut self, id: u32, by: u32) {
                    self.items.get_mut(&id).expect("the test has set it").price += by;
                }

                /// Edits the catalog to imitate another SDK.
                #[command]
                fn respell(&mut self, from: String, to: String) {
                    let json = catalog().to_string().replace(&from, &to);
                    store::put(".catalog", b"items", 0, json.as_bytes());
                }

                #[query]
                fn prices(&self) -> Vec<u32> {
                    self.items.iter().index("price").map(|entry| entry.1.price).collect()
                }

                #[query]
                fn ranks(&self) -> usize {
                    self.items.iter().index("rank").count()
                }
            }
        }
    )+};
}

shops! {
    Plain Item;
    Indexed #[index(price)] Item;
    Unique #[unique(price)] Item;
    Cents #[index(price)] #[version(2, to_cents)] Item;
    Notes Noted<Option<String>>;
    Fifth #[index(price)] #[index(rank)] Ranked<5>;
    Sixth #[index(price)] #[index(rank)] Ranked<6>;
    Dated #[index(rank)] RankedByDay;
}

/// Upgrades to a machine with these fields.
macro_rules! upgrade {
    ($from:expr, $($fields:tt)+) => {{
        methods! { struct Next { $($fields)+ } impl Next {} }
        $from.upgrade::<Next>()
    }};
}

fn filled<M: Machine>(prices: impl IntoIterator<Item = u32>) -> Harness<M> {
    let mut shop = Harness::new();
    for (id, price) in prices.into_iter().enumerate() {
        shop.call("set", (id, Item { price })).expect("it is set");
    }
    shop
}

#[track_caller]
fn stops<M>(upgraded: Result<M, Error>, words: &str) {
    let why = upgraded.err().expect("it is refused").to_string();
    assert!(
        why.starts_with("table `items`") && why.contains(words),
        "{why}"
    );
}

/// Returns the catalog of the machine that was called last.
fn catalog() -> Value {
    let row = store::get(".catalog", b"items").expect("it is declared");
    serde_json::from_slice(&row.value).expect("it is JSON")
}

#[test]
fn restore_refuses_what_would_lose_rows() {
    let shop = filled::<Indexed>([1, 300]);
    stops(upgrade!(shop, other: Table<u32, Item>), "is not declared");
    stops(upgrade!(shop, other: u32), "has no tables");
    stops(upgrade!(shop, other: Table<u32, Item>), "delete its rows");
    stops(upgrade!(shop, other: u32), "deletes its rows");
    stops(
        upgrade!(shop, items: Table<String, Item>),
        "the key type changed",
    );
    stops(upgrade!(shop, items: Table<f32, Item>), "its key must be");
    stops(
        upgrade!(shop, #[version(2)] items: Table<u32, Item>),
        "no migration",
    );
    stops(
        upgrade!(shop, #[index(cost)] items: Table<u32, Item>),
        "`cost` cannot be indexed",
    );
    stops(
        upgrade!(shop, items: Table<u32, Empty>),
        "`row.price` is gone",
    );
    stops(
        upgrade!(shop, items: Table<u32, Noted<u8>>),
        "`row.note` is new",
    );
    stops(
        upgrade!(shop, items: Table<u32, Item<u16>>),
        "`row.price` takes fewer",
    );
    stops(
        filled::<Cents>([1]).upgrade::<Plain>(),
        "rows have version 2",
    );
    stops(filled::<Plain>([u32::MAX]).upgrade::<Cents>(), "too dear");
    stops(
        filled::<Plain>((0..250).chain([u32::MAX])).upgrade::<Cents>(),
        "the row 250 cannot be read",
    );
    assert!(upgrade!(shop, items: Table<u64, Item<Option<i64>>>).is_ok());
    assert!(upgrade!(filled::<Cents>([]), items: Table<String, Empty>).is_ok());
}

#[test]
fn all_large_rows_are_converted() {
    fn narrowed(_: u32, row: OldRow<'_>) -> Result<Item<u8>, Error> {
        let price = row.read::<Noted<String>>()?.price.try_into();
        Ok(Item {
            price: price.map_err(|_| Error::new("too dear"))?,
        })
    }
    let is_tried = |&unreadable: &u32| {
        let mut shop = Harness::<Notes>::new();
        for (id, bytes) in (0..).zip([70_000, 1, 1, 40_000, 40_000]) {
            let price = if id == unreadable { u32::MAX } else { 1 };
            let note = "n".repeat(bytes);
            shop.call("set", (id, Noted { price, note })).unwrap();
        }
        upgrade!(shop, #[version(2, narrowed)] items: Table<u32, Item<u8>>).is_err()
    };
    assert_eq!(Vec::from_iter((0..5).filter(is_tried)), [0, 1, 2, 3, 4]);
}

#[test]
fn dropped_tables_and_indexes_are_deleted() {
    let shop = filled::<Indexed>([1]);
    shop.upgrade::<Plain>().unwrap();
    assert!(store::tables().keys().eq([".catalog", "items"]));
    upgrade!(shop, items: DroppedTable).unwrap();
    assert!(store::tables().is_empty());
}

#[test]
fn a_map_moves_into_its_table() {
    methods! {
        struct Map { items: BTreeMap<u32, Item> }

        impl Map {
            #[command]
            fn set(&mut self, id: u32, row: Item) {
                self.items.insert(id, row);
            }
        }
    }
    let map = filled::<Map>([7, 5, 7]);
    assert_eq!(
        map.upgrade::<Indexed>().unwrap().call("prices", ()),
        Ok(json!([5, 7, 7]))
    );
    stops(map.upgrade::<Unique>(), "two rows have 7");
    stops(map.upgrade::<Cents>(), "version 1 first");
}

#[test]
fn a_migration_runs_once_and_can_then_be_deleted() {
    let mut shop = filled::<Indexed>([1, 2]).upgrade::<Cents>().unwrap();
    assert_eq!(store::tables()["items"], [(2, 2)].into());
    shop.call("raise", (1, 5)).unwrap();
    let before = catalog();
    shop = shop.upgrade().unwrap();
    assert_eq!(catalog(), before);
    assert_eq!(shop.call("prices", ()), Ok(json!([100, 205])));
    let shop = upgrade!(shop, #[version(2)] items: Table<u32, Item>).unwrap();
    assert_eq!(shop.state().items.get(&0).unwrap().price, 100);
}

#[test]
fn the_old_machine_can_return_until_the_first_write() {
    let mut shop = filled::<Indexed>([1, 2]).upgrade::<Cents>().unwrap();
    let old = shop.upgrade::<Indexed>().unwrap();
    assert!(
        old.state()
            .items
            .by("price", 2)
            .map(|(_, row)| row.price)
            .eq([2])
    );
    shop.call("raise", (0, 1)).unwrap();
    stops(shop.upgrade::<Indexed>(), "rows have version 2");
}

#[test]
fn a_migration_cannot_write() {
    fn writing(_: u32, row: OldRow<'_>) -> Result<Item, Error> {
        store::clear("items");
        row.read()
    }
    let shop = filled::<Plain>([1]);
    stops(
        upgrade!(shop, #[version(2, writing)] items: Table<u32, Item>),
        "has written to the store",
    );
}

#[test]
fn a_new_index_is_complete_at_once() {
    let mut shop = filled::<Plain>(0..1200).upgrade::<Unique>().unwrap();
    assert_eq!(shop.call("prices", ()), Ok((0..1200).collect()));
    refused(shop.call("raise", (0, 1199)), "two rows have 1199");
    assert_eq!(shop.fire("coracle_fill_indexes", ()), Ok(()));
    assert_eq!(shop.timers(), []);
}

#[test]
fn a_duplicate_stops_the_upgrade_and_changes_nothing() {
    let mut shop = filled::<Indexed>([4, 4]);
    stops(shop.upgrade::<Unique>(), "two rows have 4");
    assert_eq!(shop.call("prices", ()), Ok(json!([4, 4])));
    shop.call("raise", (0, 1)).unwrap();
    assert_eq!(
        shop.upgrade::<Unique>().unwrap().call("prices", ()),
        Ok(json!([4, 5]))
    );
}

#[test]
fn a_new_default_does_not_change_stored_rows() {
    let shop = filled::<Plain>(0..3).upgrade::<Fifth>().unwrap();
    let shop = shop.upgrade::<Sixth>().unwrap();
    assert!(
        shop.state()
            .items
            .by("rank", 5)
            .map(|(_, row)| row.rank)
            .eq([5; 3])
    );
}

#[test]
fn a_row_that_a_new_validation_rejects_can_be_replaced_or_deleted() {
    #[derive(Serialize, Deserialize)]
    struct Item {
        #[serde(deserialize_with = "at_most_nine")]
        price: u32,
    }
    fn at_most_nine<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
        let price = Some(u32::deserialize(from)?).filter(|price| *price <= 9);
        price.ok_or_else(|| serde::de::Error::custom("too expensive"))
    }
    methods! {
        struct Cheap { #[index(price)] items: Table<u32, Item> }

        impl Cheap {
            #[command]
            fn repair(&mut self) -> [bool; 2] {
                self.items.insert(0, Item { price: 1 });
                [self.items.delete(&1), self.items.delete(&1)]
            }
        }
    }
    let mut shop = filled::<Indexed>([10, 11]);
    // A generic type has no title.
    shop.call("respell", (r#""required""#, r#""title":"Item","required""#))
        .unwrap();
    let mut shop = shop.upgrade::<Cheap>().unwrap();
    assert_eq!(shop.call("repair", ()), Ok(json!([true, false])));
    assert_eq!(shop.state().items.by("price", 1).count(), 1);
    assert_eq!(store::count("items.price"), 1);
}

#[test]
fn types_that_only_other_sdks_have_are_compared() {
    for (kind, more, words) in [
        ("integer", r#""x-optional":true"#, "no longer optional"),
        ("string", r#""format":"byte""#, "`row.note` takes fewer"),
        (
            "object",
            r#""additionalProperties":{}"#,
            "`row` takes fewer",
        ),
    ] {
        let mut shop = filled::<Notes>([1]);
        let kind = format!(r#""type":"{kind}""#);
        shop.call("respell", (&kind, format!("{kind},{more}")))
            .unwrap();
        stops(shop.upgrade::<Notes>(), words);
    }
}

#[test]
fn a_random_default_is_drawn_once_for_each_row() {
    #[derive(Serialize, Deserialize)]
    struct Drawn {
        price: u32,
        #[serde(default = "draw")]
        lot: u64,
    }
    fn draw() -> u64 {
        RandomState::new().hash_one(0)
    }
    let shop = filled::<Plain>([1, 2]);
    let shop = upgrade!(shop, #[unique(lot)] items: Table<u32, Drawn>).unwrap();
    let items = &shop.state().items;
    for id in 0..2 {
        let lot = items.get(&id).unwrap().lot;
        assert!(
            items
                .by("lot", lot)
                .map(|(key, row)| (key, row.lot))
                .eq([(id, lot)])
        );
    }
}

#[test]
fn a_default_keeps_the_time_of_the_upgrade() {
    let mut shop = filled::<Plain>([1]).upgrade::<Dated>().unwrap();
    TODAY.set(1);
    shop.call("raise", (0, 1)).unwrap();
    assert_eq!(shop.state().items.get(&0).unwrap().rank, 0);
    assert_eq!(shop.call("ranks", ()), Ok(json!(1)));
}
