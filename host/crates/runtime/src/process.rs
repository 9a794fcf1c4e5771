//! Compiles plugins in a child process.
//!
//! Parsing and compiling untrusted code can take unbounded memory and time, or crash the process. The node therefore
//! runs its own executable for each plugin, with hard limits, and receives the machine code or an error.
//!
//! ```text
//! to the process:    u32 length | request | component     then the cached functions that it requests
//! from the process:  requests for cached functions, then the compiled component or an error
//! ```

use std::io::{self, BufReader, Read, Write};
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use coracle_os::{IS_LINUX, confine};
use rustix::process::{Resource, Rlimit, setrlimit};
use serde::{Deserialize, Serialize};

use crate::allowance::{
    Allowance, Compilers, FULL_BYTES, HELPER_STACK_BYTES, MEMORY_BYTES, PROCESSOR_SECONDS,
    processor_seconds, stack_bytes, within_hard_limit,
};
use crate::compile::{CompileOptions, Compiled, compile};
use crate::functions::{self, Functions, Pipe, Store};
use crate::stage::StageError;

/// The argument that makes the program run as the compiler.
pub const COMPILE: &str = "compile-plugin";

/// The wall-clock timeout of a compilation.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(180);
/// The exit code of a compiler that has timed out.
const TIMEOUT_EXIT_CODE: u8 = 75;
/// The environment variables for the memory limit and for running without seccomp. Both apply before any input is read.
const MEMORY_VARIABLE: &str = "COMPILER_BYTES";
const UNCONFINED_VARIABLE: &str = "COMPILER_UNCONFINED";
/// The stack size of the watchdog thread.
const WATCH_STACK_BYTES: usize = 256 << 10;
/// The maximum size of an encoded request.
const MAX_OPTIONS_BYTES: usize = 64 << 10;
/// The maximum size of the machine code that a node accepts.
const MAX_CODE_BYTES: u64 = 256 << 20;

/// The header that precedes the component.
#[derive(Serialize, Deserialize)]
struct Request {
    order: CompileOptions,
    component_bytes: usize,
    /// Whether the node keeps functions for this plugin's tenant.
    has_functions: bool,
}

/// The compiler program and its resources.
#[derive(Debug)]
pub(crate) struct Compiler {
    pub(crate) program: PathBuf,
    pub(crate) memory: Compilers,
    /// The compiler also runs where there is no seccomp.
    pub(crate) unconfined: bool,
}

impl Compiler {
    pub(crate) fn compile(
        &self,
        order: &CompileOptions,
        bytes: &[u8],
        store: Option<&dyn Store>,
    ) -> Result<Compiled, StageError> {
        let allowance = self.memory.allow()?;
        let failed = |error: io::Error| {
            StageError::Compiler(format!("cannot run the compiler process: {error}"))
        };
        let mut child = Command::new(&self.program)
            .arg(COMPILE)
            .env_clear()
            .env("RAYON_NUM_THREADS", allowance.helpers().to_string())
            .env("RUST_MIN_STACK", HELPER_STACK_BYTES.to_string())
            .env(MEMORY_VARIABLE, allowance.bytes.to_string())
            .envs(self.unconfined.then_some((UNCONFINED_VARIABLE, "1")))
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .map_err(failed)?;
        let answer = communicate(&mut child, order, bytes, store);
        // Kill the process, which may still be running if its answer was too long.
        let _ended = child.kill();
        let status = child.wait().map_err(failed)?;
        match answer.ok().and_then(|answer| read_answer(&answer)) {
            Some(Err(error)) if may_lack_memory(&error) => {
                Err(allowance.out_of_memory_error().unwrap_or(error))
            }
            Some(answer) => answer,
            None => Err(exit_error(status, &allowance)),
        }
    }
}

/// Returns true if the error could come from a failure to create a thread or mapping.
fn may_lack_memory(error: &StageError) -> bool {
    match error {
        StageError::Compile(why) => why.contains(&format!("os error {}", libc::ENOMEM)),
        error => matches!(error, StageError::Compiler(_) | StageError::NoMemory(_)),
    }
}

/// Explains why a compiler exited without an answer. The plugin is blamed only if it used the full allowance.
fn exit_error(status: ExitStatus, allowance: &Allowance) -> StageError {
    match (status.signal(), processor_seconds()) {
        // These signals indicate a failed allocation or a stack overflow.
        (Some(libc::SIGABRT | libc::SIGSEGV), _) => allowance
            .out_of_memory_error()
            .unwrap_or_else(|| limit_exceeded("memory", format!("{} MiB", MEMORY_BYTES >> 20))),
        (Some(libc::SIGXCPU), PROCESSOR_SECONDS) => too_slow(),
        (Some(libc::SIGXCPU), seconds) => StageError::Lacks(format!(
            "has {seconds} s of CPU time (ulimit -t) for compiling, which is too little"
        )),
        _ if status.code() == Some(i32::from(TIMEOUT_EXIT_CODE)) => StageError::Lacks(format!(
            "is too busy: compilation timed out after {} s without using up its CPU time limit",
            COMPILE_TIMEOUT.as_secs()
        )),
        _ => StageError::Compiler(format!("the process exited without a result ({status})")),
    }
}

fn limit_exceeded(what: &str, limit: String) -> StageError {
    let what = what.into();
    StageError::TooDear { what, limit }
}

fn too_slow() -> StageError {
    limit_exceeded("processor time", format!("{PROCESSOR_SECONDS} s"))
}

/// Decodes an answer. It is untrusted, because a plugin may have compromised the compiler.
pub(crate) fn read_answer(bytes: &[u8]) -> Option<Result<Compiled, StageError>> {
    postcard::from_bytes(bytes).ok()
}

/// Sends the request, serves the function cache, and reads the answer.
fn communicate(
    child: &mut Child,
    order: &CompileOptions,
    bytes: &[u8],
    store: Option<&dyn Store>,
) -> io::Result<Vec<u8>> {
    let request = Request {
        order: *order,
        component_bytes: bytes.len(),
        has_functions: store.is_some(),
    };
    let order = postcard::to_stdvec(&request).map_err(io::Error::other)?;
    let gone = || io::Error::from(io::ErrorKind::BrokenPipe);
    let mut to = child.stdin.take().ok_or_else(gone)?;
    let length = (order.len() as u32).to_le_bytes();
    let sent = [&length, &order[..], bytes]
        .into_iter()
        .try_for_each(|part| to.write_all(part));
    // Ignore a failed write: a compiler that exits before reading all input may still have written an error.
    let _ignored = sent;
    let mut answer = Vec::new();
    let mut from = BufReader::new(child.stdout.take().ok_or_else(gone)?);
    if let Some(store) = store {
        functions::serve(store, &mut from, &mut to)?;
    }
    drop(to);
    from.take(MAX_CODE_BYTES).read_to_end(&mut answer)?;
    Ok(answer)
}

/// The entry point for [`COMPILE`]. Compiles the component on standard input.
pub fn serve_compiler() -> ExitCode {
    let configured = std::env::var(MEMORY_VARIABLE)
        .ok()
        .and_then(|value| value.parse().ok());
    let memory = configured.unwrap_or(FULL_BYTES);
    let answer = match restrict(memory) {
        Ok(()) => answer(stack_bytes(memory)),
        // The kernel is too old, or the container forbids these restrictions.
        Err(error) => encoded(&Err(StageError::Compiler(format!(
            "cannot drop privileges, which is required before compiling: {error}"
        )))),
    };
    let written = answer.and_then(|answer| io::stdout().lock().write_all(&answer));
    match written {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn encoded(answer: &Result<Compiled, StageError>) -> io::Result<Vec<u8>> {
    postcard::to_stdvec(answer).map_err(io::Error::other)
}

fn answer(stack_bytes: usize) -> io::Result<Vec<u8>> {
    let mut from = io::stdin();
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let mut order = vec![0; (u32::from_le_bytes(length) as usize).min(MAX_OPTIONS_BYTES)];
    from.read_exact(&mut order)?;
    let request: Request = postcard::from_bytes(&order).map_err(io::Error::other)?;
    let mut bytes = vec![0; request.component_bytes];
    from.read_exact(&mut bytes)?;
    thread::Builder::new()
        .stack_size(WATCH_STACK_BYTES)
        .spawn(|| {
            thread::sleep(COMPILE_TIMEOUT);
            std::process::exit(i32::from(TIMEOUT_EXIT_CODE));
        })?;
    let pipe = || Functions::new(Arc::new(Pipe::new(from, io::stdout())));
    let functions = request.has_functions.then(pipe);
    let compiled = compile(&request.order, &bytes, functions.clone(), stack_bytes);
    // Count the time that the cache saved. Otherwise a plugin could grow gradually until no new node can compile it.
    let is_too_slow = functions
        .is_some_and(|functions| functions.uncached_cpu_time().as_secs() >= PROCESSOR_SECONDS);
    encoded(&compiled.and_then(|compiled| (!is_too_slow).then_some(compiled).ok_or_else(too_slow)))
}

/// Applies resource limits, and drops all privileges that compiling does not need.
fn restrict(memory_bytes: u64) -> io::Result<()> {
    let limit = |resource, soft_limit: u64| {
        // Keep the hard limit higher, because it kills the process without a diagnostic.
        let [current, maximum] = [soft_limit, soft_limit + soft_limit.div_ceil(8)]
            .map(|value| Some(within_hard_limit(resource, value)));
        setrlimit(resource, Rlimit { current, maximum })
    };
    // Only the thread that started this process reads the answer, so the process need not outlive it.
    coracle_os::become_expendable()?;
    // Lower the priority. A failure is harmless.
    let _ = rustix::process::nice(10);
    // macOS counts address space against this limit, and rejects a value below the process's initial use.
    if let Err(error) = limit(Resource::Data, memory_bytes)
        && IS_LINUX
    {
        return Err(error.into());
    }
    limit(Resource::Cpu, processor_seconds())?;
    limit(Resource::Fsize, 0)?;
    limit(Resource::Core, 0)?;
    match confine() {
        Err(error) if IS_LINUX && std::env::var_os(UNCONFINED_VARIABLE).is_none() => Err(error),
        _ => Ok(()),
    }
}

/// Checks that a compiler can confine itself with seccomp, by trying it on a short-lived thread.
///
/// # Errors
/// Returns the kernel's error.
pub fn check_seccomp() -> io::Result<()> {
    let trial = thread::Builder::new().spawn(confine)?.join();
    trial.map_err(|_| io::Error::other("the seccomp check panicked"))?
}
