//! Validates listing pages before `object_store` parses them.
//!
//! `object_store` accepts any XML as a page and treats a page without a token as the last, so a prune could miss
//! manifests. It also rejects a whole listing if one key is valid in S3 but not as one of its paths.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::answer::{BufferedResponse, element, is_complete_xml, root, xml};

/// The reason that a listing is incomplete.
#[derive(Debug, thiserror::Error)]
pub(super) enum ListingError {
    #[error("the server's response is not a complete bucket listing")]
    NoListing,
    #[error(
        "the server truncated the listing without a continuation token: use a server that supports \
         ListObjectsV2"
    )]
    NoNextPage,
}

/// Rejects an incomplete page, and escapes the keys that `object_store` cannot parse.
///
/// An escaped key cannot be fetched. A manifest with such a key therefore stops a prune, and other such files are
/// ignored.
pub(super) fn prepare(answer: &mut BufferedResponse) -> Result<(), ListingError> {
    let text = xml(answer);
    // Match only part of the root element's name, which varies between servers.
    let is_page = |root: &str| root.contains("ListBucket") || root.contains("ListObjects");
    if !root(text).is_some_and(is_page) || !is_complete_xml(text) {
        return Err(ListingError::NoListing);
    }
    let has_token = element(text, "NextContinuationToken").is_some_and(|token| !token.is_empty());
    if element(text, "IsTruncated") == Some("true") && !has_token {
        return Err(ListingError::NoNextPage);
    }
    let mut parts = text.split("<Key>");
    let mut page = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (key, rest) = part.split_at(part.find('<').unwrap_or(0));
        let segments = Vec::from_iter(key.split_terminator('/').map(escape_segment));
        page.extend(["<Key>", segments.join("/").as_str(), rest]);
    }
    *answer.body_mut() = page.into();
    Ok(())
}

fn escape_segment(segment: &str) -> String {
    if segment.is_empty() {
        "%2F".to_owned()
    } else if matches!(segment, "." | "..") || has_control(segment) {
        utf8_percent_encode(segment, NON_ALPHANUMERIC).to_string()
    } else {
        segment.to_owned()
    }
}

/// Returns whether XML text contains a control character, literally or as a numeric reference.
fn has_control(text: &str) -> bool {
    let referenced_bytes = text.split("&#").skip(1).filter_map(|rest| {
        let (number, _) = rest.split_once(';')?;
        match number.strip_prefix('x') {
            Some(hex) => u8::from_str_radix(hex, 16).ok(),
            None => number.parse::<u8>().ok(),
        }
    });
    text.bytes()
        .chain(referenced_bytes)
        .any(|byte| byte.is_ascii_control())
}
