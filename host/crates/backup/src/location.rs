//! The location of a repository.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use crate::Error;

/// A folder, or a prefix in a bucket. It never holds credentials, so it may be shown and stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    Folder(PathBuf),
    S3 { bucket: String, prefix: String },
}

impl FromStr for Location {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        if text.is_empty() || text.contains(char::is_control) {
            return Err(Error::Location);
        }
        let Some((scheme, rest)) = text.split_once("://") else {
            return Ok(Self::Folder(text.into()));
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_plain =
            |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
        let is_bucket = !bucket.is_empty() && bucket.chars().all(is_plain);
        if !scheme.eq_ignore_ascii_case("s3") || !is_bucket || prefix.contains(['?', '@']) {
            return Err(Error::Location);
        }
        Ok(Self::S3 {
            bucket: bucket.to_owned(),
            prefix: prefix.trim_matches('/').to_owned(),
        })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(path) => write!(f, "{}", path.display()),
            Self::S3 { bucket, prefix } if prefix.is_empty() => write!(f, "s3://{bucket}"),
            Self::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}
