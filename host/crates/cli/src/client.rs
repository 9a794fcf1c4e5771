//! `coracle client`: generates a typed Python, TypeScript or Go client for an fsm.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::thread;

use clap::{Args, ValueEnum};
use coracle_contract::{MAX_SCHEMA_BYTES, Schema};
use coracle_runtime::STACK_BYTES;
use serde_json::json;

use super::{Failure, Global, build, call, console, plugin};

/// The first bytes of every WebAssembly file.
const MAGIC: &[u8] = b"\0asm";

#[derive(Debug, Args)]
#[command(after_help = "\
The generated file contains a class named after the fsm, with a method for each command and query, and a watch
for each declared topic. The file requires the Coracle client library for its language. Regenerate it after an
upgrade that changes the methods. See docs/authors/generated-clients.md.

Examples:
  coracle client jobs --lang python --out jobs.py
  coracle client jobs --lang go --out jobs/jobs.go
  coracle client jobs --lang typescript --schema jobs.wasm")]
pub(super) struct Client {
    /// The name of the fsm
    fsm: String,
    /// The language of the file
    #[arg(long, value_name = "LANGUAGE", value_enum)]
    lang: Language,
    /// Give each value its declared type. This is the default
    #[arg(long = "exact-types")]
    _exact_types: bool,
    /// Send a received null back as null. This is the default
    #[arg(long = "keep-nulls")]
    _keep_nulls: bool,
    /// Write this file instead of stdout
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Read the schema from this plugin, or from a saved response of GET /v1/fsms/FSM/schema, instead of from the
    /// cluster
    #[arg(long, value_name = "FILE")]
    schema: Option<PathBuf>,
    /// The Go package name [default: the name of the fsm]
    #[arg(long, value_name = "NAME")]
    package: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Language {
    Python,
    Typescript,
    Go,
}

impl Client {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        if self.package.is_some() && self.lang != Language::Go {
            return Err(Failure::usage("--package applies only to Go"));
        }
        let schema = match &self.schema {
            Some(file) => read(file)?,
            None => {
                let fsm = global.client()?.fsm(&self.fsm);
                call::schema(&fsm).await?
            }
        };
        let (fsm, package) = (&self.fsm, self.package.as_deref());
        let source = match self.lang {
            Language::Python => coracle_stubs::python(fsm, &schema),
            Language::Typescript => coracle_stubs::typescript(fsm, &schema),
            Language::Go => coracle_stubs::go(fsm, &schema, package),
        };
        if let Some(file) = &self.out {
            write(file, &source)?;
        }
        match (&self.out, global.json()) {
            (Some(file), true) => console::json(&json!({ "file": file.to_string_lossy() })),
            (Some(file), false) => console::data(&file.to_string_lossy()),
            (None, true) => console::json(&json!({ "source": source })),
            (None, false) => console::data(source.trim_end()),
        }
    }
}

fn read(file: &Path) -> Result<Schema, Failure> {
    let (name, mut bytes) = (file.display(), Vec::new());
    // Read one extra byte, so that an oversized file is reported as too large rather than as truncated.
    let max_bytes = MAX_SCHEMA_BYTES as u64 + 1;
    let read = File::open(file).and_then(|file| file.take(max_bytes).read_to_end(&mut bytes));
    read.map_err(|error| Failure::usage(format!("cannot read {name}: {error}")))?;
    if bytes.starts_with(MAGIC) {
        return schema_from_plugin(file);
    }
    Schema::decode(&bytes)
        .map_err(|error| Failure::usage(format!("{name} is not a valid schema: {error}")))
}

/// Loads a plugin to obtain its schema, which is only available by running the plugin.
fn schema_from_plugin(file: &Path) -> Result<Schema, Failure> {
    let (name, bytes) = (file.display(), plugin::read(file)?);
    let stage = move || {
        let engine = build::engine().map_err(|error| error.to_string())?;
        let plugin = engine.stage(&bytes).map_err(|error| error.to_string())?;
        Ok::<_, String>(plugin.schema().map(|schema| Schema::clone(schema)))
    };
    let worker = thread::Builder::new().stack_size(STACK_BYTES).spawn(stage);
    let worker = worker.map_err(|e| Failure::other(format!("cannot start a thread: {e}")))?;
    let staged = worker
        .join()
        .unwrap_or_else(|_| Err("this is a bug in Coracle".into()));
    let schema = staged.map_err(|why| Failure::other(format!("{name} cannot be used: {why}")))?;
    schema.ok_or_else(|| {
        Failure::usage(format!(
            "cannot generate a client: {name} has only an `apply` function, \
         and no methods"
        ))
    })
}

fn write(file: &Path, source: &str) -> Result<(), Failure> {
    let folder = file.parent().map_or(Ok(()), fs::create_dir_all);
    let written = folder.and_then(|()| fs::write(file, source));
    written.map_err(|error| Failure::other(format!("cannot write {}: {error}", file.display())))
}
