//! Checks a section's declared item count against its size.

use wasmparser::{Payload, SectionLimited};

use crate::stage::StageError;

/// Rejects a section with more items than bytes. The validator preallocates for the declared count, up to 128 MiB for a
/// four-byte section.
pub(crate) fn check_item_count(payload: &Payload<'_>) -> Result<(), StageError> {
    let Some((items, bytes)) = declared_size(payload) else {
        return Ok(());
    };
    if items as usize > bytes {
        return Err(StageError::Invalid(format!(
            "a section declares {items} items but has only {bytes} bytes"
        )));
    }
    Ok(())
}

fn declared_size(payload: &Payload<'_>) -> Option<(u32, usize)> {
    Some(match payload {
        Payload::TypeSection(section) => size(section),
        Payload::ImportSection(section) => size(section),
        Payload::FunctionSection(section) => size(section),
        Payload::TableSection(section) => size(section),
        Payload::MemorySection(section) => size(section),
        Payload::TagSection(section) => size(section),
        Payload::GlobalSection(section) => size(section),
        Payload::ExportSection(section) => size(section),
        Payload::ElementSection(section) => size(section),
        Payload::DataSection(section) => size(section),
        Payload::CodeSectionStart { count, range, .. } => (*count, range.len()),
        Payload::InstanceSection(section) => size(section),
        Payload::CoreTypeSection(section) => size(section),
        Payload::ComponentInstanceSection(section) => size(section),
        Payload::ComponentAliasSection(section) => size(section),
        Payload::ComponentTypeSection(section) => size(section),
        Payload::ComponentCanonicalSection(section) => size(section),
        Payload::ComponentImportSection(section) => size(section),
        Payload::ComponentExportSection(section) => size(section),
        _ => return None,
    })
}

fn size<T>(section: &SectionLimited<'_, T>) -> (u32, usize) {
    (section.count(), section.range().len())
}

#[cfg(test)]
mod tests {
    use wasmparser::Parser;

    use super::*;

    /// A component's sections of kind `id`, each with one body.
    fn checked(id: u8, body: &[u8]) -> Result<(), StageError> {
        let mut bytes = b"\0asm\x0d\0\x01\0".to_vec();
        bytes.extend([id, body.len() as u8]);
        bytes.extend(body);
        for payload in Parser::new(0).parse_all(&bytes) {
            check_item_count(&payload.expect("the section is read"))?;
        }
        Ok(())
    }

    #[test]
    fn a_section_with_more_items_than_bytes_is_refused() {
        const EXPORTS: u8 = 11;
        let million = [0xc0, 0x84, 0x3d];
        let refused = checked(EXPORTS, &million).expect_err("no bytes for a million exports");
        assert!(refused.to_string().contains("1000000 items"), "{refused}");
        checked(EXPORTS, &[0]).expect("none need no bytes");
    }
}
