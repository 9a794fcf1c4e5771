//! Decides whether a plugin can take over the stored tables, and what must be converted first.
//!
//! A schema change converts rows into hidden *shadow* tables, which then replace the visible tables. A *layout* is a
//! table's version together with its row type. The *catalog* is a stored table that describes the keys, row types and
//! indexes of the other tables.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Catalog, Declaration, Entry, IndexDeclaration, IndexEntry, IndexState, Layout,
    TableDeclaration, index_table, row_type,
};
use crate::Digest;
use crate::rows::{RowsSummary, TableSummary};

const UNKNOWN_FIELDS: &str = "row.(any field that the old plugin lacks)";

/// The changes that bring the stored tables into a plugin's schema.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// The tables whose rows must be read. Without any, the change does not depend on the number of rows.
    pub jobs: Vec<Job>,
    /// The tables and indexes that have rows and are deleted.
    pub deleted: Vec<String>,
    /// The catalog before the change.
    pub old: Catalog,
    /// The catalog after the change.
    pub new: Catalog,
}

/// The work on one table.
#[derive(Debug, Clone)]
pub struct Job {
    pub table: TableDeclaration,
    pub rows: u64,
    /// Whether the rows are converted and stored again. Otherwise only indexes are built.
    pub rewrites: bool,
    /// The positions of the indexes that are built, in the table's declaration.
    pub indexes: Vec<usize>,
    /// The fields that a rollback removes from the rows, such as `row.total`.
    pub dropped_fields: BTreeSet<String>,
    /// The fields that stored rows lack, and that get the new plugin's default.
    pub defaulted_fields: BTreeSet<String>,
    /// The old and new paths of the fields that are stored under another name.
    pub renamed_fields: BTreeMap<String, String>,
    /// The fields that an upgrade removes from the rows.
    pub removed_fields: BTreeSet<String>,
    /// The fields that the author's migration adds.
    pub added_fields: BTreeSet<String>,
    pub(crate) changes_keys: bool,
    pub(crate) layout: u32,
    /// The author's version of each stored layout.
    pub(crate) versions: BTreeMap<u32, u32>,
}

/// Why a plugin cannot take over a table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Incompatible {
    #[error("table `{table}` has rows, and is not declared: declare it, or {}, which deletes its rows", how_to_drop(.sdk, .table))]
    Undeclared { table: String, sdk: String },
    #[error(
        "table `{table}` has rows that are not in the catalog: give the typed table another name"
    )]
    Untyped { table: String },
    #[error(
        "table `{table}`: its keys are ({stored}), not ({declared}): keep the key type, and copy the rows into a new table"
    )]
    Keys {
        table: String,
        stored: String,
        declared: String,
    },
    #[error(
        "table `{table}` has rows of version {stored}, and this plugin has version {declared}: use a plugin that knows version {stored}"
    )]
    LaterVersion {
        table: String,
        stored: u32,
        declared: u32,
    },
    #[error(
        "table `{table}` has rows of version {stored}, and this plugin has version {declared}: give the table a migration"
    )]
    NoMigration {
        table: String,
        stored: u32,
        declared: u32,
    },
    #[error("table `{table}`: {reason}: raise the table's `version`, and give it a migration")]
    RowType { table: String, reason: String },
}

fn how_to_drop(sdk: &str, table: &str) -> String {
    match sdk {
        "rust" => format!("add the field `{table}: DroppedTable`"),
        "python" => format!("add `@machine(dropped_tables=[\"{table}\"])`"),
        "javascript" => format!("add `static droppedTables = [\"{table}\"]`"),
        "go" => format!("pass `coracle.DropTable(\"{table}\")` to `Serve`"),
        _ => "name it as dropped".to_owned(),
    }
}

/// The plugin for which a plan is made.
struct Planner<'a> {
    sdk: &'a str,
    plugin: Digest,
    is_rollback: bool,
}

impl Plan {
    /// Compares the stored tables with a declaration. A rollback may drop fields, and leaves the remaining type checks
    /// to the conversion of each row.
    ///
    /// # Errors
    /// If the plugin would lose or misread rows.
    pub fn new(
        old: Catalog,
        stored: &RowsSummary,
        declaration: &Declaration,
        plugin: Digest,
        is_rollback: bool,
    ) -> Result<Self, Incompatible> {
        let planner = Planner {
            sdk: &declaration.sdk,
            plugin,
            is_rollback,
        };
        let mut plan = Self {
            deleted: deleted_tables(&old, stored, declaration)?,
            ..Self::default()
        };
        for table in &declaration.declared {
            let before = old.entries.get(&table.name).cloned().unwrap_or_default();
            let after = planner.entry(table, &before);
            if let Some(stored) = stored.visible().find(|stored| stored.name == table.name) {
                let job = planner.job(table, stored, &before, after.current)?;
                plan.jobs
                    .extend((job.rewrites || !job.indexes.is_empty()).then_some(job));
            }
            plan.new.entries.insert(table.name.clone(), after);
        }
        Ok(Self { old, ..plan })
    }
}

/// Returns the stored tables and indexes to delete. Fails if a table with rows is neither declared nor dropped.
fn deleted_tables(
    old: &Catalog,
    stored: &RowsSummary,
    declaration: &Declaration,
) -> Result<Vec<String>, Incompatible> {
    let old_indexes = BTreeSet::from_iter(old.indexes().map(|(name, _)| name));
    let names = BTreeSet::from_iter(stored.visible().map(|table| &table.name));
    // A plugin of release 0.3.0 may have left stale entries in the indexes of an empty table.
    let with_rows = declaration
        .declared
        .iter()
        .filter(|table| names.contains(&table.name));
    let kept = BTreeSet::from_iter(with_rows.flat_map(TableDeclaration::stored_tables));
    let mut deleted = Vec::new();
    for &name in &names {
        let is_known = declaration.table(name).is_some() || declaration.dropped.contains(name);
        if !is_known && !old_indexes.contains(name) {
            let (table, sdk) = (name.clone(), declaration.sdk.clone());
            return Err(Incompatible::Undeclared { table, sdk });
        }
        deleted.extend((!kept.contains(name)).then(|| name.clone()));
    }
    Ok(deleted)
}

impl Planner<'_> {
    /// The table's catalog entry after the change.
    fn entry(&self, table: &TableDeclaration, before: &Entry) -> Entry {
        let layout = Layout {
            version: table.version,
            row_type: table.row_type.clone(),
            sdk: Some(self.sdk.to_owned()),
            plugin: row_type::is_opaque(&table.row_type).then(|| self.plugin.to_string()),
        };
        let matching_layout = before.layouts.iter().find(|(_, stored)| {
            (stored.version, &stored.sdk, &stored.plugin)
                == (layout.version, &layout.sdk, &layout.plugin)
                && row_type::are_equal(&stored.row_type, &layout.row_type)
        });
        let (current, layout) = match matching_layout {
            Some((number, stored)) => (*number, stored.clone()),
            None => (
                before
                    .layouts
                    .keys()
                    .max()
                    .map_or(1, |last| last.wrapping_add(1)),
                layout,
            ),
        };
        let indexes = table.indexes.iter().map(|index| {
            let entry = IndexEntry {
                unique: index.unique,
                version: table.version,
                encoding: index.encoding.clone(),
                state: IndexState::Ready,
                reason: None,
            };
            (index.name.clone(), entry)
        });
        Entry {
            key: table.key.clone(),
            current,
            layouts: [(current, layout)].into(),
            indexes: indexes.collect(),
        }
    }

    /// Determines the work that brings a table with rows to the layout numbered `layout`.
    fn job(
        &self,
        table: &TableDeclaration,
        stored: &TableSummary,
        before: &Entry,
        layout: u32,
    ) -> Result<Job, Incompatible> {
        let changes_keys = before.key != table.key;
        let rewrites = changes_keys || stored.versions.keys().any(|number| *number != layout);
        let needs_build = |position: &usize| {
            rewrites || !can_reuse_index(before, &table.indexes[*position], table.version)
        };
        let mut job = Job {
            table: table.clone(),
            rows: stored.rows(),
            rewrites,
            indexes: (0..table.indexes.len()).filter(needs_build).collect(),
            dropped_fields: BTreeSet::new(),
            defaulted_fields: BTreeSet::new(),
            renamed_fields: BTreeMap::new(),
            removed_fields: BTreeSet::new(),
            added_fields: BTreeSet::new(),
            changes_keys,
            layout,
            versions: BTreeMap::new(),
        };
        for number in stored.versions.keys() {
            let Some(stored) = before.layouts.get(number) else {
                return Err(Incompatible::Untyped {
                    table: table.name.clone(),
                });
            };
            if changes_keys && table.former_key.as_ref() != Some(&before.key) {
                return Err(Incompatible::Keys {
                    table: table.name.clone(),
                    stored: before.key.join(", "),
                    declared: table.key.join(", "),
                });
            }
            job.versions.insert(*number, stored.version);
            if *number != layout {
                self.check_layout(stored, &mut job)?;
            }
        }
        Ok(job)
    }

    /// Checks that rows stored in `layout` can be converted, and records the affected fields in `job`.
    fn check_layout(&self, layout: &Layout, job: &mut Job) -> Result<(), Incompatible> {
        let (table, stored, declared) = (job.table.name.clone(), layout.version, job.table.version);
        if stored > declared {
            return Err(Incompatible::LaterVersion {
                table,
                stored,
                declared,
            });
        }
        let (old, new) = (&layout.row_type, &job.table.row_type);
        // The fields that a conversion from new to old would drop are the fields that the new type adds.
        let (renamed, mut added) = (
            row_type::renamed(old, new, self.sdk),
            row_type::check_dropping(new, old, self.sdk).0,
        );
        let new_names = BTreeSet::from_iter(renamed.values());
        added.retain(|path| !new_names.contains(path));
        job.renamed_fields.extend(renamed);
        if !self.is_rollback {
            job.removed_fields
                .extend(row_type::check_dropping(old, new, self.sdk).0);
        }
        if stored < declared {
            job.added_fields.extend(added);
            return job
                .table
                .migrates
                .then_some(())
                .ok_or(Incompatible::NoMigration {
                    table,
                    stored,
                    declared,
                });
        }
        job.defaulted_fields.extend(added);
        if self.is_rollback {
            job.dropped_fields
                .extend(row_type::check_dropping(old, new, self.sdk).0);
            // The stored type hides its fields, so the loss cannot be named exactly.
            if row_type::is_opaque(old) && !row_type::is_opaque(new) {
                job.dropped_fields.insert(UNKNOWN_FIELDS.to_owned());
            }
            // Without recorded defaults, there is nothing to compare.
            let checked = layout
                .sdk
                .as_ref()
                .map_or(Ok(()), |_| row_type::check_defaults(old, new, self.sdk));
            return checked.map_err(|reason| Incompatible::RowType { table, reason });
        }
        let checked = match layout.sdk {
            Some(_) => row_type::check(old, new, self.sdk),
            // Release 0.3.0 recorded no defaults to compare with.
            None => row_type::check(old, &row_type::without_defaults(new), self.sdk),
        };
        checked.map_err(|reason| Incompatible::RowType { table, reason })
    }
}

/// Whether the stored index is complete, has the declared entries, and is unique if it must be.
fn can_reuse_index(before: &Entry, index: &IndexDeclaration, version: u32) -> bool {
    before.indexes.get(&index.name).is_some_and(|stored| {
        (stored.state, stored.version) == (IndexState::Ready, version)
            && stored.encoding == index.encoding
            && (stored.unique || !index.unique)
    })
}

impl Job {
    /// Whether the author's migration runs for any row.
    pub fn runs_migration(&self) -> bool {
        self.versions
            .values()
            .any(|version| *version < self.table.version)
    }

    /// The indexes that are built, with their names in the store.
    pub fn built_indexes(&self) -> impl Iterator<Item = (String, &IndexDeclaration)> {
        let indexes = self
            .indexes
            .iter()
            .map(|position| &self.table.indexes[*position]);
        indexes.map(|index| (index_table(&self.table.name, &index.name), index))
    }

    /// The table and the indexes that get a shadow.
    pub(crate) fn shadows(&self) -> Vec<String> {
        let table = self.rewrites.then(|| self.table.name.clone());
        table
            .into_iter()
            .chain(self.built_indexes().map(|(name, _)| name))
            .collect()
    }
}
