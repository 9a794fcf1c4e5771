//! Version numbers of the SDKs.

use std::fmt;

/// The version of an SDK, which is that of the Coracle release that contains the SDK.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SdkVersion([u32; 3]);

impl SdkVersion {
    /// Parses `MAJOR.MINOR.PATCH`, and ignores a suffix such as `-rc.1`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let parts = text.split(['-', '+']).next()?.split('.');
        let numbers: Option<Vec<u32>> = parts.map(|part| part.parse().ok()).collect();
        numbers?.try_into().ok().map(Self)
    }
}

impl fmt::Display for SdkVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.0;
        write!(formatter, "{major}.{minor}.{patch}")
    }
}
