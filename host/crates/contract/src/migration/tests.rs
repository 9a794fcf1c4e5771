//! Plans, rollback outlooks and declarations. The simulator tests the backfill and the switch.

use serde_json::{Value, json};

use super::{MigrationError, plan, switch};
use crate::catalog::{Catalog, Plan, RollbackOutlook, rollback_outlook, unrecoverable_data};
use crate::rows::{Row, Rows};
use crate::{Digest, Limits, Schema};

fn decoded(tables: &Value, kind: &str) -> Option<Schema> {
    let schema = json!({"methods": [{"name": "coracle_convert", "kind": kind}], "tables": tables});
    Schema::decode(schema.to_string().as_bytes()).ok()
}

/// Declares the table `users`, with some members replaced.
fn users(changes: &Value) -> Value {
    let mut table = json!({
        "name": "users", "key": ["string"], "version": 2,
        "type": {"type": "object", "properties": {"mail": {}}},
        "indexes": [{"name": "mail", "unique": true, "encoding": "go"}],
    });
    table
        .as_object_mut()
        .unwrap()
        .extend(changes.as_object().unwrap().clone());
    json!({"sdk": "go", "declared": [table]})
}

fn with_fields(fields: &Value) -> Value {
    users(&json!({"type": {"type": "object", "properties": fields}}))
}

fn planned(rows: &Rows, tables: &Value, is_rollback: bool) -> Result<Plan, MigrationError> {
    let schema = decoded(tables, "table_conversion").unwrap();
    plan(rows, Digest([1; 32]), Some(&schema), is_rollback)
}

/// The catalog of these tables, one user, and that user's index entry.
fn stored(tables: &Value) -> Rows {
    let mut rows = Rows::default();
    let first = planned(&rows, tables, false).unwrap();
    switch::adopt(&mut rows, &first, &Limits::default()).unwrap();
    for (table, version) in [("users", 1), ("users.mail", 0)] {
        rows.put(table, b"ann", Row::new(version, b""), u64::MAX)
            .unwrap();
    }
    rows
}

fn outlook(old: &Value, new: &Value, old_converts: bool) -> RollbackOutlook {
    let [old, new] = [old, new].map(|tables| Catalog::read(&mut stored(tables)).unwrap());
    rollback_outlook(&old, &new, old_converts)
}

#[test]
fn a_plan_builds_only_what_has_changed() {
    let rows = stored(&users(&json!({})));
    let index = |encoding| users(&json!({"indexes": [{"name": "mail", "encoding": encoding}]}));
    let both = "users users.mail";
    for (tables, built, deleted) in [
        (users(&json!({})), "", ""),
        (index("go"), "", ""),
        (index("go-2"), "users.mail", ""),
        (users(&json!({"indexes": null})), "", "users.mail"),
        (json!({"sdk": "go", "dropped": ["users"]}), "", both),
        (with_fields(&json!({"mail": {}, "age": {}})), both, ""),
        (users(&json!({"version": 3, "migrates": true})), both, ""),
        (
            users(&json!({"key": ["instant"], "former_key": ["string"]})),
            both,
            "",
        ),
    ] {
        let plan = planned(&rows, &tables, false).unwrap();
        let shadows = Vec::from_iter(plan.jobs.iter().flat_map(|job| job.shadows()));
        assert_eq!(
            [shadows.join(" "), plan.deleted.join(" ")],
            [built, deleted],
            "{tables}"
        );
    }
}

#[test]
fn a_plan_refuses_to_lose_rows_but_accepts_any_change_of_an_empty_table() {
    let rows = stored(&users(&json!({})));
    let mut empty = rows.clone();
    empty.clear("users");
    for (tables, words) in [
        (users(&json!({"name": "people"})), "is not declared"),
        (users(&json!({"key": ["integer"]})), "keep the key type"),
        (users(&json!({"version": 1})), "knows version 2"),
        (users(&json!({"version": 3})), "a migration"),
        (with_fields(&json!({})), "`row.mail` is gone"),
    ] {
        let error = planned(&rows, &tables, false).unwrap_err().to_string();
        assert!(
            error.contains("`users`") && error.contains(words),
            "{error}"
        );
        assert!(planned(&empty, &tables, false).unwrap().jobs.is_empty());
    }
}

#[test]
fn the_outlook_predicts_whether_a_rollback_is_refused_after_a_write() {
    let old = with_fields(&json!({"mail": {"x-default": "none"}}));
    let omitted =
        |default| with_fields(&json!({"mail": {"x-optional": true, "x-default": default}}));
    for (new, is_open) in [
        (with_fields(&json!({"mail": {}, "age": {}})), true),
        (omitted("none"), true),
        (omitted("unknown"), false),
        (users(&json!({"version": 3})), false),
        (users(&json!({"key": ["instant"]})), false),
    ] {
        assert_eq!(
            outlook(&old, &new, true).closed_by_writes.is_empty(),
            is_open,
            "{new}"
        );
        assert_eq!(planned(&stored(&new), &old, true).is_ok(), is_open, "{new}");
    }
}

#[test]
fn the_outlook_names_dropped_fields_and_lost_uniqueness() {
    let (old, wider) = (
        users(&json!({})),
        with_fields(&json!({"mail": {}, "age": {}})),
    );
    assert_eq!(
        outlook(&old, &wider, true).losses,
        ["`row.age` is dropped from `users`"]
    );
    assert_eq!(outlook(&old, &wider, false).closed_by_writes.len(), 1);
    let unindexed = outlook(&old, &users(&json!({"indexes": []})), true);
    assert!(unindexed.closed_by_values[0].contains("`users.mail`"));
}

#[test]
fn renamed_fields_discarded_fields_and_dropped_tables_are_unrecoverable() {
    let unwritten = |names: Value| {
        let fields = json!({"mail": {}, "email": {}});
        users(&json!({"type": {"type": "object", "properties": fields, "x-unwritten": names}}))
    };
    let plain = users(&json!({}));
    let renamed = unwritten(json!({"mail": "email"}));
    let reads_both_names = unwritten(json!({"email": "mail"}));
    let discarded = unwritten(json!({"mail": null}));
    let dropped = json!({"sdk": "go", "dropped": ["users"]});
    let migrated = users(
        &json!({"version": 3, "migrates": true, "type": {"type": "object", "properties": {}}}),
    );
    let unrecoverable = |rows: &Rows, new: &Value| {
        let plan = planned(rows, new, false).unwrap();
        unrecoverable_data(&plan.old, &plan.new, &rows.summary().unwrap()).join(" ")
    };
    for (old, new, expected) in [
        (&plain, &renamed, "users[*].mail"),
        (&plain, &discarded, "users[*].mail"),
        (&plain, &dropped, "users[*]"),
        (&reads_both_names, &renamed, ""),
        (&plain, &migrated, ""),
        (&plain, &with_fields(&json!({"mail": {}, "age": {}})), ""),
        (&plain, &users(&json!({"indexes": []})), ""),
    ] {
        assert_eq!(unrecoverable(&stored(old), new), expected, "{new}");
    }
    let mut empty = stored(&plain);
    empty.clear("users");
    assert_eq!(unrecoverable(&empty, &dropped), "");
    for (new, loss) in [(&renamed, "`users[*].mail`"), (&dropped, "table `users`")] {
        let losses = outlook(&plain, new, true).losses;
        assert!(losses.concat().contains(loss), "{losses:?}");
    }
}

#[test]
fn a_rollback_from_a_type_with_hidden_fields_has_a_loss() {
    let rows = stored(&users(&json!({"type": {"x-opaque": true}})));
    let plan = planned(&rows, &users(&json!({})), true).unwrap();
    assert!(!plan.jobs[0].dropped_fields.is_empty());
}

#[test]
fn tables_count_only_with_the_marker_which_clients_do_not_see() {
    let tables = users(&json!({}));
    let marked = decoded(&tables, "table_conversion").unwrap();
    assert!(marked.methods.is_empty() && marked.tables.is_some());
    assert_eq!(decoded(&tables, "timer").unwrap().tables, None);
    for name in [".catalog", "\x01users", ""] {
        assert!(decoded(&users(&json!({"name": name})), "table_conversion").is_none());
    }
}
