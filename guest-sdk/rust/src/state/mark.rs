//! Parses the marker line, which precedes or follows a state that contains type tags.

use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::Error;
use crate::json::{Dialect, Reader, Scanner};

const PREFIX: &str = "{\"~#state\":";

/// The marker that this SDK appends to a state with type tags.
pub(super) const TRAILER: &[u8] = b"\n{\"~#state\":1}";

/// The trailing whitespace that says that the writer reads no string as bytes (docs/reference/state-form.md).
pub(super) const ALL_TEXT: &[u8] = b"\t\t\t \t\t   \t \t \t\t\t   \t  \t\t\t\t\t\t   \t\r";

/// Returns the snapshot without [`ALL_TEXT`], if that mark is all of its trailing whitespace.
pub(super) fn strip_all_text(snapshot: &[u8]) -> Option<&[u8]> {
    let state = snapshot.trim_ascii_end();
    (&snapshot[state.len()..] == ALL_TEXT).then_some(state)
}

#[derive(Deserialize)]
struct Mark {
    #[serde(rename = "~#state")]
    _version: IgnoredAny,
    #[serde(default)]
    shared: Vec<IgnoredAny>,
}

/// Returns a reader for the state in `text`, and the state's text without the marker.
pub(super) fn reader(text: &str) -> Result<(Reader<'_, '_>, &str), Error> {
    let Some((mark, state)) = split(text.trim_ascii()) else {
        return Ok((Reader::new(text, Dialect::Plain), text));
    };
    let version = Scanner::new(mark, PREFIX.len()).value()?;
    if version != "1" {
        return Err(Error::new(format!(
            "its form has version {version:.20}, and this SDK knows only 1: take a newer SDK"
        )));
    }
    let mark: Mark = Reader::new(mark, Dialect::Plain).all()?;
    if !mark.shared.is_empty() {
        let place = state
            .find("{\"~#ref\":")
            .map(|at| crate::json::path(state, at));
        let place = place.map(|path| format!("`{}`: ", path.trim_start_matches('.')));
        return Err(Error::new(place.unwrap_or_default() + super::SHARING));
    }
    Ok((Reader::new(state, Dialect::Marked), state))
}

/// Splits `text` into the marker and the state. Returns `None` if there is no marker.
fn split(text: &str) -> Option<(&str, &str)> {
    fn mark(text: &str) -> Option<&str> {
        let mut scanner = Scanner::new(text, 0);
        text.starts_with(PREFIX).then(|| scanner.value().ok())?
    }
    if let Some(mark) = mark(text) {
        return Some((mark, &text[mark.len()..])).filter(|parts| !parts.1.is_empty());
    }
    let (state, last) = text.rsplit_once('\n')?;
    Some((mark(last).filter(|mark| mark.len() == last.len())?, state))
}
