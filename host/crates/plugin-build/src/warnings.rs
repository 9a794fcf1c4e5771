//! Warnings about a project's SDK and toolchain, which are shown before a build.

use crate::languages::go::GO;
use crate::tool::release;
use crate::{Project, SdkError};

/// The newest Go whose private runtime symbols the SDK is tested with.
const NEWEST_GO: [u32; 2] = [1, 26];

impl Project {
    /// Returns warnings about an outdated copy of the SDK, and a compiler that the SDK's patches do not support.
    ///
    /// # Errors
    /// [`SdkError::Interrupted`] if the copy may mix the files of two versions, and must not be built.
    pub fn build_warnings(&self) -> Result<Vec<String>, SdkError> {
        let warnings = [self.sdk_warning()?, self.compiler_warning()];
        Ok(warnings.into_iter().flatten().collect())
    }

    fn compiler_warning(&self) -> Option<String> {
        if self.language.name != GO.name {
            return None;
        }
        // The build itself reports a compiler that is missing or too old.
        go_warning(&self.language.tools.first()?.version(&self.folder)?)
    }
}

fn go_warning(version: &str) -> Option<String> {
    let [major, minor] = release(version);
    let newest = format!("{}.{}", NEWEST_GO[0], NEWEST_GO[1]);
    ([major, minor] > NEWEST_GO).then(|| {
        format!(
            "the SDK's runtime patches support Go up to {newest}, but this is Go {major}.{minor}. Garbage collection \
             is not spread over calls, so a command may run out of fuel when the state is large, and the seeding of \
             math/rand is untested. Build with Go {newest}, or use a newer release of Coracle."
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_go_versions_after_the_newest_tested_get_a_warning() {
        for (version, warns) in [
            ("go1.24.0", false),
            ("go1.26.13", false),
            ("go1.27rc1", true),
            ("devel go1.28-0123abc", true),
            ("go2.0.0", true),
        ] {
            let warning = go_warning(&format!("go version {version} linux/amd64"));
            assert_eq!(warning.is_some(), warns, "{version}");
        }
    }

    #[test]
    fn the_go_sdk_falls_back_for_the_versions_that_get_a_warning() {
        let tag = format!("go{}.{} ", NEWEST_GO[0], NEWEST_GO[1] + 1);
        let constraints = GO.files.iter().filter_map(|(_, text)| text.lines().next());
        let constraints: Vec<_> = constraints
            .filter(|line| line.contains("coracle_fallback_gc"))
            .collect();
        assert_eq!(constraints.len(), 3);
        assert!(
            constraints.iter().all(|line| line.contains(&tag)),
            "{constraints:?}"
        );
    }
}
