//! The mutants of schema changes, which follow those of rows.

macro_rules! mutants_with_schema_changes {
    ($($others:tt)*) => { messages::mutants_with_messages! { $($others)* SchemaChanges {
        WriteNotTracked "write-not-tracked"
            "A row that is written behind the scan keeps its earlier conversion."
            "host/crates/contract/src/rows.rs":
                "Ok(self.track_write(name, key, true)?)" => "Ok(())"
        DeletionNotTracked "deletion-not-tracked"
            "A row that is deleted behind the scan returns at the switch."
            "host/crates/contract/src/rows.rs":
                "self.track_write(name, key, false)?;" => ""
        TrackingEndsWithScan "tracking-ends-with-scan"
            "Writes between the end of the scan and the switch are lost."
            "host/crates/contract/src/rows/shadow.rs":
                "backfill.cursor.as_deref().is_none_or(|cursor| key < cursor)"
                    => "backfill.cursor.as_deref().is_some_and(|cursor| key < cursor)"
        ClearKeepsShadows "clear-keeps-shadows"
            "The rows of a cleared table return at the switch."
            "host/crates/contract/src/rows.rs":
                "self.discard_backfill(name);" => ""
        SwitchWithoutDrain "switch-without-drain"
            "The switch ignores the dirty keys."
            "host/crates/contract/src/migration/backfill.rs":
                "rows.count(&Role::Dirty.of(table)) > 0" => "false"
        OutdatedEntryKept "outdated-entry-kept"
            "A row that is converted again keeps its earlier index entry."
            "host/crates/contract/src/migration/backfill.rs":
                "self.remove_conversion(job, &key)?;" => ""
        SwapIsDuplicate "swap-is-duplicate"
            "Two rows that exchange their unique values abort the upgrade."
            "host/crates/contract/src/migration/backfill.rs":
                "self.rows.get(&Role::Dirty.of(table), &key)?.is_some()" => "false"
        ShadowAdmitsDuplicate "shadow-admits-duplicate"
            "A new unique index is built despite a duplicate."
            "host/crates/contract/src/migration/backfill.rs":
                "!key::has_null(value)" => "false"
        RetainedAfterWrite "retained-after-write"
            "A rollback returns to the retained table, and loses later writes."
            "host/crates/contract/src/rows/shadow.rs":
                "self.release_retained(table);" => ""
        ReplacedTableDeleted "replaced-table-deleted"
            "The switch does not retain the rows to which a rollback returns."
            "host/crates/contract/src/migration/switch.rs":
                "rows.rename(name, &Role::Retained.of(name));" => ""
        RetainedBeyondLimit "retained-beyond-limit"
            "A rollback returns to tables that exceed the limit."
            "host/crates/driver/src/fsm/checkpoint/saving.rs":
                "rows.bytes() > spec.limits.store_bytes.max(bytes_before)" => "false"
        UndoForgetsBackfill "undo-forgets-backfill"
            "An instance that is rebuilt after a failed command lacks the shadow tables."
            "host/crates/driver/src/fsm/guest.rs":
                "self.replaced_rows = Some((index, rows));" => ""
        CheckpointEndsBackfill "checkpoint-ends-backfill"
            "A checkpoint without an image ends the operation."
            "host/crates/contract/src/migration/start.rs":
                "was_prepared || conversion != Conversion::Complete" => "true"
        LegacyIndexUnfilled "legacy-index-unfilled"
            "A plugin of release 0.3.0 serves before its index is complete."
            "host/crates/contract/src/migration/start.rs":
                "legacy::fill_indexes(&mut machine, &target)?;" => ""
    } } };
}

pub(super) use mutants_with_schema_changes;
