//! Moves the contents of data segments out of a component, so that a fork need not copy them.
//!
//! The engine copies every active data segment into each new instance, which is the whole initial heap of an
//! interpreter. A *fork*, a copy-on-write instance created from a memory image, replaces those pages at once. The host
//! therefore keeps the contents, and writes them only into an instance that really starts.
//!
//! The emptied segments stay in their modules, and the host charges the fuel for their bytes, so a start uses exactly
//! the same fuel. A component is left alone if it could notice that its data arrives after its instantiation.

use serde::{Deserialize, Serialize};
use wasm_encoder::{ConstExpr, DataSection, SectionId};
use wasmparser::{BinaryReader, DataKind, DataSectionReader, MemorySectionReader, Operator};

use super::mapping::Memory;
use super::outline::WASM_PAGE_BYTES;
use crate::inspect::{Inspection, ModuleFacts};
use crate::rewrite::{encoded, push_section, rewrite_modules, rewrite_sections};
use crate::stage::StageError;

/// The contents of a component's active data segments, in the order in which the engine would write them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Segments(Vec<Segment>);

#[derive(Debug, Serialize, Deserialize)]
struct Segment {
    /// The memory's position among all memories of an instance of the component.
    memory: usize,
    offset: usize,
    bytes: Vec<u8>,
}

/// The progress of the pass over a component's modules.
struct Extraction {
    segments: Vec<Segment>,
    is_possible: bool,
}

impl Segments {
    /// Returns an imaged component without the contents of its active segments, and those contents. Returns the
    /// component unchanged if it has a start function, or a segment whose place is not certain.
    pub(crate) fn extract(
        component: Vec<u8>,
        inspection: &Inspection,
    ) -> Result<(Vec<u8>, Self), StageError> {
        let mut extraction = Extraction {
            segments: Vec::new(),
            is_possible: true,
        };
        let mut modules = inspection.modules.iter().enumerate();
        let emptied = rewrite_modules(&component, &mut |module| match modules.next() {
            Some((number, facts)) => {
                extraction.module(module, facts, first_memory(inspection, number))
            }
            // The accessor, which the host has added, follows the plugin's own modules.
            None => Ok(module.to_vec()),
        })?;
        Ok(match extraction.is_possible {
            true => (emptied, Self(extraction.segments)),
            false => (component, Self::default()),
        })
    }

    /// Returns the number of bytes, which is also the fuel that the engine charges for copying them.
    pub(crate) fn bytes(&self) -> u64 {
        let lengths = self.0.iter().map(|segment| segment.bytes.len() as u64);
        lengths.sum()
    }

    pub(super) fn write_to(&self, memories: &mut [Memory]) {
        for segment in &self.0 {
            let place = segment.offset..segment.offset + segment.bytes.len();
            let place = memories[segment.memory].bytes(place);
            place.copy_from_slice(&segment.bytes);
        }
    }
}

impl Extraction {
    fn module(
        &mut self,
        module: &[u8],
        facts: &ModuleFacts,
        first_memory: Option<usize>,
    ) -> Result<Vec<u8>, StageError> {
        const MEMORY: u8 = SectionId::Memory as u8;
        const START: u8 = SectionId::Start as u8;
        const DATA: u8 = SectionId::Data as u8;
        let mut sizes = Vec::new();
        rewrite_sections(module, |id, data, out| {
            self.is_possible &= id != START;
            if id == MEMORY {
                for memory in MemorySectionReader::new(BinaryReader::new(data, 0))? {
                    sizes.push(memory?.initial as usize * WASM_PAGE_BYTES);
                }
            }
            if id != DATA {
                push_section(out, id, data);
                return Ok(());
            }
            let mut emptied = DataSection::new();
            for segment in DataSectionReader::new(BinaryReader::new(data, 0))? {
                let segment = segment?;
                let DataKind::Active {
                    memory_index,
                    offset_expr,
                } = segment.kind
                else {
                    emptied.passive(segment.data.iter().copied());
                    continue;
                };
                let mut operators = offset_expr.get_operators_reader();
                let own = facts.own_memories().position(|own| own == memory_index);
                let fits = |own: usize, offset: i32| {
                    let end = offset.cast_unsigned() as usize + segment.data.len();
                    sizes.get(own).is_some_and(|size| end <= *size)
                };
                match (operators.read()?, operators.read()?, first_memory.zip(own)) {
                    (Operator::I32Const { value }, Operator::End, Some((first, own)))
                        if fits(own, value) =>
                    {
                        emptied.active(memory_index, &ConstExpr::i32_const(value), []);
                        self.segments.push(Segment {
                            memory: first + own,
                            offset: value.cast_unsigned() as usize,
                            bytes: segment.data.to_vec(),
                        });
                    }
                    _ => self.is_possible = false,
                }
            }
            push_section(out, id, &encoded(&emptied));
            Ok(())
        })
    }
}

/// Returns the position of a module's first memory among all memories, if the module has exactly one instance.
fn first_memory(inspection: &Inspection, module: usize) -> Option<usize> {
    let mut parts = inspection.instances.split(|other| *other == Some(module));
    let (Some(earlier), Some(_), None) = (parts.next(), parts.next(), parts.next()) else {
        return None;
    };
    let memories =
        |module: &Option<usize>| Some(inspection.modules[(*module)?].own_memories().count());
    earlier.iter().map(memories).sum()
}
