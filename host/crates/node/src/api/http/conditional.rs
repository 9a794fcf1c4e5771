//! Evaluates `If-Match`, `If-None-Match`, `If-Range` and `Range` for downloads (RFC 9110, sections 13 and 14).

use std::ops::Range;

use axum::http::header::{IF_MATCH, IF_NONE_MATCH, IF_RANGE, RANGE};
use axum::http::{HeaderMap, HeaderName, Method, StatusCode};
use coracle_client::Code;

use crate::api::ApiError;

/// The response to a conditional or range request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Selected {
    Whole,
    Part(Range<u64>),
    /// The client's copy is current.
    NotModified,
    /// `If-Match` does not match the file.
    PreconditionFailed,
    /// The requested ranges lie outside the file.
    NotSatisfiable,
}

/// Evaluates the headers for a file of `len` bytes with a quoted strong `etag`. The file has no date to match.
pub(super) fn select(method: &Method, headers: &HeaderMap, etag: &str, len: u64) -> Selected {
    let is_strong = |tag: &str| tag == "*" || tag == etag;
    if headers.contains_key(IF_MATCH) && !tags(headers, IF_MATCH).any(is_strong) {
        return Selected::PreconditionFailed;
    }
    if tags(headers, IF_NONE_MATCH).any(|tag| is_strong(tag.trim_start_matches("W/"))) {
        return Selected::NotModified;
    }
    let is_same = headers.get_all(IF_RANGE).iter().all(|tag| tag == etag);
    let requested = headers.get(RANGE).and_then(|value| value.to_str().ok());
    let requested = requested.filter(|_| is_same && method == Method::GET);
    match requested.and_then(|text| ranges(text, len)).as_deref() {
        Some([]) => Selected::NotSatisfiable,
        Some([one]) => Selected::Part(one.clone()),
        // A server may ignore what is malformed, and need not send several parts.
        _ => Selected::Whole,
    }
}

/// Rejects a specific `If-Match` on a resource without an entity tag, because it can never match.
pub(super) fn check_untagged(headers: &HeaderMap, is_tagged: bool) -> Result<(), ApiError> {
    if is_tagged || !headers.contains_key(IF_MATCH) || tags(headers, IF_MATCH).any(|tag| tag == "*")
    {
        return Ok(());
    }
    let detail =
        "header If-Match is supported only for snapshot downloads; the request was not executed";
    let error = ApiError::new(Code::Conflict, detail);
    Err(error.with_status(StatusCode::PRECONDITION_FAILED.as_u16()))
}

fn tags(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(name).into_iter();
    let lists = values.filter_map(|value| value.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

/// Parses the non-empty ranges. Returns `None` if the header is malformed or uses another unit.
fn ranges(text: &str, len: u64) -> Option<Vec<Range<u64>>> {
    let (unit, list) = text.split_once('=')?;
    let specs = list
        .split(',')
        .map(str::trim)
        .filter(|spec| !spec.is_empty());
    let mut all: Vec<_> = specs.map(|spec| range(spec, len)).collect::<Option<_>>()?;
    if all.is_empty() || !unit.eq_ignore_ascii_case("bytes") {
        return None;
    }
    all.retain(|range| !range.is_empty());
    Some(all)
}

fn range(spec: &str, len: u64) -> Option<Range<u64>> {
    match spec.split_once('-')? {
        ("", count) => Some(len.saturating_sub(number(count)?)..len),
        (first, "") => Some(number(first)?..len),
        (first, last) => {
            let (first, last) = (number(first)?, number(last)?);
            (first <= last).then(|| first..last.saturating_add(1).min(len))
        }
    }
}

/// Parses an offset. Overflow saturates, which is past the end of any file.
fn number(digits: &str) -> Option<u64> {
    let is_one = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_one.then(|| digits.parse().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::Selected::{NotModified, NotSatisfiable, Part, PreconditionFailed, Whole};
    use super::*;

    fn selected(method: &Method, headers: &[(HeaderName, &str)]) -> Selected {
        let parsed = |(name, value): &(HeaderName, &str)| (name.clone(), value.parse().unwrap());
        select(method, &headers.iter().map(parsed).collect(), "\"a\"", 100)
    }

    #[test]
    fn one_range_is_sent_and_what_is_not_understood_is_ignored() {
        for (range, want) in [
            ("bytes=0-9", Part(0..10)),
            ("Bytes=90-", Part(90..100)),
            ("bytes=90-99999999999999999999999", Part(90..100)),
            ("bytes=-5", Part(95..100)),
            ("bytes=-500", Part(0..100)),
            ("bytes=0-9, 200-", Part(0..10)),
            ("bytes=100-", NotSatisfiable),
            ("bytes=-0", NotSatisfiable),
            ("bytes=0-9,20-29", Whole),
            ("bytes=9-0", Whole),
            ("bytes=+1-x", Whole),
            ("bytes=", Whole),
            ("lines=1-2", Whole),
        ] {
            assert_eq!(selected(&Method::GET, &[(RANGE, range)]), want, "{range}");
        }
        assert_eq!(selected(&Method::HEAD, &[(RANGE, "bytes=0-9")]), Whole);
    }

    #[test]
    fn a_part_is_sent_only_of_the_file_that_the_client_means() {
        for (name, value, want) in [
            (IF_RANGE, "\"a\"", Part(50..100)),
            (IF_RANGE, "\"b\"", Whole),
            (IF_RANGE, "W/\"a\"", Whole),
            (IF_RANGE, "Sun, 06 Nov 1994 08:49:37 GMT", Whole),
            (IF_MATCH, "*", Part(50..100)),
            (IF_MATCH, "\"b\", \"a\"", Part(50..100)),
            (IF_MATCH, "\"b\"", PreconditionFailed),
            (IF_MATCH, "W/\"a\"", PreconditionFailed),
            (IF_NONE_MATCH, "W/\"a\"", NotModified),
            (IF_NONE_MATCH, "\"b\"", Part(50..100)),
        ] {
            let headers = [(RANGE, "bytes=50-"), (name, value)];
            assert_eq!(selected(&Method::GET, &headers), want, "{headers:?}");
        }
    }
}
