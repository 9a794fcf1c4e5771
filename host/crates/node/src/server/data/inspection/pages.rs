//! Builds replies of bounded size from rows, timers and failed work.

use std::collections::BTreeMap;

use coracle_client::{
    FailedWork, FailedWorkPage, FsmTable, PendingTimer, RowPage, StoredRow, TableList, TimerPage,
};
use coracle_contract::catalog::CATALOG;
use coracle_contract::method_of;
use coracle_contract::rows::{MAX_TABLES, ROW_OVERHEAD, Range, Rows};
use coracle_driver::failed_work::FailedItems;
use coracle_driver::fsm::ListedTimer;

use super::error::InspectionError;
use super::table::Table;
use crate::api::inspection::{Scan, cursor};
use crate::server::time::NANOS_PER_MILLI;

/// A page ends with the row or timer that brings its stored size to this number.
const INSPECTED_PAGE_BYTES: u64 = 256 << 10;

pub(super) fn tables(rows: &mut Rows) -> Result<TableList, InspectionError> {
    let (mut sizes, mut left) = (BTreeMap::new(), MAX_TABLES);
    // Only the catalog has the names of empty tables.
    rows.scan(CATALOG, Range::default(), &mut |name, _| {
        sizes.insert(String::from_utf8_lossy(name).into_owned(), (0, 0));
        left -= 1;
        left > 0
    })?;
    for table in rows.summary().unwrap_or_default().visible() {
        sizes.insert(table.name.clone(), (table.rows(), table.bytes));
    }
    let mut list = TableList::default();
    for (name, (count, bytes)) in sizes {
        let mut table = FsmTable::default();
        (table.name, table.rows, table.bytes) = (name, count, bytes);
        list.tables.push(table);
    }
    Ok(list)
}

pub(super) fn row(rows: &mut Rows, name: &str, key: &str) -> Result<StoredRow, InspectionError> {
    let table = Table::find(rows, name)?;
    let key = table.parse_key(key)?;
    let row = rows
        .get(name, &key)?
        .ok_or_else(|| InspectionError::NoRow {
            table: name.to_owned(),
            key: table.display_key(&key),
            form: table.key_form(),
        })?;
    Ok(table.show(&key, &row))
}

pub(super) fn rows(rows: &mut Rows, scan: &Scan) -> Result<RowPage, InspectionError> {
    let table = Table::find(rows, &scan.table)?;
    let start = match &scan.after {
        // Appending a zero byte gives the smallest greater key.
        Some(after) => [table.parse_key(after)?, vec![0]].concat(),
        None => Vec::new(),
    };
    let range = Range {
        start: &start,
        ..Range::default()
    };
    let (mut page, mut bytes) = (RowPage::default(), 0);
    page.total = rows.count(&scan.table);
    rows.scan(&scan.table, range, &mut |key, row| {
        if page.rows.len() >= usize::from(scan.limit) || bytes >= INSPECTED_PAGE_BYTES {
            page.next = page.rows.last().map(|last| last.key.get().to_owned());
            return false;
        }
        bytes += ROW_OVERHEAD + (key.len() + row.value().len()) as u64;
        page.rows.push(table.show(key, row));
        true
    })?;
    Ok(page)
}

pub(super) fn timers(listed: &[ListedTimer], limit: usize) -> TimerPage {
    let (mut page, mut bytes, mut last) = (TimerPage::default(), 0, None);
    for timer in listed {
        if page.timers.len() >= limit || bytes >= INSPECTED_PAGE_BYTES {
            page.next = last.map(cursor);
            break;
        }
        let mut shown = PendingTimer::default();
        (shown.due_ms, shown.dormant) = (timer.due / NANOS_PER_MILLI, timer.is_dormant);
        shown.refused = timer.is_refused;
        (shown.method, shown.arguments) = method_and_arguments(&timer.command);
        page.timers.push(shown);
        bytes += timer.command.len() as u64;
        last = Some(timer.position);
    }
    page
}

pub(super) fn failed_work(listed: FailedItems, limit: usize) -> FailedWorkPage {
    let (mut page, mut bytes, mut last) = (FailedWorkPage::default(), 0, None);
    page.total = listed.total;
    for item in listed.items {
        if page.items.len() >= limit || bytes >= INSPECTED_PAGE_BYTES {
            page.next = last.map(cursor);
            break;
        }
        bytes += (item.command.len() + item.reason.len()) as u64;
        last = Some(item.position);
        let mut shown = FailedWork::default();
        (shown.id, shown.link) = (item.id, item.link);
        (shown.method, shown.arguments) = method_and_arguments(&item.command);
        shown.time_ms = item.time / NANOS_PER_MILLI;
        (shown.outcome, shown.reason) = (item.outcome.name().to_owned(), item.reason);
        page.items.push(shown);
    }
    page
}

fn method_and_arguments(command: &[u8]) -> (String, String) {
    let (method, arguments) = command.split_at(method_of(command).len());
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    (text(method), text(arguments.trim_ascii_start()))
}
