//! Reads the rows and timers of an fsm without calling its plugin. Every request needs the role `deploy`.

use super::methods::percent_encode;
use super::{Client, ClientError, fsm_path};
use crate::{RowPage, ScanOptions, StoredRow, TableList, TimerPage};

impl Client {
    /// Lists the tables and indexes of an fsm.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn list_tables(&self, fsm: &str) -> Result<TableList, ClientError> {
        self.get(fsm_path(fsm, "/tables")?).await
    }

    /// Reads one row. `key` has the parts of the key as JSON, such as `["ann", 7]`.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. A missing table or row has the code `not-found`.
    pub async fn get_row(
        &self,
        fsm: &str,
        table: &str,
        key: &str,
    ) -> Result<StoredRow, ClientError> {
        self.get(format!(
            "{}/row?key={}",
            table_path(fsm, table)?,
            percent_encode(key)
        ))
        .await
    }

    /// Reads a page of rows.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. An expired view has the code `conflict`.
    pub async fn scan_table(
        &self,
        fsm: &str,
        table: &str,
        options: &ScanOptions,
    ) -> Result<RowPage, ClientError> {
        let path = [
            table_path(fsm, table)?,
            format!("/rows?consistent={}", options.consistent),
            parameter("after", options.after.as_ref()),
            parameter("limit", options.limit),
            parameter("view", options.view.as_ref()),
        ];
        self.get(path.concat()).await
    }

    /// Reads a page of timers. `after` is `next` of the previous page.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn pending_timers(
        &self,
        fsm: &str,
        after: Option<&str>,
        limit: u16,
    ) -> Result<TimerPage, ClientError> {
        let rest = format!("/timers/pending?limit={limit}{}", parameter("after", after));
        self.get(fsm_path(fsm, &rest)?).await
    }
}

fn table_path(fsm: &str, table: &str) -> Result<String, ClientError> {
    if table.is_empty() {
        return Err(ClientError::Request(
            "the name of the table is empty".into(),
        ));
    }
    fsm_path(fsm, &format!("/tables/{}", percent_encode(table)))
}

pub(super) fn parameter(name: &str, value: Option<impl ToString>) -> String {
    value.map_or_else(String::new, |value| {
        format!("&{name}={}", percent_encode(&value.to_string()))
    })
}
