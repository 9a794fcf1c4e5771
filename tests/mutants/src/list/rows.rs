//! The mutants of rows, which follow those of placement.

macro_rules! mutants_with_rows {
    ($($others:tt)*) => { schema_changes::mutants_with_schema_changes! { $($others)* Rows {
        DeletedRowReturns "deleted-row-returns"
            "The deletion of a row that is in the tree leaves no trace."
            "host/crates/contract/src/rows/recent.rs":
                "change.is_new && change.row.is_none()" => "change.row.is_none()"
        SpilledRowReturns "spilled-row-returns"
            "A deletion overlooks that it has just flushed its own row."
            "host/crates/contract/src/rows.rs":
                "change.is_new &= !self.spill_if_due()?;" => "drop(self.spill_if_due()?);"
        ClearedRowsReturn "cleared-rows-return"
            "A new table gets the id of one that was cleared."
            "host/crates/contract/src/rows.rs":
                "check_name(name).map(|()| Table::new(self.next_id))"
                    => "check_name(name).map(|()| Table::new(self.tables.size() as u64))"
        GapHidesRow "gap-hides-row"
            "A scan jumps over a row that was written among deleted ones."
            "host/crates/contract/src/rows/gaps.rs":
                "self.containing(storage_key).cloned()" => "None"
        RowsWithoutLimit "rows-without-limit"
            "Tables grow beyond their limit."
            "host/crates/contract/src/rows.rs":
                "needed > limit.max(self.bytes)" => "false"
        FlushLosesTables "flush-loses-tables"
            "A flush takes all tables but the newest for cleared."
            "host/crates/contract/src/rows/tree.rs":
                "self.ids.contains(&id)" => "self.ids.last() == Some(&id)"
        StaleRowScanned "stale-row-scanned"
            "A scan gives the row in the tree although it was written since."
            "host/crates/contract/src/rows/scan.rs":
                "order.is_le()" => "order.is_lt()"
        ReverseOutOfOrder "reverse-out-of-order"
            "A descending scan merges recent rows as an ascending one does."
            "host/crates/contract/src/rows/scan.rs":
                "old.cmp(new)" => "(*new).cmp(old)"
        ChainWithoutRows "chain-without-rows"
            "Replicas whose rows differ have the same chain."
            "host/crates/driver/src/fsm/chain.rs":
                "sum != 0" => "false"
        EffectsHideRows "effects-hide-rows"
            "The same behind an entry that emits an event."
            "host/crates/driver/src/fsm/chain.rs":
                "digest ^ sum" => "digest"
        RowsNotSaved "rows-not-saved"
            "An image is saved without its rows."
            "host/crates/driver/src/fsm/saver.rs":
                "self.frozen.image.rows()" => "None"
        RowsNotLoaded "rows-not-loaded"
            "An image is loaded without its rows."
            "host/crates/driver/src/fsm/image_file.rs":
                "self.rows.as_ref()" => "None"
        UpgradeLosesRows "upgrade-loses-rows"
            "A plugin that restores a state finds no rows."
            "host/crates/driver/src/fsm/state_file.rs":
                "self.rows.as_ref()" => "None"
        RestoreKeepsRows "restore-keeps-rows"
            "A restore replaces the state, and leaves the rows."
            "host/crates/driver/src/fsm/checkpoint/restore.rs":
                "upload.rows(machines, spec)?" => "self.guest.rows().cloned()"
        ReplayKeepsRows "replay-keeps-rows"
            "A rollback by replay leaves the rows of the newer plugin."
            "host/crates/driver/src/fsm/checkpoint/rollback.rs":
                "upload.rows(&*self.context.machines, &spec)?" => "self.guest.rows().cloned()"
    } } };
}

pub(super) use mutants_with_rows;
