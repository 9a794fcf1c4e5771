//! Fuzzing entry points for the validation of plugins and of compiled code.

use wasmparser::{Validator, WasmFeatures};

pub use crate::cache::fuzzing::Compiled;
use crate::compile::Compiled as Code;
use crate::depth::instrument;
use crate::engine::FEATURES;
use crate::epoch::EPOCHS;
pub use crate::functions::fuzzing::{MAX_CODE_BYTES, is_served, read_pack, requests, write_pack};
use crate::inspect::inspect;
use crate::libraries::Libraries;
use crate::lines::Lines;
use crate::process;
use crate::stage::{Caps, StageError};

/// Inspects a component and inserts the depth counter. An error means that instrumentation made a valid component
/// invalid.
pub fn instrumented(bytes: &[u8]) -> Option<Result<Vec<u8>, String>> {
    let inspection = inspect(bytes, &Caps::default()).ok()?;
    let instrumented =
        instrument(bytes, &inspection, &EPOCHS[0]).map_err(|error| error.to_string());
    Some(instrumented.and_then(|component| {
        let mut validator =
            Validator::new_with_features(FEATURES.union(WasmFeatures::MULTI_MEMORY));
        let valid = validator.validate_all(&component);
        valid.map(|_| component).map_err(|error| error.to_string())
    }))
}

/// Returns sample responses of the compiler process.
pub fn compiler_answers() -> [Vec<u8>; 2] {
    let code = Code {
        name: "kv".into(),
        version: "1".into(),
        code: vec![1; 50],
        instance_bytes: 0,
        lines: Lines::default(),
        globals: Ok(1),
        schema: None,
        libraries: Libraries {
            codes: vec![vec![2; 10]],
            memories: 1,
        },
        segments: crate::image::Segments::default(),
    };
    let refused = StageError::Imports(vec!["env".into()]);
    [Ok(code), Err(refused)]
        .map(|answer: Result<Code, _>| postcard::to_stdvec(&answer).unwrap_or_default())
}

/// Decodes a compiler response and re-encodes it.
pub fn read_compiler_answer(bytes: &[u8]) -> Option<Vec<u8>> {
    postcard::to_stdvec(&process::read_answer(bytes)?).ok()
}
