//! Parses, validates, instruments and compiles a component, and calls its `describe`.
//!
//! The input is untrusted, so a node runs this in a separate process (see [`crate::process`]).
//!
//! A plugin or fsm is *imaged* if the host can take memory images of it, and *logical* otherwise.

use std::sync::Arc;
use std::thread;

use coracle_contract::{Limits, Schema, printable};
use serde::{Deserialize, Serialize};
use wasmtime::component::Component;
use wasmtime::{Config, OptLevel};

use crate::budget::Budgets;
use crate::depth::instrument;
use crate::engine::deterministic_config;
use crate::epoch::Epoch;
use crate::exports::{Description, Guest};
use crate::frames::{self, MEASURED};
use crate::functions::Functions;
use crate::image::{self, Obstacle, Segments};
use crate::inspect::{Inspection, inspect};
use crate::libraries::{Libraries, Loaded, Split, split};
use crate::lines::Lines;
use crate::stage::{Caps, MAX_LABEL, StageError};

/// The stack size of the thread that parses and runs the plugin. The parser is recursive.
pub(crate) const STACK_BYTES: usize = 256 << 20;

/// The options for one compilation.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct CompileOptions {
    pub(crate) epoch: Epoch,
    pub(crate) caps: Caps,
    pub(crate) optimiser: bool,
    pub(crate) depth_counter: bool,
}

/// A compiled component and its metadata.
#[derive(Serialize, Deserialize)]
pub(crate) struct Compiled {
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) code: Vec<u8>,
    /// The memory per instance, excluding linear memories and tables.
    pub(crate) instance_bytes: u64,
    pub(crate) lines: Lines,
    /// The number of globals in an image, or the reason why the plugin cannot be imaged.
    pub(crate) globals: Result<u32, Obstacle>,
    /// The encoded schema that the plugin declared.
    pub(crate) schema: Option<Vec<u8>>,
    /// The core modules that `code` imports.
    pub(crate) libraries: Libraries,
    pub(crate) segments: Segments,
}

impl Compiled {
    /// Decodes the schema, if the plugin has methods.
    pub(crate) fn schema(&self, epoch: &Epoch) -> Result<Option<Schema>, StageError> {
        let Some(bytes) = &self.schema else {
            return Ok(None);
        };
        if let Some(obstacle) = self.globals.err().filter(|_| epoch.images) {
            return Err(StageError::Contract(format!(
                "a plugin with methods must support memory images, which are used to undo refused commands, but \
                 {obstacle}"
            )));
        }
        let invalid_schema = |error| StageError::Contract(format!("invalid schema: {error}"));
        Schema::decode(bytes).map(Some).map_err(invalid_schema)
    }
}

/// Compiles a component on a thread with `stack_bytes` of stack, reusing the code cached in `functions`.
pub(crate) fn compile(
    options: &CompileOptions,
    bytes: &[u8],
    functions: Option<Arc<Functions>>,
    stack_bytes: usize,
) -> Result<Compiled, StageError> {
    thread::scope(|scope| {
        let compiler = thread::Builder::new().stack_size(stack_bytes);
        let compiler =
            compiler.spawn_scoped(scope, || compile_on_this_thread(options, bytes, functions));
        let failed = |error| StageError::Compiler(format!("cannot start a thread: {error}"));
        let compiled = compiler.map_err(failed)?.join();
        compiled
            .unwrap_or_else(|_| Err(StageError::Compiler("the compiler thread panicked".into())))
    })
}

fn compile_on_this_thread(
    options: &CompileOptions,
    bytes: &[u8],
    functions: Option<Arc<Functions>>,
) -> Result<Compiled, StageError> {
    let inspection = inspect(bytes, &options.caps)?;
    let instrumented = match options.depth_counter {
        true => instrument(bytes, &inspection, &options.epoch)?,
        false => bytes.to_vec(),
    };
    let imaged = match options.epoch.images {
        true => image::instrument(&instrumented, &inspection)?,
        false => Err(Obstacle::Epoch),
    };
    let ((instrumented, segments), globals) = match imaged {
        Ok((bytes, globals)) => (Segments::extract(bytes, &inspection)?, Ok(globals)),
        Err(obstacle) => ((instrumented, Segments::default()), Err(obstacle)),
    };
    let lines = Lines::read(bytes, &instrumented).unwrap_or_default();
    let mut config = deterministic_config(&options.epoch);
    config.generate_address_map(!lines.is_empty());
    if let Some(functions) = functions.clone() {
        let enabled = config.enable_incremental_compilation(functions);
        enabled.map_err(compile_error)?;
    }
    // Split only imaged plugins, which need no adapter code between components, and only without line tables, whose
    // offsets refer to the whole component.
    let may_split = options.optimiser && MEASURED && globals.is_ok() && lines.is_empty();
    let parts = functions.filter(|_| may_split).and_then(|functions| {
        let split = split(&instrumented, inspection.core_imports())?;
        // On failure, compile the whole component, so that the result matches a node without a cache.
        compile_in_parts(&options.epoch, &split, &inspection, &config, &functions).ok()?
    });
    let (component, libraries, loaded) = match parts {
        Some(parts) => parts,
        None => {
            let machine_code = |level| machine_code(config.clone(), &instrumented, level);
            let whole = compile_whole(options, &inspection, machine_code)?;
            (whole, Libraries::default(), Loaded::default())
        }
    };
    let budgets = Budgets::new(u64::MAX, None);
    let guest = Guest::link(
        options.epoch,
        &component,
        &loaded,
        &budgets,
        0,
        Lines::default(),
        globals,
    )?
    .with_segments(segments)?;
    let (Description { name, version }, schema) = guest.describe(&Limits::default())?;
    let code = component.serialize().map_err(compile_error)?;
    if converts_strings(&code) || libraries.codes.iter().any(|code| converts_strings(code)) {
        return Err(StageError::Composed);
    }
    let compiled = Compiled {
        name: parse_label("name", name)?,
        version: parse_label("version", version)?,
        code,
        instance_bytes: inspection.instance_bytes,
        lines,
        globals,
        schema,
        libraries,
        segments: guest.segments,
    };
    compiled.schema(&options.epoch)?;
    Ok(compiled)
}

/// Compiles each library (a core module that is cached separately) and then the rest of the component, with the
/// optimiser. Returns `None` if a native stack frame is larger than the stack overflow check assumes.
fn compile_in_parts(
    epoch: &Epoch,
    split: &Split<'_>,
    inspection: &Inspection,
    config: &Config,
    functions: &Functions,
) -> Result<Option<(Component, Libraries, Loaded)>, StageError> {
    // This engine has no function cache, which would only slow a library's first compilation.
    let engine = new_engine(&deterministic_config(epoch))?;
    let codes = split.libraries.iter().map(|library| {
        functions.library(library.bytes, || engine.precompile_module(library.bytes))
    });
    let libraries = Libraries {
        codes: codes
            .collect::<Result<Vec<_>, _>>()
            .map_err(compile_error)?,
        memories: inspection.memories(),
    };
    let component = machine_code(config.clone(), &split.component, OptLevel::Speed)?;
    let loaded = libraries.load(component.engine())?;
    let (mut fits, mut embedded_modules) = (true, Vec::new());
    for (number, facts) in inspection.modules.iter().enumerate() {
        match split
            .libraries
            .iter()
            .position(|library| library.number == number)
        {
            Some(index) => fits &= frames::fit_library(&loaded.modules[index], facts),
            None => embedded_modules.push(facts),
        }
    }
    fits &= frames::fit(&component, &embedded_modules)?;
    Ok(fits.then_some((component, libraries, loaded)))
}

/// Compiles with the optimiser, and falls back to unoptimised code if a stack frame exceeds its estimate.
fn compile_whole(
    options: &CompileOptions,
    inspection: &Inspection,
    machine_code: impl Fn(OptLevel) -> Result<Component, StageError>,
) -> Result<Component, StageError> {
    if !options.depth_counter {
        return machine_code(OptLevel::Speed);
    }
    let modules = Vec::from_iter(&inspection.modules);
    if options.optimiser && MEASURED {
        let component = machine_code(OptLevel::Speed)?;
        if frames::fit(&component, &modules)? {
            return Ok(component);
        }
    }
    let component = machine_code(OptLevel::None)?;
    if MEASURED && !frames::fit(&component, &modules)? {
        return Err(StageError::Frames);
    }
    Ok(component)
}

fn machine_code(
    mut config: Config,
    bytes: &[u8],
    level: OptLevel,
) -> Result<Component, StageError> {
    config.cranelift_opt_level(level);
    Component::from_binary(&new_engine(&config)?, bytes).map_err(compile_error)
}

fn new_engine(config: &Config) -> Result<wasmtime::Engine, StageError> {
    wasmtime::Engine::new(config).map_err(|error| StageError::Engine(format!("{error:#}")))
}

/// Returns true if nested components pass strings to each other, which shows in the names of the engine's transcoders.
/// Transcoding uses no fuel, so a free call could take a second.
fn converts_strings(code: &[u8]) -> bool {
    const NAME: &[u8] = b"component-transcode-";
    code.windows(NAME.len()).any(|name| name == NAME)
}

fn compile_error(error: wasmtime::Error) -> StageError {
    StageError::Compile(format!("{error:#}"))
}

fn parse_label(field: &str, bytes: Vec<u8>) -> Result<String, StageError> {
    String::from_utf8(bytes)
        .ok()
        .filter(|text| !text.is_empty() && text.len() <= MAX_LABEL && printable(text) == *text)
        .ok_or_else(|| StageError::Label {
            field: field.to_owned(),
        })
}
