//! Takes over the rows of the plugin before, or says why that would lose or misread some.

use std::collections::BTreeMap;

use super::catalog::{CATALOG, Entry, Layout, Progress, SDK, SDK_WITH_INSTANTS, State};
use super::fields::{Declared, Typed};
use super::index::{Index, holds_time, parsed};
use super::key::{self, Keys};
use super::open::Open;
use super::scan::Pages;
use super::types;
use crate::store::{self, MAX_VERSIONS, Store};
use crate::{Value, state};

/// Each end of a table is tried up to the row that reaches either of these.
const SAMPLED_ROWS: usize = 100;
const SAMPLED_BYTES: usize = 64 << 10;

/// The machine's tables by name. A dropped one is none.
type Fields<'a> = [(&'static str, Option<&'a dyn Typed>)];

/// The number of rows of each layout.
type Counts = BTreeMap<u32, u64>;

fn declared<'a>(fields: &Fields<'a>) -> impl Iterator<Item = (&'static str, &'a dyn Typed)> {
    fields
        .iter()
        .filter_map(|&(name, table)| Some((name, table?)))
}

/// Checks the stored rows and brings the catalog up to date, in `init` and `restore`.
pub(super) fn start(fields: &Fields<'_>) -> Result<(), String> {
    let mut stored = store::tables();
    drop_others(fields, &stored)?;
    for (position, (name, table)) in declared(fields).enumerate() {
        let open = connect(name, position, table)?;
        let counts = stored.remove(name).unwrap_or_default();
        check_indexes(&open.declared).map_err(|why| open.named(why))?;
        check_layouts(open, &counts).map_err(|why| open.named(why))?;
        update_catalog(table, open, &counts);
        sample(table, open)?;
        table.finish(true)?;
    }
    Ok(())
}

/// Goes on with the catalog as it is.
#[cfg(not(target_family = "wasm"))]
pub(super) fn resume(fields: &Fields<'_>) -> Result<(), String> {
    let mut tables = declared(fields).enumerate();
    tables.try_for_each(|(position, (name, table))| connect(name, position, table).map(drop))
}

fn connect<'t>(
    name: &'static str,
    position: usize,
    table: &'t dyn Typed,
) -> Result<&'t Open, String> {
    if name.contains('.') {
        return Err(format!(
            "table `{name}`: a dot marks an index, so give it another name"
        ));
    }
    let (declared, entry) = (table.declared(), Entry::load(name)?);
    let is_equal =
        |it: &Layout| it.version == declared.version && types::are_equal(&it.shape, &declared.row);
    let layout = match entry.layouts.iter().find(|it| is_equal(it.1)) {
        Some((number, _)) => *number,
        None => entry.layouts.keys().max().map_or(1, |last| last + 1),
    };
    // An empty table changes its key encoding only with its layout, because the same plugin's `restore` must not write.
    let is_new = !entry.layouts.contains_key(&layout) && store::count(name) == 0;
    let stored = if is_new { &[][..] } else { &entry.key };
    let keys = Keys::of(&declared.key, stored).ok_or_else(|| {
        format!("table `{name}`: its key must be a string, an integer, a bool, a `Vec<u8>`, a UUID, a date, a time, \
            an enum without data, or a tuple of these")
    })?;
    Ok(table.slot().get_or_init(|| Open {
        name,
        position,
        store: Store::current(),
        declared,
        keys,
        layout,
        entry: entry.into(),
        pending: Default::default(),
    }))
}

/// Deletes the dropped tables, and forgets the empty ones that are not declared.
fn drop_others(fields: &Fields<'_>, stored: &BTreeMap<String, Counts>) -> Result<(), String> {
    let (mut catalog, mut indexes) = (Pages::all(CATALOG, false), Vec::new());
    while let Some(row) = catalog.next(&Store::current(), usize::MAX) {
        let name = String::from_utf8_lossy(&row.key);
        let own = Entry::load(&name)?.indexes.into_keys();
        let own = Vec::from_iter(own.map(|index| format!("{name}.{index}")));
        if !declared(fields).any(|it| it.0 == name) {
            own.iter().for_each(|it| store::clear(it));
            store::remove(CATALOG, &row.key);
        }
        indexes.extend(own);
    }
    for name in stored
        .keys()
        .filter(|it| !it.starts_with('.') && !indexes.contains(it))
    {
        match fields.iter().find(|it| it.0 == name) {
            Some((_, Some(_))) => {}
            Some((_, None)) => store::clear(name),
            None => {
                return Err(format!(
                    "table `{name}`: it has rows, and is not declared: keep it, or add the field `{name}: DroppedTable`, which deletes its rows"
                ));
            }
        }
    }
    Ok(())
}

fn check_indexes(declared: &Declared) -> Result<(), String> {
    for (number, index) in declared.indexes.iter().enumerate() {
        if declared.indexes[..number]
            .iter()
            .any(|it| it.name == index.name)
        {
            return Err(format!(
                "the index `{}` is declared twice: remove one",
                index.name
            ));
        }
        if let Some(field) = index
            .fields
            .iter()
            .find(|it| !types::can_index(&declared.row, it))
        {
            return Err(format!(
                "`{field}` cannot be indexed: name a field of the rows that is a string, an integer, a bool or a time"
            ));
        }
    }
    Ok(())
}

fn check_layouts(open: &Open, counts: &Counts) -> Result<(), String> {
    let (entry, new) = (open.entry.borrow(), open.declared.version);
    if counts.len() >= MAX_VERSIONS && !counts.contains_key(&open.layout) {
        return Err(format!(
            "its rows have {MAX_VERSIONS} layouts, which is the most: first change or delete the oldest rows"
        ));
    }
    for number in counts.keys() {
        let Some(Layout { version, shape }) = entry.layouts.get(number) else {
            return Err(
                "its rows are not in the catalog: give the typed table another name".into(),
            );
        };
        if entry.key != open.keys.kinds {
            let (old, new) = (&entry.key, &open.keys.kinds);
            return Err(format!(
                "its keys were {old:?}, and are {new:?}: keep them, and copy the rows into a new table"
            ));
        }
        if *version > new {
            return Err(format!(
                "rows have version {version}, and this plugin has {new}: take a plugin that knows them"
            ));
        }
        if *version < new && !open.declared.migrates {
            return Err(format!(
                "rows have version {version}, and there is no migration: add one with `#[version({new}, migrate)]`"
            ));
        }
        if *version == new {
            let next = new.saturating_add(1);
            types::check(shape, &open.declared.row, "row").map_err(|why| {
                format!("{why}: add a migration with `#[version({next}, migrate)]`")
            })?;
        }
    }
    Ok(())
}

fn update_catalog(table: &dyn Typed, open: &Open, counts: &Counts) {
    let (old, version) = (open.entry.take(), open.declared.version);
    let mut new = Entry {
        key: open.keys.kinds.clone(),
        layouts: old.layouts.clone(),
        indexes: BTreeMap::new(),
    };
    let shape = open.declared.row.clone();
    new.layouts
        .entry(open.layout)
        .or_insert(Layout { version, shape });
    // `default_of` reads a row in the new layout.
    open.entry.replace(new.clone());
    for index in &open.declared.indexes {
        let progress = take_over_index(table, open, index, &old, counts);
        new.indexes.insert(index.name.clone(), progress);
    }
    for gone in old
        .indexes
        .keys()
        .filter(|it| !new.indexes.contains_key(*it))
    {
        store::clear(&format!("{}.{gone}", open.name));
    }
    // Unused layouts alone are no reason to write, so that the same plugin's `restore` changes nothing.
    if new != old {
        new.layouts
            .retain(|number, _| *number == open.layout || counts.contains_key(number));
        new.save(open.name);
    }
    open.entry.replace(new);
}

/// Clears an index unless this plugin would make the same entries.
fn take_over_index(
    table: &dyn Typed,
    open: &Open,
    index: &Index,
    old: &Entry,
    counts: &Counts,
) -> Progress {
    let version = open.declared.version;
    let (mut defaults, mut is_plain) = (BTreeMap::new(), true);
    for number in counts.keys() {
        let layout = &old.layouts[number];
        let is_current = layout.version == version;
        for &field in &index.fields {
            is_plain &= is_current && types::has_plain_field(&layout.shape, field);
            // A type whose fields are hidden from the catalog seems to lack them all.
            if is_current && *number != open.layout && types::may_lack(&layout.shape, field) {
                let value = default_of(table, open, field).unwrap_or_default();
                defaults.insert(field.to_owned(), key::json(&value));
            }
        }
    }
    let has_times = index.fields.iter().any(|it| holds_time(open, it));
    let sdk = if has_times { SDK_WITH_INSTANTS } else { SDK };
    let kept = old.indexes.get(&index.name).filter(|it| {
        let before = |field| it.defaults.get(field).map_or("null", String::as_str);
        (it.unique, it.version) == (index.is_unique, version)
            && it.state != State::Failed
            && (it.sdk == SDK || it.sdk == sdk || is_plain)
            && defaults.iter().all(|(field, now)| before(field) == now)
    });
    // Filling an index of an earlier SDK anew would keep its readers out, so it keeps its spelling of times. An
    // empty one changes that with the type of the rows, and no sooner, for the same plugin's `restore` must change nothing.
    let is_free = counts.is_empty() && !old.layouts.contains_key(&open.layout);
    let is_earlier = !is_free && kept.is_some_and(|it| it.sdk == SDK);
    let sdk = if is_earlier { SDK } else { sdk }.to_owned();
    if let Some(kept) = kept.cloned() {
        return Progress { sdk, ..kept };
    }
    store::clear(&index.table(open.name));
    let state = if counts.is_empty() {
        State::Ready
    } else {
        State::Filling
    };
    Progress {
        unique: index.is_unique,
        version,
        sdk,
        defaults,
        state,
        after: None,
        reason: None,
    }
}

/// Reads the first row without this field, since serde tells a default in no other way.
fn default_of(table: &dyn Typed, open: &Open, field: &str) -> Option<Value> {
    let renewed = |row: &_| parsed(&table.renewed(row).ok()?).ok();
    let mut row = Pages::all(open.name, false).next(&open.store, 1)?;
    let Value::Object(mut members) = renewed(&row)? else {
        return None;
    };
    members.retain(|(name, _)| name != field);
    (row.version, row.value) = (open.layout, Vec::new());
    state::save(&Value::Object(members), &mut row.value).ok()?;
    renewed(&row)?.get(field).cloned()
}

fn sample(table: &dyn Typed, open: &Open) -> Result<(), String> {
    let mut unread = usize::try_from(open.count()).unwrap_or(usize::MAX);
    for is_reversed in [false, true] {
        let (mut pages, mut bytes) = (Pages::all(open.name, is_reversed), 0);
        for wanted in (1..=unread.min(SAMPLED_ROWS)).rev() {
            if let Some(row) = pages.next(&open.store, wanted) {
                let json = table.renewed(&row)?;
                let indexes = open.declared.indexes.iter();
                indexes
                    .filter(|it| it.misses(open, &row.key, &json))
                    .for_each(|it| open.clear_index(it, State::Filling));
                unread -= 1;
                bytes += row.value.len();
                if bytes >= SAMPLED_BYTES {
                    break;
                }
            }
        }
    }
    Ok(())
}
