//! The answer of `scan-json` (docs/reference/contract-tables.md).

use coracle_contract::catalog::key::write_plain_json;
use wasmtime::component::{ComponentType, Lower};

/// The marker line that an SDK stores before or after a JSON value that has type tags but no shared objects.
const LEADING_MARK: &str = "{\"~#state\":1}\n";
const TRAILING_MARK: &str = "\n{\"~#state\":1}";
/// The first character that no Latin-1 key contains.
const KEY_SEPARATOR: char = '\u{100}';

#[derive(Default, ComponentType, Lower)]
#[component(record)]
pub(super) struct Page {
    values: String,
    keys: String,
    #[component(name = "stored-keys")]
    stored_keys: String,
    entries: String,
    tagged: bool,
    last: Option<String>,
}

pub(super) struct PageWriter {
    page: Page,
    has_index: bool,
    has_rows: bool,
}

impl PageWriter {
    pub(super) fn new(has_index: bool) -> Self {
        let page = Page {
            values: "[".into(),
            keys: "[".into(),
            ..Page::default()
        };
        Self {
            page,
            has_index,
            has_rows: false,
        }
    }

    pub(super) fn push(&mut self, entry: &[u8], key: &[u8], value: &str) {
        let page = &mut self.page;
        if self.has_rows {
            page.values.push_str(",\n");
            page.keys.push(',');
            page.stored_keys.push(KEY_SEPARATOR);
            page.entries.extend(self.has_index.then_some(KEY_SEPARATOR));
        }
        self.has_rows = true;
        page.values.push_str(single_line(value).unwrap_or("null"));
        write_plain_json(key, &mut page.keys);
        page.stored_keys.extend(latin1(key));
        if self.has_index {
            page.entries.extend(latin1(entry));
        }
    }

    pub(super) fn finish(self, is_full: bool) -> Page {
        let mut page = self.page;
        page.values.push(']');
        page.keys.push(']');
        page.tagged = page.values.contains("~#");
        if is_full {
            let scanned = if self.has_index {
                &page.entries
            } else {
                &page.stored_keys
            };
            page.last = scanned.rsplit(KEY_SEPARATOR).next().map(str::to_owned);
        }
        page
    }
}

/// Returns the value without its mark, if exactly one line remains.
fn single_line(value: &str) -> Option<&str> {
    let unmarked = value
        .strip_prefix(LEADING_MARK)
        .or_else(|| value.strip_suffix(TRAILING_MARK));
    Some(unmarked.unwrap_or(value)).filter(|line| !line.is_empty() && !line.contains('\n'))
}

fn latin1(bytes: &[u8]) -> impl Iterator<Item = char> {
    bytes.iter().copied().map(char::from)
}
