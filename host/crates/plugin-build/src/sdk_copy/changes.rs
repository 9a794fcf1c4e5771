//! Parses `guest-sdk/CHANGES.md`, the list of changes in the behaviour of the SDKs.

use super::SdkVersion;
use super::release::sdk_name;
use crate::Language;

/// A change in what an SDK does.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BehaviourChange {
    /// The first release with the new behaviour.
    pub version: SdkVersion,
    /// The description, which may have several lines.
    pub text: String,
}

/// Returns the entries for one language, newest version first. The list is part of the program, and a test parses it.
pub(super) fn parse(list: &str, language: &str) -> Vec<BehaviourChange> {
    let mut changes = Vec::new();
    for section in list.split("\n## ").skip(1) {
        let mut entries = section.split("\n- ").map(str::trim);
        let version = entries.next().and_then(SdkVersion::parse);
        let version = version.expect("invariant: each heading of CHANGES.md is a version");
        for entry in entries {
            let (names, text) = entry.split_once(": ").unwrap_or_default();
            let names: Vec<_> = names.split(',').map(str::trim).collect();
            assert!(
                names
                    .iter()
                    .all(|name| *name == "all" || Language::named(name).is_some()),
                "an entry of CHANGES.md must start with languages: {entry}"
            );
            if names
                .iter()
                .any(|name| *name == "all" || sdk_name(name) == sdk_name(language))
            {
                let text = Vec::from_iter(text.lines().map(str::trim)).join("\n");
                changes.push(BehaviourChange { version, text });
            }
        }
    }
    changes
}
