//! The source digest: a hash of a build's inputs, stored in the last custom section of the plugin.
//!
//! The section also holds a hash of the bytes before it. A plugin that another tool has edited therefore has no source
//! digest, even if that tool preserves custom sections.

use sha2::{Digest as _, Sha256};
use wasm_encoder::{ComponentSection as _, CustomSection};
use wasmparser::{Parser, Payload};

use crate::BuildError;

const SECTION_NAME: &str = "coracle-source";

/// Identifies the sources, dependencies and toolchain from which a plugin was built.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceDigest([u8; 32]);

impl SourceDigest {
    /// Returns the source digest of a plugin, or `None` if it has none or was edited after the build.
    pub fn of(plugin: &[u8]) -> Option<Self> {
        let digest = Self(*plugin.last_chunk()?);
        let length = plugin.len().checked_sub(digest.section(&[]).len())?;
        let (component, section) = plugin.split_at(length);
        (section == digest.section(component)).then_some(digest)
    }

    fn section(self, component: &[u8]) -> Vec<u8> {
        let section = CustomSection {
            name: SECTION_NAME.into(),
            data: [Sha256::digest(component).into(), self.0].concat().into(),
        };
        let mut encoded = Vec::new();
        section.append_to_component(&mut encoded);
        encoded
    }
}

/// Appends the source digest to a finished component. `inputs` must cover everything that determines its memory.
pub(crate) fn append(mut component: Vec<u8>, inputs: &[&str]) -> Result<Vec<u8>, BuildError> {
    let mut hasher = Sha256::new();
    for input in inputs {
        hasher.update(Sha256::digest(input));
    }
    // Hash the code too. It is reproducible, and identifies the interpreter and the patches applied to it.
    for payload in Parser::new(0).parse_all(&component) {
        let payload = payload.map_err(|error| BuildError::Component(error.to_string()))?;
        if let Payload::CodeSectionEntry(body) = payload {
            hasher.update(body.as_bytes());
        }
    }
    let section = SourceDigest(hasher.finalize().into()).section(&component);
    component.extend(section);
    Ok(component)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plugin(memory: &str, code: &str, inputs: &[&str]) -> Vec<u8> {
        let module = format!(r#"(memory 1) (data (i32.const 0) "{memory}") (func {code})"#);
        let component = wat::parse_str(format!("(component (core module {module}))")).unwrap();
        append(component, inputs).unwrap()
    }

    #[test]
    fn the_digest_depends_on_inputs_and_code_but_not_on_memory() {
        let digest =
            |memory, code, inputs| SourceDigest::of(&plugin(memory, code, inputs)).unwrap();
        let original = digest("seed 1", "nop", &["a", "b"]);
        assert_eq!(digest("seed 2", "nop", &["a", "b"]), original);
        assert_ne!(digest("seed 1", "unreachable", &["a", "b"]), original);
        assert_ne!(digest("seed 1", "nop", &["a", "c"]), original);
        assert_ne!(digest("seed 1", "nop", &["ab", ""]), original);
    }

    #[test]
    fn an_edited_or_truncated_plugin_does_not_keep_its_digest() {
        let original = plugin("seed", "nop", &["a"]);
        wasmparser::validate(&original).unwrap();
        for position in 0..original.len() {
            let mut edited = original.clone();
            edited[position] ^= 1;
            assert_ne!(SourceDigest::of(&edited), SourceDigest::of(&original));
            assert_eq!(SourceDigest::of(&original[..position]), None);
        }
    }
}
