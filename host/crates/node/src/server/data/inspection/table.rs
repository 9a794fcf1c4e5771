//! Converts the keys and values of a table between their stored form and JSON.

use coracle_client::StoredRow;
use coracle_contract::catalog::Catalog;
use coracle_contract::catalog::key::{self, Part};
use coracle_contract::rows::{Row, Rows};
use data_encoding::BASE64;
use serde_json::Deserializer;
use serde_json::value::RawValue;

use super::error::InspectionError;

/// The prefix of a value's mark (docs/reference/state-form.md).
const MARK_PREFIX: &str = r#"{"~#state":"#;

/// The kind of a table, which determines the format of its rows.
#[derive(Debug)]
pub(super) enum Table {
    /// A table of an SDK, with the types of its key's parts.
    Declared(Vec<String>),
    /// An index of a declared table.
    Index,
    /// A table that is written through the `store` interface directly. Keys and values are arbitrary bytes.
    Raw,
}

impl Table {
    pub(super) fn find(rows: &mut Rows, name: &str) -> Result<Self, InspectionError> {
        let catalog = Catalog::read(rows)?;
        if let Some(parts) = catalog.key_parts(name) {
            return Ok(Self::Declared(parts.to_vec()));
        }
        if name.starts_with('.') || rows.count(name) == 0 {
            return Err(InspectionError::NoTable(name.to_owned()));
        }
        match name.split_once('.') {
            Some((owner, _)) if catalog.key_parts(owner).is_some() => Ok(Self::Index),
            _ => Ok(Self::Raw),
        }
    }

    /// Reads a key that a user has typed. The parts need not have the declared types, because a row with an invalid
    /// key must be reachable too.
    pub(super) fn parse_key(&self, text: &str) -> Result<Vec<u8>, InspectionError> {
        let is_bare = !text.starts_with(['[', '"', '{']);
        let parts = match is_bare && self.has_text_keys() {
            true => Some(vec![Part::String(text.to_owned())]),
            false => key::parse(text),
        };
        match (self, parts.as_deref()) {
            (Self::Raw, Some([Part::String(text)])) => Ok(text.clone().into_bytes()),
            (Self::Raw, Some([Part::Bytes(bytes)])) => Ok(bytes.clone()),
            (_, Some(parts)) => Ok(key::encode(parts)),
            (_, None) => Err(InspectionError::BadKey {
                text: text.to_owned(),
                form: self.key_form(),
            }),
        }
    }

    fn has_text_keys(&self) -> bool {
        match self {
            Self::Declared(parts) => *parts == ["string"] || *parts == ["instant"],
            Self::Index => false,
            Self::Raw => true,
        }
    }

    /// Describes the table's keys, for error messages.
    pub(super) fn key_form(&self) -> String {
        match self {
            Self::Declared(parts) => format!("the key type is ({})", parts.join(", ")),
            Self::Index => "an index key has the indexed fields, then the row's key".to_owned(),
            Self::Raw => r#"a key of this table is a string or {"hex":"00ff"}"#.to_owned(),
        }
    }

    pub(super) fn display_key(&self, key: &[u8]) -> String {
        match (self, str::from_utf8(key)) {
            (Self::Raw, Ok(text)) if !text.contains(char::is_control) => {
                Part::String(text.to_owned()).to_string()
            }
            (Self::Raw, _) => Part::Bytes(key.to_vec()).to_string(),
            _ => key::display(key),
        }
    }

    pub(super) fn show(&self, key: &[u8], row: &Row) -> StoredRow {
        let mut shown = StoredRow::default();
        let parts = RawValue::from_string(format!("[{}]", self.display_key(key)));
        (shown.key, shown.layout) = (
            parts.expect("invariant: a key is shown as JSON"),
            row.version(),
        );
        let Ok(text) = str::from_utf8(row.value()) else {
            shown.base64 = Some(BASE64.encode(row.value()));
            return shown;
        };
        if let Self::Declared(_) = self
            && let Some((value, mark)) = value_and_mark(text)
        {
            (shown.value, shown.mark) = (Some(value), mark);
        } else {
            shown.text = Some(text.to_owned());
        }
        shown
    }
}

/// Splits a value of an SDK. The JSON stays text, which preserves large numbers and the order of members.
fn value_and_mark(text: &str) -> Option<(Box<RawValue>, Option<Box<RawValue>>)> {
    let mut documents = Deserializer::from_str(text)
        .into_iter::<&RawValue>()
        .map(|json| {
            // In valid JSON, these characters occur only between tokens.
            RawValue::from_string(json.ok()?.get().replace(['\n', '\r', '\t'], "")).ok()
        });
    let is_mark = |json: &RawValue| json.get().starts_with(MARK_PREFIX);
    match (documents.next()??, documents.next(), documents.next()) {
        (value, None, _) => Some((value, None)),
        (mark, Some(Some(value)), None) if is_mark(&mark) => Some((value, Some(mark))),
        (value, Some(Some(mark)), None) if is_mark(&mark) => Some((value, Some(mark))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(part: &str) -> Table {
        Table::Declared(vec![part.to_owned()])
    }

    #[test]
    fn values_reach_a_client_exactly_and_on_one_line() {
        let cases: [(&[u8], &str); 8] = [
            (
                b"{\r\t\r\"b\":1e999,\n\"a\":\"\\ud800\"}",
                r#""value":{"b":1e999,"a":"\ud800"}"#,
            ),
            (
                b"123456789012345678901234567890",
                r#""value":123456789012345678901234567890"#,
            ),
            (b"null", r#""value":null"#),
            (
                b"{\"~#state\":1}\n[1]",
                r#""value":[1],"mark":{"~#state":1}"#,
            ),
            (
                b"[1]\n{\"~#state\":1}",
                r#""value":[1],"mark":{"~#state":1}"#,
            ),
            (b"1\n2", r#""text":"1\n2""#),
            (b"{} x", r#""text":"{} x""#),
            (b"\xff", r#""base64":"/w==""#),
        ];
        for (stored, expected) in cases {
            let sent = serde_json::to_string(&declared("boolean").show(&[3], &Row::new(2, stored)));
            let received: StoredRow = serde_json::from_str(&sent.unwrap()).unwrap();
            assert_eq!(
                serde_json::to_string(&received).unwrap(),
                format!(r#"{{"key":[true],{expected},"layout":2}}"#)
            );
        }
    }

    #[test]
    fn every_shown_key_finds_its_row() {
        let keys: [&[u8]; 7] = [
            b"",
            b"7",
            b"[\"",
            b"\xff\0",
            b"\x03",
            b"\x07a\0\x01",
            b"\x07a",
        ];
        for table in [
            declared("string"),
            declared("integer"),
            Table::Index,
            Table::Raw,
        ] {
            for key in keys {
                let shown = table.show(key, &Row::new(0, b"")).key;
                assert_eq!(
                    table.parse_key(shown.get()).unwrap(),
                    key,
                    "{table:?} {shown}"
                );
            }
        }
    }

    #[test]
    fn only_a_string_key_may_omit_its_quotes() {
        let parse = |part, text| declared(part).parse_key(text).map(|key| key::display(&key));
        assert_eq!(parse("string", "7").unwrap(), r#""7""#);
        assert_eq!(parse("string", "a, b").unwrap(), r#""a, b""#);
        assert_eq!(parse("integer", "7").unwrap(), "7");
        assert!(parse("integer", "ann").is_err());
    }
}
