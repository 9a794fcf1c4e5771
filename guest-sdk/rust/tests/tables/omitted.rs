//! Indexes on aliases, and on fields that `skip_serializing_if` omits.

use coracle_guest::testing::{Harness, json};
use coracle_guest::{Table, methods};
use serde::{Deserialize, Serialize};

use crate::refused;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Account {
    #[serde(skip_serializing_if = "is_default")]
    paid: bool,
    #[serde(skip_serializing_if = "is_default")]
    balance: i64,
    #[serde(default = "euro", skip_serializing_if = "is_euro", alias = "unit")]
    currency: String,
    #[serde(skip_serializing_if = "is_default")]
    email: String,
    #[serde(skip_serializing_if = "is_default", alias = "group")]
    team: Option<u32>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn euro() -> String {
    "EUR".into()
}

fn is_euro(currency: &str) -> bool {
    currency == euro()
}

methods! {
    struct Bank {
        #[index(paid)]
        #[index(balance)]
        #[index(unit, paid)]
        #[index(team)]
        #[unique(group)]
        #[unique(email)]
        accounts: Table<u32, Account>,
    }

    impl Bank {
        #[command]
        fn set(&mut self, id: u32, account: Account) {
            self.accounts.insert(id, account);
        }
    }
}

fn bank() -> Harness<Bank> {
    let mut bank = Harness::new();
    let full = json!({"paid": true, "balance": -5, "currency": "USD", "email": "a", "team": 0});
    for arguments in [(1, json!({})), (2, full), (3, json!({"balance": 5}))] {
        bank.call("set", arguments).expect("the account is valid");
    }
    bank
}

fn ids<V>(rows: impl Iterator<Item = (u32, V)>) -> Vec<u32> {
    rows.map(|(id, _)| id).collect()
}

#[test]
fn an_omitted_field_is_indexed_as_its_default() {
    let mut bank = bank();
    let accounts = &bank.state().accounts;
    assert_eq!(ids(accounts.by("paid", false)), [1, 3]);
    assert_eq!(ids(accounts.by("unit,paid", ("EUR", false))), [1, 3]);
    assert_eq!(ids(accounts.by("team", None::<u32>)), [1, 3]);
    assert_eq!(ids(accounts.iter().index("balance")), [2, 1, 3]);
    assert_eq!(ids(accounts.iter().index("balance").end(0)), [2]);

    bank.call("set", (1, json!({"paid": true}))).unwrap();
    bank.call("set", (2, json!({}))).unwrap();
    assert_eq!(ids(bank.state().accounts.by("paid", false)), [2, 3]);
}

#[test]
fn an_upgrade_indexes_the_defaults_of_stored_rows() {
    methods! { struct Next { #[index(email)] accounts: Table<u32, Account> } impl Next {} }
    let next = bank().upgrade::<Next>().unwrap();
    assert_eq!(ids(next.state().accounts.by("email", "")), [1, 3]);
}

#[test]
fn a_unique_index_allows_many_rows_to_omit_its_field() {
    let mut bank = bank();
    bank.call("set", (4, json!({}))).unwrap();
    assert_eq!(ids(bank.state().accounts.by("email", "")), [1, 3, 4]);
    refused(bank.call("set", (4, json!({"email": "a"}))), "is unique");
    let scan = bank.state().accounts.iter().index("email");
    assert_eq!(ids(scan.after(Some(("", 1)))), [3, 4, 2]);
}

#[test]
fn an_upgrade_allows_many_rows_to_omit_a_unique_field() {
    methods! { struct Next { #[unique(currency, paid)] accounts: Table<u32, Account> } impl Next {} }
    let next = bank().upgrade::<Next>().unwrap();
    let accounts = &next.state().accounts;
    assert_eq!(ids(accounts.by("currency,paid", "EUR")), [1, 3]);
    assert_eq!(
        ids(accounts.by("currency,paid", ("EUR", false)).after(Some(1))),
        [3]
    );
    assert_eq!(accounts.by("currency,paid", ("EUR", true)).count(), 0);
}

#[test]
fn a_unique_index_on_an_alias_uses_the_renamed_field() {
    let mut bank = bank();
    assert_eq!(ids(bank.state().accounts.by("group", 0)), [2]);
    refused(bank.call("set", (4, json!({"team": 0}))), "is unique");
}
